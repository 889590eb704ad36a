// The module "rkv/test".

import type * as Api from "rkv/test";
import { db } from "./access.ts";
import { Decimal } from "./decimal.ts";
import { show } from "./globals.ts";
import { host } from "./host.ts";
import { numberOf, Refusal, tests } from "./runtime.ts";

export const test: typeof Api.test = (name, body) => {
  const run = (): void => {
    if ((body() as unknown) instanceof Promise) throw new TypeError("a test cannot wait: remove `async`");
  };
  tests.push([String(name), run]);
};

interface Service {
  names: Record<"commands" | "queries", string[]>;
}

function serviceOf(service: Service): number {
  return numberOf(service, "service", "the argument");
}

/** Only an end user or a visitor has claims. */
type Caller = [name: string, claims: object | null];

function running(number: number, service: Service, user: Caller): Record<keyof Api.Running<never, never>, unknown> {
  const functions = (names: string[]): object =>
    Object.fromEntries(names.map((name) => [name, (args = {}) => host.run(number, ...user, name, args)]));
  return {
    commands: functions(service.names.commands),
    queries: functions(service.names.queries),
    as: (other: string) => running(number, service, [other, null]),
    asUser(name: string, claims: object = {}): unknown {
      if (!/^[^:]+:./.test(name))
        throw new TypeError('the name of an end user begins with its issuer, as in "app:ann"');
      return running(number, service, [name, { ...claims }]);
    },
    asVisitor: () => running(number, service, ["", {}]),
    read(reader: (db: unknown) => unknown): unknown {
      let result: unknown;
      host.read(number, ...user, () => {
        result = reader(db);
      });
      return result;
    },
    advance: (milliseconds: number): void => host.advance(number, milliseconds),
    setTimestamp: (time: Date): void => host.setTimestamp(number, time),
    events: (): unknown => host.events(number),
    messages: (outbox: unknown): unknown => host.messages(number, numberOf(outbox, "declared outbox", "the argument")),
    acknowledge: (outbox: unknown, reply: unknown): void =>
      host.acknowledge(number, numberOf(outbox, "declared outbox", "the first argument"), reply),
    fail: (outbox: unknown, error: string): void =>
      host.fail(number, numberOf(outbox, "declared outbox", "the first argument"), error),
    activate(next: Service): unknown {
      host.activate(number, serviceOf(next));
      return running(number, next, user);
    },
  };
}

export function start(service: Service): object {
  return running(host.start(serviceOf(service)), service, ["", null]);
}

function isEqual(a: unknown, b: unknown): boolean {
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return a === b || Object.is(a, b);
  const [classOfA, classOfB] = [a, b].map((it) => Object.prototype.toString.call(it));
  if (classOfA !== classOfB) return false;
  if (a instanceof Decimal) return a.compare(b) === 0;
  if (a instanceof Date || a instanceof Error || a instanceof RegExp) return show(a) === show(b);
  if (!Array.isArray(a) && Symbol.iterator in a) return isEqual([...(a as unknown[])], [...(b as unknown[])]);
  const names = Object.keys(a);
  const isSame = (name: string): boolean =>
    Object.hasOwn(b, name) && isEqual(Reflect.get(a, name), Reflect.get(b, name));
  return names.length === Object.keys(b).length && names.every(isSame);
}

export const assert: typeof Api.assert = {
  ok(condition, message = "the condition is false") {
    if (!condition) throw new Error(message);
  },
  equal(found, expected) {
    if (!isEqual(found, expected)) throw new Error(`expected ${show(expected, 1)}, found ${show(found, 1)}`);
  },
  refused(code, call) {
    try {
      call();
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      if (error.code === code) return error.message;
      throw new Error(`expected a refusal with code ${code}, found code ${error.code}: ${error.message}`);
    }
    throw new Error(`expected a refusal with code ${code}, but the call succeeded`);
  },
};
