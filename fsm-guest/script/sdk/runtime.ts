// The module that runs first. Rust calls its exports, and so its top level must not call Rust.

import { Decimal } from "./decimal.ts";
import { seal as freeze, keep, withNewExpressions } from "./freeze.ts";
import { RealDate, setLoading } from "./globals.ts";
import { host } from "./host.ts";

export { keep };

export class Refusal extends Error {
  readonly code: number;
  readonly data: unknown;

  constructor(code: number, message: string, data?: unknown) {
    super(message);
    if (!Number.isInteger(code) || code < 0 || code >= 2 ** 32 || typeof message !== "string") {
      throw new TypeError('a refusal has a code and a message, as in refuse(10, "the seat is taken")');
    }
    this.name = "Refusal";
    this.code = code;
    if (data !== undefined) host.checkRefusal(data);
    this.data = data;
  }
}

type Callback = (argument: never) => unknown;

const callbacks: Callback[] = [];
/** The numbers under which Rust knows the types, tables and services. */
const numbers = new WeakMap<object, [kind: string, number: number]>();
/** The tables among them. Each access to a row looks one up. */
export const tableNumbers = new WeakMap<object, number>();

/** The tests of "rkv/test", with their names. */
export const tests: [string, () => void][] = [];

/** Throws unless `value` is a function that runs to its end when it is called. `what` names the value in the message. */
export function expectPlain(value: unknown, what: string): asserts value is (...args: unknown[]) => unknown {
  if (typeof value !== "function") throw new TypeError(`${what} is not a function`);
  if (Symbol.toStringTag in value) throw new TypeError(`${what} cannot wait: remove \`async\` or \`*\``);
}

/** Returns the number by which Rust can call a function. */
export function register(callback: Callback): number {
  return callbacks.push(callback) - 1;
}

export function call(callback: number, argument: never): unknown {
  return withNewExpressions(callbacks[callback], argument);
}

/** Records that Rust knows `object` under a number. */
export function declared<T extends object>(object: T, kind: string, number: number): T {
  numbers.set(object, [kind, number]);
  if (kind === "table") tableNumbers.set(object, number);
  return Object.freeze(object);
}

/** The number of a declaration. `what` names the value in the message if it is none. */
export function numberOf(value: unknown, kind: string, what: string): number {
  const found = numbers.get(value as object);
  if (found?.[0] !== kind) throw new TypeError(`${what} is not a ${kind}`);
  return found[1];
}

export function serviceOf(value: object): number | null {
  const found = numbers.get(value);
  return found?.[0] === "service" ? found[1] : null;
}

/** The callbacks `start` and `check` of each rule. */
export const rules: [start: number, check: number][] = [];

export function ruleOf(value: object): [start: number, check: number] | null {
  const found = numbers.get(value);
  return found?.[0] === "rule" ? rules[found[1]] : null;
}

export function seal(): void {
  setLoading(false);
  keep([Refusal, Decimal, Decimal.prototype]);
  freeze();
}

/** The class of an object that is not a plain one, and the value that Rust can read of it. */
export function unwrap(object: object): [string, unknown] {
  const name = Object.prototype.toString.call(object).slice("[object ".length, -1);
  if (object instanceof Decimal) return [name, object.toString()];
  return [name, object instanceof RealDate ? object.getTime() : object];
}

export const bigintOf = (digits: string): bigint => BigInt(digits);
export const dateOf = (milliseconds: number): Date => new RealDate(milliseconds);
export const decimalOf = (text: string): Decimal => new Decimal(text);
export const mistakeOf = (message: string): Error => new TypeError(message);
export const refusalOf = (message: string, code: number, data: unknown): Error => new Refusal(code, message, data);
