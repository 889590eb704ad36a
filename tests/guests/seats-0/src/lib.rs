//! A version of the example `seats` that deletes the table `bookings`, and shows its clocks and its arithmetic.

use rkv_tables::prelude::*;

/// The service.
#[derive(Debug)]
pub struct Seats;

#[service(name = "seats", drop(bookings))]
impl Seats {
    /// Overflows if `amount` is larger.
    pub fn subtract(_: &mut Tx, from: u64, amount: u64) -> Result<u64> {
        Ok(from - amount)
    }

    /// The steady clock and the wall clock.
    pub fn clocks(db: &Db) -> Result<(Steady, i64)> {
        Ok((db.now(), db.timestamp().unix_ms()))
    }
}
