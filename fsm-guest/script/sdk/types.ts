// `t`: the types of fields, arguments and results.

import type * as Api from "rkv";
import { host } from "./host.ts";
import { declared, keep, numberOf } from "./runtime.ts";

class Type {
  default(value: unknown): Type {
    return declare({ default: typeOf(this) }, value);
  }

  alias(stored: string): Type {
    return declare({ alias: [typeOf(this), stored] });
  }

  doc(text: string): Type {
    return declare({ doc: [typeOf(this), text] });
  }

  renamed(names: Record<string, string>): Type {
    return declare({ renamed: [typeOf(this), Object.entries(names)] });
  }
}

/** See `Declaration` in declare/types.rs. */
export function declare(declaration: object, value?: unknown): Type {
  return declared(new Type(), "type", host.type(declaration, value));
}

export function typeOf(value: unknown, what = "the argument"): number {
  return numberOf(value, "type", what);
}

/** The entries of a plain object. `what` names the value in the message if it is none. */
export function entriesOf<T>(value: Record<string, T>, what: string): [string, T][] {
  if (typeof value !== "object" || value === null || value instanceof Type || Array.isArray(value)) {
    throw new TypeError(`${what} must be a plain object, as in { name: t.string }`);
  }
  return Object.entries(value);
}

function fieldsOf(fields: Record<string, unknown>, what: string): unknown[] {
  return entriesOf(fields, what).map(([name, it]) => [name, typeOf(it, `the field ${name}`)]);
}

export function object(fields: Record<string, unknown>, what = "the fields"): Type {
  return declare({ object: fieldsOf(fields, what) });
}

const SCALARS =
  "bool string int u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 number decimal steady timestamp uuid bytes cursor json";

const optional = (inner: unknown): Type => declare({ optional: typeOf(inner) });
const list = (item: unknown): Type => declare({ list: typeOf(item) });

const composites = {
  optional,
  list,
  tuple: (...items: unknown[]): Type => declare({ tuple: items.map((it) => typeOf(it)) }),
  record: (key: unknown, value: unknown): Type =>
    declare({ record: [typeOf(key), typeOf(value, "the second argument")] }),
  object: (fields: Record<string, unknown>): Type => object(fields),
  partial: (fields: Record<string, unknown>): Type => declare({ partial: fieldsOf(fields, "the fields") }),
  enum: (...names: string[]): Type => declare({ variants: [null, names.map((name) => [name, null])] }),
  union(tag: string, variants: Record<string, Record<string, unknown>>): Type {
    const all = entriesOf(variants, "the variants").map(([name, fields]) => [name, typeOf(object(fields, name))]);
    return declare({ variants: [String(tag), all] });
  },
  variant(variants: Record<string, unknown>): Type {
    const all = entriesOf(variants, "the variants").map(([name, it]) => [name, it === null ? null : typeOf(it, name)]);
    return declare({ variants: [null, all] });
  },
  page: (item: unknown): Type => object({ items: list(item), next: optional(t.cursor) }),
} satisfies Partial<Record<keyof typeof Api.t, unknown>>;

const scalars = Object.fromEntries(SCALARS.split(" ").map((scalar) => [scalar, declare({ scalar })]));

export const t: Readonly<Record<string, unknown>> = Object.freeze({ ...scalars, ...composites });
keep([Type.prototype]);
