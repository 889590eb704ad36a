import { command, event, query, refuse, service, t, table } from "rkv";

const bookings = table("bookings", {
  row: { show: t.u32, seat: t.string, customer: t.string, ticket: t.optional(t.string), until: t.optional(t.steady) },
  key: ["show", "seat"],
  index: ["customer"],
  unique: ["ticket"],
  timers: {
    until(tx, row) {
      tx.delete(bookings, row);
    },
  },
});
const sold = event("sold", bookings.row);

export default service({
  name: "seats",
  tables: [bookings],
  events: [sold],
  commands: {
    hold: command({ show: t.u32, seats: t.list(t.string), seconds: t.optional(t.u64) }, (tx, args) => {
      const until = tx.now + 1000 * Math.min(Number(args.seconds ?? 600), 600);
      for (const seat of args.seats) tx.insert(bookings, { show: args.show, seat, customer: tx.caller, until });
    }).doc("Holds all of these seats or none, for up to ten minutes."),
    buy: command({ show: t.u32, seat: t.string, ticket: t.string }, (tx, { show, seat, ticket }) => {
      const held = tx.require(bookings, [show, seat]);
      if (held.customer !== tx.caller || held.ticket !== null) refuse(10, "you do not hold this seat");
      const row = { ...held, ticket, until: null };
      tx.emit(sold, seat, row);
      tx.put(bookings, row);
    }),
  },
  queries: {
    mine: query({ after: t.optional(t.cursor) }, t.page(bookings.row), (db, { after }) =>
      db.find(bookings, "customer", db.caller).page(after, 100),
    ),
  },
});
