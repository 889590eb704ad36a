//! The arguments and the results of the calls of an outbox.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{Cursor, Timestamp, Uuid};

/// Declares the arguments of a call.
macro_rules! input {
    ($($item:item)+) => {$(
        #[derive(Serialize, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields)]
        #[schemars(inline)]
        $item
    )+};
}

/// Declares the result of a call.
macro_rules! output {
    ($($item:item)+) => {$(
        #[derive(Serialize, JsonSchema)]
        #[schemars(inline)]
        $item
    )+};
}

input! {
    pub(super) struct Take {
        /// At most this many, up to 1,000. The default is 100.
        pub(super) limit: Option<u32>,
        /// Up to a day. The default is 30,000.
        pub(super) lease_ms: Option<u32>,
    }

    pub(super) struct Ack {
        pub(super) messages: Vec<Delivered>,
    }

    pub(super) struct Delivered {
        pub(super) receipt: String,
        /// For the service's function that receives replies.
        pub(super) reply: Option<Box<RawValue>>,
    }

    pub(super) struct Fail {
        pub(super) messages: Vec<Undelivered>,
    }

    pub(super) struct Undelivered {
        pub(super) receipt: String,
        pub(super) error: String,
        /// The time until the next attempt, up to a day. By default it doubles from a second to five minutes.
        pub(super) after_ms: Option<u32>,
        /// Makes the message a dead letter now.
        #[serde(default)]
        pub(super) dead: bool,
    }

    pub(super) struct Retry {
        /// By default, the earliest 1,000.
        pub(super) numbers: Option<Vec<u64>>,
    }

    pub(super) struct Discard {
        pub(super) numbers: Vec<u64>,
    }

    pub(super) struct Nothing {}

    pub(super) struct After {
        pub(super) after: Option<Cursor>,
    }
}

output! {
    pub(super) struct Taken {
        pub(super) messages: Vec<Leased>,
    }

    pub(super) struct Leased {
        /// The same in every delivery of this message: use it as an idempotency key.
        pub(super) id: Uuid,
        pub(super) key: Option<String>,
        pub(super) data: Box<RawValue>,
        pub(super) sent: Timestamp,
        /// 1 for the first.
        pub(super) attempt: u32,
        /// Names the message and this lease in later calls.
        pub(super) receipt: String,
        /// Whether a function of the service receives the reply.
        pub(super) wants_reply: bool,
    }

    pub(super) struct Acknowledged {
        /// The messages whose reply the service has refused. They count as failed attempts.
        pub(super) refused: Vec<Refused>,
    }

    pub(super) struct Refused {
        pub(super) receipt: String,
        pub(super) error: String,
        /// The code of the error. 2 for an exception.
        pub(super) code: u32,
    }

    pub(super) struct Handled {
        /// The number of dead letters that this call has handled.
        pub(super) handled: u32,
        /// The number of dead letters that are left.
        pub(super) dead: u64,
    }

    pub(super) struct Status {
        /// Includes the dead letters.
        pub(super) messages: u64,
        pub(super) dead: u64,
        /// When the oldest message was sent.
        pub(super) oldest: Option<Timestamp>,
        /// The time until a message can be taken. Null if only a change can make one ready.
        pub(super) ready_in_ms: Option<u32>,
    }
}
