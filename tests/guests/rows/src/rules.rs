//! What `rkv-rows-stored` does in the same way.

use std::hint::black_box;

use rkv_fsm::{Context, Events, Failure};
use serde::{Deserialize, Serialize};

/// The code of the command `"refuse"`.
pub const REFUSED: u32 = 1_000;

/// The size of a value, unless the command names another.
const VALUE_BYTES: usize = 8;

/// What has happened so far.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
pub struct Tally {
    count: u64,
    hash: u64,
    fired: u64,
}

/// The reply to a command, and the answer to a query.
#[derive(Debug, Serialize)]
pub struct Summary {
    count: u64,
    hash: u64,
    rows: u64,
    fired: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    padding: String,
}

impl Tally {
    /// A step of FNV-1a on a whole word. The rotation lets high bits reach low ones.
    pub fn mix(&mut self, word: u64) {
        let product = (self.hash ^ word).wrapping_mul(0x0100_0000_01b3);
        self.hash = product.rotate_left(23);
    }

    /// Counts a command.
    pub fn count(&mut self, context: &Context) {
        self.count += 1;
        for word in [context.index, context.seed, context.steady_ms] {
            self.mix(word);
        }
        for byte in context.caller.as_deref().unwrap_or_default().bytes() {
            self.mix(byte.into());
        }
    }

    /// Counts a timer, and emits its event.
    pub fn fire(&mut self, due: u64, events: &mut Events) {
        self.fired += 1;
        self.mix(due);
        events.emit("fired", due.to_string());
    }

    /// The summary of a state with so many rows.
    #[must_use]
    pub fn summary(&self, rows: u64, padding: usize) -> Summary {
        Summary {
            count: self.count,
            hash: self.hash,
            rows,
            fired: self.fired,
            padding: "p".repeat(padding),
        }
    }
}

/// The key of a row. Keys with a long common prefix, as real tables have, make a restore expensive.
#[must_use]
pub fn row_key(number: u64) -> String {
    format!("customers/europe/orders/{number:010}")
}

/// The value of a row.
#[must_use]
pub fn row_value(bytes: Option<usize>) -> String {
    "v".repeat(bytes.unwrap_or(VALUE_BYTES))
}

/// The failure of the command `"refuse"`.
#[must_use]
pub fn refusal() -> Failure {
    Failure {
        code: REFUSED,
        message: "refused as asked".to_owned(),
    }
}

/// Allocates memory until that fails. The pages are not touched, so this is fast under any limit.
pub fn eat() -> ! {
    loop {
        std::mem::forget(black_box(Vec::<u8>::with_capacity(1 << 20)));
    }
}
