// What can be done with all keys of a prefix. Each action shows a count first.

import { ApiError, lacksMajority, send } from "../../lib/api.js";
import { entryOf, fromBlob, fromText, shown, toText } from "../../lib/bytes.js";
import * as calls from "../../lib/calls.js";
import { chooseFile, download, h } from "../../lib/dom.js";
import { parseName } from "../../lib/exact.js";
import { counted, digits, size } from "../../lib/formats.js";
import { missingMajority } from "../../lib/health.js";
import { forKey, forPrefix } from "../../lib/rights.js";
import { ask } from "../../ui/ask.js";
import { tell } from "../../ui/dialog.js";
import { following } from "../../ui/live.js";
import { commands, notice, problem } from "../../ui/parts.js";
import { MAX_DOWNLOAD } from "../backup.js";
import { lineOf, NO_KEYS, parseLines } from "./lines.js";
import { isStale, noteWrite } from "./state.js";

/** Keys in one transaction, and the bytes after which it takes no more. */
const [BATCH_KEYS, BATCH_BYTES] = [100, 1 << 20];

const STALE_EXPORT =
  "This is the state of one node, which may miss the latest writes. Without a majority, the end of a lease is unknown, so an import skips its keys.";

/** @param {Bytes} prefix @param {(count: number) => Child} sentence @param {(content: Child) => void} next */
async function withCount(prefix, sentence, next) {
  try {
    const { count } = await send(calls.count(prefix, isStale()));
    next([h("p", "", sentence(count)), prefix && h("p", "data", `${shown(prefix)}*`)]);
  } catch (error) {
    tell("The keys cannot be counted", problem(error));
  }
}

/**
 * The keys of a prefix in pages.
 * @param {Bytes} prefix @param {Query} paging @param {boolean} isOneRevision For an export, which alone may read stale data. @param {AbortSignal} signal
 */
async function* pages(prefix, paging, isOneRevision, signal) {
  for (let next = paging; ; ) {
    /** @type {Page} */
    const page = await send(calls.page(prefix, next, isOneRevision && isStale()), { signal });
    const entries = page.items.map(entryOf);
    if (entries.length) yield entries;
    if (!page.more) return;
    next = { ...paging, after: entries.at(-1)?.key, revision: isOneRevision ? page.revision : undefined };
  }
}

/**
 * Tells how far a series of transactions has come, also if it fails or is stopped.
 * @param {() => string} extent @param {AbortSignal} signal @param {() => Promise<void>} work
 */
async function inBatches(extent, signal, work) {
  try {
    await work();
    return `${extent()}.`;
  } catch (error) {
    if (signal.aborted && !(error instanceof ApiError && error.outcome === "unknown"))
      throw new Error(`Stopped after ${extent()}.`);
    if (error instanceof Error) error.message = `After ${extent()}: ${error.message}`;
    throw error;
  } finally {
    noteWrite();
  }
}

/**
 * The seconds that a lease has left. Unknown if it has ended, has keys that the user may not read, or needs a majority that is missing.
 * @param {string} id @param {AbortSignal} signal
 */
const secondsOf = (id, signal) =>
  send(calls.lease(id), { signal }).then(
    ({ ttl }) => Math.max(1, ttl),
    (error) => {
      if (![403, 404].includes(error.status) && !(isStale() && lacksMajority(error))) throw error;
      return undefined;
    },
  );

/** @param {Bytes} prefix */
export function exportKeys(prefix) {
  /** @type {import("../../ui/ask.js").Action["run"]} */
  const run = async (_, signal, progress) => {
    /** @type {Map<string, number | undefined>} */
    const leases = new Map();
    /** @type {Blob[]} */
    const parts = [];
    let [keys, bytes] = [0, 0];
    /** @param {Entry} entry @param {true} [last] */
    const line = (entry, last) =>
      lineOf(entry, { ttl: leases.get(entry.lease ?? ""), first: entry === first || undefined, last });
    /** @type {(Entry | undefined)[]} The newest waits until it is known whether it is the last. */
    let [first, newest] = [];
    for await (const entries of pages(prefix, {}, true, signal)) {
      for (const { lease } of entries)
        if (lease && !leases.has(lease))
          leases.set(lease, missingMajority() ? undefined : await secondsOf(lease, signal));
      first ??= entries[0];
      parts.push(new Blob([newest ?? [], entries.slice(0, -1)].flat().map((entry) => line(entry))));
      newest = entries.at(-1);
      [keys, bytes] = [keys + entries.length, bytes + parts[parts.length - 1].size];
      if (bytes > MAX_DOWNLOAD)
        throw new Error(
          `The export has more than ${size(MAX_DOWNLOAD)}, which is too much for a browser. Use the command.`,
        );
      progress(`${counted(keys, "key")} read`);
    }
    const file = new Blob([...parts, newest ? line(newest, true) : NO_KEYS]);
    download("keys.ndjson", [file]);
    return `${counted(keys, "key")} exported, ${size(file.size)}.`;
  };
  return withCount(
    prefix,
    (count) => `Downloads ${counted(count, "key")} with their values, as one revision has them.`,
    (content) =>
      ask({
        title: "Export keys",
        content: [content, isStale() && notice("warn", STALE_EXPORT)],
        calls: () => [calls.exportPrefix(prefix, isStale())],
        submit: "Export",
        run,
        done: (text) => text,
      }),
  );
}

/** @param {import("./lines.js").Line[]} lines */
function* batches(lines) {
  for (let at = 0; at < lines.length; ) {
    const first = at;
    for (let bytes = 0; at < lines.length && at - first < BATCH_KEYS && bytes < BATCH_BYTES; at++)
      bytes += lines[at].key.length + lines[at].value.length;
    yield lines.slice(first, at);
  }
}

/**
 * @param {import("./lines.js").Line[]} lines @param {boolean} replaces @param {AbortSignal} signal
 * @param {(text: string) => void} progress
 */
function writeLines(lines, replaces, signal, progress) {
  let [written, skipped] = [0, 0];
  const extent = () =>
    `${digits(written)} of ${counted(lines.length, "key")} imported${skipped ? `, ${digits(skipped)} skipped because they exist` : ""}`;
  return inBatches(extent, signal, async () => {
    for (const batch of batches(lines)) {
      signal.throwIfAborted();
      /** @type {TxnDone} */
      const { results } = await send((replaces ? calls.putAll : calls.createMissing)(batch));
      const existing = results.filter((result) => result.succeeded === false).length;
      [written, skipped] = [written + batch.length - existing, skipped + existing];
      progress(extent());
    }
  });
}

/** @param {File} file */
async function importFile(file) {
  if (file.size > MAX_DOWNLOAD) {
    tell(
      "Import keys",
      notice("warn", `The file has ${size(file.size)}, which is too much for a browser. Use the command.`),
      commands([calls.importFile(file.name, false)]),
    );
    return;
  }
  const all = parseLines(await fromBlob(file));
  const lines = all.filter((it) => it.ttl !== null);
  const lacks = lines.map(({ key }) => forKey(key, "write")).find(Boolean);
  const unreadable = lines.map(({ key }) => forKey(key, "read")).find(Boolean);
  if (lacks) throw new Error(`Nothing was imported: the file needs ${lacks}.`);
  const examples = lines.slice(0, 5).map(({ key }) => h("li", "data", shown(key)));
  ask({
    title: "Import keys",
    content: [
      h("p", "", `${file.name} has ${counted(lines.length, "key")}. They keep their names, whichever folder is open.`),
      h("ul", "keys", examples, lines.length > 5 && h("li", "hint", "…")),
      all.length > lines.length &&
        notice(
          "warn",
          `${counted(all.length - lines.length, "further key")} will be skipped: the end of their lease is unknown.`,
        ),
    ],
    fields: [{ name: "replace", label: "Replace the keys that exist, instead of skipping them", type: "checkbox" }],
    calls({ replace }) {
      if (unreadable && !replace) throw new Error(`To skip the keys that exist, this needs ${unreadable}.`);
      return [calls.importFile(file.name, Boolean(replace))];
    },
    submit: "Import",
    isDangerous: true,
    run: ({ replace }, signal, progress) => writeLines(lines, Boolean(replace), signal, progress),
    done: (text) => text,
  });
}

export const importKeys = () =>
  chooseFile((file) => importFile(file).catch((error) => tell("Import keys", problem(error))));

/** @param {Bytes} prefix */
export function copyKeys(prefix) {
  const from = toText(prefix);
  /**
   * A folder stays a folder.
   * @param {Values} values
   */
  const targetOf = ({ to }) => (prefix.endsWith("/") && to && !to.endsWith("/") ? `${to}/` : to);
  /** @param {Values} values */
  const preview = (values) => h("p", "data", `${shown(prefix)}NAME becomes ${shown(fromText(targetOf(values)))}NAME`);
  /** @param {Values} values */
  const checked = (values) => {
    parseName(values.to, "The new folder");
    const to = targetOf(values);
    if (from === null) throw new Error("Only a prefix that is text can be copied.");
    if (from.startsWith(to) || to.startsWith(from))
      throw new Error("Choose a prefix that neither begins with this one nor is its beginning.");
    const lacks = forPrefix(fromText(to), "read", "write");
    if (lacks) throw new Error(`This needs ${lacks}.`);
    return [calls.copyPrefix(from, to)];
  };
  /** @type {import("../../ui/ask.js").Action["run"]} */
  const run = (values, signal, progress) => {
    const to = targetOf(values);
    let [copied, skipped] = [0, 0];
    const extent = () => `${counted(copied, "key")} copied, ${digits(skipped)} skipped because they exist`;
    return inBatches(extent, signal, async () => {
      for await (const entries of pages(prefix, { limit: BATCH_KEYS }, false, signal)) {
        /** @type {TxnDone} */
        const { results } = await send(
          calls.createMissing(entries.map((it) => ({ ...it, key: fromText(to) + it.key.slice(prefix.length) }))),
        );
        const created = results.filter((it) => it.succeeded).length;
        [copied, skipped] = [copied + created, skipped + entries.length - created];
        progress(extent());
      }
    });
  };
  const fields = [{ name: "to", label: "New folder", value: `${from?.replace(/\/$/, "")}-copy/`, required: true }];
  return withCount(
    prefix,
    (count) =>
      `Copies ${counted(count, "key")} in batches, with their leases. Keys that exist at the new place are skipped.`,
    (content) =>
      ask({
        title: "Copy keys",
        content,
        fields,
        preview,
        calls: checked,
        submit: "Copy keys",
        run,
        done: (text) => text,
      }),
  );
}

/** @param {Bytes} prefix */
export function deleteKeys(prefix) {
  /** @param {TxnDone} answer */
  const done = ({ results }) => {
    noteWrite();
    return `${counted(results[0].deleted ?? 0, "key")} deleted.`;
  };
  /** @param {AbortSignal} signal @returns {Promise<number>} */
  const read = async (signal) => (await send(calls.count(prefix, isStale()), { signal })).count;
  const extent = following(read, (count) =>
    h(
      "p",
      "",
      "Deletes ",
      h("strong", "", counted(count, "key")),
      ": all that begin with this prefix, in all its folders.",
    ),
  );
  ask({
    title: "Delete keys",
    content: [extent, h("p", "data", `${shown(prefix)}*`)],
    calls: () => [calls.removePrefix(prefix)],
    submit: "Delete keys",
    isDangerous: true,
    typed: shown(prefix),
    done,
  });
}
