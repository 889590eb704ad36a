// `db` and `tx`. They have no state of their own: Rust knows the running call.

import type * as Api from "rkv";
import { host } from "./host.ts";
import { expectPlain, numberOf, tableNumbers } from "./runtime.ts";

/** A loop reads few rows at first, because it may end early. */
const FIRST_BATCH = 8;
const LAST_BATCH = 512;

/** The number of writes so far, by table. Only differences within one call are used. */
const writes: number[] = [];

function tableOf(table: unknown): number {
  return tableNumbers.get(table as object) ?? numberOf(table, "table", "the first argument");
}

function written(table: unknown): number {
  const number = tableOf(table);
  writes[number] = (writes[number] ?? 0) + 1;
  return number;
}

function keyOf(key: unknown, owner: string): string {
  if (["string", "number", "bigint"].includes(typeof key)) return String(key);
  throw new TypeError(`the key of ${owner} is a string or a number, and comes before the data`);
}

/** The id in the options of a message. With a misspelt or undefined id, the receiver would miss repetitions. */
function idOf(options: unknown): string | null {
  if (options === undefined) return null;
  if (typeof options !== "object" || options === null || Object.keys(options).some((name) => name !== "id")) {
    throw new TypeError("the options of a message are { id }: use `sendInOrder` for a key");
  }
  if (!("id" in options)) return null;
  if (["string", "number", "bigint"].includes(typeof options.id)) return String(options.id);
  throw new TypeError("the id of a message is a string or a number");
}

type Selection = [table: number, index: string, prefix: unknown[], ranges: unknown[], isBackwards: boolean];

type Filter<Row> = (row: Row) => unknown;

class Rows<Row> implements Api.Rows<Row, unknown> {
  readonly #selection: Selection;
  readonly #keep: Filter<Row> | undefined;

  constructor(selection: Selection, keep?: Filter<Row>) {
    this.#selection = selection;
    this.#keep = keep;
  }

  filter(keep: Filter<Row>): Rows<Row> {
    expectPlain(keep, "the argument of `filter`");
    const earlier = this.#keep;
    return new Rows(this.#selection, earlier ? (row) => earlier(row) && keep(row) : keep);
  }

  range(bounds: object): Rows<Row> {
    // It may be a misspelt property, and would select all rows.
    if (Object.values(bounds).includes(undefined)) throw new TypeError("a bound is undefined: pass null for no bound");
    const [table, index, prefix, ranges, isBackwards] = this.#selection;
    return new Rows([table, index, prefix, [...ranges, bounds], isBackwards], this.#keep);
  }

  backwards(): Rows<Row> {
    const [table, index, prefix, ranges] = this.#selection;
    return new Rows([table, index, prefix, ranges, true], this.#keep);
  }

  page(after: string | null, limit: number): Api.Page<Row> {
    return host.page(...this.#selection, after, limit, this.#keep);
  }

  first(): Row | null {
    return this.page(null, 1).items[0] ?? null;
  }

  take(limit: number): Row[] {
    if (!(limit >= 0)) throw new TypeError("`take` needs the number of rows");
    const rows: Row[] = [];
    for (let after: string | null = null; rows.length < limit; ) {
      const { items, next } = this.page(after, Math.min(limit - rows.length, LAST_BATCH));
      rows.push(...items);
      if (next === null) break;
      after = next;
    }
    return rows;
  }

  toArray(): Row[] {
    return this.take(Number.POSITIVE_INFINITY);
  }

  count(): number {
    if (!this.#keep) return host.count(...this.#selection);
    let count = 0;
    for (const _ of this) count++;
    return count;
  }

  *[Symbol.iterator](): Iterator<Row> {
    const table = this.#selection[0];
    const before = writes[table];
    for (let after: string | null = null, limit = FIRST_BATCH; ; limit = Math.min(4 * limit, LAST_BATCH)) {
      // The filter runs here, so that a loop which ends early reads no rows far ahead.
      const { items, next }: Api.Page<Row> = host.page(...this.#selection, after, limit);
      for (const row of items) {
        if (!this.#keep || this.#keep(row)) yield row;
        // The loop could otherwise see an outdated row, or see a row twice.
        if (writes[table] !== before) {
          throw new TypeError("the table was written during a loop over its rows: loop over `toArray()` or `take(n)`");
        }
      }
      if (next === null) return;
      after = next;
    }
  }

  get [Symbol.toStringTag](): string {
    return "Rows";
  }
}

class Db {
  get now(): number {
    return host.now();
  }

  get timestamp(): Date {
    return host.timestamp();
  }

  get caller(): string {
    return host.caller();
  }

  get claims(): unknown {
    return host.claims();
  }

  get context(): unknown {
    return host.context();
  }

  usage(): unknown {
    return host.usage();
  }

  get(table: unknown, key: unknown): unknown {
    return host.get(tableOf(table), key);
  }

  require(table: unknown, key: unknown): unknown {
    return host.require(tableOf(table), key);
  }

  find(table: unknown, index: string, ...prefix: unknown[]): Rows<unknown> {
    // It may be a misspelt property, and would select the rows with null.
    if (prefix.includes(undefined))
      throw new TypeError("a value for `find` is undefined: pass null for rows with null");
    return new Rows([tableOf(table), index, prefix, [], false]);
  }

  all(table: unknown): Rows<unknown> {
    return this.find(table, "key");
  }
}

class Tx extends Db {
  get due(): unknown {
    return host.due();
  }

  insert(table: unknown, row: unknown): void {
    host.insert(written(table), row);
  }

  put(table: unknown, row: unknown): void {
    host.put(written(table), row);
  }

  patch(table: unknown, key: unknown, fields: unknown): unknown {
    return host.patch(written(table), key, fields);
  }

  delete(table: unknown, row: unknown): void {
    host.delete(written(table), row);
  }

  nextId(table?: unknown): bigint {
    return host.nextId(table === undefined ? null : tableOf(table));
  }

  setLastId(last: bigint, table?: unknown): void {
    host.setLastId(last, table === undefined ? null : tableOf(table));
  }

  uuid(): string {
    return host.uuid();
  }

  secret(): string {
    return host.secret();
  }

  attempt(part: () => unknown): unknown {
    expectPlain(part, "the argument of `attempt`");
    let result: unknown;
    host.attempt(() => {
      result = part();
    });
    return result;
  }

  emit(event: Api.Event, key: unknown, data: unknown): void {
    numberOf(event, "kind of event", "the first argument");
    host.emit(keyOf(key, "an event"), data, event.name);
  }

  send(outbox: unknown, data: unknown, options?: unknown): void {
    host.send(numberOf(outbox, "declared outbox", "the first argument"), data, null, idOf(options));
  }

  sendInOrder(outbox: unknown, key: unknown, data: unknown, options?: unknown): void {
    host.send(numberOf(outbox, "declared outbox", "the first argument"), data, keyOf(key, "a message"), idOf(options));
  }

  emitJson(key: string, data: unknown): void {
    host.emit(key, data);
  }
}

export const db = Object.freeze(new Db() satisfies Record<keyof Api.Db, unknown>);
export const tx = Object.freeze(new Tx() satisfies Record<keyof Api.Tx, unknown>);
for (const { prototype } of [Rows, Db, Tx]) Object.freeze(prototype);
