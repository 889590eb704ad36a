// A search on the node. Each request looks through keys for a second, and the next goes on from there.

import { send } from "../../lib/api.js";
import { entryOf, keyOf } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { keepCurrent } from "../../lib/current.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { counted, digits } from "../../lib/formats.js";
import { go, route } from "../../lib/route.js";
import { freshness } from "../../ui/live.js";
import { asCommand, button, empty, loading } from "../../ui/parts.js";
import { Rows } from "../../ui/rows.js";
import { changes, here, isStale, keyRow, PREVIEW, readProblem } from "./state.js";

/** Matches beyond the visible ones, after which the search pauses until the user scrolls. */
const AHEAD = 200;

/** A search through more keys costs too much to repeat by itself. It shows its age instead. */
const MAX_FOLLOWED = 50_000;

/** @typedef {{ found: Entry[], cursor: Bytes | undefined | null, scanned: number }} Scan The cursor is null at the end. */

/** @returns {Scan} */
const newScan = () => ({ found: [], cursor: undefined, scanned: 0 });

class Search {
  scan = newScan();
  /** @type {AbortController | null} */
  running = null;
  total = 0;
  isStopped = false;
  trouble = h("div");
  body = h("div", "grow");
  status = h("div", { class: "bar spread", role: "status" });

  /** @param {Bytes} prefix @param {(paging: Query) => Call} callOf @param {string} within @param {AbortSignal} signal */
  constructor(prefix, callOf, within, signal) {
    this.callOf = callOf;
    this.within = within;
    this.signal = signal;
    this.age = freshness(signal);
    this.list = new Rows("Keys that were found", {
      length: () => this.scan.found.length,
      row: (at) => keyRow(this.scan.found[at], prefix, [this.scan.found[at - 1], this.scan.found[at + 1]]),
      isChosen: (at) => this.scan.found[at].key === route().query.key,
      choose: (at) => go("keys", here({ key: this.scan.found[at].key })),
      nearEnd: () => this.run(),
    });
  }

  show() {
    const { running, total, list, body } = this;
    const { found, cursor, scanned } = this.scan;
    const extent =
      cursor === null ? counted(scanned, "key") : `${digits(scanned)}${total ? ` of ${digits(total)}` : ""} keys`;
    // Never without a value: a browser would animate it, all the time.
    const progress = running && h("progress", { "aria-label": "Search", max: total || 1, value: total ? scanned : 0 });
    const act = running
      ? button("Cancel", () => this.stop())
      : cursor !== null && button("Continue", () => this.resume());
    patch(
      this.status,
      h("span", "hint", `${digits(found.length)} found in ${extent}`),
      h("div", "bar", h("span", "", progress), act),
    );
    if (found.length && !list.isConnected) fill(body, list);
    const hint = h("p", "", "Upper and lower case differ.", this.within === "keys" && " Only names were searched.");
    if (!found.length) patch(body, cursor === null ? empty("Nothing found", hint) : running && loading("Searching"));
    list.draw();
  }

  stop() {
    this.isStopped = true;
    this.running?.abort();
  }

  resume() {
    this.isStopped = false;
    this.run();
  }

  /** @param {Scan} scan @param {AbortSignal} signal */
  async step(scan, signal) {
    const paging = { after: scan.cursor ?? undefined, limit: AHEAD, preview: PREVIEW };
    /** @type {Page} */
    const page = await send(this.callOf(paging), { signal });
    scan.found.push(...page.items.map(entryOf));
    scan.scanned += page.scanned ?? 0;
    scan.cursor = page.cursor ? keyOf(page.cursor) : null;
  }

  /** Finds more. */
  async run() {
    const { scan } = this;
    if (this.running || this.isStopped || scan.cursor === null) return;
    this.running = new AbortController();
    fill(this.trouble);
    try {
      for (const wanted = scan.found.length + AHEAD; scan.cursor !== null && scan.found.length < wanted; ) {
        const isFirst = scan.cursor === undefined;
        this.show();
        await this.step(scan, this.running.signal);
        if (isFirst) this.age.confirm();
      }
    } catch (error) {
      if (!this.isStopped)
        fill(
          this.trouble,
          h(
            "div",
            "padded",
            readProblem(error, () => this.resume()),
          ),
        );
      this.isStopped = true;
    }
    this.running = null;
    this.show();
  }

  /** Replaces the results by the present ones. Returns false if it is to be tried again. */
  async repeat() {
    const [before, scan] = [this.scan, newScan()];
    if (this.running) return false;
    this.age.doubt(before.scanned > MAX_FOLLOWED || this.isStopped ? 0 : 4000);
    if (before.scanned > MAX_FOLLOWED || this.isStopped) return true;
    const wanted = before.found.length + (before.cursor === null ? AHEAD : 0);
    try {
      do await this.step(scan, this.signal);
      while (scan.cursor !== null && scan.found.length < wanted);
    } catch {
      return false;
    }
    if (this.running) return false;
    this.scan = scan;
    this.age.confirm();
    this.show();
    return true;
  }

  /** @param {{ key: Bytes, entry: Entry | null }} chosen As it is now, also in results that are not repeated. */
  update({ key, entry }) {
    const { found } = this.scan;
    const at = found.findIndex((match) => match.key === key);
    if (at >= 0) found[at] = entry ?? { ...found[at], value: "(deleted)", size: 0 };
    this.show();
  }
}

/** @param {Bytes} prefix @param {Bytes} text @param {string} within */
export const searchList = (prefix, text, within) =>
  view("grow", (signal) => {
    const callOf = (/** @type {Query} */ paging) => calls.search(prefix, text, within, paging, isStale());
    const search = new Search(prefix, callOf, within, signal);
    signal.addEventListener("abort", () => search.stop());
    changes.addEventListener("choice", () => search.list.draw(), { signal });
    changes.addEventListener("read", (event) => search.update(/** @type {CustomEvent} */ (event).detail), { signal });
    // A user who may read only some of the keys gets no count.
    send(calls.count(prefix, true), { signal }).then(
      ({ count }) => Object.assign(search, { total: count }),
      () => {},
    );
    let isFirst = true;
    keepCurrent(signal, async () => {
      if (!isFirst) return search.repeat();
      isFirst = false;
      search.run();
      return true;
    });
    const foot = h(
      "div",
      "foot",
      h("div", "bar results", search.status, !isStale() && search.age.element),
      asCommand(callOf({})),
    );
    return [search.trouble, search.body, foot];
  });
