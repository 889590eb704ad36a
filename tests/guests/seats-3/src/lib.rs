//! The example `seats`, which converts the rows of `seats-2`.

#![allow(unreachable_pub, reason = "`pub` makes a function a command")]

use rkv_tables::prelude::*;

#[table(bookings, version = 2, from = Old, changes)]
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
    cents: u64,
}

#[data]
struct Old {
    show: u32,
    seat: String,
    customer: String,
    ticket: Option<String>,
    until: Option<Steady>,
    #[serde(default)]
    euros: u32,
}

impl From<Old> for Booking {
    fn from(old: Old) -> Self {
        Self {
            show: old.show,
            seat: old.seat,
            customer: old.customer,
            ticket: old.ticket,
            until: old.until,
            cents: u64::from(old.euros) * 100,
        }
    }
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
                cents: 0,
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
            cents: 2_000,
            ..row
        })
    }

    fn expire(tx: &mut Tx, row: Booking) -> Result<()> {
        tx.delete(&row)
    }
}
