// The keys and folders right below a prefix, kept up to date.

import { ApiError, send } from "../../lib/api.js";
import { entryOf, folderOf, keyOf } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { isInTouch } from "../../lib/current.js";
import { fill, h, patch, view } from "../../lib/dom.js";
import { counted } from "../../lib/formats.js";
import { monitor } from "../../lib/monitor.js";
import { forPrefix } from "../../lib/rights.js";
import { go, route } from "../../lib/route.js";
import { listen, PAUSE_MS } from "../../lib/streams.js";
import { refresh, visible, wait } from "../../lib/time.js";
import { freshness } from "../../ui/live.js";
import { asCommand, badge, commands, empty, forbidden, loading } from "../../ui/parts.js";
import { Rows } from "../../ui/rows.js";
import { changes, here, isStale, keyRow, nameIn, PREVIEW, readProblem } from "./state.js";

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
  monitor.addEventListener("change", () => isInTouch() || end.abort(), { signal: end.signal });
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

/**
 * A count visits every key, so it is repeated less often than the rows are read. Meanwhile it is marked as inexact.
 * @param {Bytes} prefix @param {EventTarget} reads Fires `change` after each read of the rows.
 */
const counter = (prefix, reads) =>
  view("hint", (signal, element) => {
    let [text, isDue] = ["", true];
    const draw = () => patch(element, text && isDue && "about ", text);
    const noteDue = () => {
      isDue = true;
      draw();
    };
    const count = async () => {
      isDue = false;
      const answer = await send(calls.count(prefix, true), { signal }).catch(() => null);
      text = answer ? counted(answer.count, "key") : "";
      draw();
      return answer !== null;
    };
    reads.addEventListener("change", noteDue, { signal });
    if (!forPrefix(prefix, "read"))
      reads.addEventListener("change", () => refresh(signal, reads, count, 30), { signal, once: true });
    return null;
  });

/** @param {Bytes} prefix */
const enter = (prefix) => go("keys", { prefix: prefix || undefined, stale: route().query.stale });

class Folder extends EventTarget {
  /** @type {Awaited<ReturnType<typeof read>>} */
  known = { rows: [], cursor: undefined, revision: 0 };
  isRead = false;
  isExtending = false;
  trouble = h("div");
  body = h("div", "grow", loading());

  /** @param {Bytes} prefix @param {boolean} takesFocus @param {AbortSignal} signal */
  constructor(prefix, takesFocus, signal) {
    super();
    this.prefix = prefix;
    this.takesFocus = takesFocus;
    this.signal = signal;
    this.age = freshness(signal);
    /** @param {number} at @returns {Row} */
    const rowAt = (at) => this.known.rows[at];
    this.list = new Rows("Keys and folders", {
      length: () => this.known.rows.length,
      row(at) {
        const [{ key, entry }, neighbours] = [rowAt(at), [rowAt(at - 1), rowAt(at + 1)]];
        return entry ? keyRow(entry, prefix, neighbours) : nameIn(key, prefix, neighbours, "name folder");
      },
      isChosen: (at) => rowAt(at).key === route().query.key,
      choose: (at) => (rowAt(at).entry ? go("keys", here({ key: rowAt(at).key })) : enter(rowAt(at).key)),
      leave: () => enter(folderOf(prefix.slice(0, -1))),
      nearEnd: () => this.extend(),
    });
  }

  async extend() {
    const { known, prefix, signal } = this;
    if (this.isExtending || known.cursor === undefined) return;
    this.isExtending = true;
    const more = await read(prefix, known.cursor, PAGE, signal).catch(() => wait(signal, PAUSE_MS));
    if (more && this.known === known)
      this.known = { ...known, rows: [...known.rows, ...more.rows], cursor: more.cursor };
    this.isExtending = false;
    this.list.draw();
  }

  async load() {
    const { list, body, prefix } = this;
    // The list begins at the key that a link names. Later it stays at its first row, whatever happens above that.
    const anchor = () => (this.isRead ? this.known.rows[list.top || -1]?.key : route().query.key) ?? "";
    const fresh = await read(prefix, undefined, list.end + PAGE, this.signal, anchor());
    const key = anchor();
    const index = key ? fresh.rows.findIndex((row) => row.key >= key) : -1;
    this.known = fresh;
    fill(this.trouble);
    if (fresh.rows.length && !list.isConnected) {
      fill(body, list);
      if (this.takesFocus) list.focus();
    } else if (!fresh.rows.length && !body.querySelector(".empty")) fill(body, nothing(prefix));
    if (index >= 0 && !this.isRead) list.reveal(index);
    else list.shift(index < 0 ? 0 : index - list.top);
    this.isRead = true;
    this.age.confirm();
    this.dispatchEvent(new Event("change"));
  }

  /** @param {unknown} error */
  fail(error) {
    this.age.doubt();
    if (error instanceof ApiError && error.code === "permission_denied") {
      fill(this.body, forbidden(forPrefix(this.prefix, "read") ?? "a right to read them", "read these keys"));
      return;
    }
    const again = () => changes.dispatchEvent(new Event("write"));
    patch(this.trouble, h("div", "padded", readProblem(error, again)));
    if (!this.isRead) fill(this.body);
  }

  async follow() {
    let pause = MIN_PAUSE_MS;
    do {
      try {
        await this.load();
        changes.dispatchEvent(new Event("seen"));
        const began = Date.now();
        await changed(this.prefix, this.known.revision, this.signal);
        pause = Date.now() - began < 500 ? Math.min(PAUSE_MS, pause * 2) : MIN_PAUSE_MS;
      } catch (error) {
        this.fail(error);
        pause = PAUSE_MS;
      }
      await wait(this.signal, pause, [[changes, "write"]]);
    } while (await visible(this.signal));
  }
}

/** @param {Bytes} prefix @param {boolean} takesFocus */
export const folderList = (prefix, takesFocus) =>
  view("grow", (signal) => {
    const folder = new Folder(prefix, takesFocus, signal);
    const mark = isStale() ? badge("warn", "Stale") : folder.age.element;
    const status = h("div", "bar spread", counter(prefix, folder), mark);
    changes.addEventListener("choice", () => folder.list.draw(), { signal });
    folder.follow();
    return [folder.trouble, folder.body, h("div", "foot", status, asCommand(calls.folder(prefix, {}, isStale())))];
  });
