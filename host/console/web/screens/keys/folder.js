// The keys and folders right below a prefix, kept up to date.

import { ApiError, send } from "../../lib/api.js";
import { entryOf, folderOf, keyOf, shown } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { counted, duration } from "../../lib/formats.js";
import { leader } from "../../lib/health.js";
import { monitor } from "../../lib/monitor.js";
import { forPrefix } from "../../lib/rights.js";
import { go, route } from "../../lib/route.js";
import { listen, PAUSE_MS } from "../../lib/streams.js";
import { visible, wait } from "../../lib/time.js";
import { asCommand, badge, commands, empty, forbidden, loading } from "../../ui/parts.js";
import { Rows } from "../../ui/rows.js";
import { changes, here, isStale, keyRow, PREVIEW, readProblem } from "./state.js";

/** Rows that are read beyond the visible ones. */
const PAGE = 150;

/** Further rows that are read to reach a key. */
const MAX_SOUGHT = 10_000;

/** The least time from a change to the next read. It doubles while changes keep coming. */
const MIN_PAUSE_MS = 100;

/** @typedef {{ key: Bytes, entry?: Entry }} Row A folder has no entry. */

/**
 * At least `wanted` rows after a cursor, unless there are fewer. If the key `anchor` comes soon after them, also a page
 * from that on.
 * @param {Bytes} prefix @param {Bytes | undefined} after @param {number} wanted @param {AbortSignal} signal @param {Bytes} anchor
 */
async function read(prefix, after, wanted, signal, anchor = "") {
  /** @type {Row[]} */
  const rows = [];
  let [cursor, revision] = [after, Infinity];
  const seeks = () => anchor > (rows.at(-PAGE)?.key ?? "") && rows.length < wanted + MAX_SOUGHT;
  do {
    const paging = { after: cursor, limit: rows.length ? 1000 : Math.min(1000, wanted), preview: PREVIEW };
    /** @type {Page} */
    const page = await send(calls.folder(prefix, paging, isStale()), { signal });
    const both = [
      ...(page.folders ?? []).map((it) => ({ key: keyOf(it) })),
      ...page.items.map(entryOf).map((entry) => ({ key: entry.key, entry })),
    ];
    rows.push(...both.sort((a, b) => (a.key < b.key ? -1 : 1)));
    cursor = page.cursor && keyOf(page.cursor);
    revision = Math.min(revision, page.revision);
  } while (cursor !== undefined && (rows.length < wanted || seeks()));
  return { rows, cursor, revision };
}

/**
 * Returns once a key with the prefix may have changed after a revision. The watch is only a signal: to apply each change
 * would cost a busy cluster more than to read the visible rows again.
 * @param {Bytes} prefix @param {number} revision @param {AbortSignal} signal
 */
async function changed(prefix, revision, signal) {
  const end = new AbortController();
  signal.addEventListener("abort", () => end.abort(), { signal: end.signal });
  changes.addEventListener("write", () => end.abort(), { signal: end.signal });
  // A stream goes on for half a minute without a leader, and its silence means nothing then.
  monitor.addEventListener("change", () => leader() || end.abort(), { signal: end.signal });
  if (signal.aborted) end.abort();
  const pause = () => wait(end.signal, PAUSE_MS);
  if (isStale() || forPrefix(prefix, "read")) await pause();
  else await listen(calls.watch(prefix, revision), end.signal, ({ event }) => event === undefined).catch(pause);
  end.abort();
}

/** @param {Bytes} prefix */
const nothing = (prefix) =>
  empty(
    prefix ? "No key begins with this" : "No keys yet",
    h("p", "", "Create one with New key, or in a shell:"),
    commands([calls.put(`${prefix}hello`, "world")]),
  );

/** @param {Bytes} prefix @param {boolean} takesFocus */
export const folderList = (prefix, takesFocus) =>
  view("grow", (signal) => {
    /** @type {Awaited<ReturnType<typeof read>>} */
    let known = { rows: [], cursor: undefined, revision: 0 };
    let [readAt, countedAt, total, isExtending] = [0, 0, "", false];
    const [trouble, body, status] = [h("div"), h("div", "grow", loading()), h("div", "bar spread")];

    const extend = async () => {
      const before = known;
      if (isExtending || before.cursor === undefined) return;
      isExtending = true;
      const more = await read(prefix, before.cursor, PAGE, signal).catch(() => wait(signal, PAUSE_MS));
      if (more && known === before) known = { ...before, rows: [...before.rows, ...more.rows], cursor: more.cursor };
      isExtending = false;
      list.draw();
    };
    /** @param {Bytes} to */
    const enter = (to) => go("keys", { prefix: to || undefined, stale: route().query.stale });
    const list = new Rows("Keys and folders", {
      length: () => known.rows.length,
      row(at) {
        const { key, entry } = known.rows[at];
        return entry ? keyRow(entry, prefix) : h("span", "name folder", shown(key.slice(prefix.length)));
      },
      isChosen: (at) => known.rows[at].key === route().query.key,
      choose: (at) =>
        known.rows[at].entry ? go("keys", here({ key: known.rows[at].key })) : enter(known.rows[at].key),
      leave: () => enter(folderOf(prefix.slice(0, -1))),
      nearEnd: extend,
    });

    /** @param {boolean} isCurrent */
    const showStatus = (isCurrent) => {
      const age = readAt ? badge("warn", `${duration((Date.now() - readAt) / 1000)} old`) : "";
      patch(
        status,
        h("span", "hint", total),
        !isCurrent ? age : isStale() ? badge("warn", "Stale") : badge("good", "Live"),
      );
    };
    /** A count visits every key, so it is repeated less often the more there are. */
    const recount = async () => {
      if (Date.now() < countedAt || forPrefix(prefix, "read")) return;
      countedAt = Infinity;
      const answer = await send(calls.count(prefix, true), { signal }).catch(() => null);
      const isExact = (answer?.count ?? 0) < 10_000;
      countedAt = isExact ? 0 : Date.now() + answer.count / 10;
      total = answer ? `${isExact ? "" : "about "}${counted(answer.count, "key")}` : "";
      showStatus(true);
    };
    const refresh = async () => {
      // The list begins at the key that a link names. Later it stays at its first row, whatever happens above that.
      const anchor = () => (readAt ? known.rows[list.top || -1]?.key : route().query.key) ?? "";
      const fresh = await read(prefix, undefined, list.end + PAGE, signal, anchor());
      const [key, isFirst] = [anchor(), !readAt];
      const index = key ? fresh.rows.findIndex((it) => it.key >= key) : -1;
      known = fresh;
      readAt = Date.now();
      fill(trouble);
      if (known.rows.length && !list.isConnected) {
        fill(body, list);
        if (takesFocus) list.focus();
      } else if (!known.rows.length && !body.querySelector(".empty")) fill(body, nothing(prefix));
      if (index >= 0 && isFirst) list.reveal(index);
      else list.shift(index < 0 ? 0 : index - list.top);
      showStatus(true);
      recount();
    };

    const keepCurrent = async () => {
      let pause = MIN_PAUSE_MS;
      do {
        try {
          await refresh();
          changes.dispatchEvent(new Event("seen"));
          const began = Date.now();
          await changed(prefix, known.revision, signal);
          pause = Date.now() - began < 500 ? Math.min(PAUSE_MS, pause * 2) : MIN_PAUSE_MS;
        } catch (error) {
          const isForbidden = error instanceof ApiError && error.code === "permission_denied";
          if (isForbidden)
            fill(body, forbidden(forPrefix(prefix, "read") ?? "a right to read them", "read these keys"));
          else
            patch(
              trouble,
              h(
                "div",
                "padded",
                readProblem(error, () => changes.dispatchEvent(new Event("write"))),
              ),
            );
          if (!readAt && !isForbidden) fill(body);
          showStatus(false);
          pause = PAUSE_MS;
        }
        await wait(signal, pause, [[changes, "write"]]);
      } while (await visible(signal));
    };
    changes.addEventListener("choice", () => list.draw(), { signal });
    keepCurrent();
    return [trouble, body, h("div", "foot", status, asCommand(calls.folder(prefix, {}, isStale())))];
  });
