import { command, outbox, refuse, service, t, table } from "rkv";

// The test replaces this number. Version 2 sends other data, and version 3 throws.
const VERSION: number = 1;

const charges = outbox("charges", { data: t.object({ order: t.u32, note: t.string }) });
const tills = table("tills", { row: { id: t.u32 }, key: ["id"] });
const orders = table("orders", {
  row: { id: t.u32, at: t.optional(t.steady) },
  key: ["id"],
  timers: {
    at(tx, row) {
      // The test decides when the timers succeed, without any reliance on time.
      if (tx.get(tills, 1) === null) refuse(10, "the till is closed");
      tx.send(charges, { order: row.id, note: `version ${VERSION} at ${tx.now}: ${tx.uuid()}` });
    },
  },
});

export default service({
  name: "shop",
  tables: [orders, tills],
  outboxes: [charges],
  commands: {
    order: command({ id: t.u32 }, (tx, { id }) => tx.put(orders, { id, at: tx.now })),
    open: command({}, (tx) => tx.put(tills, { id: 1 })),
    ping: command({}, () => {
      if (VERSION === 3) throw new Error("a broken version");
    }),
  },
});
