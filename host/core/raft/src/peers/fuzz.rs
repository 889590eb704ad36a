//! Entry points of the fuzzer for bytes that arrive at the raft port.

mod seeds;

use bytes::{Bytes, BytesMut};
use tokio_util::codec::Decoder;

use super::forward::ForwardedOutcome;
use super::frame::{FrameCodec, MAX_HANDSHAKE_BYTES};
use super::handshake::{Answer, Hello, Lane, decode_greeting, greeting};
use super::inquiry::{self, Response};
use super::message::{
    Append, AppendResponse, ControlRequest, ControlResponse, Envelope, SnapshotOffer, SnapshotPart,
    SnapshotReply,
};
use crate::base::ClientCommand;
use rkv_wire::Wire;

pub use seeds::seeds;

/// The number of bytes that arrive together.
const PIECE_BYTES: usize = 61;

/// The longest frame of a stream, and the check of each frame.
type Reader = (usize, fn(Bytes));

/// Reads a stream. The first byte selects the lane and the direction.
pub fn frames(data: &[u8]) {
    let Some((kind, stream)) = data.split_first() else {
        return;
    };
    let (max_bytes, check): Reader = match kind {
        b'h' => (MAX_HANDSHAKE_BYTES, check_greeting::<Hello>),
        b'w' => (MAX_HANDSHAKE_BYTES, check_greeting::<Answer>),
        b'i' => (MAX_HANDSHAKE_BYTES, check_inquiry),
        b'I' => (inquiry::MAX_RESPONSE_BYTES, check_response),
        b'c' => reader::<Envelope<ControlRequest>>(Lane::Control),
        b'C' => reader::<Envelope<ControlResponse>>(Lane::Control),
        b'a' => reader::<Envelope<Append>>(Lane::Append),
        b'A' => reader::<Envelope<AppendResponse>>(Lane::Append),
        b'm' => reader::<Envelope<ClientCommand>>(Lane::Forward),
        b'M' => reader::<Envelope<ForwardedOutcome>>(Lane::Forward),
        b'o' => reader::<SnapshotOffer>(Lane::Snapshot),
        b's' => reader::<SnapshotPart>(Lane::Snapshot),
        b'S' => reader::<SnapshotReply>(Lane::Snapshot),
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

fn reader<M: Wire>(lane: Lane) -> Reader {
    (lane.max_frame_bytes(), check_message::<M>)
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

fn check_message<M: Wire>(frame: Bytes) {
    if let Ok(message) = M::read(frame) {
        let encoded = message.to_wire();
        let again = M::read(encoded.clone().into()).expect("what was written can be read");
        assert_eq!(again.to_wire(), encoded);
    }
}
