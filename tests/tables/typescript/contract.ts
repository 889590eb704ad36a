import { service, table, t, command, query, refuse } from "rkv";

const bookings = table("bookings", {
  row: { show: t.u32, seat: t.string, customer: t.string, ticket: t.optional(t.string), until: t.optional(t.steady) },
  key: ["show", "seat"], index: ["customer"], unique: ["ticket"],
  timers: { until: (tx, row) => tx.delete(bookings, row) },
});

export default service({
  name: "seats",
  tables: [bookings],
  commands: {
    hold: command({ show: t.u32, seats: t.list(t.string) }, (tx, { show, seats }) => {
      for (const seat of seats) tx.insert(bookings, { show, seat, customer: tx.caller, ticket: null, until: tx.now + 600_000 });
    }),
  },
  queries: {
    seat: query({ show: t.u32, seat: t.string }, (db, { show, seat }) => db.get(bookings, [show, seat]) ?? refuse(10, "this seat is free")),
  },
});
