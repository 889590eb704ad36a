//! `rkvd export`: prints the rows of a service, or the pairs of another stored machine, in a backup.

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use rkv_machine::Backup;
use rkv_schema::Service;
use rkv_trial::RawPairs;

use super::Outcome;
use super::any_backup::AnyBackup;
use super::error::RecoveryError;

/// Options of `rkvd export`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ExportOptions {
    /// A file of `rkv backup`
    #[arg(value_name = "FILE")]
    pub(crate) backup: PathBuf,
    /// The name of the machine
    #[arg(value_name = "NAME")]
    pub(crate) machine: String,
    /// Only this table
    #[arg(long)]
    pub(crate) table: Option<String>,
}

/// Prints the same lines as an export from a running cluster. Changes nothing.
///
/// # Errors
/// If the backup is damaged, or lacks the service.
pub(crate) fn export(
    options: &ExportOptions,
    out: &mut impl Write,
) -> Result<Outcome, RecoveryError> {
    let (AnyBackup::OfRkv(file) | AnyBackup::ForEtcd(_, file)) = AnyBackup::open(&options.backup)?
    else {
        let reason = "etcd has written this file, so it has no services";
        return Err(RecoveryError::NotExported(reason.to_owned()));
    };
    let backup = Backup::verify(file, drop).map_err(RecoveryError::Backup)?;
    let pairs = backup
        .pairs_of(&options.machine)
        .map_err(RecoveryError::NotExported)?;
    let out = &mut BufWriter::new(out);
    let exported = if options.table.is_none() && RawPairs::suit(pairs.0.description()) {
        RawPairs::from(pairs).export(out).map_err(Into::into)
    } else if pairs.0.description().speaks(rkv_schema::PROTOCOL) {
        Service::open(pairs).and_then(|service| service.export(options.table.as_deref(), out))
    } else {
        return Err(RecoveryError::NotExported(
            "the machine has no tables: leave out --table".to_owned(),
        ));
    };
    match exported {
        Err(rkv_schema::Error::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => {}
        exported => exported.map_err(|error| RecoveryError::NotExported(error.to_string()))?,
    }
    Ok(Outcome::Good)
}
