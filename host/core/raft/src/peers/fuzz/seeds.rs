//! Valid streams. A test compares them with the committed corpus, and so notices any change of an encoding.

use std::time::Duration;

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, VoteRequest};
use openraft::{EntryPayload, Membership};
use rkv_storage::SnapshotId;
use rkv_types::{ClusterId, InstanceId, MachineName, Mark, ModuleId, NodeInfo, StateDigest};
use rkv_wire::{Checkpoint, Command, Entry, LogId, Proposal, TypeConfig, Vote, Wire};

use crate::base::{ClientCommand, Declined, Newcomer, ProposeError, SetBack};
use crate::peers::forward::ForwardedOutcome;
use crate::peers::handshake::{Answer, Hello, Lane, Refusal, Support, Welcome, greeting};
use crate::peers::inquiry::{self, Inquiry, Report, Response};
use crate::peers::message::{
    Append, AppendResponse, ControlRequest, ControlResponse, Envelope, HeartbeatResponse, Purpose,
    SnapshotOffer, SnapshotPart, SnapshotReply,
};
use crate::peers::{Durable, Vitals};

type Seeds = Vec<(&'static str, Vec<u8>)>;

const COMMAND: &[u8] = b"\x01\x01\x01a\x03xyz";

/// One valid stream of each kind, and one with an invalid length.
pub fn seeds() -> Seeds {
    let huge = vec![("huge-length", b"a\x04\0\0\x01\0".to_vec())];
    let lanes = [control(), appends(), forwards(), snapshots()];
    [inquiries(), handshakes(), lanes.concat(), huge].concat()
}

fn framed(kind: u8, frames: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut bytes = vec![kind];
    for frame in frames {
        let length = u32::try_from(frame.as_ref().len()).expect("a small message");
        bytes.extend(length.to_be_bytes());
        bytes.extend(frame.as_ref());
    }
    bytes
}

fn enveloped(kind: u8, id: u64, messages: impl IntoIterator<Item = impl Wire>) -> Vec<u8> {
    let frame = |message| Envelope { id, message }.to_wire();
    framed(kind, messages.into_iter().map(frame))
}

fn id(index: u64) -> LogId {
    LogId::new_term_index(3, index)
}

fn vote() -> Vote {
    Vote::new_committed(3, 1)
}

fn request(entries: Vec<Entry>) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: vote(),
        prev_log_id: Some(id(9)),
        entries,
        leader_commit: Some(id(8)),
    }
}

fn inquiries() -> Seeds {
    let inquiries = [
        Inquiry::Report,
        Inquiry::Enrol(Newcomer {
            listed: vec!["a".to_owned()],
            name: "rkv-1".to_owned(),
            instance: InstanceId([2; 16]),
            raft_addr: "a.example:1".to_owned(),
            http_addr: "a.example:2".to_owned(),
        }),
    ];
    let responses = [
        Response::Report(Report::Member(ClusterId([1; 16]))),
        Response::Enrolled {
            id: 4,
            cluster: ClusterId([1; 16]),
            authorities: Some(vec![1, 2]),
        },
        Response::Declined(Declined::Later.because("no")),
    ];
    let (inquiries, responses) = (inquiries.iter(), responses.iter());
    vec![
        ("inquiries", framed(b'i', inquiries.map(inquiry::encode))),
        ("inquiry-answers", framed(b'I', responses.map(super::json))),
    ]
}

fn handshakes() -> Seeds {
    let hello = Hello {
        support: Support::own(),
        cluster: ClusterId([1; 16]),
        from: 1,
        from_instance: InstanceId([2; 16]),
        to: 300,
        to_instance: Some(InstanceId([3; 16])),
        lane: Lane::Append,
    };
    let welcome = Welcome {
        support: Support::own(),
        id: 2,
        node: NodeInfo {
            raft_addr: "a.example:1".to_owned(),
            http_addr: "a.example:2".to_owned(),
            ..NodeInfo::default()
        },
    };
    let greetings = [
        Ok(welcome),
        Err(Refusal::OldBuild { needed: 2 }),
        Err(Refusal::OtherCluster(ClusterId([4; 16]))),
        Err(Refusal::Other("no".to_owned())),
    ]
    .map(Answer);
    vec![
        ("hello", framed(b'h', [greeting(&hello)])),
        ("welcome", framed(b'w', greetings.iter().map(greeting))),
    ]
}

fn control() -> Seeds {
    let requests = [
        ControlRequest::Vote {
            request: VoteRequest::new(vote(), Some(id(9))),
            is_transfer: false,
        },
        ControlRequest::Heartbeat(request(Vec::new())),
        ControlRequest::ReadIndex(None),
        ControlRequest::Donate {
            to: 2,
            least: Some(7),
        },
        ControlRequest::IsLatest(vote()),
        ControlRequest::Report {
            durable: Durable::default(),
            set_back: Some(SetBack::Node),
        },
        ControlRequest::Messages {
            machine: MachineName::main(),
            after: 7,
        },
        ControlRequest::Probe {
            padding: vec![0; 3].into(),
        },
    ];
    let answers = [
        ControlResponse::Heartbeat(HeartbeatResponse::Success),
        ControlResponse::ReadIndex(12),
        ControlResponse::Failed("no".to_owned()),
        ControlResponse::Digest(Some(StateDigest([8; 32]))),
        ControlResponse::IsLatest(true),
        ControlResponse::Vitals {
            vitals: Vitals {
                disk: Duration::from_millis(7),
                ..Vitals::default()
            },
            padding: vec![0; 3].into(),
        },
    ];
    vec![
        ("control", enveloped(b'c', 5, requests)),
        ("control-answers", enveloped(b'C', 5, answers)),
    ]
}

fn appends() -> Seeds {
    let membership = Membership::new_with_defaults(vec![(1..4).collect()], 1..4);
    let command = Proposal::Command(Command {
        bytes: Bytes::from_static(COMMAND),
        ..Command::default()
    });
    let chunk = Proposal::ModuleChunk {
        module: ModuleId([5; 32]),
        offset: 0,
        bytes: Bytes::from_static(b"\0asm"),
    };
    let checkpoint = Proposal::Checkpoint(Checkpoint {
        outcomes: Some(Mark {
            index: 7,
            digest: StateDigest([6; 32]),
        }),
        state: None,
        snapshot: true,
        hold: false,
    });
    let append = Append {
        session: 2,
        request: request(vec![
            Entry::new_blank(id(10)),
            Entry::new_normal(id(11), command.into()),
            Entry::new_normal(id(12), chunk.into()),
            Entry::new_normal(id(13), checkpoint.into()),
            Entry::new(id(14), EntryPayload::Membership(membership)),
        ]),
    };
    let answers = [Ok(Ok(Some(id(14)))), Err("no".to_owned())];
    let answers = answers.map(|result| AppendResponse {
        result,
        can_wait: false,
    });
    vec![
        ("append", enveloped(b'a', 1, [append])),
        ("append-answers", enveloped(b'A', 1, answers)),
    ]
}

fn forwards() -> Seeds {
    let forwarded = ClientCommand {
        bytes: Bytes::from_static(COMMAND),
        timeout_ms: 5_000,
        request_id: Some("order-66".to_owned()),
        is_id_from_client: true,
        protocol: Some("rkv:kv@2".to_owned()),
        ..ClientCommand::default()
    };
    let outcomes = [
        Ok(Bytes::from_static(b"done")),
        Err(ProposeError::Unknown("no answer".to_owned())),
        Err(ProposeError::NotLeader {
            id: 2,
            node: NodeInfo::default(),
        }),
    ]
    .map(ForwardedOutcome);
    vec![
        ("multiplexed", enveloped(b'm', 5, [forwarded])),
        ("multiplexed-answers", enveloped(b'M', 5, outcomes)),
    ]
}

fn snapshots() -> Seeds {
    let offer = SnapshotOffer {
        vote: vote(),
        id: SnapshotId {
            last_log_id: Some(id(9)),
            size: 1 << 30,
            checksum: [9; 32],
        },
        purpose: Purpose::CatchUp,
        term_changes: Vec::new(),
    };
    let bytes = Bytes::from_static(b"RKVSNAP\0");
    let parts = [SnapshotPart { bytes }, SnapshotPart::default()];
    let replies = [
        SnapshotReply::Resume(1 << 20),
        SnapshotReply::Installing,
        SnapshotReply::Installed(SnapshotResponse::new(vote())),
        SnapshotReply::Failed("no".to_owned()),
    ];
    let (parts, replies) = (parts.iter(), replies.iter());
    vec![
        ("snapshot-offer", framed(b'o', [offer.to_wire()])),
        ("snapshot-parts", framed(b's', parts.map(Wire::to_wire))),
        ("snapshot-answers", framed(b'S', replies.map(Wire::to_wire))),
    ]
}
