//! Accepts gRPC clients that send something other than a host as `:authority`.
//!
//! etcd's Go client sends `http://127.0.0.1:2379` in version 3.4 (`etcdctl endpoint status --cluster`), and
//! `#initially=[127.0.0.1:2379]` in 3.5.0, which Kubernetes 1.22 uses. etcd ignores the value. The `h2` crate resets
//! these requests, and has no setting to allow them.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::http::uri::Authority;
use bytes::BytesMut;
use tokio::io::{AsyncRead, ReadBuf};
use tokio_util::io::poll_read_buf;

/// The client's HTTP/2 connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The read size while the connection is still being inspected.
const READ_BYTES: usize = 2 << 10;

const FRAME_HEAD_BYTES: usize = 9;

/// The largest frame that the server accepts: the default of HTTP/2.
const MAX_FRAME_BYTES: usize = 16 << 10;

/// The frame type that starts a request, and the flags that put other fields before the header block.
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The HPACK codes for `:authority` and `set-cookie` as literals with incremental indexing (RFC 7541, 6.2.1).
const AUTHORITY: u8 = 0x40 | 1;
const SET_COOKIE: u8 = 0x40 | 55;

/// The Huffman codes of the characters in hosts and URLs (RFC 7541, appendix B): the length in bits, the first
/// code, and the characters in the order of their codes.
const CODES: [(u32, u32, &[u8]); 5] = [
    (5, 0x0, b"012aceiost"),
    (6, 0x14, b" %-./3456789=A_bdfghlmnpru"),
    (7, 0x5c, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, 0xf8, b"&*,;XZ"),
    (13, 0x1ff8, b"\0$@[]~"),
];

/// Reads a client connection, and hides invalid `:authority` headers from the server.
///
/// An `:authority` that is not a host is renamed to `set-cookie`, which the server ignores. Both names have the same
/// length, so client and server still evict the same entries from their HPACK dynamic tables.
#[derive(Debug)]
pub(crate) struct Reader<S> {
    stream: S,
    buffer: BytesMut,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum State {
    /// The version of HTTP is unknown.
    Start,
    Frames {
        /// The offset of the next frame in the buffer.
        next: usize,
        /// Whether the client has sent an `:authority` that is not a host.
        is_odd: bool,
    },
    /// The rest of the connection is passed through unchanged.
    Passing,
}

impl<S> Reader<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            state: State::Start,
        }
    }

    /// The number of buffered bytes that can be passed on.
    fn ready(&self) -> usize {
        match self.state {
            State::Start => 0,
            State::Frames { next, .. } => next.min(self.buffer.len()),
            State::Passing => self.buffer.len(),
        }
    }

    /// Inspects the requests in the buffer. Inspection stops if the first request has a valid host.
    fn check(&mut self) {
        if self.state == State::Start {
            let known = self.buffer.len().min(PREFACE.len());
            if self.buffer[..known] != PREFACE[..known] {
                self.state = State::Passing;
            } else if known == PREFACE.len() {
                self.state = State::Frames {
                    next: known,
                    is_odd: false,
                };
            }
        }
        while let State::Frames { next, is_odd } = self.state
            && let Some(frame) = self.buffer.get_mut(next..)
            && let Some((head, rest)) = frame.split_at_mut_checked(FRAME_HEAD_BYTES)
        {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let next = next + FRAME_HEAD_BYTES + length;
            if head[3] != HEADERS || length > MAX_FRAME_BYTES {
                self.state = State::Frames { next, is_odd };
                continue;
            }
            let Some(payload) = rest.get_mut(..length) else {
                break;
            };
            let is_odd = rename_odd_authority(payload, head[4]) || is_odd;
            self.state = if is_odd {
                State::Frames { next, is_odd }
            } else {
                State::Passing
            };
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Reader<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.ready() == 0 {
            if this.state == State::Passing {
                this.buffer = BytesMut::new();
                return Pin::new(&mut this.stream).poll_read(context, out);
            }
            this.buffer.reserve(READ_BYTES);
            let stream = Pin::new(&mut this.stream);
            match ready!(poll_read_buf(stream, context, &mut this.buffer))? {
                0 => this.state = State::Passing,
                _ => this.check(),
            }
        }
        let length = this.ready().min(out.remaining());
        out.put_slice(&this.buffer.split_to(length));
        if let State::Frames { next, .. } = &mut this.state {
            *next -= length;
        }
        Poll::Ready(Ok(()))
    }
}

/// Renames the `:authority` in the payload of a HEADERS frame if it is not a host. Returns whether it was renamed.
fn rename_odd_authority(payload: &mut [u8], flags: u8) -> bool {
    let mut start = 0;
    if flags & PADDED != 0 {
        start += 1;
    }
    if flags & PRIORITY != 0 {
        start += 5;
    }
    let headers = payload.get_mut(start..).unwrap_or_default();
    let position = find_odd_authority(headers);
    if let Some(position) = position {
        headers[position] = SET_COOKIE;
    }
    position.is_some()
}

/// The position of a literal `:authority` whose value is not a host.
fn find_odd_authority(headers: &[u8]) -> Option<usize> {
    let mut rest = headers;
    loop {
        let position = headers.len() - rest.len();
        let first = *rest.first()?;
        let (prefix_bits, has_value) = match first {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let name = read_number(&mut rest, prefix_bits)?;
        if !has_value {
            continue;
        }
        if name == 0 {
            read_text(&mut rest)?;
        }
        let (value, is_huffman) = read_text(&mut rest)?;
        if first == AUTHORITY {
            let is_host = |value: &[u8]| Authority::try_from(value).is_ok();
            let is_valid = if is_huffman {
                decode(value).is_some_and(|value| is_host(&value))
            } else {
                is_host(value)
            };
            return (!is_valid).then_some(position);
        }
    }
}

/// Reads an HPACK integer that starts in the low `prefix_bits` of a byte (RFC 7541, 5.1).
fn read_number(bytes: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let largest = (1 << prefix_bits) - 1;
    let mut number = usize::from(*bytes.split_off_first()?) & largest;
    if number < largest {
        return Some(number);
    }
    for shift in [0, 7, 14] {
        let byte = *bytes.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Reads an HPACK string. Returns its bytes, and whether they are Huffman-coded.
fn read_text<'a>(bytes: &mut &'a [u8]) -> Option<(&'a [u8], bool)> {
    let is_huffman = *bytes.first()? >= 0x80;
    let length = read_number(bytes, 7)?;
    Some((bytes.split_off(..length)?, is_huffman))
}

/// Decodes a Huffman-coded string. Returns `None` if it has a code that is not in [`CODES`].
fn decode(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    let (mut code, mut bits) = (0, 0);
    for position in 0..bytes.len() * 8 {
        let bit = bytes[position / 8] >> (7 - position % 8) & 1;
        code = code << 1 | u32::from(bit);
        bits += 1;
        let codes = CODES.iter().find(|(length, ..)| *length == bits);
        let character = codes.and_then(|(_, first, characters)| {
            let index = code.checked_sub(*first)?;
            characters.get(index as usize)
        });
        if let Some(character) = character {
            text.push(*character);
            (code, bits) = (0, 0);
        }
    }
    // The last byte is padded with ones.
    (bits < 8 && code == (1 << bits) - 1).then_some(text)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// `http://www.example.com` and `www.example.com` as Huffman codes, the second from RFC 7541, C.4.1.
    const URL: &[u8] = b"\x9d\x29\xae\xe3\x0c\x78\xf1\xe1\x72\xf9\x1d\x35\xd0\x55\xc8\x7a\x7f";
    const HOST: &[u8] = b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        let length = u8::try_from(payload.len()).unwrap();
        [&[0, 0, length, kind, 0, 0, 0, 0, 1], payload].concat()
    }

    /// A request with `:method` and `:authority`.
    fn request(authority: &[u8], name: u8) -> Vec<u8> {
        let length = 0x80 | u8::try_from(authority.len()).unwrap();
        frame(HEADERS, &[&[0x83, name, length], authority].concat())
    }

    /// Returns what the server reads when the client sends `sent` in chunks of `piece` bytes.
    async fn pass(sent: &[u8], piece: usize) -> Vec<u8> {
        let (mut client, server) = duplex(piece);
        let mut server = Reader::new(server);
        let mut received = Vec::new();
        let send = async {
            client.write_all(sent).await.unwrap();
            drop(client);
        };
        let (_, read) = tokio::join!(send, server.read_to_end(&mut received));
        read.unwrap();
        received
    }

    #[test]
    fn huffman_coded_header_values_are_decoded_and_invalid_ones_rejected() {
        assert_eq!(decode(HOST).unwrap(), b"www.example.com");
        assert_eq!(decode(b"\xff\xff\xff\xff"), None);
    }

    #[tokio::test]
    async fn only_an_authority_header_with_an_invalid_host_is_renamed() {
        let data = frame(0, &request(URL, AUTHORITY));
        let of = |odd| {
            [
                PREFACE,
                &data,
                &request(URL, odd),
                &data,
                &request(URL, odd),
            ]
            .concat()
        };
        let valid = [PREFACE, &request(HOST, AUTHORITY), &data].concat();
        let old = b"PUT /keys/a HTTP/1.1\r\n\r\n";
        for piece in [1, 7, 1_000] {
            assert_eq!(pass(&of(AUTHORITY), piece).await, of(SET_COOKIE), "{piece}");
            assert_eq!(pass(&valid, piece).await, valid, "{piece}");
            assert_eq!(pass(old, piece).await, old, "{piece}");
        }
    }
}
