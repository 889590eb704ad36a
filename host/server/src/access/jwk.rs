//! Reads the keys of an issuer (RFC 7517), and verifies signatures with them (RFC 7518, RFC 8037 and RFC 9864).

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use p521::ecdsa::signature::Verifier as _;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use rkv_auth::PublicKey;
use serde_json::Value;

const MAX_KEYS: usize = 32;

/// Why a set without keys is refused.
pub(crate) const NO_KEYS: &str =
    "its `keys` have no signing key of RSA (from 2048 bits), P-256, P-384, P-521 or Ed25519";

/// How a token is signed.
#[derive(Clone, Copy)]
pub(super) enum Algorithm {
    Rsa(&'static RsaParameters),
    Es256,
    Es384,
    Es512,
    Ed25519,
}

impl Algorithm {
    /// `None` for `none`, for the symmetric algorithms, and for unknown names.
    pub(super) fn named(alg: &str) -> Option<Self> {
        Some(match alg {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Es256,
            "ES384" => Self::Es384,
            "ES512" => Self::Es512,
            "EdDSA" | "Ed25519" => Self::Ed25519,
            _ => return None,
        })
    }
}

/// Whether a key with the algorithm `own` verifies tokens with `alg`.
fn serves(own: &str, alg: &str) -> bool {
    match Algorithm::named(alg) {
        // RS256 also stands for a key that names no algorithm.
        Some(Algorithm::Rsa(_)) => own == alg || own == "RS256",
        Some(Algorithm::Ed25519) => own == "EdDSA",
        Some(_) => own == alg,
        None => false,
    }
}

pub(super) fn has_signed(key: &PublicKey, alg: &str, message: &[u8], signed: &[u8]) -> bool {
    let algorithm = Algorithm::named(alg).filter(|_| serves(&key.algorithm, alg));
    let point = |x: &[u8], y: &[u8]| [&[4], x, y].concat();
    let by_ring = |kind: &'static dyn signature::VerificationAlgorithm, key: &[u8]| {
        let key = UnparsedPublicKey::new(kind, key);
        key.verify(message, signed).is_ok()
    };
    match (algorithm, &key.parts[..]) {
        (Some(Algorithm::Rsa(padding)), [n, e]) => {
            let key = RsaPublicKeyComponents { n, e };
            key.verify(padding, message, signed).is_ok()
        }
        (Some(Algorithm::Es256), [x, y]) => {
            by_ring(&signature::ECDSA_P256_SHA256_FIXED, &point(x, y))
        }
        (Some(Algorithm::Es384), [x, y]) => {
            by_ring(&signature::ECDSA_P384_SHA384_FIXED, &point(x, y))
        }
        (Some(Algorithm::Es512), [x, y]) => {
            let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(&point(x, y));
            let signed = p521::ecdsa::Signature::from_slice(signed);
            key.and_then(|key| key.verify(message, &signed?)).is_ok()
        }
        (Some(Algorithm::Ed25519), [x]) => by_ring(&signature::ED25519, x),
        _ => false,
    }
}

/// The keys of a JWK set that can verify tokens, sorted. Others are skipped, so there may be none.
pub(crate) fn keys_of(set: &Value) -> Result<Vec<PublicKey>, &'static str> {
    let listed = set["keys"].as_array().ok_or("it has no list `keys`")?;
    let mut keys: Vec<PublicKey> = listed.iter().filter_map(key_of).collect();
    keys.sort_unstable();
    match keys.len() {
        0..=MAX_KEYS => Ok(keys),
        _ => Err("it has more than 32 signing keys"),
    }
}

fn key_of(jwk: &Value) -> Option<PublicKey> {
    let bytes = |name: &str| {
        let text = jwk[name].as_str()?.trim_end_matches('=');
        BASE64_URL_SAFE_NO_PAD.decode(text).ok()
    };
    let number = |name: &str, least: usize, most: usize| {
        let digits: Vec<u8> = bytes(name)?
            .into_iter()
            .skip_while(|byte| *byte == 0)
            .collect();
        (least..=most).contains(&digits.len()).then_some(digits)
    };
    // Some providers leave out leading zeros, which half of the coordinates on P-521 have.
    let point = |width: usize| {
        let padded = |digits: Vec<u8>| [vec![0; width - digits.len()], digits].concat();
        ["x", "y"]
            .iter()
            .map(|name| number(name, 1, width).map(padded))
            .collect::<Option<_>>()
    };
    let (usual, parts) = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
        ("RSA", _) => ("RS256", vec![number("n", 256, 1024)?, number("e", 1, 5)?]),
        ("EC", Some("P-256")) => ("ES256", point(32)?),
        ("EC", Some("P-384")) => ("ES384", point(48)?),
        ("EC", Some("P-521")) => ("ES512", point(66)?),
        ("OKP", Some("Ed25519")) => ("EdDSA", vec![bytes("x").filter(|byte| byte.len() == 32)?]),
        _ => return None,
    };
    let named = jwk.get("alg").map_or(Some(usual), Value::as_str)?;
    let signs = jwk.get("use").is_none_or(|usage| usage == "sig");
    let id = jwk["kid"].as_str().unwrap_or_default();
    (signs && serves(usual, named) && id.len() <= 256).then(|| PublicKey {
        id: id.to_owned(),
        algorithm: if usual == "RS256" { named } else { usual }.to_owned(),
        parts,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::access::fuzz::samples;

    fn rsa_key(name: &str, value: &str) -> Value {
        let mut key = samples().1["keys"][0].clone();
        key[name] = json!(value);
        key
    }

    #[test]
    fn symmetric_weak_and_encryption_keys_are_ignored_in_a_key_set() {
        let weak = json!({ "kty": "RSA", "n": "AQAB", "e": "AQAB" });
        let secret = json!({ "kty": "oct", "k": "AQAB" });
        let others = [("use", "enc"), ("alg", "RSA-OAEP"), ("alg", "ES256")];
        let keys = [
            &others.map(|(name, value)| rsa_key(name, value))[..],
            &[weak, secret],
        ]
        .concat();
        assert_eq!(keys_of(&json!({ "keys": keys })), Ok(Vec::new()));
        assert!(keys_of(&json!({ "error": "try later" })).is_err());
    }

    #[test]
    fn an_rsa_key_declared_for_ps256_accepts_no_other_algorithm() {
        let key = key_of(&rsa_key("alg", "PS256")).unwrap();
        let served = ["PS256", "PS384", "RS256", "HS256"].map(|alg| serves(&key.algorithm, alg));
        assert_eq!(served, [true, false, false, false]);
    }
}
