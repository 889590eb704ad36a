import { command, outbox, query, refuse, service, t, table } from "rkv";

const HOLD_MS = 60_000;

const bookings = table("bookings", {
  row: {
    seat: t.string,
    customer: t.string,
    state: t.enum("held", "sold", "mailed"),
    until: t.optional(t.steady),
  },
  key: ["seat"],
  timers: {
    until(tx, row) {
      tx.delete(bookings, row);
    },
  },
});

const mail = outbox("mail", {
  data: t.object({ to: t.string, seat: t.string }),
  reply: {
    type: t.json,
    run(tx, { seat }) {
      tx.put(bookings, { ...tx.require(bookings, seat), state: "mailed" });
    },
  },
});

const request = { seat: t.string, customer: t.string };

export default service({
  name: "seat-map",
  tables: [bookings],
  outboxes: [mail],
  commands: {
    hold: command(request, (tx, { seat, customer }) => {
      if (!/^[A-E][1-8]$/.test(seat)) refuse(10, "there is no such seat");
      if (tx.get(bookings, seat)) refuse(11, "this seat is taken");
      tx.insert(bookings, { seat, customer, state: "held", until: tx.now + HOLD_MS });
    }).doc("Holds a seat for a minute."),
    buy: command(request, (tx, { seat, customer }) => {
      const held = tx.get(bookings, seat);
      if (held?.state !== "held" || held.customer !== customer) refuse(12, "you do not hold this seat");
      tx.put(bookings, { seat, customer, state: "sold" });
      tx.sendInOrder(mail, customer, { to: customer, seat });
    }).doc("Buys a held seat, and sends the ticket."),
  },
  queries: {
    // A customer learns that a seat is taken, but not by whom.
    map: query({ customer: t.string }, t.record(t.string, t.string), (db, { customer }) => {
      const rows = db.all(bookings).toArray();
      return Object.fromEntries(rows.map((it) => [it.seat, it.customer === customer ? it.state : "taken"]));
    }),
  },
});
