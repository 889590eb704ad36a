//! `rkvd dump`: prints the pairs in the file of a stored machine.

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use rkv_map::Span;

use super::Outcome;
use super::error::RecoveryError;

/// Options of `rkvd dump`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct DumpOptions {
    /// A file in the folder `maps` of a node that does not run. `rkvd verify` tells whose it is
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
}

/// Prints a line for each pair: its key, a tab and its value, with escapes for all but printable ASCII. Changes nothing.
///
/// # Errors
/// If the file is damaged. The pairs before the damage are printed.
pub(crate) fn dump(options: &DumpOptions, out: &mut impl Write) -> Result<Outcome, RecoveryError> {
    let (view, _) = rkv_map::inspect(&options.file, false)?;
    let (mut out, mut printed) = (BufWriter::new(out), Ok(()));
    view.scan(Span::default(), |key, value| {
        printed = writeln!(out, "{}\t{}", key.escape_ascii(), value.escape_ascii());
        printed.is_ok()
    })?;
    match printed.and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(Outcome::Good),
    }
}
