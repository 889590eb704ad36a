// Leases, with their time and their keys.

import { ApiError, send } from "../lib/api.js";
import { folderOf, keyOf, shown } from "../lib/bytes.js";
import * as calls from "../lib/calls.js";
import { fill, h, patch, view } from "../lib/dom.js";
import { counted, duration } from "../lib/formats.js";
import { forKey, forPrefix } from "../lib/rights.js";
import { follow, link } from "../lib/route.js";
import { every } from "../lib/time.js";
import { ask } from "../ui/ask.js";
import { asCommand, button, commands, empty, facts, forbidden, loading, problem, table } from "../ui/parts.js";

const INTERVAL_MS = 2000;

/** Keys of a lease that are listed. */
const MAX_KEYS = 200;

/** @param {string | undefined} after @param {string | undefined} chosen */
const list = (after, chosen) =>
  view("stack", (signal) => {
    const lacks = forPrefix("", "read");
    if (lacks) return [forbidden(lacks, "list all leases"), h("p", "hint", "A key that has a lease links to it.")];
    const content = h("div", "stack", loading());
    every(signal, INTERVAL_MS, async () => {
      try {
        /** @type {{ items: { id: string, ttl: number, keys: number }[], more: boolean }} */
        const { items, more } = await send(calls.leases(after), { signal });
        const rows = items.map(({ id, ttl, keys }) => [
          h("a", { class: "data", href: link("leases", { after, id }), "aria-current": id === chosen }, id),
          duration(ttl),
          keys,
        ]);
        const none = empty(
          "No leases",
          h("p", "", "Keys that belong to a lease are deleted when nobody renews it."),
          commands([calls.grantLease("30s")]),
        );
        const pages = [
          after && h("a", { href: link("leases") }, "First page"),
          more && h("a", { href: link("leases", { after: items.at(-1)?.id }) }, "Next page"),
        ];
        const wasEmpty = content.querySelector(".empty");
        if (items.length || !wasEmpty)
          patch(
            content,
            items.length ? table("Leases", ["Lease", "#Time left", "#Keys"], rows) : none,
            h("div", "bar", pages),
          );
      } catch (error) {
        patch(content, problem(error));
      }
    });
    return [content, asCommand(calls.leases(after))];
  });

/** @param {string} id */
const detail = (id) =>
  view("stack", (signal) => {
    const content = h("div", "stack", loading());
    let keyCount = 0;
    const renew = () =>
      ask({
        title: `Renew lease ${id}`,
        content: h("p", "", "It gets its whole time again, once."),
        calls: () => [calls.renewLease(id)],
        submit: "Renew",
        done: () => load().then(() => "The lease is renewed."),
      });
    const end = () => {
      const named = keyCount;
      ask({
        title: `End lease ${id}`,
        content: h(
          "p",
          "",
          `This deletes ${counted(named, "key")}. A program that holds a lock by this lease loses it.`,
        ),
        calls: () => [calls.endLease(id)],
        async send(call) {
          const { keys } = await send(calls.lease(id));
          if (keys.length > named)
            throw new Error(
              `Nothing was deleted: the lease has ${counted(keys.length, "key")} now. Close this, and look at them.`,
            );
          return send(call);
        },
        submit: "End lease",
        isDangerous: true,
        done: () => load().then(() => "The lease has ended."),
      });
    };
    const load = async () => {
      try {
        /** @type {{ ttl: number, granted_ttl: number, keys: Named[] }} */
        const lease = await send(calls.lease(id), { signal });
        const keys = lease.keys.map(keyOf);
        const lacks = keys.map((key) => forKey(key, "write")).find(Boolean);
        keyCount = keys.length;
        patch(
          content,
          facts([
            ["Time left", duration(lease.ttl)],
            ["After a renewal", duration(lease.granted_ttl)],
            ["Keys", keys.length],
          ]),
          h("div", "bar", button("Renew", renew, { lacks }), button("End", end, { kind: "destructive", lacks })),
          h(
            "ul",
            "keys",
            keys
              .slice(0, MAX_KEYS)
              .map((key) =>
                h("li", "", h("a", { class: "data", href: link("keys", { prefix: folderOf(key), key }) }, shown(key))),
              ),
          ),
          keys.length > MAX_KEYS && h("p", "hint", `and ${keys.length - MAX_KEYS} more`),
        );
      } catch (error) {
        patch(
          content,
          error instanceof ApiError && error.code === "no_such_lease" ? empty("This lease has ended") : problem(error),
        );
      }
    };
    every(signal, INTERVAL_MS, load);
    return [
      h("a", { class: "back", href: link("leases") }, "‹ All leases"),
      h("h2", "", "Lease ", h("span", "data", id)),
      content,
      asCommand(calls.lease(id)),
    ];
  });

export const leasesScreen = () =>
  view("split", (signal, element) => {
    const [left, right] = [h("div", "list padded"), h("div", "detail")];
    follow(signal, ["after", "id"], ({ after, id }) => {
      element.classList.toggle("chosen", Boolean(id));
      fill(left, list(after, id));
      fill(
        right,
        id ? detail(id) : empty("Choose a lease", h("p", "", "You see its keys here, and can renew or end it.")),
      );
    });
    return [left, right];
  });
