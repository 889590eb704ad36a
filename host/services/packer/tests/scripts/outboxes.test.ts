import { command, outbox, refuse, service, t, table } from "rkv";
import { assert, start, test } from "rkv/test";

const orders = table("orders", { row: { id: t.u64, paid: t.bool }, key: ["id"] });
const feed = outbox("feed", { changes: [orders] });
const unlisted = outbox("unlisted", { data: t.u8 });
const charge = outbox("charge", {
  data: t.object({ id: t.u64 }),
  reply: {
    type: t.object({ paid: t.bool }),
    run(tx, { id }, { paid }) {
      tx.put(orders, { id, paid });
    },
  },
});

const shop = service({
  name: "shop",
  tables: [orders],
  outboxes: [charge, feed],
  commands: {
    order: command({ id: t.u64 }, (tx, { id }) => {
      tx.sendInOrder(charge, id, { id });
      if (id === 0n) refuse(10, "undone");
    }),
    // @ts-expect-error: a misspelt field
    misspelt: command({}, (tx) => tx.send(charge, { ID: 1n })),
    // @ts-expect-error: a feed takes no messages of the author
    intoFeed: command({}, (tx) => tx.send(feed, 1)),
    unlisted: command({}, (tx) => tx.send(unlisted, 1)),
    named: command({ id: t.string }, (tx, { id }) => {
      tx.send(charge, { id: 1n }, { id });
      tx.sendInOrder(charge, "key", { id: 2n }, { id: `${id}-2` });
    }),
    // @ts-expect-error: a misspelt option
    misnamed: command({}, (tx) => tx.send(charge, { id: 1n }, { ID: "a" })),
  },
});

const LARGE = 2n ** 64n - 1n;

test("a message keeps its types, and its reply may have further fields", () => {
  const running = start(shop);
  assert.refused(10, () => running.commands.order({ id: 0n }));
  running.commands.order({ id: LARGE });
  assert.equal(running.messages(charge), [{ id: LARGE }]);
  assert.refused(1, () => running.acknowledge(charge, { paid: "yes" }));
  running.acknowledge(charge, { paid: true, fee: 3 });
  assert.equal(running.messages(charge), []);
  assert.equal(running.messages(feed), [{ table: "orders", key: [LARGE], row: { id: LARGE, paid: true } }]);
});

test("a wrong message is refused", () => {
  const { commands } = start(shop);
  assert.ok(assert.refused(2, () => commands.misspelt()).includes("ID"));
  assert.ok(assert.refused(2, () => commands.intoFeed()).includes("only the changes of tables"));
  assert.ok(assert.refused(1, () => commands.unlisted()).includes("add unlisted to the `outboxes`"));
});

test("a message takes an id", () => {
  const running = start(shop);
  running.commands.named({ id: "charge-17" });
  assert.equal(running.messages(charge), [{ id: 1n }, { id: 2n }]);
  assert.ok(assert.refused(1, () => running.commands.named({ id: "" })).includes("1 to 200 bytes"));
  assert.refused(1, () => running.commands.named({ id: "x".repeat(200) }));
  assert.ok(assert.refused(2, () => running.commands.misnamed()).includes("{ id }"));
});

test("a feed needs its table", () => {
  const running = start(shop);
  assert.ok(assert.refused(5, () => running.activate(service({ name: "shop", outboxes: [feed] }))).includes("orders"));
});
