// The module "rkv". rkv.d.ts describes it for authors. A script may never have met a compiler, so nothing is assumed here.

import type * as Api from "rkv";
import { db, tx } from "./access.ts";
import { host } from "./host.ts";
import { declared, expectPlain, numberOf, Refusal, register } from "./runtime.ts";
import { declare, entriesOf, object, typeOf } from "./types.ts";

export { rule } from "./rule.ts";
export { t } from "./types.ts";
export { Refusal };

type Fields = Record<string, unknown>;
type Handler = (access: unknown, argument: unknown) => unknown;

export const refuse: typeof Api.refuse = (code, message, data) => {
  throw new Refusal(code, message, data);
};

function callbackOf(handler: unknown, access: unknown, what: string): number {
  expectPlain(handler, what);
  return register((argument) => handler(access, argument));
}

function listOf<T>(value: readonly T[], what: string): readonly T[] {
  if (!Array.isArray(value)) throw new TypeError(`${what} must be an array`);
  return value;
}

/** See `Index` in declare/tables.rs. */
function indexesOf(all: readonly (string | Fields)[], what: string): unknown[] {
  return listOf(all, what).flatMap((it): unknown[] => {
    if (typeof it === "string") return [{ name: it }];
    if (Array.isArray(it)) throw new TypeError(`name an index of several fields, as in { place: ["hall", "row"] }`);
    return entriesOf(it, "an index").map(([name, own]) =>
      typeof own === "object" && !Array.isArray(own) ? { ...own, name } : { name, fields: own },
    );
  });
}

interface TableOptions {
  row: Fields;
  index?: (string | Fields)[];
  unique?: (string | Fields)[];
  timers?: Record<string, Handler>;
  from?: { row: Fields; convert: (old: unknown) => unknown };
}

export function table(
  name: string,
  { row, index = [], unique = [], timers = {}, from, ...rest }: TableOptions,
): object {
  const type = declare({ named: [typeOf(object(row, "`row`")), name] });
  if (from) expectPlain(from.convert, "`from.convert`");
  const options = {
    ...rest,
    row: typeOf(type),
    index: indexesOf(index, "`index`"),
    unique: indexesOf(unique, "`unique`"),
    timers: entriesOf(timers, "`timers`").map(([field, it]) => [field, callbackOf(it, tx, `the timer ${field}`)]),
    from: from && [typeOf(object(from.row, "`from.row`")), register(from.convert)],
  };
  return declared({ name, row: type }, "table", host.table(name, options));
}

interface OutboxOptions {
  data?: unknown;
  reply?: { type: unknown; run: unknown };
  failed?: unknown;
  changes?: unknown[];
}

export function outbox(name: string, { data, reply, failed, changes = [], ...rest }: OutboxOptions): object {
  const callbackOfReply = (run: unknown, what: string): number => {
    expectPlain(run, what);
    return register((both: unknown[]) => run(tx, ...both));
  };
  const options = {
    ...rest,
    data: data && typeOf(data, "`data`"),
    reply: reply && [typeOf(reply.type, "`reply.type`"), callbackOfReply(reply.run, "`reply.run`")],
    failed: failed && callbackOfReply(failed, "`failed`"),
    changes: listOf(changes, "`changes`").map((it) => numberOf(it, "table", "an item of `changes`")),
  };
  return declared({ name }, "declared outbox", host.outbox(name, options));
}

export function event(name: string, type: unknown): object {
  return declared({ name, type }, "kind of event", typeOf(type, "the second argument"));
}

/** See `FunctionOptions` in declare/mod.rs. */
interface FunctionOptions {
  doc: string;
  arguments: number;
  result: number | null;
  callback: number;
  allow?: string;
}

const functions: FunctionOptions[] = [];

function functionOf(kind: string, options: FunctionOptions): object {
  const doc = (text: string): object => functionOf(kind, { ...options, doc: text });
  const allow = (who: string): object => {
    if (who !== "users" && who !== "anyone") throw new TypeError('`allow` takes "users" or "anyone"');
    return functionOf(kind, { ...options, allow: who });
  };
  return declared({ doc, allow }, kind, functions.push(options) - 1);
}

const declaring =
  (kind: string, access: unknown) =>
  (fields: Fields, ...rest: unknown[]): object =>
    functionOf(kind, {
      doc: "",
      arguments: typeOf(object(fields, `the arguments of a ${kind}`)),
      result: rest.length > 1 ? typeOf(rest[0], "the result") : null,
      callback: callbackOf(rest.at(-1), access, `the last argument of a ${kind}`),
    });

export const command = declaring("command", tx);
export const query = declaring("query", db);

const schedules: [expression: string, callback: number][] = [];

export function cron(expression: string, run: unknown): object {
  const schedule: [string, number] = [host.cron(expression), callbackOf(run, tx, "the second argument of `cron`")];
  return declared({}, "cron(..)", schedules.push(schedule) - 1);
}

interface ServiceOptions {
  name: string;
  tables?: unknown[];
  outboxes?: unknown[];
  events?: Api.Event[];
  commands?: Fields;
  queries?: Fields;
  crons?: Fields;
  init?: unknown;
}

export function service({
  tables = [],
  outboxes = [],
  events = [],
  commands = {},
  queries = {},
  crons = {},
  init,
  ...rest
}: ServiceOptions): object {
  const named = (all: Fields, kind: string): (FunctionOptions & { name: string })[] =>
    entriesOf(all, "`commands` and `queries`").map(([name, it]) => ({ name, ...functions[numberOf(it, kind, name)] }));
  const options = {
    ...rest,
    tables: listOf(tables, "`tables`").map((it) => numberOf(it, "table", "an item of `tables`")),
    outboxes: listOf(outboxes, "`outboxes`").map((it) => numberOf(it, "declared outbox", "an item of `outboxes`")),
    events: listOf(events, "`events`").map((it) => [it?.name, numberOf(it, "kind of event", "an item of `events`")]),
    commands: named(commands, "command"),
    queries: named(queries, "query"),
    crons: entriesOf(crons, "`crons`").map(([name, it]) => [name, ...schedules[numberOf(it, "cron(..)", name)]]),
    init: init && callbackOf(init, tx, "`init`"),
  };
  const names = { commands: Object.keys(commands), queries: Object.keys(queries) };
  return declared({ name: rest.name, names }, "service", host.service(options));
}

export const setting: typeof Api.setting = (name) => host.setting(name) ?? undefined;

export const decimal: typeof Api.decimal = (value) => host.decimal(value);

export const sha256: typeof Api.sha256 = (data) => host.sha256(data);
export const hmacSha256: typeof Api.hmacSha256 = (key, data) => host.hmacSha256(key, data);
export const hex: typeof Api.hex = (bytes) => Reflect.get(Uint8Array.prototype, "toHex").call(bytes);

export const startOfMonth: typeof Api.startOfMonth = (date) => {
  const start = new Date(date);
  start.setUTCDate(1);
  start.setUTCHours(0, 0, 0, 0);
  return start;
};

export const addMonths: typeof Api.addMonths = (date, months) => {
  if (!Number.isInteger(months)) throw new RangeError(`${months} is not a whole number of months`);
  const moved = new Date(date);
  // Day 0 is the last day of the month before.
  moved.setUTCMonth(date.getUTCMonth() + months + 1, 0);
  moved.setUTCDate(Math.min(date.getUTCDate(), moved.getUTCDate()));
  return moved;
};
