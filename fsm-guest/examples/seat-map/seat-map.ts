import { command, type Db, outbox, query, refuse, service, t, table } from "rkv";

const HOLD_MS = 120_000;
const MAX_SEATS = 8;
const SALES_PER_PAGE = 5;

/** Only its owner sees more of a booking than that the seat is held or sold. */
const bookings = table("bookings", {
  row: {
    seat: t.string,
    row: t.string,
    owner: t.string,
    state: t.enum("held", "sold", "mailed"),
    guest: t.string,
    until: t.optional(t.steady),
  },
  key: ["seat"],
  index: ["row", "owner"],
  timers: {
    until(tx, booking) {
      tx.delete(bookings, booking);
    },
  },
});

const sales = table("sales", { row: { id: t.int, seat: t.string, at: t.timestamp }, key: ["id"] });

const mail = outbox("mail", {
  data: t.object({ to: t.string, seat: t.string }),
  reply: {
    type: t.json,
    run(tx, { seat }) {
      tx.patch(bookings, seat, { state: "mailed" });
    },
  },
});

/** The caller comes from a verified token, so a page cannot pass itself off as someone else. */
function own(db: Db, seat: string) {
  const booking = db.get(bookings, seat);
  if (booking?.owner !== db.caller) refuse(12, `Seat ${seat} is not yours.`, { seat });
  return booking;
}

function held(db: Db, seat: string) {
  const booking = own(db, seat);
  if (booking.state !== "held") refuse(13, `You have bought seat ${seat}.`, { seat });
  return booking;
}

export default service({
  name: "seat-map",
  tables: [bookings, sales],
  outboxes: [mail],
  commands: {
    hold: command({ seat: t.string }, (tx, { seat }) => {
      if (!/^[A-Q]([1-9]|1[0-6])$/.test(seat)) refuse(10, "There is no such seat.");
      if (tx.get(bookings, seat)) refuse(11, `Seat ${seat} is taken.`, { seat });
      if (tx.find(bookings, "owner", tx.caller).count() >= MAX_SEATS) refuse(14, `You can have ${MAX_SEATS} seats.`);
      const row = seat.slice(0, 1);
      tx.insert(bookings, { seat, row, owner: tx.caller, state: "held", guest: "", until: tx.now + HOLD_MS });
    })
      .allow("users")
      .doc("Holds a seat for two minutes."),

    release: command({ seat: t.string }, (tx, { seat }) => {
      tx.delete(bookings, held(tx, seat));
    }).allow("users"),

    buy: command({ seat: t.string }, (tx, { seat }) => {
      tx.put(bookings, { ...held(tx, seat), state: "sold", until: null });
      tx.insert(sales, { id: Number(tx.nextId()), seat, at: tx.timestamp });
      const to = tx.claims.email;
      if (typeof to === "string") tx.sendInOrder(mail, tx.caller, { to, seat });
    })
      .allow("users")
      .doc("Buys a held seat, and sends the ticket."),

    name: command({ seat: t.string, guest: t.string }, (tx, { seat, guest }) => {
      if (guest.length > 60) refuse(15, "A name has at most 60 characters.");
      tx.put(bookings, { ...own(tx, seat), guest });
    })
      .allow("users")
      .doc("Sets the name on a ticket."),
  },
  queries: {
    row: query({ row: t.string }, t.record(t.string, t.enum("held", "sold")), (db, { row }) => {
      const taken = db.find(bookings, "row", row).toArray();
      return Object.fromEntries(taken.map((it) => [it.seat, it.state === "held" ? "held" : "sold"] as const));
    })
      .allow("anyone")
      .doc("The seats of a row that are not free."),

    taken: query({}, t.int, (db) => db.all(bookings).count()).allow("anyone"),

    sales: query({ after: t.optional(t.cursor) }, t.page(sales.row), (db, { after }) =>
      db.all(sales).backwards().page(after, SALES_PER_PAGE),
    ).allow("anyone"),

    mine: query({}, t.list(bookings.row), (db) => db.find(bookings, "owner", db.caller).toArray()).allow("users"),
  },
});
