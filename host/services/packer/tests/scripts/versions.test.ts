import { command, service, type Table, t, table } from "rkv";
import { assert, start, test } from "rkv/test";

const first = table("items", { row: { id: t.u8, size: t.enum("s", "m"), cents: t.u32 }, key: ["id"], index: ["size"] });

function running() {
  const add = command({}, (tx) => tx.put(first, { id: 1, size: "m", cents: 250 }));
  const app = start(service({ name: "a", tables: [first], commands: { add } }));
  app.commands.add();
  return app;
}

const version = (items: Table) => service({ name: "a", tables: [items] });

test("a refusal shows TypeScript", () => {
  const [id, size, cents] = [t.u8, t.enum("s", "m"), t.u32];
  const cases: [Table, string][] = [
    [table("items", { row: { id, size, price: cents }, key: ["id"] }), '`.alias("cents")`'],
    [table("items", { row: { id, size, cents, note: t.string }, key: ["id"] }), "`t.optional(..)` or `.default(..)`"],
    [table("items", { row: { id, size, cents: t.i8 }, key: ["id"] }), "`version: 2, from: { row, convert }`"],
    [table("items", { row: { id, size: t.enum("s", "l"), cents }, key: ["id"] }), '`.renamed({ "m": NEW })`'],
    [table("items", { row: { id, size, cents }, key: ["id"], version: 2 }), "needs `from: { row, convert }`"],
    [table("things", { row: { id, size, cents }, key: ["id"] }), '`alias: "items"` in the table things'],
  ];
  for (const [items, expected] of cases) {
    const message = assert.refused(5, () => running().activate(version(items)));
    assert.ok(message.includes(expected) && !message.includes("#["), message);
  }
});

test("a new value of an enum blocks a rollback only while a row has it", () => {
  const wider = table("items", {
    row: { id: t.u8, size: t.enum("s", "m", "l"), cents: t.u32 },
    key: ["id"],
    index: ["size"],
  });
  const found = running()
    .activate(version(wider))
    .activate(version(first))
    .read((db) => db.find(first, "size", "m").count());
  assert.equal(found, 1);
  const add = command({}, (tx) => tx.put(wider, { id: 2, size: "l", cents: 1 }));
  const app = start(service({ name: "a", tables: [wider], commands: { add } }));
  app.commands.add();
  const message = assert.refused(5, () => app.activate(version(first)));
  assert.ok(message.includes('the row [2] of items has "l" in size'), message);
});

test("a table, a field and a variant are renamed", () => {
  const things = table("things", {
    row: {
      id: t.u8,
      size: t.enum("s", "medium").renamed({ m: "medium" }),
      price: t.u64.alias("cents"),
      new: t.bool.default(true),
    },
    key: ["id"],
    index: ["size"],
    alias: "items",
  });
  const found = running()
    .activate(version(things))
    .read((db) => db.find(things, "size", "medium").toArray());
  assert.equal(found, [{ id: 1, size: "medium", price: 250n, new: true }]);
});

test("a conversion depends only on the old row", () => {
  const converted = (text: (cents: number) => string) =>
    table("items", {
      row: { id: t.u8, price: t.string },
      key: ["id"],
      index: ["price"],
      version: 2,
      from: { row: { id: t.u8, cents: t.u32 }, convert: ({ id, cents }) => ({ id, price: text(cents) }) },
    });
  const items = converted((cents) => (cents / 100).toFixed(2));
  assert.equal(
    running()
      .activate(version(items))
      .read((db) => db.find(items, "price", "2.50").count()),
    1,
  );
  for (const impure of [() => String(Math.random()), () => new Date().toISOString()]) {
    const message = assert.refused(5, () => running().activate(version(converted(impure))));
    assert.ok(message.includes("versions.test.ts:") && message.includes("only commands"), message);
  }
});

test("a conversion that forgets a field is refused", () => {
  const row = { id: t.u8, size: t.enum("s", "m"), cents: t.u32.default(0) };
  const from = { row, convert: (old: { id: number }) => ({ id: old.id, size: "s" as const }) };
  // @ts-expect-error: `cents` is missing
  const forgetful = table("items", { row, key: ["id"], version: 2, from });
  assert.ok(assert.refused(5, () => running().activate(version(forgetful))).includes("cents: is missing"));
  const convert = { row, key: ["id"], version: 2 } as const;
  running().activate(version(table("items", { ...convert, from: { row, convert: (old) => ({ ...old, size: "s" }) } })));
});

test("a conversion does not round an integer", () => {
  const from = { row: { id: t.u8 }, convert: ({ id }: { id: number }) => ({ id, float: (2n ** 53n + 1n) as never }) };
  const items = table("items", { row: { id: t.u8, float: t.number }, key: ["id"], version: 2, from });
  assert.ok(assert.refused(5, () => running().activate(version(items))).includes("would be rounded"));
});
