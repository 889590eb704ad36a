//! Commands, queries and refusals.

use std::collections::BTreeMap;

use rkv_fsm::Failure;
use serde::{Deserialize, Serialize};

/// A command.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// Adds to the stock of an item, which may be new.
    Receive {
        /// The name of the item.
        item: String,
        /// How many.
        count: u32,
    },
    /// Reserves all items of an order, or none.
    Reserve {
        /// A name that no open order has.
        order: String,
        /// How many of each item.
        items: BTreeMap<String, u32>,
        /// After this time the items are available again.
        for_ms: u32,
    },
    /// Ends an order: its items leave the stock.
    Ship {
        /// The name of the order.
        order: String,
    },
    /// Ends an order: its items are available again.
    Cancel {
        /// The name of the order.
        order: String,
    },
}

/// A query.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Query {
    /// One item.
    Item(String),
    /// A page of items, by name.
    List {
        /// The last name of the page before.
        after: Option<String>,
        /// At most so many, and never more than 1000.
        limit: Option<usize>,
    },
}

/// How many there are of an item.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
pub struct Stock {
    /// Those that can be reserved.
    pub available: u32,
    /// Those of open orders.
    pub reserved: u32,
}

/// Items by name. Each reply and answer has those that it is about.
pub type Stocks = BTreeMap<String, Stock>;

/// The codes of failures.
#[derive(Debug, Clone, Copy)]
pub enum Refusal {
    /// There is no such item.
    NoItem = 10,
    /// Too few of an item are available.
    TooFew,
    /// There is no such order, or it has expired.
    NoOrder,
    /// An open order has this name.
    OrderExists,
    /// A name, an order or a stock is too large.
    TooLarge,
}

impl Refusal {
    pub(crate) fn because(self, message: impl Into<String>) -> Failure {
        Failure {
            code: self as u32,
            message: message.into(),
        }
    }
}
