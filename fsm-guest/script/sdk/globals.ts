// Replaces the globals that would differ between nodes, and adds those that authors expect.

import { host } from "./host.ts";

export const RealDate = Date;

let isLoading = false;

/** While a bundle is loading, the clock stands at 0 and `Math.random` repeats itself, instead of throwing. Returns the value before. */
export function setLoading(value: boolean): boolean {
  const before = isLoading;
  isLoading = value;
  return before;
}

/** The time of the change that a rule is judging. */
let presentMs: number | null = null;

export function setPresent(ms: number): void {
  presentMs = ms;
}

const present = (): Date => (isLoading || presentMs !== null ? new RealDate(presentMs ?? 0) : host.timestamp());

/** A `Date` whose present is the time of the log entry. */
function LogDate(...args: unknown[]): Date | string {
  if (!new.target) return String(present());
  return Reflect.construct(RealDate, args.length > 0 ? args : [present()], new.target);
}

const now = (): number => present().getTime();
Object.assign(LogDate, { prototype: RealDate.prototype, parse: RealDate.parse, UTC: RealDate.UTC, now });
RealDate.prototype.constructor = LogDate;
Math.random = () => (isLoading ? 0.5 : host.random());

/** QuickJS has no locales or time zones, and would ignore the arguments that name them. They follow `own` others. */
function refuseLocales(prototype: object, name: string, own = 0): void {
  const original = Reflect.get(prototype, name);
  function checked(this: unknown, ...args: unknown[]): unknown {
    if (args.slice(own).every((it) => it === undefined)) return original.apply(this, args);
    throw new RangeError(`${name} has no locales or options here: leave them out, or format the value in the client`);
  }
  Object.defineProperty(prototype, name, { value: checked, writable: true, configurable: true });
}

for (const name of ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]) {
  refuseLocales(RealDate.prototype, name);
}
for (const name of ["toLocaleLowerCase", "toLocaleUpperCase"]) refuseLocales(String.prototype, name);
for (const { prototype } of [Number, BigInt, Array]) refuseLocales(prototype, "toLocaleString");
refuseLocales(String.prototype, "localeCompare", 1);

/** Text for any value, also for those that JSON lacks. */
export function show(value: unknown, depth = 0): string {
  if (typeof value === "string") return depth > 0 ? JSON.stringify(value) : value;
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value !== "object" || value === null || value instanceof Error) return String(value);
  if (depth > 8) return "...";
  const inner = (it: unknown): string => show(it, depth + 1);
  if ("toJSON" in value && typeof value.toJSON === "function") return show(value.toJSON(), depth);
  if (Array.isArray(value) || value instanceof Set || value instanceof Map || value instanceof Uint8Array) {
    return `[${[...value].map(inner).join(", ")}]`;
  }
  return `{${Object.entries(value)
    .map(([name, it]) => `${name}: ${inner(it)}`)
    .join(", ")}}`;
}

const logger =
  (level: string) =>
  (...values: unknown[]): void => {
    const text = values.map((it) => show(it)).join(" ");
    host.log(level, text.toWellFormed());
  };

class TextEncoder {
  encode(text = ""): Uint8Array {
    return host.encode(text.toWellFormed());
  }
}

class TextDecoder {
  readonly #isFatal: boolean;

  constructor(encoding = "utf-8", options: { fatal?: boolean } = {}) {
    if (!/^utf-?8$/i.test(encoding)) throw new RangeError(`only UTF-8 can be decoded, not ${encoding}`);
    this.#isFatal = Boolean(options.fatal);
  }

  decode(bytes: Uint8Array = new Uint8Array(), options: { stream?: boolean } = {}): string {
    if (options.stream) throw new RangeError("`stream` is not supported: decode all bytes at once");
    const text: string = host.decode(bytes instanceof ArrayBuffer ? new Uint8Array(bytes) : bytes, this.#isFatal);
    return text.startsWith("\uFEFF") ? text.slice(1) : text;
  }
}

const levels = ["log", "info", "warn", "error", "debug"].map((level) => [level, logger(level)]);
Object.assign(globalThis, { Date: LogDate, TextEncoder, TextDecoder, console: Object.fromEntries(levels) });
for (const name of ["Atomics", "SharedArrayBuffer", "queueMicrotask"]) Reflect.deleteProperty(globalThis, name);
Reflect.deleteProperty(JSON, "rawJSON");
// The line of the author can be far below a package that throws.
Reflect.set(Error, "stackTraceLimit", 64);
// These are setters, so freezing would not stop a call from changing them for the next.
for (const name of ["prepareStackTrace", "stackTraceLimit"]) Reflect.deleteProperty(Error, name);
