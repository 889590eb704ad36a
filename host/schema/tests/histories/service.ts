// The service of service.rs in TypeScript. Makes one version from its description.

import { refuse, service, type Type, t, table } from "rkv";

interface Table {
  version: number;
  fields: Record<string, string>;
  indexed: string[];
  hasTimer: boolean;
  /** The fields that the conversion reads, and whether it turns each into text. */
  former: Record<string, [string, boolean]>;
}

const TYPES: Record<string, Type> = {
  Byte: t.u8,
  Long: t.i64,
  Wide: t.i128,
  Text: t.string,
  Time: t.timestamp,
  Binary: t.bytes,
  List: t.list(t.bool),
  Steady: t.steady,
};

const rowOf = (types: [string, string][]): Record<string, Type> => ({
  id: t.u32,
  ...Object.fromEntries(types.map(([name, type]) => [name, t.optional(TYPES[type])])),
});

function toJson(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  return JSON.stringify(value instanceof Uint8Array ? Reflect.get(value, "toBase64").call(value) : value);
}

function tableOf(name: string, { version, fields, indexed, hasTimer, former }: Table) {
  const convert = (old: Record<string, unknown>) => {
    const converted = (field: string) => {
      const value = old[field] ?? null;
      return value !== null && former[field]?.[1] ? toJson(value) : value;
    };
    return Object.fromEntries(["id", ...Object.keys(fields)].map((field) => [field, converted(field)]));
  };
  return table<Record<string, Type>, ["id"], string, never, string>(name, {
    row: rowOf(Object.entries(fields)),
    key: ["id"],
    index: indexed,
    version,
    from: version > 1 ? { row: rowOf(Object.entries(former).map(([it, [type]]) => [it, type])), convert } : undefined,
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
  const { tables, drop }: { tables: Record<string, Table>; drop: string[] } = JSON.parse(json);
  return service({ name: "random", tables: Object.entries(tables).map(([name, it]) => tableOf(name, it)), drop });
};
