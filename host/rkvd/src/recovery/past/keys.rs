//! Lists the keys of a backup. The module in the backup answers, so any store works.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use rkv_client::KeyValue;
use rkv_kv_api::etcd::{self, LeaseTimeToLiveRequest, RangeRequest};
use rkv_kv_api::{Answer, Message, Query, answer, prefix_end, query};
use rkv_machine::{Backup, MachineHandle};
use rkv_trial::past::Scratch;
use serde_json::json;

use super::{failed, host};
use crate::recovery::any_backup::AnyBackup;
use crate::recovery::{Outcome, RecoveryError};

/// A page ends after this many keys, or at this size.
const PAGE_KEYS: i64 = 1_000;
const PAGE_BYTES: u64 = 1 << 20;

/// Options of `rkvd keys`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct KeysOptions {
    /// A file of `rkv backup`
    backup: PathBuf,
    /// An empty folder for the state
    scratch: PathBuf,
    /// Only keys with this prefix
    prefix: String,
}

/// Prints the lines of `rkv export`, with the time that each lease had left at the backup.
///
/// # Errors
/// If the backup is damaged, or has no store.
pub(crate) fn keys(options: &KeysOptions) -> Result<Outcome, RecoveryError> {
    let (AnyBackup::OfRkv(file) | AnyBackup::ForEtcd(_, file)) = AnyBackup::open(&options.backup)?
    else {
        let reason = "etcd has written this file: start a node from it with `rkvd restore`, and export from that node";
        return Err(RecoveryError::NotExported(reason.to_owned()));
    };
    let backup = Backup::verify(file, drop).map_err(RecoveryError::Backup)?;
    backup.expect_whole().map_err(RecoveryError::Backup)?;
    crate::node::runtime()?.block_on(async {
        let scratch = Scratch::restored(&options.scratch, host()?, &backup).await?;
        let store = scratch.machines.main();
        if let Some(quarantine) = store.quarantine() {
            return Err(failed(quarantine.reason).into());
        }
        if store.view().speaks(rkv_kv_api::PROTOCOL) != Some(true) {
            let reason = "at that time, the machine main was no store, so there were no keys: choose an earlier backup or moment";
            return Err(RecoveryError::NotExported(reason.to_owned()));
        }
        match print(store, options.prefix.as_bytes(), &mut BufWriter::new(io::stdout())).await {
            Err(RecoveryError::System(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(Outcome::Good),
            printed => printed.map(|()| Outcome::Good),
        }
    })
}

pub(super) async fn print(
    store: &MachineHandle,
    prefix: &[u8],
    out: &mut impl Write,
) -> Result<(), RecoveryError> {
    // A key has at least one byte.
    let mut next = Some(prefix.to_vec().max(vec![0]));
    while let Some(key) = next {
        let range = RangeRequest {
            key,
            range_end: prefix_end(prefix),
            limit: PAGE_KEYS,
            no_count: true,
            ..RangeRequest::default()
        };
        let Some(answer::Kind::Range(page)) = ask(store, query::Kind::Range(range)).await? else {
            let reason = "the store of that time does not list its keys: choose a moment before its activation";
            return Err(RecoveryError::NotExported(reason.to_owned()));
        };
        next = page
            .kvs
            .last()
            .filter(|_| page.more)
            .map(|kv| [&kv.key[..], &[0]].concat());
        let mut leases = BTreeMap::from([(0, None)]);
        for kv in page.kvs {
            if !leases.contains_key(&kv.lease) {
                leases.extend([(kv.lease, seconds_left(store, kv.lease).await?)]);
            }
            let ttl = leases[&kv.lease];
            writeln!(out, "{}", json!([item(kv), ttl]))?;
        }
    }
    Ok(out.flush()?)
}

fn item(kv: etcd::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        value: kv.value,
        revision: kv.mod_revision,
        create_revision: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

/// `None` for a lease that has expired.
async fn seconds_left(store: &MachineHandle, id: i64) -> Result<Option<u64>, RecoveryError> {
    let request = query::Kind::TimeToLive(LeaseTimeToLiveRequest { id, keys: false });
    Ok(match ask(store, request).await? {
        Some(answer::Kind::TimeToLive(lease)) => u64::try_from(lease.ttl).ok(),
        _ => None,
    })
}

/// `None` if the module refuses the query, or traps.
async fn ask(
    store: &MachineHandle,
    kind: query::Kind,
) -> Result<Option<answer::Kind>, RecoveryError> {
    let query = Query {
        max_bytes: PAGE_BYTES,
        ..kind.into()
    };
    let answers = store
        .query(None, vec![query.encode_to_vec().into()], 0)
        .await;
    let answer = answers.map_err(failed)?.pop().and_then(Result::ok);
    Ok(answer.and_then(|bytes| Answer::decode(&bytes[..]).ok()?.kind))
}
