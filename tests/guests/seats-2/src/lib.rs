//! The example `seats` with a new field, an index on it, and a timer that panics for the seat `cursed`.

#![allow(unreachable_pub, reason = "`pub` makes a function a command")]

use rkv_tables::prelude::*;

#[table(bookings)]
struct Booking {
    #[key]
    show: u32,
    #[key]
    seat: String,
    #[index]
    customer: String,
    #[unique]
    ticket: Option<String>,
    #[timer(Seats::expire)]
    until: Option<Steady>,
    #[index]
    #[serde(default)]
    euros: u32,
}

struct Seats;

#[service(name = "seats", tables(Booking))]
impl Seats {
    pub fn hold(tx: &mut Tx, show: u32, seats: Vec<String>, seconds: Option<u64>) -> Result<()> {
        let until = Some(tx.now() + Duration::from_secs(seconds.unwrap_or(600)));
        for seat in seats {
            tx.insert(&Booking {
                show,
                seat,
                customer: tx.caller(),
                ticket: None,
                until,
                euros: 0,
            })?;
        }
        Ok(())
    }

    pub fn buy(tx: &mut Tx, show: u32, seat: String, ticket: String) -> Result<()> {
        let row: Booking = tx.require((show, seat))?;
        if row.customer != tx.caller() || row.ticket.is_some() {
            return refuse(10, "you do not hold this seat");
        }
        tx.put(&Booking {
            ticket: Some(ticket),
            until: None,
            euros: 20,
            ..row
        })
    }

    pub fn priced(db: &Db, euros: u32) -> Result<usize> {
        Ok(db.find(Booking::BY_EUROS, euros)?.count())
    }

    fn expire(tx: &mut Tx, row: Booking) -> Result<()> {
        assert!(row.seat != "cursed", "this seat is cursed");
        tx.delete(&row)
    }
}
