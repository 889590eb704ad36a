//! Reads from the first frame of a raft connection which node opened it.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};

const MAGIC: &[u8] = b"rkvR";

/// Largest handshake frame.
const MAX_BYTES: usize = 4 << 10;

/// Protobuf field with the id of the sender.
const SENDER: u64 = 5;

/// Reads the first frame. Returns the sender's id and the bytes that were read, which still have to
/// be forwarded.
pub(super) async fn sender<R: AsyncRead + Unpin>(stream: &mut R) -> io::Result<(u64, Vec<u8>)> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "not a raft connection");
    let length = stream.read_u32().await?;
    let mut read = length.to_be_bytes().to_vec();
    let length = usize::try_from(length).ok();
    let length = length.filter(|length| *length <= MAX_BYTES);
    read.resize(read.len() + length.ok_or_else(invalid)?, 0);
    stream.read_exact(&mut read[4..]).await?;
    let message = read[4..].strip_prefix(MAGIC).ok_or_else(invalid)?;
    let sender = number(message, SENDER).ok_or_else(invalid)?;
    Ok((sender, read))
}

/// The value of an integer field.
fn number(mut message: &[u8], field: u64) -> Option<u64> {
    loop {
        let key = varint(&mut message)?;
        let value = varint(&mut message)?;
        match key & 7 {
            0 if key >> 3 == field => return Some(value),
            0 => {}
            // Length-delimited: a string or a message.
            _ => message = message.get(usize::try_from(value).ok()?..)?,
        }
    }
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(id: &[u8]) -> Vec<u8> {
        let cluster = [&[0x22, 16][..], &[9; 16]].concat();
        let body = [MAGIC, &[0x08, 1], &cluster, &[0x28], id, &[0x38, 7]].concat();
        crate::frame(&body)
    }

    #[tokio::test]
    async fn parsing_a_peer_handshake_returns_the_sender_id_and_preserves_all_bytes() {
        for (id, varint) in [(3, &[3][..]), (300, &[0xac, 0x02])] {
            let bytes = hello(varint);
            let longer = [&bytes[..], b"more"].concat();
            let mut stream = &longer[..];
            assert_eq!(sender(&mut stream).await.expect("complete"), (id, bytes));
            assert_eq!(stream, b"more");
        }
    }

    #[tokio::test]
    async fn an_http_request_is_not_accepted_as_a_peer_handshake() {
        let mut stream = &b"GET / HTTP/1.1\r\nhost: somewhere\r\n\r\n"[..];
        assert!(sender(&mut stream).await.is_err());
    }
}
