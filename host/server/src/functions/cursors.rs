//! Seals the cursors of end users and visitors. A plain cursor contains the indexed values and the key of a row, which the
//! function may hide.
//!
//! A sealed cursor is the nonce and the output of ChaCha20-Poly1305, in base64 for URLs. The nonce is an HMAC of the cursor, so
//! equal positions give equal texts on every node: a live list compares them.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac::{self, HMAC_SHA256};
use rkv_raft::{RaftMachine, ReadError};
use rkv_schema::Schema;
use rkv_types::{Failure, Secret};

use super::Service;
use crate::request::Problem;

/// A cursor is padded to a multiple of this many hexadecimal digits, so that its length tells little.
const PADDED_DIGITS: usize = 128;

/// Seals and opens the cursors of one function.
pub(super) struct Sealer {
    pub(super) machine: Arc<RaftMachine>,
    pub(super) function: String,
    /// The schema at the time of the last call.
    pub(super) schema: Arc<Schema>,
}

impl Service {
    /// `None` until this node has applied the entry that brings the cluster's secret.
    fn keys_of(&self, machine: &RaftMachine) -> Option<impl Fn() -> Keys> {
        let secret = self.consensus.node.cluster().secret?;
        Some(move || Keys::new(&secret, &machine.handle.name().to_string()))
    }

    /// The arguments with plain cursors, or `None` if there are no cursors.
    pub(super) fn open(&self, sealer: &Sealer, json: &[u8]) -> Result<Option<Vec<u8>>, Problem> {
        let Some(keys) = self.keys_of(&sealer.machine) else {
            return Ok(None);
        };
        // Most texts are too short to be worth the keys.
        let open = |text: &str| {
            (text.len() > PADDED_DIGITS)
                .then(|| keys().open(text))
                .flatten()
        };
        let opened = (sealer.schema).open_cursors(&sealer.function, json, open);
        // With this code, a list that is older than the upgrade starts again.
        opened.map_err(|_| {
            let failure = Failure {
                code: rkv_schema::MALFORMED,
                message:
                    "the cursor was not made for an end user or a visitor: begin without a cursor"
                        .to_owned(),
            };
            Problem::from(ReadError::Refused(failure))
                .of_service()
                .not_applied()
        })
    }

    /// Seals the cursors in the text and the data of a refusal. Cancel safe.
    pub(super) async fn seal_refusal(&self, sealer: &mut Sealer, failure: &mut Failure) {
        let quoted = serde_json::Value::from(&*failure.message).to_string();
        let sealed = self.seal(sealer, &quoted.into()).await;
        failure.message = serde_json::from_slice(&sealed).unwrap_or_default();
    }

    /// Seals the cursors of a result. Cancel safe.
    pub(super) async fn seal(&self, sealer: &mut Sealer, json: &Bytes) -> Bytes {
        let present = self.schema_of(&sealer.machine).await.ok();
        let present = present.filter(|schema| !Arc::ptr_eq(schema, &sealer.schema));
        // After an activation, either version may have made the result.
        let earlier = present.map(|schema| std::mem::replace(&mut sealer.schema, schema));
        let Some(keys) = self.keys_of(&sealer.machine) else {
            return json.clone();
        };
        let seal = |json: Bytes, schema: &Arc<Schema>| {
            let sealed = schema.seal_cursors(&sealer.function, &json, |cursor| keys().seal(cursor));
            sealed.map_or(json, Bytes::from)
        };
        (earlier.iter().chain([&sealer.schema])).fold(json.clone(), seal)
    }
}

/// The keys of one machine.
struct Keys {
    nonces: hmac::Key,
    cipher: LessSafeKey,
}

impl Keys {
    fn new(secret: &Secret, machine: &str) -> Self {
        let secret = hmac::Key::new(HMAC_SHA256, &secret.0);
        let derive =
            |purpose| hmac::sign(&secret, format!("cursor {purpose} {machine}").as_bytes());
        let cipher = UnboundKey::new(&CHACHA20_POLY1305, derive("cipher").as_ref());
        Self {
            nonces: hmac::Key::new(HMAC_SHA256, derive("nonces").as_ref()),
            cipher: LessSafeKey::new(cipher.expect("both have 32 bytes")),
        }
    }

    fn seal(&self, cursor: &str) -> String {
        let width = cursor.len().next_multiple_of(PADDED_DIGITS);
        let mut bytes = cursor.as_bytes().to_vec();
        bytes.resize(width, b' ');
        let digest = hmac::sign(&self.nonces, &bytes);
        let start: [u8; NONCE_LEN] = std::array::from_fn(|at| digest.as_ref()[at]);
        let nonce = Nonce::assume_unique_for_key(start);
        (self
            .cipher
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes))
        .expect("it fails only above 256 GiB");
        BASE64_URL_SAFE_NO_PAD.encode([&start[..], &bytes].concat())
    }

    fn open(&self, sealed: &str) -> Option<String> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(sealed).ok()?;
        let (nonce, rest) = bytes.split_first_chunk_mut()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = self.cipher.open_in_place(nonce, Aad::empty(), rest).ok()?;
        Some(str::from_utf8(opened).ok()?.trim_end().to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_decrypts_only_if_unaltered_and_for_the_same_machine_and_cluster() {
        let keys = |secret: u8, machine| Keys::new(&Secret([secret; 32]), machine);
        let (own, cursor) = (keys(1, "notes"), "0102030402616e6e00");
        let sealed = own.seal(cursor);
        assert_eq!(keys(1, "notes").seal(cursor), sealed);
        assert_eq!(own.open(&sealed).as_deref(), Some(cursor));
        assert_eq!(own.seal(&cursor.repeat(5)).len(), sealed.len());
        for other in [keys(2, "notes"), keys(1, "other")] {
            assert_eq!(other.open(&sealed), None);
        }
        for at in 0..sealed.len() {
            let other = if &sealed[at..=at] == "A" { "Q" } else { "A" };
            let altered = format!("{}{other}{}", &sealed[..at], &sealed[at + 1..]);
            assert_eq!((own.open(&altered), own.open(&sealed[..at])), (None, None));
        }
    }
}
