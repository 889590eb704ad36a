//! Finds writes in etcd's log that its database lacks. etcd acknowledges a write once the log has it, and commits the database
//! only every 100 ms.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use prost::Message;

/// The path of the log in [`ETCD_FOLDER`](crate::ETCD_FOLDER).
pub const ETCD_LOG: &str = "wal";

/// A frame begins with its length. The highest byte of that number has the padding.
const LENGTH_BITS: u32 = 56;
const PADDING_MASK: u64 = 7;

/// Far above the largest request that etcd is run with.
const MAX_RECORD_BYTES: u64 = 256 << 20;

const ENTRY_RECORD: i64 = 2;
const NORMAL_ENTRY: i32 = 0;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

#[derive(Message)]
struct Entry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

#[derive(Message)]
struct Ignored {}

/// The fields of etcd's `InternalRaftRequest` that can change keys, users or roles.
macro_rules! request {
    ($($field:ident = $tag:literal),+) => {
        #[derive(Message)]
        struct Request {
            $(#[prost(message, optional, tag = $tag)] $field: Option<Ignored>,)+
        }

        impl Request {
            fn is_write(&self) -> bool {
                [$(&self.$field),+].iter().any(|field| field.is_some())
            }
        }
    };
}

request! {
    put = "4", delete = "5", txn = "6", revoke_lease = "9", auth_enable = "1000", auth_disable = "1011", add_user = "1100", delete_user = "1101",
    change_password = "1103", grant_role = "1104", revoke_role = "1105", add_role = "1200", delete_role = "1201",
    grant_permission = "1203", revoke_permission = "1204"
}

/// The index of the first entry after `applied` that may change keys, users or roles.
///
/// An entry counts even if the log does not mark it as committed, because etcd does not sync that mark. A log that ends before
/// `applied` is damaged or belongs to another database, so all its entries count. If `folder` has other folders instead of a
/// log, as after a link to the wrong level, the log counts as not found.
pub fn first_write_after(folder: &Path, applied: u64) -> io::Result<Option<u64>> {
    let paths = folder.read_dir()?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    let has_folders = paths
        .iter()
        .any(|path| path.is_dir() && !path.ends_with("lost+found"));
    paths.retain(|path| path.extension() == Some("wal".as_ref()));
    if paths.is_empty() && has_folders {
        return Err(io::ErrorKind::NotFound.into());
    }
    paths.sort();
    let (mut first, mut last) = (None, 0);
    for path in &paths {
        let mut file = BufReader::new(File::open(path)?);
        while let Some(record) = next_record(&mut file)? {
            let entry = Entry::decode(&record.data[..]).ok();
            let Some(entry) = entry.filter(|_| record.kind == ENTRY_RECORD) else {
                continue;
            };
            last = entry.index;
            // A later leader has replaced the log from this index on.
            first.take_if(|first| *first >= entry.index);
            // A request of the v2 API, which etcd still uses internally, does not decode.
            let is_write =
                || Request::decode(&entry.data[..]).is_ok_and(|request| request.is_write());
            if first.is_none() && entry.index > applied && entry.kind == NORMAL_ENTRY && is_write()
            {
                first = Some(entry.index);
            }
        }
    }
    let is_short = !paths.is_empty() && last < applied.max(1);
    Ok(if is_short { Some(1) } else { first })
}

/// `None` at the end of the file, in its preallocated part, and at a record that was not written completely.
fn next_record(file: &mut impl Read) -> io::Result<Option<Record>> {
    let mut read = |length: u64| {
        let mut bytes = Vec::new();
        let count = file.by_ref().take(length).read_to_end(&mut bytes)?;
        io::Result::Ok((count as u64 == length).then_some(bytes))
    };
    let head = read(8)?
        .and_then(|bytes| bytes.try_into().ok())
        .map_or(0, u64::from_le_bytes);
    let (length, padding) = (
        head & ((1 << LENGTH_BITS) - 1),
        head >> LENGTH_BITS & PADDING_MASK,
    );
    if !(1..=MAX_RECORD_BYTES).contains(&length) {
        return Ok(None);
    }
    Ok(read(length + padding)?.and_then(|bytes| Record::decode(&bytes[..length as usize]).ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUT: &[u8] = b"\x22\x03\x0a\x01a";
    const LEASE_GRANT: &[u8] = b"\x42\x02\x08\x05";
    /// Has a string in field 4, and a bool in field 5.
    const OF_V2: &[u8] = b"\x12\x03PUT\x22\x00\x28\x00";

    fn log(entries: &[(u64, &[u8])]) -> Vec<u8> {
        let frame = |&(index, data): &(u64, &[u8])| {
            let (kind, data) = (NORMAL_ENTRY, data.to_vec());
            let (kind, data) = (ENTRY_RECORD, Entry { kind, index, data }.encode_to_vec());
            let record = Record { kind, data }.encode_to_vec();
            let padding = record.len().next_multiple_of(8) - record.len();
            let head = record.len() as u64 | (0x80 | padding as u64) << LENGTH_BITS;
            [&head.to_le_bytes()[..], &record, &vec![0; padding]].concat()
        };
        entries.iter().flat_map(frame).collect()
    }

    fn first(bytes: &[u8], applied: u64) -> Option<u64> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("0.wal"), bytes).unwrap();
        first_write_after(folder.path(), applied).unwrap()
    }

    #[test]
    fn searching_the_etcd_wal_for_unapplied_writes_skips_overwritten_and_non_write_entries() {
        let bytes = log(&[(1, PUT), (2, OF_V2), (3, LEASE_GRANT), (4, PUT), (5, PUT)]);
        let firsts = [0, 1, 4, 5].map(|applied| first(&bytes, applied));
        assert_eq!(firsts, [Some(1), Some(4), Some(5), None]);
        assert_eq!(first(&[bytes, log(&[(4, b"")])].concat(), 1), None);
    }

    #[test]
    fn an_empty_wal_or_one_that_ends_before_the_applied_index_is_assumed_to_have_writes() {
        assert_eq!(first(&log(&[(1, LEASE_GRANT), (2, PUT)]), 3), Some(1));
        assert_eq!(first(&[0; 64], 0), Some(1));
    }

    #[test]
    fn a_wal_path_that_points_to_a_parent_folder_is_an_error_and_not_an_empty_wal() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("lost+found")).unwrap();
        assert_eq!(first_write_after(folder.path(), 1).unwrap(), None);
        std::fs::create_dir(folder.path().join("etcd")).unwrap();
        let error = first_write_after(folder.path(), 1).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_damaged_log_is_read_up_to_the_damage() {
        let (whole, intact) = (log(&[(1, PUT), (2, PUT)]), log(&[(1, PUT)]).len());
        let mut random = fastrand::Rng::with_seed(1);
        for at in intact..whole.len() {
            assert_eq!(
                (first(&whole[..at], 0), first(&whole[..at], 1)),
                (Some(1), None)
            );
            let mut damaged = whole.clone();
            damaged[at] = random.u8(..);
            first(&damaged, 0);
        }
    }
}
