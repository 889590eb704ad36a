import { command, event, Refusal, refuse, service, type Tx, t, table } from "rkv";
import { assert, start, test } from "rkv/test";

const seats = table("seats", {
  row: { hall: t.u8, seat: t.i64, owner: t.optional(t.string), code: t.optional(t.uuid), at: t.optional(t.timestamp) },
  key: ["hall", "seat"],
  index: ["owner", { by_hall: ["hall", "owner"] }],
  unique: ["code"],
  changes: true,
  timers: {
    at(tx, row) {
      if (tx.timestamp < new Date("2027-01-01T00:00:02Z")) throw new Error("too early");
      tx.emitJson("fired", [row.at, tx.due]);
    },
  },
});
const unlisted = table("unlisted", { row: { id: t.u8 }, key: ["id"] });
const told = event("told", t.u64);

/** A service with 3 halls of 100 seats, whose command `run` calls `body`. */
function filled<T>(body: (tx: Tx) => T) {
  const fill = command({}, (tx) => {
    for (let n = 0; n < 300; n++) tx.insert(seats, { hall: n % 3, seat: BigInt(n - 150), owner: n % 2 ? "ann" : null });
  });
  const app = start(
    service({ name: "a", tables: [seats], events: [told], commands: { fill, run: command({}, body) } }),
  );
  app.commands.fill();
  app.events();
  return app;
}

test("prefixes, ranges and pages", () => {
  filled(() => {}).read((db) => {
    const rows = db.find(seats, "key", 0).range({ gt: -6n, lte: 6n });
    assert.equal(
      [...rows].map((it) => it.seat),
      [-3n, 0n, 3n, 6n],
    );
    const page = rows.backwards().page(null, 3);
    assert.equal(rows.backwards().page(page.next, 3), { items: rows.take(1), next: null });
    assert.equal([db.find(seats, "owner").count(), db.find(seats, "by_hall", 1, "ann").count()], [150, 50]);
    assert.equal([[...db.all(seats)].length, db.all(seats).range({ gte: 2, lt: null }).toArray().length], [300, 100]);
    assert.equal([db.find(seats, "owner", "bob").first(), db.get(seats, [0, 1n])], [null, null]);
    assert.refused(7, () => db.require(seats, [0, 1n]));
    assert.refused(1, () => db.find(seats, "owner").page(page.next, 1));
  });
});

test("a refusal undoes a command, and an attempt only its own part", () => {
  const app = filled((tx) => {
    tx.emit(told, "kept", tx.nextId());
    try {
      tx.attempt(() => {
        tx.emit(told, "undone", tx.nextId());
        tx.delete(seats, { hall: 0, seat: 0n });
        tx.insert(seats, { hall: 0, seat: 3n });
      });
    } catch (error) {
      assert.equal(error instanceof Refusal && error.code, 6);
    }
    if (tx.caller === "bob") refuse(10, "not bob");
    return tx.attempt(() => [tx.nextId(), tx.get(seats, [0, 0n])?.seat]);
  });
  assert.equal(
    assert.refused(10, () => app.as("bob").commands.run()),
    "not bob",
  );
  assert.equal(app.commands.run(), [2n, 0n]);
  assert.equal(app.events(), [{ key: "told/kept", data: 1 }]);
});

test("a unique index, counters and changes", () => {
  const app = filled((tx) => {
    const code = tx.uuid();
    tx.put(seats, { hall: 9, seat: 1n, code: code.toUpperCase() });
    assert.refused(6, () => tx.put(seats, { hall: 9, seat: 2n, code }));
    tx.setLastId(50n);
    return [tx.nextId(), tx.nextId(seats)];
  });
  assert.equal(app.commands.run(), [51n, 10n]);
  assert.equal(
    app.events().map((it) => it.key),
    ["seats/9/1"],
  );
});

test("a timer is repeated after an exception, and knows when it was due", () => {
  const app = filled((tx) => tx.put(seats, { hall: 9, seat: 1n, at: new Date("2027-01-01") }));
  app.setTimestamp(new Date("2026-12-31T23:59:59Z"));
  app.commands.run();
  app.advance(60_000);
  const fired = app.events().filter((it) => it.key === "fired");
  assert.equal(fired, [{ key: "fired", data: [null, "2027-01-01T00:00:00.000Z"] }]);
});

test("a loop cannot go on after a write to its table", () => {
  const app = filled((tx) => {
    for (const row of tx.find(seats, "owner")) tx.put(seats, { ...row, owner: `${row.owner}x` });
  });
  assert.ok(assert.refused(2, app.commands.run).includes("toArray()"));
});

test("mistakes that the compiler also finds", () => {
  const mistakes: [(tx: Tx) => unknown, string][] = [
    // @ts-expect-error: a misspelt column
    [(tx) => tx.put(seats, { hall: 1, seat: 1n, onwer: "a" }), "seats.onwer: unknown field"],
    // @ts-expect-error: a missing column
    [(tx) => tx.insert(seats, { hall: 1 }), "seats.seat: is missing"],
    // @ts-expect-error: a short key
    [(tx) => tx.get(seats, 1), "the key of seats is [hall, seat]"],
    // @ts-expect-error: a key of another type
    [(tx) => tx.get(seats, ["1", 1n]), "seats.hall: expected an integer"],
    // @ts-expect-error: a missing value must not select all rows
    [(tx) => tx.find(seats, "owner", undefined).count(), "a value for `find` is undefined"],
    // @ts-expect-error: a misspelt index
    [(tx) => tx.find(seats, "ownr").count(), "Its indexes: owner, by_hall, code, at, key"],
    // @ts-expect-error: a misspelt bound
    [(tx) => tx.all(seats).range({ from: 1 }).count(), "gte, gt, lte and lt"],
    // @ts-expect-error: a key in place of a row
    [(tx) => tx.delete(seats, [1, 1n]), "an object with hall, seat"],
    // @ts-expect-error: the wrong data
    [(tx) => tx.emit(told, 1, "a"), "told: expected an integer"],
  ];
  for (const [body, expected] of mistakes) {
    const message = assert.refused(2, filled(body).commands.run);
    assert.ok(message.startsWith("tables.test.ts:") && message.includes(expected), message);
  }
  const { commands } = start(service({ name: "a", commands: { add: command({ n: t.u8 }, () => {}) } }));
  // @ts-expect-error: a missing argument
  assert.refused(1, () => commands.add({}));
});

test("mistakes that only a call finds", () => {
  const mistakes: [(tx: Tx) => unknown, string][] = [
    [(tx) => tx.get(unlisted, 1), "add unlisted to the `tables`"],
    [(tx) => tx.all(seats), "call `toArray()`"],
    [(tx) => tx.all(seats).range({ lt: undefined }), "pass null for no bound"],
    [(tx) => tx.attempt(function* () {}), "remove `async` or `*`"],
    [() => t.list(t.u8), "at the top level"],
  ];
  for (const [body, expected] of mistakes) assert.ok(assert.refused(2, filled(body).commands.run).includes(expected));
});

test("a mistake in a timer fails the test", () => {
  const holds = table("holds", {
    row: { id: t.u8, until: t.optional(t.steady) },
    key: ["id"],
    timers: {
      until() {
        throw new TypeError("no such field");
      },
    },
  });
  const hold = command({}, (tx) => tx.insert(holds, { id: 1, until: tx.now + 5 }));
  const app = start(service({ name: "a", tables: [holds], commands: { hold } }));
  app.commands.hold();
  let thrown = "";
  try {
    app.advance(5);
  } catch (error) {
    thrown = String(error);
  }
  assert.ok(thrown.includes("the timer holds.until has thrown"), thrown);
});
