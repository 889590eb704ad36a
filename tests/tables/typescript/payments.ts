import { command, outbox, service, t } from "rkv";

const pay = outbox("pay", {
  data: t.object({ price: t.object({ cents: t.optional(t.u64).alias("amount") }) }),
  reply: { type: t.string, run() {} },
});

export default service({
  name: "payments",
  outboxes: [pay],
  commands: {
    charge: command({ cents: t.u64 }, (tx, price) => tx.send(pay, { price })),
  },
});
