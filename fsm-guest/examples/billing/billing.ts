// The service of src/lib.rs in TypeScript. Each version can take over the rows of the other.

import { addMonths, command, event, query, refuse, service, startOfMonth, type Tx, t, table } from "rkv";

const OUT_OF_RANGE = 10;
const ENDED = 11;

/** Keeps every total far below the 28 digits of a decimal. */
const MAX_PRICE = 1_000_000;
const MAX_PAST_MONTHS = 120;

const plans = table("plans", { row: { name: t.string, monthly: t.decimal, per_unit: t.decimal }, key: ["name"] });

const subscriptions = table("subscriptions", {
  row: {
    id: t.u64,
    customer: t.string,
    plan: t.string,
    cancelled: t.optional(t.timestamp).doc("When the customer has cancelled. That month is the last one."),
    bills_at: t.optional(t.timestamp).doc("When the next invoice is due. Null after the last one."),
  },
  key: ["id"],
  index: ["customer"],
  timers: {
    // Counts from the time for which the timer was set. So an outage delays an invoice, but skips no month.
    bills_at(tx, row) {
      const end = tx.due as Date;
      bill(tx, row.id, row.plan, addMonths(end, -1));
      const goesOn = row.cancelled === null || row.cancelled >= end;
      tx.put(subscriptions, { ...row, bills_at: goesOn ? addMonths(end, 1) : null });
    },
  },
});

const usage = table("usage", {
  row: { subscription: t.u64, month: t.timestamp, units: t.u64 },
  key: ["subscription", "month"],
});

const invoices = table("invoices", {
  row: { number: t.u64, subscription: t.u64, month: t.timestamp, units: t.u64, total: t.decimal },
  key: ["number"],
  // No month can be billed twice.
  unique: [{ period: ["subscription", "month"] }],
});

const invoiced = event("invoiced", invoices.row);

function bill(tx: Tx, subscription: bigint, planName: string, month: Date): void {
  const plan = tx.require(plans, planName);
  const units = tx.get(usage, [subscription, month])?.units ?? 0n;
  const total = plan.monthly.plus(plan.per_unit.times(units)).round(2);
  const invoice = { number: tx.nextId(invoices), subscription, month, units, total };
  tx.insert(invoices, invoice);
  tx.emit(invoiced, invoice.number, invoice);
  tx.delete(usage, { subscription, month });
}

const after = t.optional(t.cursor);

export default service({
  name: "billing",
  tables: [plans, subscriptions, usage, invoices],
  events: [invoiced],
  commands: {
    set_plan: command({ name: t.string, monthly: t.decimal, per_unit: t.decimal }, (tx, plan) => {
      if ([plan.monthly, plan.per_unit].some((price) => price.compare(0) < 0 || price.compare(MAX_PRICE) > 0)) {
        refuse(OUT_OF_RANGE, `a price is from 0 to ${MAX_PRICE}`);
      }
      tx.put(plans, plan);
    }).doc("Adds a plan, or changes its prices for all invoices from now on."),

    subscribe: command({ customer: t.string, plan: t.string, since: t.optional(t.timestamp) }, t.u64, (tx, args) => {
      tx.require(plans, args.plan);
      const [now, id] = [tx.timestamp, tx.nextId(subscriptions)];
      const since = args.since ?? now;
      if (since > now || since < addMonths(now, -MAX_PAST_MONTHS)) {
        refuse(OUT_OF_RANGE, `\`since\` is within the last ${MAX_PAST_MONTHS} months`);
      }
      const bills_at = addMonths(startOfMonth(since), 1);
      tx.insert(subscriptions, { id, customer: args.customer, plan: args.plan, bills_at });
      return id;
    }).doc("Starts a subscription, and returns its number. The months since `since` are billed at once."),

    record: command({ subscription: t.u64, units: t.u32 }, (tx, { subscription, units }) => {
      const [{ cancelled }, month] = [tx.require(subscriptions, subscription), startOfMonth(tx.timestamp)];
      if (cancelled !== null && cancelled < month) refuse(ENDED, "the subscription has ended");
      const before = tx.get(usage, [subscription, month])?.units ?? 0n;
      tx.put(usage, { subscription, month, units: before + BigInt(units) });
    }).doc("Adds to the usage of the present month."),

    cancel: command({ subscription: t.u64 }, (tx, { subscription }) => {
      const row = tx.require(subscriptions, subscription);
      tx.put(subscriptions, { ...row, cancelled: row.cancelled ?? tx.timestamp });
    }).doc("Ends a subscription with the present month."),
  },
  queries: {
    subscriptions: query({ customer: t.string, after }, t.page(subscriptions.row), (db, args) =>
      db.find(subscriptions, "customer", args.customer).page(args.after, 100),
    ),
    invoices: query({ subscription: t.u64, after }, t.page(invoices.row), (db, args) =>
      db.find(invoices, "period", args.subscription).backwards().page(args.after, 100),
    ).doc("The invoices of a subscription, the newest first."),
  },
});
