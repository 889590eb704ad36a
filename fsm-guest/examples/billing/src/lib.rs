//! Billing: customers subscribe to plans and report usage. On the first of each month (UTC), each subscription gets one
//! invoice for the month that has ended.
//!
//! ```text
//! rkv machine add billing fsm-guest/examples/billing
//! rkv machine call billing set_plan '{"name":"team","monthly":"19.90","per_unit":"0.004"}'
//! rkv machine call billing subscribe '{"customer":"acme","plan":"team"}'
//! rkv machine call billing record '{"subscription":1,"units":1200}'
//! rkv machine call billing invoices '{"subscription":1}'
//! ```

use rkv_tables::prelude::*;

/// A price or a date is out of range.
pub const OUT_OF_RANGE: u32 = 10;
/// The subscription has ended.
pub const ENDED: u32 = 11;

/// Keeps every total far below the 28 digits of a decimal, so that the timer cannot overflow.
const MAX_PRICE: u32 = 1_000_000;

/// A subscription can begin up to this many months ago.
const MAX_PAST_MONTHS: i32 = 120;

/// The prices that a subscription pays.
#[table(plans)]
#[derive(Debug)]
pub struct Plan {
    /// The name of the plan.
    #[key]
    pub name: String,
    /// The price of each month that has begun.
    pub monthly: Decimal,
    /// The price of each unit of usage.
    pub per_unit: Decimal,
}

/// A customer's use of a plan.
#[table(subscriptions)]
#[derive(Debug)]
pub struct Subscription {
    /// The number of the subscription.
    #[key]
    pub id: u64,
    /// The name of the customer.
    #[index]
    pub customer: String,
    /// The name of the plan.
    pub plan: String,
    /// When the customer has cancelled. That month is the last one.
    pub cancelled: Option<Timestamp>,
    /// When the next invoice is due. `None` after the last one.
    #[timer(Billing::bill)]
    pub bills_at: Option<Timestamp>,
}

/// The usage of a subscription in a month that has no invoice yet.
#[table(usage)]
#[derive(Debug)]
pub struct Usage {
    /// The number of the subscription.
    #[key]
    pub subscription: u64,
    /// The start of the month.
    #[key]
    pub month: Timestamp,
    /// The sum of the reported units.
    pub units: u64,
}

/// The unique index guarantees that no month is billed twice.
#[table(invoices, unique(period(subscription, month)))]
#[derive(Debug)]
pub struct Invoice {
    /// Invoices are numbered without gaps.
    #[key]
    pub number: u64,
    /// The number of the subscription.
    pub subscription: u64,
    /// The start of the month.
    pub month: Timestamp,
    /// The usage in that month.
    pub units: u64,
    /// The amount, rounded to cents.
    pub total: Decimal,
}

/// The service.
#[derive(Debug)]
pub struct Billing;

#[service(name = "billing", tables(Plan, Subscription, Usage, Invoice), events(invoiced = Invoice))]
impl Billing {
    /// Adds a plan, or changes its prices for all invoices from now on.
    pub fn set_plan(tx: &mut Tx, name: String, monthly: Decimal, per_unit: Decimal) -> Result<()> {
        let allowed = Decimal::ZERO..=MAX_PRICE.into();
        if !allowed.contains(&monthly) || !allowed.contains(&per_unit) {
            return refuse(OUT_OF_RANGE, format!("a price is from 0 to {MAX_PRICE}"));
        }
        tx.put(&Plan {
            name,
            monthly,
            per_unit,
        })
    }

    /// Starts a subscription, and returns its number. With `since` in the past, the months since then are billed at once.
    pub fn subscribe(
        tx: &mut Tx,
        customer: String,
        plan: String,
        since: Option<Timestamp>,
    ) -> Result<u64> {
        tx.require::<Plan>(&plan)?;
        let (now, id) = (tx.timestamp(), tx.next_id_of::<Subscription>());
        let since = since.unwrap_or(now);
        if !(now.add_months(-MAX_PAST_MONTHS)..=now).contains(&since) {
            return refuse(
                OUT_OF_RANGE,
                format!("`since` is within the last {MAX_PAST_MONTHS} months"),
            );
        }
        let bills_at = Some(since.start_of_month().add_months(1));
        tx.insert(&Subscription {
            id,
            customer,
            plan,
            cancelled: None,
            bills_at,
        })?;
        Ok(id)
    }

    /// Adds to the usage of the present month. Send an idempotency key, so that a retry is not counted twice.
    pub fn record(tx: &mut Tx, subscription: u64, units: u32) -> Result<()> {
        let (row, month) = (
            tx.require::<Subscription>(subscription)?,
            tx.timestamp().start_of_month(),
        );
        if row.cancelled.is_some_and(|time| time < month) {
            return refuse(ENDED, "the subscription has ended");
        }
        let units = u64::from(units)
            + tx.get::<Usage>((subscription, month))
                .map_or(0, |it| it.units);
        tx.put(&Usage {
            subscription,
            month,
            units,
        })
    }

    /// Ends a subscription with the present month.
    pub fn cancel(tx: &mut Tx, subscription: u64) -> Result<()> {
        let row: Subscription = tx.require(subscription)?;
        let cancelled = row.cancelled.or(Some(tx.timestamp()));
        tx.put(&Subscription { cancelled, ..row })
    }

    /// The subscriptions of a customer.
    pub fn subscriptions(
        db: &Db,
        customer: String,
        after: Option<Cursor>,
    ) -> Result<Page<Subscription>> {
        db.find(Subscription::BY_CUSTOMER, customer)?
            .page(after, 100)
    }

    /// The invoices of a subscription, the newest first.
    pub fn invoices(db: &Db, subscription: u64, after: Option<Cursor>) -> Result<Page<Invoice>> {
        db.find(Invoice::BY_PERIOD, subscription)?
            .backwards()
            .page(after, 100)
    }

    /// Counts from the time for which the timer was set, and not from the present time. So an outage delays an invoice,
    /// but neither skips a month nor moves the next one.
    fn bill(tx: &mut Tx, row: Subscription) -> Result<()> {
        let end = tx.due_timestamp().expect("this function is a timer");
        let (plan, month) = (tx.require::<Plan>(&row.plan)?, end.add_months(-1));
        let usage = tx.get::<Usage>((row.id, month));
        let units = usage.as_ref().map_or(0, |it| it.units);
        let invoice = Invoice {
            number: tx.next_id_of::<Invoice>(),
            subscription: row.id,
            month,
            units,
            total: (plan.monthly + plan.per_unit * units.into()).round(2),
        };
        tx.insert(&invoice)?;
        tx.emit(Self::INVOICED, invoice.number, &invoice);
        usage.iter().try_for_each(|it| tx.delete(it))?;
        let bills_at = row
            .cancelled
            .is_none_or(|time| time >= end)
            .then(|| end.add_months(1));
        tx.put(&Subscription { bills_at, ..row })
    }
}
