// A service whose timer always throws.

import { command, service, t, table } from "rkv";

const alarms = table("alarms", {
  row: { name: t.string, at: t.optional(t.steady) },
  key: ["name"],
  timers: {
    at(_tx, row) {
      throw new Error(`cannot ring ${row.name}`);
    },
  },
});

export default service({
  name: "alarm",
  tables: [alarms],
  commands: {
    set: command({ name: t.string }, (tx, { name }) => {
      tx.put(alarms, { name, at: tx.now + 100 });
    }),
  },
});
