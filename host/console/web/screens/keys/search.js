// A search on the node. Each request looks through keys for a second, and the next goes on from there.

import { send } from "../../lib/api.js";
import { entryOf, keyOf } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { counted, digits } from "../../lib/formats.js";
import { go, route } from "../../lib/route.js";
import { PAUSE_MS } from "../../lib/streams.js";
import { every } from "../../lib/time.js";
import { asCommand, button, empty, loading } from "../../ui/parts.js";
import { Rows } from "../../ui/rows.js";
import { changes, here, isStale, keyRow, PREVIEW, readProblem } from "./state.js";

/** Matches beyond the visible ones, after which the search pauses until the user scrolls. */
const AHEAD = 200;

/** @param {Bytes} prefix @param {Bytes} text @param {string} within */
export const searchList = (prefix, text, within) =>
  view("grow", (signal) => {
    /** @type {Entry[]} */
    const found = [];
    /**
     * Null at the end.
     * @type {Bytes | undefined | null}
     */
    let cursor;
    /** @type {AbortController | null} */
    let running = null;
    let [scanned, total, isStopped] = [0, 0, false];
    const [trouble, body, status] = [h("div"), h("div", "grow"), h("div", { class: "bar spread", role: "status" })];

    const show = () => {
      const extent =
        cursor === null ? counted(scanned, "key") : `${digits(scanned)}${total ? ` of ${digits(total)}` : ""} keys`;
      // Never without a value: a browser would animate it, all the time.
      const progress =
        running && h("progress", { "aria-label": "Search", max: total || 1, value: total ? scanned : 0 });
      const act = running ? button("Cancel", stop) : cursor !== null && button("Continue", resume);
      patch(
        status,
        h("span", "hint", `${digits(found.length)} found in ${extent}`),
        h("div", "bar", h("span", "", progress), act),
      );
      if (found.length && !list.isConnected) fill(body, list);
      if (!found.length)
        patch(
          body,
          cursor === null
            ? empty(
                "Nothing found",
                h("p", "", "Upper and lower case differ.", within === "keys" && " Only names were searched."),
              )
            : running && loading("Searching"),
        );
      list.draw();
    };
    const stop = () => {
      isStopped = true;
      running?.abort();
    };
    const resume = () => {
      isStopped = false;
      run();
    };
    const run = async () => {
      if (running || isStopped || cursor === null) return;
      running = new AbortController();
      const wanted = found.length + AHEAD;
      fill(trouble);
      try {
        while (cursor !== null && found.length < wanted) {
          show();
          /** @type {Page} */
          const page = await send(
            calls.search(prefix, text, within, { after: cursor, limit: AHEAD, preview: PREVIEW }, isStale()),
            { signal: running.signal },
          );
          found.push(...page.items.map(entryOf));
          scanned += page.scanned ?? 0;
          cursor = page.cursor ? keyOf(page.cursor) : null;
        }
      } catch (error) {
        if (!isStopped) fill(trouble, h("div", "padded", readProblem(error, resume)));
        isStopped = true;
      }
      running = null;
      show();
    };
    const list = new Rows("Keys that were found", {
      length: () => found.length,
      row: (at) => keyRow(found[at], prefix),
      isChosen: (at) => found[at].key === route().query.key,
      choose: (at) => go("keys", here({ key: found[at].key })),
      nearEnd: run,
    });

    /**
     * Results are not searched again, but the chosen key is shown as it is now.
     * @param {Event} event
     */
    const update = (event) => {
      /** @type {{ key: Bytes, entry: Entry | null }} */
      const { key, entry } = /** @type {CustomEvent} */ (event).detail;
      const at = found.findIndex((it) => it.key === key);
      // A row that went away would move the next one under the pointer.
      if (at >= 0) found[at] = entry ?? { ...found[at], value: "(deleted)", size: 0 };
      show();
    };
    signal.addEventListener("abort", stop);
    changes.addEventListener("choice", () => list.draw(), { signal });
    changes.addEventListener("read", update, { signal });
    every(signal, PAUSE_MS, () => changes.dispatchEvent(new Event("seen")));
    // A user who may read only some of the keys gets no count.
    send(calls.count(prefix, true), { signal }).then(
      ({ count }) => {
        total = count;
      },
      () => {},
    );
    run();
    return [trouble, body, h("div", "foot", status, asCommand(calls.search(prefix, text, within, {}, isStale())))];
  });
