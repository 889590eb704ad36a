//! A piece of a range, whose keys and values stay as the store has encoded them.

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};
use rkv_kv_api::etcd::{KeyValue, RangeResponse};

use super::Error;

/// The numbers of `RangeResponse::kvs`, `KeyValue::key` and `KeyValue::value`.
const KVS: u32 = 2;
const KEY: u32 = 1;
const VALUE: u32 = 5;

/// An [`Answer`](rkv_kv_api::Answer) to a query for a range.
#[derive(Message)]
struct RangeAnswer {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(bytes = "bytes", optional, tag = "2")]
    range: Option<Bytes>,
}

/// Keys with their values, as encoded fields of a [`RangeResponse`].
#[derive(Debug, Default)]
pub(crate) struct EncodedKvs {
    /// Each part has whole fields, and can be appended to an encoded response.
    pub(crate) parts: Vec<Bytes>,
    pub(super) keys: usize,
    /// The size of the keys and values without their encoding.
    pub(super) bytes: usize,
}

impl EncodedKvs {
    pub(super) fn append(&mut self, mut later: Self) {
        self.parts.append(&mut later.parts);
        self.keys += later.keys;
        self.bytes += later.bytes;
    }

    pub(crate) fn decode(self) -> Result<Vec<KeyValue>, Error> {
        let mut response = RangeResponse::default();
        for part in self.parts {
            response.merge(part).map_err(|_| Error::BrokenModule)?;
        }
        Ok(response.kvs)
    }
}

#[derive(Debug, Default)]
pub(super) struct Piece {
    /// The revision of the store.
    pub(super) revision: i64,
    pub(super) kvs: EncodedKvs,
    /// All other fields.
    pub(super) summary: RangeResponse,
}

impl Piece {
    /// Reads the store's answer.
    pub(super) fn of(answer: Bytes) -> Result<Self, Error> {
        let answer = RangeAnswer::decode(answer).ok();
        let piece = answer.and_then(|answer| Self::split(answer.revision, &answer.range?).ok());
        piece.ok_or(Error::BrokenModule)
    }

    fn split(revision: i64, response: &Bytes) -> Result<Self, DecodeError> {
        let mut piece = Self {
            revision,
            ..Self::default()
        };
        // The adjacent fields with keys that are in no part yet.
        let (mut rest, mut run) = (&response[..], 0..0);
        while !rest.is_empty() {
            let field = Field::take(&mut rest)?;
            let end = response.len() - rest.len();
            if field.number != KVS {
                piece.summary.merge(field.encoded)?;
                let part = std::mem::replace(&mut run, end..end);
                (piece.kvs.parts).extend((!part.is_empty()).then(|| response.slice(part)));
                continue;
            }
            (run.end, piece.kvs.keys) = (end, piece.kvs.keys + 1);
            let mut kv = field.content;
            while !kv.is_empty() {
                let field = Field::take(&mut kv)?;
                if matches!(field.number, KEY | VALUE) {
                    piece.kvs.bytes += field.content.len();
                }
            }
        }
        (piece.kvs.parts).extend((!run.is_empty()).then(|| response.slice(run)));
        Ok(piece)
    }
}

/// A field of a protobuf message.
struct Field<'a> {
    number: u32,
    encoded: &'a [u8],
    /// The bytes or the message in the field. Empty for a number.
    content: &'a [u8],
}

impl<'a> Field<'a> {
    fn take(message: &mut &'a [u8]) -> Result<Self, DecodeError> {
        let whole = *message;
        let (number, kind) = decode_key(message)?;
        let mut value = *message;
        skip_field(kind, number, message, DecodeContext::default())?;
        let length = match kind {
            WireType::LengthDelimited => decode_varint(&mut value)? as usize,
            _ => 0,
        };
        Ok(Self {
            number,
            encoded: &whole[..whole.len() - message.len()],
            content: &value[..length],
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use rkv_kv_api::{Answer, answer};

    use super::*;

    /// The store's answer at revision 7.
    pub(in crate::kv) fn answer(response: RangeResponse) -> Bytes {
        let kind = Some(answer::Kind::Range(response));
        Answer { revision: 7, kind }.encode_to_vec().into()
    }

    fn response() -> RangeResponse {
        let kv = |length| KeyValue {
            key: b"key".to_vec(),
            mod_revision: 300,
            value: vec![1; length],
            ..KeyValue::default()
        };
        RangeResponse {
            header: Some(Default::default()),
            kvs: vec![kv(0), kv(200), kv(5)],
            more: true,
            count: 9,
            next_key: b"next".to_vec(),
        }
    }

    #[test]
    fn a_partially_decoded_range_response_preserves_all_its_fields() {
        let mut piece = Piece::of(answer(response())).unwrap();
        let kvs = piece.kvs;
        assert_eq!((kvs.parts.len(), kvs.keys, kvs.bytes), (1, 3, 214));
        assert!(piece.summary.kvs.is_empty());
        piece.summary.kvs = kvs.decode().unwrap();
        assert_eq!((piece.revision, piece.summary), (7, response()));
    }

    #[test]
    fn a_corrupted_response_never_panics_and_matches_prost_if_decodable() {
        let (mut rng, good) = (fastrand::Rng::with_seed(1), answer(response()));
        for _ in 0..5_000 {
            let mut bad = good.to_vec();
            bad[rng.usize(..good.len())] = rng.u8(..);
            let piece = Piece::of(bad.clone().into());
            if let Ok(Some(answer::Kind::Range(range))) = Answer::decode(&bad[..]).map(|it| it.kind)
            {
                assert_eq!(piece.unwrap().kvs.decode().unwrap(), range.kvs);
            }
        }
        assert!(Piece::of(Bytes::new()).is_err());
    }
}
