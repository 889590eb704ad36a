import { command, type Rows, service, t, table } from "rkv";
import { assert, start, test } from "rkv/test";

const row = { id: t.u8, owner: t.optional(t.string), tags: t.list(t.string), price: t.u32.default(1) };
const lots = table("lots", {
  row,
  key: ["id"],
  index: ["owner", "tags", { free: { fields: ["owner"], nulls: true } }, { both: ["owner", "tags"] }],
});

const auction = service({
  name: "auction",
  tables: [lots],
  init(tx) {
    tx.insert(lots, { id: 1, owner: "ann", tags: ["b", "a", "b"], price: 5 });
    tx.insert(lots, { id: 2, tags: ["b"] });
    tx.insert(lots, { id: 3, owner: "ann", tags: [] });
    tx.insert(lots, { id: 4, owner: "bob", tags: [] });
  },
  commands: {
    edit: command({ id: t.u8, changes: t.partial(row) }, (tx, { id, changes }) => tx.patch(lots, id, changes)),
    given: command({ changes: t.partial(row) }, (_, { changes }) => Object.keys(changes)),
    // @ts-expect-error: an unknown field
    misspelt: command({}, (tx) => tx.patch(lots, 1, { onwer: "bob" })),
    reading: command({}, (tx) => {
      const shares = (owner: string | null) => tx.find(lots, "free", owner).count() > 1;
      const found = tx.all(lots).filter((it) => shares(it.owner) && tx.due === null);
      return found.toArray().map((it) => tx.patch(lots, it.id, { price: 0 }).id);
    }),
    writing: command({ isLoop: t.bool }, (tx, { isLoop }) => {
      const found = tx.all(lots).filter((it) => tx.delete(lots, it));
      return isLoop ? [...found] : found.toArray();
    }),
  },
});

const ids = (rows: Rows<{ id: number }, never>) => rows.toArray().map((it) => it.id);

test("a patch keeps omitted fields, and null clears one", () => {
  const { commands } = start(auction);
  assert.equal(commands.given({ changes: { owner: null } }), ["owner"]);
  assert.equal(commands.edit({ id: 1, changes: { tags: ["c"] } }), { id: 1, owner: "ann", tags: ["c"], price: 5 });
  assert.equal(commands.edit({ id: 1, changes: { owner: null } }), { id: 1, owner: null, tags: ["c"], price: 5 });
});

test("a wrong patch is refused", () => {
  const { commands } = start(auction);
  assert.refused(7, () => commands.edit({ id: 9, changes: {} }));
  assert.ok(assert.refused(1, () => commands.edit({ id: 1, changes: { id: 9 } })).includes("changes the key"));
  // @ts-expect-error: the field is not optional
  assert.refused(1, () => commands.edit({ id: 1, changes: { tags: null } }));
  // @ts-expect-error: an unknown field
  assert.refused(1, () => commands.edit({ id: 1, changes: { onwer: "bob" } }));
  assert.ok(assert.refused(2, () => commands.misspelt()).includes("onwer"));
});

test("indexes find nulls and items", () => {
  const running = start(auction);
  running.read((db) => {
    assert.equal(ids(db.find(lots, "free", null)), [2]);
    assert.equal(ids(db.find(lots, "tags", "b")), [1, 2]);
    assert.equal(ids(db.find(lots, "tags")), [1, 1, 2]);
    assert.equal(ids(db.find(lots, "both", "ann", "a")), [1]);
    assert.equal(ids(db.find(lots, "both", "ann", null)), [3]);
  });
  // @ts-expect-error: this index has no nulls
  const message = assert.refused(1, () => running.read((db) => db.find(lots, "owner", null).count()));
  assert.ok(message.includes("nulls: true"), message);
});

test("a filter applies to every way of reading", () => {
  start(auction).read((db) => {
    const owned = db.all(lots).filter((it) => it.owner);
    const first = owned.page(null, 2);
    const pages = [first, owned.page(first.next, 2)].map(({ items }) => items.map((it) => it.id));
    assert.equal(pages, [[1, 3], [4]]);
    assert.equal([owned.count(), [...owned].length, owned.take(2)[1].id], [3, 3, 3]);
    assert.equal(ids(owned.backwards().range({ lt: 4 })), [3, 1]);
    assert.equal(owned.filter((it) => it.id > 1).first()?.id, 3);
  });
});

test("a filter can read, and cannot write", () => {
  const running = start(auction);
  assert.equal(running.commands.reading(), [1, 3]);
  assert.ok(assert.refused(2, () => running.commands.writing({ isLoop: false })).includes("a filter cannot write"));
  assert.ok(assert.refused(2, () => running.commands.writing({ isLoop: true })).includes("toArray()"));
  assert.equal(
    running.read((db) => db.all(lots).count()),
    4,
  );
});
