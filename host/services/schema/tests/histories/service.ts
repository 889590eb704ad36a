// The service of service.rs in TypeScript. Makes one version from its description.

import { refuse, service, type Type, t, table } from "rkv";

interface Field {
  stored: string;
  name: string;
  type: string;
  isOptional: boolean;
  /** As JSON. Null for a required field. */
  ifMissing: string | null;
}

interface Table {
  name: string;
  version: number;
  fields: Field[];
  indexed: [field: string, hasNulls: boolean][];
  hasTimer: boolean;
  /** The fields that the conversion reads, and the one that it turns into text. */
  former: Field[];
  toText: string | null;
}

type Index = string | Record<string, { fields: [string]; nulls: boolean }>;

const TYPES: Record<string, Type> = {
  Bool: t.bool,
  U8: t.u8,
  WiderU16: t.u16,
  WiderU32: t.u32,
  WiderU64: t.u64,
  WiderU128: t.u128,
  I8: t.i8,
  WiderI16: t.i16,
  WiderI32: t.i32,
  WiderInt: t.int,
  WiderI64: t.i64,
  WiderI128: t.i128,
  Number: t.number,
  Decimal: t.decimal,
  Steady: t.steady,
  Time: t.timestamp,
  Uuid: t.uuid,
  Binary: t.bytes,
  Cursor: t.cursor,
  Text: t.string,
  Json: t.json,
  List: t.list(t.u8),
  WiderList: t.list(t.optional(t.i64)),
  Tuple: t.tuple(t.u8, t.string),
  WiderTuple: t.tuple(t.u64, t.string),
  Record: t.record(t.string, t.u8),
  WiderRecord: t.record(t.string, t.i32),
  Numbered: t.record(t.i16, t.bool),
  WiderNumbered: t.record(t.i64, t.bool),
  Object: t.object({ x: t.u8.doc("Another description"), y: t.optional(t.string) }),
  WiderObject: t.object({ x: t.u16, y: t.optional(t.string), z: t.u8.default(7) }),
  Enum: t.enum("Blue", "Red"),
  WiderEnum: t.enum("Amber", "Blue", "Green").renamed({ Red: "Amber" }),
  Union: t.union("kind", { Cash: {}, Card: { number: t.u8 } }),
  WiderUnion: t.union("kind", { Cash: {}, Bank: { number: t.u16 }, Gift: {} }).renamed({ Card: "Bank" }),
  Variant: t.variant({ Dot: null, Line: t.u8 }),
  WiderVariant: t.variant({ Dot: null, Path: t.u16, Label: t.string }).renamed({ Line: "Path" }),
  Page: t.page(t.u8),
};

function typeOf({ stored, name, type, isOptional, ifMissing }: Field): Type {
  const own = name === stored ? TYPES[type] : TYPES[type].alias(stored);
  if (isOptional) return t.optional(own);
  return ifMissing === null ? own : own.default(JSON.parse(ifMissing));
}

const rowOf = (fields: Field[]): Record<string, Type> => ({
  id: t.u32,
  ...Object.fromEntries(fields.map((it) => [it.name, typeOf(it)])),
});

function toJson(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  return JSON.stringify(value instanceof Uint8Array ? Reflect.get(value, "toBase64").call(value) : value);
}

function tableOf({ name, version, fields, indexed, hasTimer, former, toText }: Table) {
  const convert = (old: Record<string, unknown>) => {
    const converted = ({ stored, ifMissing }: Field) => {
      const value = stored in old ? old[stored] : JSON.parse(ifMissing ?? "null");
      return value !== null && stored === toText ? toJson(value) : value;
    };
    return { id: old.id, ...Object.fromEntries(fields.map((it) => [it.name, converted(it)])) };
  };
  return table<Record<string, Type>, ["id"], Index, never, string>(name, {
    row: rowOf(fields),
    key: ["id"],
    index: indexed.map(([it, nulls]): Index => (nulls ? { [it]: { fields: [it], nulls } } : it)),
    version,
    from: version > 1 ? { row: rowOf(former), convert } : undefined,
    timers: hasTimer
      ? {
          at(tx, row) {
            const due = tx.due as number;
            tx.emitJson(name, [row.id, due]);
            if (due % 3 === 0 && tx.now < due + 2000) refuse(10, "not yet");
          },
        }
      : {},
  });
}

export default (json: string) => {
  const { tables, drop }: { tables: Table[]; drop: string[] } = JSON.parse(json);
  return service({ name: "random", tables: tables.map(tableOf), drop });
};
