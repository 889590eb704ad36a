import { command, outbox, query, service, t, table } from "rkv";

const outcomes = table("outcomes", { row: { id: t.u64, text: t.string }, key: ["id"] });

const charges = outbox("charges", {
  data: t.object({ card: t.string, cents: t.u64 }),
  reply: {
    type: t.string,
    run(tx, { card }, reply) {
      tx.insert(outcomes, { id: tx.nextId(), text: `${card} paid: ${reply}` });
    },
  },
  failed(tx, { card }, error) {
    tx.insert(outcomes, { id: tx.nextId(), text: `${card} failed: ${error}` });
  },
});

export default service({
  name: "shop",
  tables: [outcomes],
  outboxes: [charges],
  commands: {
    charge: command({ cards: t.list(t.string) }, (tx, { cards }) => {
      for (const card of cards) tx.sendInOrder(charges, "ann", { card, cents: 5n });
    }),
  },
  queries: {
    outcomes: query({}, t.list(t.string), (db) => Array.from(db.all(outcomes), (it) => it.text)),
  },
});
