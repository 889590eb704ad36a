//! Snapshot files for the fuzzer.

use crate::catalog::{Contents, Kind, Label};
use crate::cluster::{ClusterState, MachineEntry};
use crate::meta::{Header, MachineMeta};
use crate::snapshot::Backup;
use rkv_storage::{MAX_CHUNK_BYTES, SnapshotFile};
use rkv_wire::Wire;

/// Reads a whole snapshot file, and panics if that is inconsistent.
pub fn read(file: &SnapshotFile) {
    if let Ok(header) = Header::read(file.head().clone()) {
        let encoded = header.to_wire();
        let again = Header::read(encoded.clone().into()).expect("what was written can be read");
        assert_eq!(again.to_wire(), encoded);
    }
    if let Ok(contents) = Contents::of(file.clone()) {
        for since in contents.labels().iter().filter_map(|label| label.machine) {
            let _ = contents.part(since);
            let mut log_suffix = contents.log_suffix(since);
            while log_suffix.next().is_ok_and(|entries| !entries.is_empty()) {}
        }
    }
    let _ = Backup::verify(file.clone(), drop);
    let mut chunks = file.chunks();
    for chunk in chunks.by_ref() {
        let Ok(chunk) = chunk else { break };
        assert!((1..=MAX_CHUNK_BYTES).contains(&chunk.len()));
        if let Some((label, bytes)) = Label::decode(&chunk) {
            assert_eq!(label.encode(bytes), chunk);
        }
    }
    assert!(
        chunks.next().is_none(),
        "nothing follows an error or the end"
    );
}

/// The fuzzer's initial inputs: the header of a snapshot file, and chunks of various kinds.
pub fn seeds() -> Vec<Vec<u8>> {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use openraft::Membership;

    use rkv_types::clock::Time;
    use rkv_types::{Mark, ModuleId, NodeInfo, StateDigest};
    use rkv_wire::{Command, LogId, Proposal, Reply, SnapshotMeta, StoredMembership};

    let module = ModuleId([7; 32]);
    let header = Header {
        cluster: ClusterState {
            retired: Arc::new([3, 300].into()),
            modules: Arc::new([(module, 4)].into()),
            ..ClusterState::default()
        },
        main: MachineMeta {
            time: Time {
                wall_ms: 1 << 40,
                steady_ms: 300,
            },
            commands: 12,
            marks: Arc::new(vec![Mark {
                index: 9,
                digest: StateDigest([1; 32]),
            }]),
            ..MachineMeta::default()
        },
    };
    let nodes: BTreeMap<u64, NodeInfo> = (1..4).map(|id| (id, NodeInfo::default())).collect();
    let membership = Membership::new_with_defaults(vec![(1..4).collect()], nodes.into_keys());
    let id = LogId::new_term_index(3, 9);
    let meta = SnapshotMeta {
        last_log_id: Some(id),
        last_membership: StoredMembership::new(Some(id), membership),
    };
    let entry = MachineEntry {
        proposal: Some(Proposal::Command(Command::default())),
        cluster_reply: Some(Reply::RightsChanged),
        seed: 5,
        ..MachineEntry::empty(id, 6)
    };
    let entry = entry.to_wire();
    let log_suffix = [&(entry.len() as u32).to_le_bytes()[..], &entry].concat();
    let sections = [
        (None, Kind::Module(module), b"\0asm".to_vec()),
        (None, Kind::Upload(module), b"half".to_vec()),
        (None, Kind::Previous, b"old".to_vec()),
        (None, Kind::State, b"new".to_vec()),
        (Some(7), Kind::Meta, header.main.to_wire()),
        (Some(7), Kind::SuffixStart, id.to_wire()),
        (Some(7), Kind::LogSuffix, log_suffix),
    ];
    let chunks = sections.map(|(machine, kind, bytes)| Label { machine, kind }.encode(&bytes));
    let header = rkv_storage::encode_header(meta, header.to_wire());
    std::iter::once(header).chain(chunks).collect()
}
