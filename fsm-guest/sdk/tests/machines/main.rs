//! Small state machines on the hosts of native tests.

mod frozen;
#[cfg(feature = "serde")]
mod replicate;
mod stored;
#[cfg(feature = "serde")]
mod timers;

use rkv_fsm::Description;

/// Describes a state machine that reads all schemas up to its own.
fn described(name: &str, schema: u32) -> Description {
    Description {
        name: name.to_owned(),
        version: "1.0.0".to_owned(),
        schema,
        reads_schemas: (1..=schema).collect(),
        protocols: Vec::new(),
    }
}
