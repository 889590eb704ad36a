// The declarations of rkv's SDK, for editors and `tsc`. `rkv` has the SDK itself. The manual: docs/services/typescript.md.

declare module "rkv" {
  /** The type of a field, an argument or a result. It is read as `Out`, and can be written as `In`. */
  export interface Type<Out = unknown, In = Out> {
    /** Exists only for the compiler. */
    readonly "~types"?: { out: Out; in: In };
    /** The value of a field or an argument that is missing. */
    default(value: In): Type<Out, In | undefined>;
    /** The name under which a renamed field is stored. */
    alias(stored: string): Type<Out, In>;
    /** A description for the schema. */
    doc(text: string): Type<Out, In>;
    /** The former names of variants, as in `{ old: "new" }`. */
    renamed(names: Record<string, string>): Type<Out, In>;
  }

  export type Fields = Record<string, Type>;
  /** The values that a type reads. */
  export type Infer<T extends Type> = NonNullable<T["~types"]>["out"];
  type Input<T extends Type> = NonNullable<T["~types"]>["in"];
  type Flat<T> = { [K in keyof T]: T[K] } & {};
  type Omittable<F extends Fields> = { [K in keyof F]: undefined extends Input<F[K]> ? K : never }[keyof F];
  type Read<F extends Fields> = { -readonly [K in keyof F]: Infer<F[K]> } & {};
  type Written<F extends Fields> = Flat<
    { [K in Exclude<keyof F, Omittable<F>>]: Input<F[K]> } & { [K in Omittable<F>]?: Input<F[K]> }
  >;

  type Complete<F extends Fields> = { [K in keyof F]: Exclude<Input<F[K]>, undefined> };

  export type Json = null | boolean | number | bigint | string | Json[] | { [key: string]: Json };

  type JsonInput =
    | null
    | boolean
    | number
    | bigint
    | string
    | readonly JsonInput[]
    | { readonly [key: string]: JsonInput };

  export interface Page<Row> {
    items: Row[];
    /** The cursor for the next page, or null at the end. */
    next: string | null;
  }

  /** The types. An integer of 64 bits or more is a `bigint`. */
  export const t: {
    readonly bool: Type<boolean>;
    readonly string: Type<string>;
    /** An integer that a number holds exactly: up to 2^53 - 1, with either sign. */
    readonly int: Type<number>;
    readonly u8: Type<number>;
    readonly u16: Type<number>;
    readonly u32: Type<number>;
    readonly u64: Type<bigint>;
    readonly u128: Type<bigint>;
    readonly i8: Type<number>;
    readonly i16: Type<number>;
    readonly i32: Type<number>;
    readonly i64: Type<bigint>;
    readonly i128: Type<bigint>;
    /** A float that is neither NaN nor infinite. */
    readonly number: Type<number>;
    readonly decimal: Type<Decimal, Decimal | string>;
    /** Milliseconds on the clock of `tx.now`, for timeouts. */
    readonly steady: Type<number>;
    /** A date and time in UTC. */
    readonly timestamp: Type<Date>;
    readonly uuid: Type<string>;
    readonly bytes: Type<Uint8Array>;
    /** The `next` of a page. */
    readonly cursor: Type<string>;
    /** Any JSON. An integer beyond 2^53 is a `bigint`. */
    readonly json: Type<Json, JsonInput>;
    /** A value or null. A field of this type may be left out. */
    optional<T extends Type>(inner: T): Type<Infer<T> | null, Input<T> | null | undefined>;
    list<T extends Type>(item: T): Type<Infer<T>[], readonly Input<T>[]>;
    tuple<T extends Type[]>(
      ...items: T
    ): Type<{ [K in keyof T]: Infer<T[K]> }, { readonly [K in keyof T]: Input<T[K]> }>;
    /** A map whose keys are `t.string` or integers. */
    record<T extends Type>(
      key: Type<string | number | bigint>,
      value: T,
    ): Type<Record<string, Infer<T>>, Record<string, Input<T>>>;
    object<F extends Fields>(fields: F): Type<Read<F>, Written<F>>;
    /** An object whose fields may be left out, and then stay absent. For an argument of `tx.patch`. */
    partial<F extends Fields>(fields: F): Type<Flat<Partial<Read<F>>>, Flat<Partial<Complete<F>>>>;
    /** One of these strings. */
    enum<const Names extends string[]>(...names: Names): Type<Names[number]>;
    /** An object whose field `tag` names its variant: `{ kind: "card", digits: "1234" }`. */
    union<Tag extends string, V extends Record<string, Fields>>(
      tag: Tag,
      variants: V,
    ): Type<
      { [K in keyof V]: Flat<Record<Tag, K> & Read<V[K]>> }[keyof V],
      { [K in keyof V]: Flat<Record<Tag, K> & Written<V[K]>> }[keyof V]
    >;
    /** An enum as Rust writes it: `"Cash"` for a variant whose type is null, or `{ Card: content }`. */
    variant<V extends Record<string, Type | null>>(
      variants: V,
    ): Type<
      { [K in keyof V]: V[K] extends Type ? Record<K, Infer<V[K]>> : K }[keyof V],
      { [K in keyof V]: V[K] extends Type ? Record<K, Input<V[K]>> : K }[keyof V]
    >;
    /** The result of `rows.page(..)`. */
    page<T extends Type>(item: T): Type<Page<Infer<T>>, { items: readonly Input<T>[]; next: string | null }>;
  };

  type Name<F> = keyof F & string;
  type Parts<F> = readonly [Name<F>, ...Name<F>[]];
  /** A field, `{ name: [fields] }`, or `{ name: { fields, nulls: true } }` to also find rows whose first field is null. */
  type Index<F> = Name<F> | Record<string, Declared<F>>;
  /** In a list of objects, the compiler gives each the names of the others, as `undefined`. */
  type Declared<F> = Parts<F> | { fields: Parts<F>; nulls?: boolean } | undefined;

  export interface Table<F extends Fields = Fields, Key = unknown, Indexes = unknown> {
    readonly name: string;
    /** The type of a row, for results and events. */
    readonly row: Type<Read<F>, Written<F>>;
    /** Exists only for the compiler. */
    readonly "~table"?: { fields: F; key: Key; indexes: Indexes };
  }

  /** The row of a table: `Row<typeof bookings>`. */
  export type Row<T extends { row: Type }> = Infer<T["row"]>;

  /** Declares a table. */
  export function table<
    F extends Fields,
    const Key extends Parts<F>,
    const Plain extends Index<F> = never,
    const Unique extends Index<F> = never,
    Timer extends Name<F> = never,
    Old extends Fields = Fields,
    const New extends Complete<F> = Complete<F>,
  >(
    name: string,
    options: {
      row: F;
      key: Key;
      index?: readonly Plain[];
      unique?: readonly Unique[];
      /** For an optional time: the function that gets the row when that time has come. Give it a body in braces. */
      timers?: { [K in Timer]: (tx: Tx, row: Read<F>) => void };
      /** Makes each write an event. */
      changes?: boolean;
      /** The name under which a renamed table is stored. */
      alias?: string;
      version?: number;
      /** Converts the rows of the previous version. `convert` returns every field. */
      from?: { row: Old; convert: (old: Read<Old>) => New };
    },
  ): Table<F, Key, Plain | Unique | Timer | { key: Key }>;

  type Values<F extends Fields, P> = { -readonly [I in keyof P]: NonNullable<Input<F[P[I] & keyof F]>> };
  type KeyOf<F extends Fields, P> = Values<F, P> extends [infer Only] ? Only | readonly [Only] : Readonly<Values<F, P>>;
  type IndexName<I> = I extends string ? I : keyof I & string;
  type Item<V> = V extends readonly (infer It)[] ? It : V;
  type Nullish<V> = [V] extends [Item<V> & {}] ? never : null;
  /** The values by which an index finds rows. The first can be null only if the index says so. */
  type Lookup<F extends Fields, P, Nulls = false> = {
    -readonly [I in keyof P]:
      | Item<NonNullable<Input<F[P[I] & keyof F]>>>
      | ([I, Nulls] extends ["0", false] ? never : Nullish<Infer<F[P[I] & keyof F]>>);
  };
  type ValuesOf<F extends Fields, I, N extends string> = I extends N
    ? Lookup<F, [N]>
    : I extends Record<N, infer D>
      ? D extends { fields: infer P }
        ? Lookup<F, P, D extends { nulls: true } ? true : false>
        : Lookup<F, D>
      : never;
  type Prefixes<V> = V extends [...infer Rest, unknown] ? V | Prefixes<Rest> : [];
  type At<V, I> = I extends keyof V ? V[I] : never;

  /** Bounds for a field. A bound that is null is left out. */
  export interface Range<Value> {
    gte?: Value | null;
    gt?: Value | null;
    lte?: Value | null;
    lt?: Value | null;
  }

  /** Rows that are read as they are needed. Call `toArray` or `take` before you write to their table. */
  export interface Rows<Row, Next = never> extends Iterable<Row> {
    /** Only the rows whose next field after the prefix is in a range. */
    range(bounds: Range<Next>): Rows<Row, Next>;
    backwards(): Rows<Row, Next>;
    /** Only the rows that `keep` accepts. All other rows are still read, so prefer an index for a large table. */
    filter(keep: (row: Row) => unknown): Rows<Row, Next>;
    /** Up to `limit` rows after a cursor, and fewer if they have more than 4 MiB. */
    page(after: string | null, limit: number): Page<Row>;
    first(): Row | null;
    take(limit: number): Row[];
    toArray(): Row[];
    count(): number;
  }

  /** A consistent view of the tables. */
  export interface Db {
    /** The steady time in milliseconds. That clock never jumps, and stands still during an outage. */
    readonly now: number;
    /** The wall clock of the leader. */
    readonly timestamp: Date;
    /** The name of the user, or `ISSUER:SUBJECT` for an end user. Empty without a login, for a visitor, and in a timer. */
    readonly caller: string;
    /** The claims of an end user's token that its issuer is set to pass on. Empty for any other caller. */
    readonly claims: { readonly [name: string]: Json | undefined };
    readonly context: { index: bigint; seed: bigint; stateSince: bigint };
    usage(): { usedBytes: number; quotaBytes: number };
    get<F extends Fields, K>(table: Table<F, K>, key: NoInfer<KeyOf<F, K>>): Read<F> | null;
    /** Like `get`, but refuses with code 7 if there is no such row. */
    require<F extends Fields, K>(table: Table<F, K>, key: NoInfer<KeyOf<F, K>>): Read<F>;
    /** The rows whose first values in an index are `prefix`. The index "key" is the table's own key. */
    find<F extends Fields, I, N extends IndexName<I>, const P extends Prefixes<ValuesOf<F, I, N>>>(
      table: Table<F, unknown, I>,
      index: N,
      ...prefix: P
    ): Rows<Read<F>, At<ValuesOf<F, I, N>, P["length"]>>;
    /** All rows, in the order of their keys. */
    all<F extends Fields, K>(table: Table<F, K>): Rows<Read<F>, At<Values<F, K>, 0>>;
  }

  /** The transaction of a command or timer. A refusal or an exception undoes its writes and events. */
  export interface Tx extends Db {
    /** In a timer or a schedule, the time for which it was set. Otherwise null. */
    readonly due: number | Date | null;
    /** Adds a row. Refuses with code 6 if another row has its key. */
    insert<F extends Fields>(table: Table<F>, row: NoInfer<Written<F>>): void;
    /** Adds a row, or replaces the row with its key. */
    put<F extends Fields>(table: Table<F>, row: NoInfer<Written<F>>): void;
    /** Changes the given fields of a row, and returns the new row. Refuses with code 7 if there is no such row. */
    patch<F extends Fields, K>(
      table: Table<F, K>,
      key: NoInfer<KeyOf<F, K>>,
      fields: NoInfer<{ [N in keyof F]?: Input<F[N]> }>,
    ): Read<F>;
    /** Deletes the row that has the key of this one, if there is any. */
    delete<F extends Fields, K extends readonly (keyof F)[]>(
      table: Table<F, K>,
      row: NoInfer<{ [N in K[number]]: Input<F[N]> }>,
    ): void;
    /** Returns 1, 2, 3, ... from the counter of the service, or of a table. */
    nextId(table?: Table): bigint;
    setLastId(last: bigint, table?: Table): void;
    /** A random UUID, which no caller can predict. */
    uuid(): string;
    /** 256 random bits for a link, an invitation or a key: 43 letters, digits, `-` and `_`. */
    secret(): string;
    /** Runs a part of a command. If that part throws, undoes its writes and events, and throws again. */
    attempt<T>(part: () => T): T;
    /** Emits an event with the key `name/key`. */
    emit<In>(event: Event<In>, key: string | number | bigint, data: NoInfer<In>): void;
    /** Emits an event with any key. The schema does not describe it. */
    emitJson(key: string, data: unknown): void;
    /** Stores a message until a consumer has acknowledged it. */
    send<In>(outbox: Outbox<unknown, In>, data: NoInfer<In>, options?: SendOptions): void;
    /** Like `send`. The message is delivered only after all earlier messages with this key were acknowledged. */
    sendInOrder<In>(
      outbox: Outbox<unknown, In>,
      key: string | number | bigint,
      data: NoInfer<In>,
      options?: SendOptions,
    ): void;
  }

  export interface SendOptions {
    /**
     * Names the message in up to 200 bytes, such as `charge-17`. The receiver gets a UUID that depends only on this
     * text and on the outbox, or the text itself if that is a UUID.
     */
    id?: string | number | bigint;
  }

  export interface Outbox<Out = unknown, In = unknown> {
    readonly name: string;
    /** Exists only for the compiler. */
    readonly "~outbox"?: { out: Out; in: In };
  }

  interface Delivery {
    /** The number of attempts after which a message becomes a dead letter. The default is 100. */
    attempts?: number;
    /** The name under which a renamed outbox is stored. */
    alias?: string;
  }

  /** Declares an outbox. List it in the `outboxes` of the service. */
  export function outbox<D extends Type, R extends Type>(
    name: string,
    options: Delivery & {
      data: D;
      /** Runs once for each message, when it is acknowledged. Give `run` a body in braces. */
      reply?: { type: R; run: (tx: Tx, data: Infer<D>, reply: Infer<R>) => void };
      /** Runs instead if a consumer rejects the message, or if its attempts run out. Give it a body in braces. */
      failed?: (tx: Tx, data: Infer<D>, error: string) => void;
    },
  ): Outbox<Infer<D>, Input<D>>;
  /** Declares an outbox that gets a message for each write of these tables. */
  export function outbox(
    name: string,
    options: Delivery & { changes: readonly Table[] },
  ): Outbox<{ table: string; key: Json[]; row: Json }, never>;

  export interface Event<In = unknown> {
    readonly name: string;
    readonly type: Type<unknown, In>;
  }

  /** Declares a kind of event. List it in the `events` of the service. */
  export function event<In>(name: string, type: Type<unknown, In>): Event<In>;

  /** A command or a query. */
  export interface Call<Kind, Arguments = unknown, Result = unknown> {
    /** Exists only for the compiler. */
    readonly "~call"?: { kind: Kind; arguments: Arguments; result: Result };
    /** A description for the schema. */
    doc(text: string): Call<Kind, Arguments, Result>;
    /** Opens the function to end users that have signed in, or also to visitors. */
    allow(who: "users" | "anyone"): Call<Kind, Arguments, Result>;
  }

  interface Declare<Kind, Access> {
    <F extends Fields, R>(args: F, run: (access: Access, args: Read<F>) => R): Call<Kind, Written<F>, R>;
    /** With the type of the result, which the schema and generated clients then have. */
    <F extends Fields, T extends Type, const R extends Input<T>>(
      args: F,
      result: T,
      run: (access: Access, args: Read<F>) => R,
    ): Call<Kind, Written<F>, Infer<T>>;
  }

  export const command: Declare<"command", Tx>;
  export const query: Declare<"query", Db>;

  export interface Cron {
    /** Exists only for the compiler. */
    readonly "~cron": true;
  }

  /** A function that runs at the times of a cron expression, in UTC. List it in the `crons` of the service. */
  export function cron(expression: string, run: (tx: Tx & { readonly due: Date }) => void): Cron;

  export interface Service<Commands = unknown, Queries = unknown> {
    readonly name: string;
    /** Exists only for the compiler. */
    readonly "~service"?: { commands: Commands; queries: Queries };
  }

  /** Declares a service. Make it the default export. */
  export function service<
    Commands extends Record<string, Call<"command">>,
    Queries extends Record<string, Call<"query">>,
  >(options: {
    /** Must be the same in all versions. */
    name: string;
    version?: string;
    tables?: readonly Table[];
    outboxes?: readonly Outbox[];
    events?: readonly Event[];
    commands?: Commands;
    queries?: Queries;
    crons?: Record<string, Cron>;
    /** Runs once for each machine, in the first activation of a version that has it. */
    init?: (tx: Tx) => void;
    /** The names of tables whose rows the activation deletes. */
    drop?: readonly string[];
    protocols?: readonly string[];
  }): Service<Commands, Queries>;

  /** The value of a setting, as given with `--set NAME=VALUE`. Cannot be called at the top level. */
  export function setting(name: string): string | undefined;

  /** A change of one key of the store. Bytes that are not UTF-8 appear as U+FFFD. */
  export interface Change {
    readonly key: string;
    /** The value before the change. Null if the key is new. */
    readonly before: string | null;
    /** The value after the change. Null if the key was deleted. */
    readonly after: string | null;
    /** The lease of the key after the change, also for a `ttl`. */
    readonly lease: bigint | null;
    /** Only a command can be refused. An existing key is older than the rule. */
    readonly cause: "command" | "expiry" | "existing";
    /** The user who sent the command, if authentication is on. */
    readonly caller: string | null;
    readonly time: Date;
    /** The key and the values as they are stored. */
    bytes(): { key: Uint8Array; before: Uint8Array | null; after: Uint8Array | null };
  }

  /** The keys of the store, with all changes of the command, and the private pairs of a rule. */
  export interface RuleData {
    get(key: string): string | null;
    /** The first keys with a prefix, and their values. The default limit is 1,000. */
    keys(prefix: string, limit?: number): [key: string, value: string][];
    pair(key: string): string | null;
    pairs(prefix: string, limit?: number): [key: string, value: string][];
    setPair(key: string, value: string): void;
    deletePair(key: string): void;
  }

  /**
   * A rule on the keys below a prefix, for `export default`. `check` calls `refuse` with a code from 30 on to refuse the
   * command. `start` may throw to refuse the settings.
   */
  export function rule(check: (change: Change, data: RuleData) => void, options?: { start?: () => void }): object;

  /** The error that `refuse` throws. */
  export class Refusal extends Error {
    constructor(code: number, message: string, data?: unknown);
    readonly code: number;
    readonly data: unknown;
  }

  /** Refuses a command or query: the client gets the code, the message and up to 768 bytes of data. Your own codes begin at 10. */
  export function refuse(code: number, message: string, data?: unknown): never;

  type Exact = Decimal | string | number | bigint;

  /** A decimal number with up to 28 digits, for money. A `number` is accepted only if it is an integer. */
  export interface Decimal {
    plus(other: Exact): Decimal;
    minus(other: Exact): Decimal;
    times(other: Exact): Decimal;
    dividedBy(other: Exact): Decimal;
    /** Rounds or pads to so many digits after the point. A half is rounded away from zero. */
    round(places: number): Decimal;
    /** -1, 0 or 1. */
    compare(other: Exact): number;
    toString(): string;
  }

  export function decimal(value: Exact): Decimal;

  /** A string is hashed as UTF-8. */
  export function sha256(data: string | Uint8Array): Uint8Array;
  export function hmacSha256(key: string | Uint8Array, data: string | Uint8Array): Uint8Array;
  /** Bytes as hexadecimal digits in lower case. */
  export function hex(bytes: Uint8Array): string;

  /** Midnight at the start of the month, in UTC. */
  export function startOfMonth(date: Date): Date;
  /** The same day and time in another month, or on the last day of that month if it is too short. */
  export function addMonths(date: Date, months: number): Date;
}

declare module "rkv/test" {
  import type { Call, Db, Json, Outbox, Service } from "rkv";

  type Functions<Calls> = {
    [N in keyof Calls]: Calls[N] extends Call<unknown, infer A, infer R>
      ? Record<never, never> extends A
        ? (args?: A) => R
        : (args: A) => R
      : never;
  };

  /** A service on tables in memory, with a clock that the test moves. */
  export interface Running<Commands, Queries> {
    readonly commands: Functions<Commands>;
    readonly queries: Functions<Queries>;
    /** The same service and tables, called by another user. */
    as(user: string): Running<Commands, Queries>;
    /** Likewise, called by an end user such as "app:ann". A function without `allow` is refused with code 5. */
    asUser(name: string, claims?: Record<string, Json>): Running<Commands, Queries>;
    asVisitor(): Running<Commands, Queries>;
    /** Reads the tables, as a query would. */
    read<T>(reader: (db: Db) => T): T;
    /** Moves both clocks, and runs the timers at their times. */
    advance(milliseconds: number): void;
    /** Sets the wall clock alone, as an outage does. */
    setTimestamp(time: Date): void;
    /** The events since the last call of this method. */
    events(): { key: string; data: Json }[];
    /** The data of the messages in an outbox, in the order in which they were sent. */
    messages<Out>(outbox: Outbox<Out>): Out[];
    /** Acknowledges the oldest message of an outbox, with a reply if the outbox takes one. */
    acknowledge(outbox: Outbox, reply?: unknown): void;
    /** Rejects the oldest message of an outbox, so that its `failed` runs. */
    fail(outbox: Outbox, error: string): void;
    /** Switches to another version. Throws a `Refusal` if that version cannot use the rows. */
    activate<C, Q>(next: Service<C, Q>): Running<C, Q>;
  }

  export function test(name: string, body: () => void): void;

  /** Activates a service with empty tables. */
  export function start<C, Q>(service: Service<C, Q>): Running<C, Q>;

  export const assert: {
    ok(condition: unknown, message?: string): void;
    /** Compares deeply. Decimals are equal if they have the same value. */
    equal<T>(found: T, expected: NoInfer<T>): void;
    /** Fails unless `call` is refused with this code. Returns the message. */
    refused(code: number, call: () => unknown): string;
  };
}

/** Writes to the log of the module: `rkv machine logs`. */
declare var console: Record<"log" | "info" | "warn" | "error" | "debug", (...values: unknown[]) => void>;

declare class TextEncoder {
  encode(text?: string): Uint8Array;
}

/** Decodes UTF-8. */
declare class TextDecoder {
  constructor(encoding?: string, options?: { fatal?: boolean });
  decode(bytes?: Uint8Array): string;
}

/** Random values that no caller can predict. Only inside a command, a query or a timer. */
declare var crypto: {
  getRandomValues<T extends ArrayBufferView>(integers: T): T;
  randomUUID(): string;
};

declare function structuredClone<T>(value: T): T;
declare function atob(base64: string): string;
declare function btoa(latin1: string): string;

declare class URL {
  constructor(url: string | URL, base?: string | URL);
  static canParse(url: string | URL, base?: string | URL): boolean;
  static parse(url: string | URL, base?: string | URL): URL | null;
  href: string;
  protocol: string;
  username: string;
  password: string;
  host: string;
  hostname: string;
  port: string;
  pathname: string;
  search: string;
  hash: string;
  readonly origin: string;
  readonly searchParams: URLSearchParams;
  toJSON(): string;
}

declare class URLSearchParams {
  constructor(init?: string | Record<string, string> | Iterable<readonly [string, string]>);
  readonly size: number;
  append(name: string, value: string): void;
  delete(name: string, value?: string): void;
  get(name: string): string | null;
  getAll(name: string): string[];
  has(name: string, value?: string): boolean;
  set(name: string, value: string): void;
  sort(): void;
  forEach(visit: (value: string, name: string) => void): void;
  entries(): IterableIterator<[string, string]>;
  keys(): IterableIterator<string>;
  values(): IterableIterator<string>;
  [Symbol.iterator](): IterableIterator<[string, string]>;
}
