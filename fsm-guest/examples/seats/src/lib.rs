use rkv_tables::prelude::*;

#[rustfmt::skip]
#[table(bookings)]
pub struct Booking {
    #[key] show: u32,
    #[key] seat: String,
    #[index] customer: String,
    #[unique] ticket: Option<String>,
    #[timer(Seats::expire)] until: Option<Steady>,
}
pub struct Seats;

#[service(name = "seats", tables(Booking), events(sold = Booking))]
impl Seats {
    /// Holds all of these seats or none, for up to ten minutes.
    pub fn hold(tx: &mut Tx, show: u32, seats: Vec<String>, seconds: Option<u64>) -> Result<()> {
        let until = Some(tx.now() + Duration::from_secs(seconds.unwrap_or(600).min(600)));
        for seat in seats {
            tx.insert(&Booking { show, seat, customer: tx.caller(), ticket: None, until })?;
        }
        Ok(())
    }
    pub fn buy(tx: &mut Tx, show: u32, seat: String, ticket: String) -> Result<()> {
        let row: Booking = tx.require((show, seat))?;
        if row.customer != tx.caller() || row.ticket.is_some() {
            return refuse(10, "you do not hold this seat");
        }
        let row = Booking { ticket: Some(ticket), until: None, ..row };
        tx.emit(Self::SOLD, &row.seat, &row);
        tx.put(&row)
    }
    pub fn mine(db: &Db, after: Option<Cursor>) -> Result<Page<Booking>> {
        db.find(Booking::BY_CUSTOMER, db.caller())?.page(after, 100)
    }
    fn expire(tx: &mut Tx, row: Booking) -> Result<()> {
        tx.delete(&row)
    }
}
