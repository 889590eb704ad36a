import { addMonths, command, decimal, query, service, startOfMonth, type Type, t, table } from "rkv";
import { assert, start, test } from "rkv/test";

/** Stores a value as a field of this type, and reads it back. */
function stored(type: Type, value: unknown): unknown {
  const rows = table("rows", { row: { id: t.u8, value: type }, key: ["id"] });
  const put = command({}, (tx) => tx.put(rows, { id: 1, value }));
  const app = start(service({ name: "a", tables: [rows], commands: { put } }));
  app.commands.put();
  return app.read((db) => db.require(rows, 1).value);
}

function fails(type: Type, value: unknown, expected: string): void {
  const message = assert.refused(2, () => stored(type, value));
  assert.ok(message.startsWith("types.test.ts:7:") && message.includes(expected), message);
}

test("each type reads back its values", () => {
  const cases: [Type, unknown][] = [
    [t.u64, 9007199254740993n],
    [t.i128, -(2n ** 127n)],
    [t.u128, 2n ** 128n - 1n],
    [t.int, -Number.MAX_SAFE_INTEGER],
    [t.number, 0.1 + 0.2],
    [t.number, 1e300],
    [t.string, 'é\0"\n😀'],
    [t.decimal, decimal("-19.90")],
    [t.timestamp, new Date("0001-02-03T04:05:06.789Z")],
    [t.bytes, new Uint8Array([9, 0, 255]).subarray(1)],
    [t.tuple(t.bool, t.optional(t.u8)), [true, null]],
    [t.record(t.i8, t.list(t.i64)), { "-1": [1n] }],
    [t.union("kind", { a: {}, b: { n: t.u64 } }), { kind: "b", n: 1n }],
    [t.list(t.variant({ Cash: null, Card: t.u64 })), ["Cash", { Card: 1n }]],
    [t.json, { a: [1, 2.5, 9007199254740993n, null], ["__proto__"]: "own" }],
  ];
  for (const [type, value] of cases) assert.equal(stored(type, value), value);
});

test("a name is not taken for the name whose Latin-1 bytes are its UTF-8 bytes", () => {
  const [letter, bytes] = ["é", "Ã©"];
  for (const type of [t.json, t.record(t.string, t.u8), t.object({ [letter]: t.u8, [bytes]: t.u8 })]) {
    const read = stored(type, { [letter]: 1, [bytes]: 2 }) as Record<string, number>;
    assert.equal([Object.keys(read).length, read[letter], read[bytes]], [2, 1, 2]);
  }
});

test("a value that would be read back as another is refused", () => {
  fails(t.u64, 2 ** 53, "rows.value: expected an integer");
  fails(t.int, 2n ** 53n, "expected an integer");
  fails(t.u32, -1, "from 0 to 4294967295, found -1");
  fails(t.u32, 1.5, "found 1.5");
  fails(t.number, Number.NaN, "not a finite number");
  fails(t.string, "\ud800", "surrogate");
  fails(t.decimal, 0.1, "expected a decimal");
  fails(t.timestamp, new Date(Number.NaN), "date is invalid");
  fails(t.record(t.u8, t.bool), { "01": true }, "a key");
  fails(t.record(t.string, t.bool), new Map([["a", true]]), "a Map is not data");
  fails(t.json, { at: new Date(0) }, "has no times");
  fails(t.json, [() => 1], "is not data");
  fails(t.enum("a", "b"), "c", "one of a, b");
  fails(t.object({ name: t.optional(t.string) }), { nmae: "a" }, "rows.value.nmae: unknown field");
  fails(t.json, { price: new (class Money {})() }, "instance of a class");
  fails(t.json, new (class Items extends Array {})(), "instance of a class");
  const cycle: unknown[] = [];
  cycle.push(cycle);
  fails(t.json, cycle, "contains itself");
});

test("a record has sorted keys and inherits none", () => {
  const record = stored(t.record(t.string, t.u8), { b: 1, a: 2 }) as object;
  assert.equal(Object.keys(record), ["a", "b"]);
  assert.equal(record.constructor, undefined as never);
});

test("an unknown argument is refused at any depth", () => {
  const echo = query({ to: t.union("kind", { a: { n: t.u8.default(3) } }), note: t.optional(t.string) }, (_, it) => it);
  const { queries } = start(service({ name: "a", queries: { echo } }));
  assert.equal(queries.echo({ to: { kind: "a" } }), { to: { kind: "a", n: 3 }, note: null });
  const message = assert.refused(1, () => queries.echo({ to: { kind: "a", m: 1 } as never }));
  assert.equal(message, "to.m: unknown field, expected one of: n. The arguments of echo: to, note");
});

test("decimals are exact, and have no operators", () => {
  assert.equal(`${decimal("0.1").plus("0.2").times(3).minus(1n)}`, "-0.1");
  assert.equal(String(decimal(2).dividedBy(3).round(2)), "0.67");
  for (const wrong of [() => decimal(1).dividedBy(0), () => decimal(0.1), () => decimal(9) < decimal(10)]) {
    assert.refused(2, () =>
      start(service({ name: "a", queries: { wrong: query({}, wrong as never) } })).queries.wrong(),
    );
  }
});

test("months end on their last day", () => {
  assert.equal(addMonths(new Date("2028-01-31T08:00Z"), 1), new Date("2028-02-29T08:00Z"));
  assert.equal(addMonths(new Date("2027-01-15T00:00Z"), -13), new Date("2025-12-15T00:00Z"));
  assert.equal(startOfMonth(new Date("2027-03-31T23:59Z")), new Date("2027-03-01"));
});

test("a declared result takes literals", () => {
  const status = t.object({ is: t.enum("a", "b"), pair: t.tuple(t.u8, t.json), paid: t.variant({ Cash: null }) });
  const get = query({}, status, (_db) => ({ is: "a", pair: [1, [2]], paid: "Cash" }));
  // @ts-expect-error: another variant
  const wrong = query({}, t.enum("a", "b"), (_db) => "c");
  const { queries } = start(service({ name: "a", queries: { get, wrong } }));
  assert.equal(queries.get().pair, [1, [2]]);
  assert.refused(2, queries.wrong);
});
