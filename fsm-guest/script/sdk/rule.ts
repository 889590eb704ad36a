// Rules on the keys of the store. `rule.rs` calls the two callbacks.

import { setPresent } from "./globals.ts";
import { host } from "./host.ts";
import { declared, expectPlain, register, rules } from "./runtime.ts";

type Text = string | null;
type Parts = [key: string, before: Text, after: Text, lease: bigint | null, cause: string, caller: Text, ms: number];

class Change {
  readonly key: string;
  readonly before: Text;
  readonly after: Text;
  readonly lease: bigint | null;
  readonly cause: string;
  readonly caller: Text;

  constructor(parts: Parts) {
    this.key = parts[0];
    this.before = parts[1];
    this.after = parts[2];
    this.lease = parts[3];
    this.cause = parts[4];
    this.caller = parts[5];
  }

  get time(): Date {
    return new Date();
  }

  bytes(): unknown {
    return host.changeBytes();
  }
}

const data = Object.freeze({
  get: (key: string): Text => host.storeGet(key),
  keys: (prefix: string, limit = 1000): unknown => host.storeKeys(prefix, limit),
  pair: (key: string): Text => host.pairGet(key),
  pairs: (prefix: string, limit = 1000): unknown => host.pairList(prefix, limit),
  setPair: (key: string, value: string): void => host.pairSet(key, value),
  deletePair: (key: string): void => host.pairDelete(key),
});

export function rule(check: unknown, { start = () => {}, ...rest }: { start?: unknown } = {}): object {
  expectPlain(check, "the first argument of `rule`");
  expectPlain(start, "`start`");
  for (const name of Object.keys(rest)) throw new TypeError(`a rule has no option \`${name}\`, only \`start\``);
  const judge = (parts: Parts): void => {
    setPresent(parts[6]);
    // Whoever returns `false` may mean a refusal.
    if ((check(new Change(parts), data) ?? null) !== null) {
      throw new TypeError("a rule returns nothing: call `refuse` to refuse a change");
    }
  };
  return declared({}, "rule", rules.push([register(() => start()), register(judge)]) - 1);
}
