//! Stock for each item, and reservations that expire: a stored machine, whose state is in the host's map.
//!
//! | key | value, as JSON |
//! | --- | --- |
//! | `item/NAME` | its [`Stock`] |
//! | `order/NAME` | what the order has reserved, and until when |
//! | `due/TIME/NAME` | the name of the order. These keys are in the order in which reservations expire |
//! | `next-due` | a time before which none expires |

mod inventory;
mod message;

pub use inventory::Inventory;
pub use message::{Command, Query, Refusal, Stock, Stocks};

rkv_fsm::export_stored!(Inventory);
