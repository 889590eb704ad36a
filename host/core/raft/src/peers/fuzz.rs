//! Entry points of the fuzzer for bytes that arrive at the raft port.

use bytes::{Bytes, BytesMut};
use tokio_util::codec::Decoder;

use super::forward::ForwardedOutcome;
use super::frame::{FrameCodec, Framing, MAX_HANDSHAKE_BYTES, decode_message};
use super::handshake::{Answer, Hello, Lane, Refusal, Support, Welcome, decode_greeting, greeting};
use super::inquiry::{self, Inquiry, Report, Response};
use super::message::{
    Append, AppendResponse, ControlRequest, ControlResponse, Envelope, SnapshotOffer, SnapshotPart,
    SnapshotReply,
};
use crate::base::ClientCommand;
use rkv_wire::Wire;

/// The number of bytes that arrive together.
const PIECE_BYTES: usize = 61;

/// Reads a stream. The first byte selects the lane and the direction.
pub fn frames(data: &[u8]) {
    let Some((kind, stream)) = data.split_first() else {
        return;
    };
    let (max_bytes, check): (usize, fn(Bytes)) = match kind {
        b'h' => (MAX_HANDSHAKE_BYTES, check_greeting::<Hello>),
        b'w' => (MAX_HANDSHAKE_BYTES, check_greeting::<Answer>),
        b'i' => (MAX_HANDSHAKE_BYTES, check_inquiry),
        b'I' => (inquiry::MAX_RESPONSE_BYTES, check_response),
        b'c' => (
            bytes_of(Lane::Control),
            check_message::<Envelope<ControlRequest>>,
        ),
        b'C' => (
            bytes_of(Lane::Control),
            check_message::<Envelope<ControlResponse>>,
        ),
        b'a' => (bytes_of(Lane::Append), check_message::<Envelope<Append>>),
        b'A' => (
            bytes_of(Lane::Append),
            check_message::<Envelope<AppendResponse>>,
        ),
        b'f' => (bytes_of(Lane::Forward), check_message::<ClientCommand>),
        b'F' => (bytes_of(Lane::Forward), check_message::<ForwardedOutcome>),
        b'm' => (
            bytes_of(Lane::Forward),
            check_message::<Envelope<ClientCommand>>,
        ),
        b'M' => (
            bytes_of(Lane::Forward),
            check_message::<Envelope<ForwardedOutcome>>,
        ),
        b'o' => (bytes_of(Lane::Snapshot), check_message::<SnapshotOffer>),
        b's' => (bytes_of(Lane::Snapshot), check_message::<SnapshotPart>),
        b'S' => (bytes_of(Lane::Snapshot), check_message::<SnapshotReply>),
        _ => return,
    };
    let mut codec = FrameCodec::new(max_bytes);
    let mut arrived = BytesMut::new();
    for piece in stream.chunks(PIECE_BYTES) {
        arrived.extend_from_slice(piece);
        loop {
            match codec.decode(&mut arrived) {
                Ok(Some(frame)) => check(frame.freeze()),
                Ok(None) => break,
                Err(_) => return,
            }
        }
        let room = arrived.capacity();
        assert!(room < (1 << 20) + 2 * stream.len(), "room for {room} bytes");
    }
}

fn bytes_of(lane: Lane) -> usize {
    lane.max_frame_bytes()
}

fn check_greeting<M: Wire>(frame: Bytes) {
    let decode = |frame| decode_greeting::<M>(frame).ok();
    if let Some(message) = decode(frame) {
        let encoded = greeting(&message);
        let again = decode(encoded.clone()).expect("what was written can be read");
        assert_eq!(greeting(&again), encoded);
    }
}

fn check_inquiry(frame: Bytes) {
    if let Some(Ok(message)) = inquiry::decode(&frame) {
        let encoded = inquiry::encode(&message);
        let again = inquiry::decode(&encoded).and_then(Result::ok);
        assert_eq!(again.as_ref().map(inquiry::encode), Some(encoded));
    }
}

fn check_response(frame: Bytes) {
    if let Ok(message) = serde_json::from_slice::<Response>(&frame) {
        let encoded = json(&message);
        let again = serde_json::from_slice(&encoded).expect("what was written can be read");
        assert_eq!(json(&again), encoded);
    }
}

fn json(response: &Response) -> Bytes {
    serde_json::to_vec(response).expect("plain data").into()
}

fn check_message<M: Framing>(frame: Bytes) {
    if let Ok(message) = decode_message::<M>(frame) {
        let encoded = message.to_frame();
        let again: M = decode_message(encoded.clone()).expect("what was written can be read");
        assert_eq!(again.to_frame(), encoded);
    }
}

/// One valid stream of each kind.
#[expect(clippy::too_many_lines, reason = "a list of messages")]
pub fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    use std::collections::BTreeMap;

    use openraft::entry::RaftEntry;
    use openraft::raft::{AppendEntriesRequest, SnapshotResponse, VoteRequest};
    use openraft::{EntryPayload, Membership};

    use super::message::{HeartbeatResponse, Purpose};
    use crate::base::{Declined, Newcomer, ProposeError};
    use rkv_storage::SnapshotId;
    use rkv_types::{ClusterId, InstanceId, Mark, ModuleId, NodeInfo, StateDigest};
    use rkv_wire::{Checkpoint, Command, Entry, LogId, Proposal, Vote};

    fn framed(kind: u8, frames: impl IntoIterator<Item = Bytes>) -> Vec<u8> {
        let mut bytes = vec![kind];
        for frame in frames {
            let length = u32::try_from(frame.len()).expect("a small message");
            bytes.extend(length.to_be_bytes());
            bytes.extend(frame);
        }
        bytes
    }
    fn stream<M: Framing>(kind: u8, messages: &[M]) -> Vec<u8> {
        framed(kind, messages.iter().map(M::to_frame))
    }
    let id = |index| LogId::new_term_index(3, index);
    let vote = Vote::new_committed(3, 1);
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
    let nodes: BTreeMap<u64, NodeInfo> = (1..4).map(|id| (id, NodeInfo::default())).collect();
    let membership = Membership::new_with_defaults(vec![(1..4).collect()], nodes.into_keys());
    let command = Proposal::Command(Command {
        bytes: Bytes::from_static(b"\x01\x01\x01a\x03xyz"),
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
    let request = AppendEntriesRequest {
        vote,
        prev_log_id: Some(id(9)),
        entries: vec![
            Entry::new_blank(id(10)),
            Entry::new_normal(id(11), command.into()),
            Entry::new_normal(id(12), chunk.into()),
            Entry::new_normal(id(13), checkpoint.into()),
            Entry::new(id(14), EntryPayload::Membership(membership)),
        ],
        leader_commit: Some(id(8)),
    };
    let heartbeat = AppendEntriesRequest {
        entries: Vec::new(),
        ..request.clone()
    };
    let enveloped = |message| Envelope { id: 5, message };
    let control = [
        ControlRequest::Vote {
            request: VoteRequest::new(vote, Some(id(9))),
            is_transfer: false,
        },
        ControlRequest::Heartbeat(heartbeat),
        ControlRequest::ReadIndex(None),
        ControlRequest::Donate {
            to: 2,
            least: Some(7),
        },
        ControlRequest::IsLatest(vote),
        ControlRequest::Report {
            durable: super::Durable::default(),
            set_back: Some(crate::SetBack::Node),
        },
        ControlRequest::Messages {
            machine: rkv_types::MachineName::main(),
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
            vitals: super::Vitals {
                disk: std::time::Duration::from_millis(7),
                ..super::Vitals::default()
            },
            padding: vec![0; 3].into(),
        },
    ];
    let forwarded = ClientCommand {
        bytes: Bytes::from_static(b"\x01\x01\x01a\x03xyz"),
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
    let append = Append {
        session: 2,
        request,
    };
    let appended = [Ok(Ok(Some(id(14)))), Err("no".to_owned())].map(AppendResponse);
    let offer = SnapshotOffer {
        vote,
        id: SnapshotId {
            last_log_id: Some(id(9)),
            size: 1 << 30,
            checksum: [9; 32],
        },
        purpose: Purpose::CatchUp,
        term_changes: Vec::new(),
    };
    let parts = [
        SnapshotPart::Bytes(Bytes::from_static(b"RKVSNAP\0")),
        SnapshotPart::End,
    ];
    let replies = [
        SnapshotReply::Resume(1 << 20),
        SnapshotReply::Installing,
        SnapshotReply::Installed(SnapshotResponse::new(vote)),
        SnapshotReply::Failed("no".to_owned()),
    ];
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
    vec![
        (
            "inquiries",
            framed(b'i', inquiries.iter().map(inquiry::encode)),
        ),
        ("inquiry-answers", framed(b'I', responses.iter().map(json))),
        ("hello", framed(b'h', [greeting(&hello)])),
        ("welcome", framed(b'w', greetings.iter().map(greeting))),
        ("control", stream(b'c', &control.map(enveloped))),
        (
            "control-answers",
            stream(b'C', &answers.map(|message| Envelope { id: 5, message })),
        ),
        (
            "append",
            stream(
                b'a',
                &[Envelope {
                    id: 1,
                    message: append,
                }],
            ),
        ),
        (
            "append-answers",
            stream(b'A', &appended.map(|message| Envelope { id: 1, message })),
        ),
        ("snapshot-offer", stream(b'o', &[offer])),
        ("snapshot-parts", stream(b's', &parts)),
        ("snapshot-answers", stream(b'S', &replies)),
        (
            "multiplexed",
            stream(
                b'm',
                &[Envelope {
                    id: 5,
                    message: forwarded.clone(),
                }],
            ),
        ),
        (
            "multiplexed-answers",
            stream(
                b'M',
                &outcomes.clone().map(|message| Envelope { id: 5, message }),
            ),
        ),
        ("forward", stream(b'f', &[forwarded])),
        ("forward-answers", stream(b'F', &outcomes)),
        ("huge-length", b"a\x04\0\0\x01\0".to_vec()),
    ]
}
