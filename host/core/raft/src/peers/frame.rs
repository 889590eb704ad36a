//! Length-delimited frames: a four-byte big-endian length, then one protobuf message.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use tokio_util::codec::{Decoder, Encoder, Framed};

use rkv_metrics::PeerCounters;
use rkv_net::stream::NetStream;
use rkv_wire::Wire;

/// The largest handshake frame, in bytes. An unauthenticated peer cannot make this node buffer more.
pub(crate) const MAX_HANDSHAKE_BYTES: usize = 4 << 10;

/// Size of the length field in bytes.
const HEAD_BYTES: usize = 4;

/// The most memory that is reserved for a frame before its bytes arrive, whatever its length field says.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// A connection writes its buffered frames once they reach this size, even without a flush.
pub(crate) const WRITE_BATCH_BYTES: usize = 256 << 10;

/// A connection that sends and receives frames.
pub(crate) type Connection = Framed<NetStream, FrameCodec>;

/// Frames on `stream`. Until the handshake is done they are at most [`MAX_HANDSHAKE_BYTES`] long.
pub(crate) fn connection(stream: NetStream) -> Connection {
    let mut connection = Framed::new(stream, FrameCodec::new(MAX_HANDSHAKE_BYTES));
    connection.set_backpressure_boundary(WRITE_BATCH_BYTES);
    connection
}

/// Splits a stream into frames. Memory use grows with the bytes that arrive, not with the length
/// field.
#[derive(Debug)]
pub(crate) struct FrameCodec {
    max_bytes: usize,
    /// The most undecoded bytes that the read buffer has held since it was last enlarged.
    most_buffered: usize,
    counters: Arc<PeerCounters>,
}

impl FrameCodec {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            most_buffered: 0,
            counters: Arc::default(),
        }
    }

    /// Adds the sizes of further frames to the counters of a peer.
    pub(crate) fn count_in(&mut self, counters: Arc<PeerCounters>) {
        self.counters = counters;
    }

    /// Sets the length limit of frames in both directions.
    pub(super) fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
    }

    /// Makes room for the `missing` bytes of a frame. The room follows the size of recent reads, so that a busy connection
    /// needs few system calls and a quiet connection little memory.
    ///
    /// A frame keeps its whole buffer alive, so a buffer is used up before it is replaced.
    fn make_room(&mut self, buffer: &mut BytesMut, missing: usize) {
        let needed = missing.min(READ_AHEAD_BYTES);
        if buffer.capacity() - buffer.len() < needed {
            let expected = std::mem::take(&mut self.most_buffered).saturating_mul(4);
            let expected = expected.min(READ_AHEAD_BYTES).min(self.max_bytes);
            buffer.reserve(needed.max(expected));
        }
    }

    /// The length field for a message of `size` bytes, which then counts as sent.
    fn head_for(&self, size: usize) -> io::Result<[u8; HEAD_BYTES]> {
        let limit = self.max_bytes;
        let Some(length) = u32::try_from(size).ok().filter(|_| size <= limit) else {
            let text = format!("a message of {size} bytes where {limit} are the most");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        };
        (self.counters.sent).fetch_add(length.into(), Ordering::Relaxed);
        Ok(length.to_be_bytes())
    }
}

impl Decoder for FrameCodec {
    type Item = BytesMut;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<BytesMut>> {
        self.most_buffered = self.most_buffered.max(buffer.len());
        let Some(&head) = buffer.first_chunk::<HEAD_BYTES>() else {
            let missing = HEAD_BYTES - buffer.len();
            self.make_room(buffer, missing);
            return Ok(None);
        };
        if head == *b"HTTP" {
            let reason = "this is an address for HTTP clients: give the node's Raft address, from its --raft-addr";
            return Err(invalid_data(reason.to_owned()));
        }
        let length = u32::from_be_bytes(head) as usize;
        if length > self.max_bytes {
            let limit = self.max_bytes;
            return Err(invalid_data(format!(
                "a frame of {length} bytes where {limit} are the most"
            )));
        }
        let missing = (HEAD_BYTES + length).saturating_sub(buffer.len());
        if missing > 0 {
            self.make_room(buffer, missing);
            return Ok(None);
        }
        buffer.advance(HEAD_BYTES);
        (self.counters.received).fetch_add(length as u64, Ordering::Relaxed);
        Ok(Some(buffer.split_to(length)))
    }
}

impl Encoder<Bytes> for FrameCodec {
    type Error = io::Error;

    fn encode(&mut self, message: Bytes, buffer: &mut BytesMut) -> io::Result<()> {
        let head = self.head_for(message.len())?;
        buffer.extend_from_slice(&head);
        buffer.extend_from_slice(&message);
        Ok(())
    }
}

/// Encodes a message into the write buffer, whose size the caller has to limit. If the message is too long, nothing is added
/// and the connection remains usable.
pub(crate) fn queue(connection: &mut Connection, message: &impl Wire) -> io::Result<()> {
    // The conversions in both directions keep the buffer's memory.
    let mut buffer = Vec::from(std::mem::take(connection.write_buffer_mut()));
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEAD_BYTES]);
    message.write(&mut buffer);
    let size = buffer.len() - start - HEAD_BYTES;
    let head = connection.codec().head_for(size);
    match &head {
        Ok(head) => buffer[start..][..HEAD_BYTES].copy_from_slice(head),
        Err(_) => buffer.truncate(start),
    }
    *connection.write_buffer_mut() = Bytes::from(buffer).into();
    head.map(drop)
}

/// Sends one message as one frame.
pub(crate) async fn send(connection: &mut Connection, message: &impl Wire) -> io::Result<()> {
    queue(connection, message)?;
    SinkExt::<Bytes>::flush(connection).await
}

/// Reads the next frame. The end of the stream is an error. Cancellation loses nothing.
pub(crate) async fn next_frame(connection: &mut Connection) -> io::Result<Bytes> {
    let frame = connection.next().await;
    Ok(frame.ok_or(io::ErrorKind::UnexpectedEof)??.freeze())
}

/// Like [`next_frame`], and decodes the message.
pub(crate) async fn receive<M: Wire>(connection: &mut Connection) -> io::Result<M> {
    decode_message(next_frame(connection).await?)
}

/// Writes the buffered frames, and meanwhile reads if `may_read`. Returns the next frame, or `None` when the write buffer has
/// become empty. The end of the stream is an error. Cancellation loses nothing.
pub(crate) async fn flush_or_read(
    connection: &mut Connection,
    may_read: bool,
) -> io::Result<Option<BytesMut>> {
    std::future::poll_fn(|context| {
        let was_writing = !connection.write_buffer().is_empty();
        if let Poll::Ready(Err(error)) = SinkExt::<Bytes>::poll_flush_unpin(connection, context) {
            return Poll::Ready(Err(error));
        }
        let buffer = connection.write_buffer_mut();
        if was_writing && buffer.is_empty() {
            // Release the memory of a large burst.
            if buffer.try_reclaim(4 * WRITE_BATCH_BYTES) {
                *buffer = BytesMut::new();
            }
            return Poll::Ready(Ok(None));
        }
        if !may_read {
            return Poll::Pending;
        }
        Poll::Ready(match ready!(connection.poll_next_unpin(context)) {
            Some(frame) => frame.map(Some),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        })
    })
    .await
}

/// Reads the message of one frame.
pub(crate) fn decode_message<M: Wire>(frame: impl Into<Bytes>) -> io::Result<M> {
    M::read(frame.into()).map_err(|error| invalid_data(format!("undecodable message: {error}")))
}

/// An error for bytes that no correct peer sends.
pub(crate) fn invalid_data(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// The error for something that has not happened in time.
pub(crate) fn overdue(what: &str, deadline: Duration) -> io::Error {
    let text = format!("{what} within {deadline:?}");
    io::Error::new(io::ErrorKind::TimedOut, text)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::peers::message::{Envelope, SnapshotPart};
    use crate::peers::testing::connections;
    use rkv_wire::LogId;

    #[tokio::test]
    async fn a_message_is_read_back_from_its_frame() {
        let (mut left, mut right) = connections().await;
        let id = LogId::new_term_index(3, 9);
        let message = Envelope { id: 7, message: id };
        send(&mut left, &message).await.unwrap();
        let arrived: Envelope<LogId> = receive(&mut right).await.unwrap();
        assert_eq!((arrived.id, arrived.message), (7, id));
        assert!(decode_message::<Envelope<LogId>>(vec![0; 7]).is_err());
    }

    #[tokio::test]
    async fn encoding_a_message_reuses_the_write_buffer_without_reallocating() {
        let (mut left, mut right) = connections().await;
        let part = |bytes: usize| SnapshotPart {
            bytes: vec![7; bytes].into(),
        };
        let memory = left.write_buffer().as_ptr();
        for bytes in [100, MAX_HANDSHAKE_BYTES, 200] {
            let is_queued = queue(&mut left, &part(bytes)).is_ok();
            assert_eq!(is_queued, bytes < MAX_HANDSHAKE_BYTES);
            assert_eq!(left.write_buffer().as_ptr(), memory);
        }
        send(&mut left, &part(300)).await.unwrap();
        for bytes in [100, 200, 300] {
            assert!(receive::<SnapshotPart>(&mut right).await.unwrap() == part(bytes));
        }
    }

    #[tokio::test]
    async fn an_oversized_length_is_refused_before_the_body_arrives() {
        let (mut left, mut right) = connections().await;
        left.get_mut().write_u32(u32::MAX).await.unwrap();
        assert!(right.next().await.unwrap().is_err());
        assert!(right.read_buffer().capacity() < 4 * MAX_HANDSHAKE_BYTES);
    }

    #[test]
    fn a_length_field_alone_reserves_little_memory() {
        let claimed: u32 = 64 << 20;
        let mut buffer = BytesMut::from(&claimed.to_be_bytes()[..]);
        let frame = FrameCodec::new(claimed as usize).decode(&mut buffer);
        assert!(frame.unwrap().is_none(), "it waits");
        assert!(buffer.capacity() <= 2 * READ_AHEAD_BYTES);
    }

    /// Decodes 64 frames of 4 KiB, of which at most `piece` bytes arrive at a time. Returns the number of reads and the
    /// largest room that a read had.
    fn read_frames(piece: usize) -> (usize, usize) {
        let (mut codec, mut stream) = (FrameCodec::new(1 << 20), BytesMut::new());
        for _ in 0..64 {
            let message = Bytes::from(vec![7; 4 << 10]);
            codec.encode(message, &mut stream).unwrap();
        }
        let mut buffer = BytesMut::with_capacity(8 << 10);
        let (mut frames, mut reads, mut most_room) = (Vec::new(), 0, 0);
        while !stream.is_empty() {
            let room = buffer.capacity() - buffer.len();
            assert!(room > 0);
            buffer.extend_from_slice(&stream.split_to(room.min(piece).min(stream.len())));
            (reads, most_room) = (reads + 1, most_room.max(room));
            while let Some(frame) = codec.decode(&mut buffer).unwrap() {
                frames.push(frame);
            }
        }
        assert_eq!(frames.len(), 64);
        (reads, most_room)
    }

    #[test]
    fn the_read_buffer_grows_only_when_much_data_arrives_at_once() {
        let (reads, _) = read_frames(usize::MAX);
        assert!(reads <= 5, "{reads} reads");
        let (_, room) = read_frames(1 << 10);
        assert!(room <= 32 << 10, "room for {room} bytes");
    }

    #[test]
    fn frames_are_found_however_the_stream_is_split() {
        let mut codec = FrameCodec::new(1 << 10);
        let mut stream = BytesMut::new();
        for message in [&b""[..], b"one", &[7; 1 << 10]] {
            let message = Bytes::copy_from_slice(message);
            codec.encode(message, &mut stream).unwrap();
        }
        for piece in [1, 3, 7, 2_000] {
            let (mut arrived, mut frames) = (BytesMut::new(), Vec::new());
            for bytes in stream.chunks(piece) {
                arrived.extend_from_slice(bytes);
                while let Some(frame) = codec.decode(&mut arrived).unwrap() {
                    frames.push(frame);
                }
            }
            assert_eq!(frames, [&b""[..], b"one", &[7; 1 << 10]]);
        }
        let long = Bytes::from(vec![0; 1025]);
        assert!(codec.encode(long, &mut stream).is_err());
    }
}
