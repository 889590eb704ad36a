// Reads the rows of a table. Their values stay JSON text, because JavaScript would round large integers.

import { request, send } from "../../../lib/api.js";
import * as calls from "../../../lib/calls.js";
import { membersOf, objectOf } from "../../../lib/schema.js";
import { followLive } from "../../../lib/streams.js";

export const PAGE_ROWS = 50;

/** A request examines at most 50,000 rows. A page or a count ends after this many requests. */
const MAX_REQUESTS = 20;

/** Fires `change` when a row may have changed, and then `write` if this page has changed it. */
export const rowChanges = new EventTarget();

const noteChange = () => rowChanges.dispatchEvent(new Event("change"));

export function noteRowWrite() {
  noteChange();
  rowChanges.dispatchEvent(new Event("write"));
}

/**
 * Reports the changes of a service until the signal ends. While the stream fails, it reports one after each attempt.
 * @param {string} machine @param {AbortSignal} signal
 */
export const followRows = (machine, signal) => followLive(calls.changes(machine), signal, noteChange, noteChange);

/**
 * The key of a row as a JSON array.
 * @param {Table} table @param {Row} row
 */
export const keyOfRow = (table, row) => `[${table.key.map((name) => row.get(name) ?? "null").join(",")}]`;

/** @param {Row} row */
export const jsonOfRow = (row) => `{${[...row].map(([name, json]) => `${JSON.stringify(name)}:${json}`).join(",")}}`;

/** @param {Call} call @param {AbortSignal} [signal] @returns {Promise<{ rows: Row[], next: string | null }>} */
export async function fetchRows(call, signal) {
  const page = objectOf(await request(call, (response) => response.text(), { signal, retries: 1 }));
  return { rows: membersOf(page.get("items") ?? "").map(objectOf), next: JSON.parse(page.get("next") ?? "null") };
}

/**
 * A page of rows. With filters, the node may return few rows or none although more follow.
 * @param {Table} table @param {RowSelection} selection @param {AbortSignal} signal
 */
export async function readPage(table, selection, signal) {
  /** @type {Row[]} */
  const rows = [];
  for (let [after, requests] = [selection.after, 1]; ; requests++) {
    const page = await fetchRows(calls.rows(table, { ...selection, after }, PAGE_ROWS - rows.length), signal);
    rows.push(...page.rows);
    // The node also ends a page early if its rows are large.
    const isEnough = rows.length >= PAGE_ROWS || (page.rows.length > 0 && !selection.where?.length);
    if (!page.next || isEnough || requests === MAX_REQUESTS) return { rows, next: page.next };
    after = page.next;
  }
}

/** @param {Table} table @param {string} key @param {AbortSignal} [signal] @returns {Promise<TaggedRow | null>} */
export async function readRow(table, key, signal) {
  // A shorter array would find the first row that begins with it.
  if (!key.startsWith("[") || membersOf(key).length !== table.key.length) return null;
  const [row] = (await fetchRows(calls.taggedRow(table, key), signal)).rows;
  if (!row) return null;
  const tag = JSON.parse(row.get("$tag") ?? "");
  row.delete("$tag");
  return { row, tag };
}

/** @param {Table} table @param {RowSelection} selection @param {AbortSignal} signal */
export async function countRows(table, selection, signal) {
  for (let [rows, after, requests] = [0, "", 1]; ; requests++) {
    const { count, next } = await send(calls.countRows(table, { ...selection, after }), { signal, retries: 0 });
    rows += count;
    if (!next || requests === MAX_REQUESTS) return { rows, isExact: !next };
    after = next;
  }
}
