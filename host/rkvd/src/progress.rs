//! Progress bars on standard error. They are invisible if that is not a terminal, and disappear when they are dropped.

use indicatif::{ProgressBar, ProgressStyle};

const BYTES: &str = "{msg} {bar:30} {bytes} of {total_bytes}, {eta} left";
const ENTRIES: &str = "{msg} {bar:30} {human_pos} of {human_len} entries, {eta} left";

/// A bar for `total` bytes.
pub(crate) fn bytes(label: &'static str, total: u64) -> ProgressBar {
    bar(BYTES, label, total)
}

/// A bar for `total` log entries.
pub(crate) fn entries(label: &'static str, total: u64) -> ProgressBar {
    bar(ENTRIES, label, total)
}

fn bar(template: &str, label: &'static str, total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the template is valid");
    ProgressBar::new(total)
        .with_style(style)
        .with_message(label)
}
