//! Prints the outcome of a switch, and where the replaced state is.

use std::io;

use rkv_archive::time_text;
use rkv_client::kept::KeptState;
use rkv_client::switch::{Activated, Discarded};

use crate::common::output::{Output, shown, warn};

/// Prints which module is active now.
pub(crate) fn activated(output: Output, done: &Activated) -> io::Result<()> {
    notes(done.kept.as_ref(), &done.warnings);
    output.print(done, |done| format!("{} is active", done.switched.module))
}

pub(super) fn discarded(output: Output, done: &Discarded) -> io::Result<()> {
    notes(done.kept.as_ref(), &done.warnings);
    if output.json {
        output.print(done, |_| String::new())?;
    }
    Ok(())
}

fn notes(kept: Option<&KeptState>, warnings: &[String]) {
    for warning in warnings {
        warn(warning);
    }
    if let Some(kept) = kept {
        let (id, machine, end) = (kept.id, shown(kept.machine.as_bytes()), end_of(kept));
        eprintln!(
            "the earlier state of {machine} is kept {end}: `rkv kept restore {id}` brings it back, and `rkv kept rm {id}` deletes it"
        );
    }
}

/// When a state ends, as words that can follow "kept".
pub(crate) fn end_of(state: &KeptState) -> String {
    match state.ends_ms.map(|ms| time_text(ms - ms % 1_000)) {
        Some(time) if state.protected => format!("until {time}"),
        Some(time) => format!("at most until {time}"),
        None => "until the next switch".to_owned(),
    }
}
