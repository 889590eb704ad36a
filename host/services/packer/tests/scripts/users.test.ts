import { command, query, Refusal, refuse, service, t } from "rkv";
import { assert, start, test } from "rkv/test";

const notes = service({
  name: "notes",
  commands: {
    mine: command({}, (tx) => [tx.caller, tx.claims.email ?? null])
      .allow("users")
      .doc("Keeps `allow`."),
    closed: command({}, (tx) => tx.caller),
    book: command({ seat: t.string }, (_, { seat }) => refuse(10, "taken", { seat })),
  },
  queries: { open: query({}, (db) => db.caller).allow("anyone") },
});

test("end users and visitors reach only what is allowed", () => {
  const app = start(notes);
  const ann = app.asUser("app:ann", { email: "ann@example.com" });
  assert.equal(ann.commands.mine(), ["app:ann", "ann@example.com"]);
  assert.equal(app.as("bob").commands.mine(), ["bob", null]);
  assert.equal([ann.queries.open(), app.asVisitor().queries.open()], ["app:ann", ""]);
  assert.refused(5, () => ann.commands.closed());
  assert.refused(5, () => app.asVisitor().commands.mine());
});

test("a refusal carries data of a limited size", () => {
  const app = start(notes);
  let found: unknown;
  try {
    app.commands.book({ seat: "A1" });
  } catch (error) {
    found = error instanceof Refusal && [error.code, error.message, error.data];
  }
  assert.equal(found, [10, "taken", { seat: "A1" }]);
  const message = assert.refused(2, () => app.commands.book({ seat: "A".repeat(800) }));
  assert.ok(message.startsWith("users.test.ts:") && message.includes("more than 768"), message);
});
