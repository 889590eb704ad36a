//! Verifies the tokens of end users (RFC 7519 and RFC 8725), and reads the keys of their issuers (RFC 7517).

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation, signature};
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use rkv_auth::{Auth, Issuer, PublicKey};
use serde_json::{Map, Value};

use super::outsider::{Basis, Outsider, is_subject};

pub(super) const MAX_TOKEN_BYTES: usize = 16 << 10;
const MAX_CLAIMS_BYTES: usize = 1 << 10;
const MAX_KEYS: usize = 32;

/// How far the clock of an issuer may be ahead, in ms.
const CLOCK_ERROR_MS: u64 = 60_000;

/// Why a token is not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Rejected {
    Invalid(&'static str),
    /// This node may not know the issuer yet.
    UnknownIssuer,
    /// The issuer with this name may have new keys.
    UnknownKey(String),
}

impl Rejected {
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Invalid(reason) => reason,
            Self::UnknownIssuer => {
                "no issuer of this cluster has its `iss`, and its `aud` or `azp`"
            }
            Self::UnknownKey(_) => "no key of its issuer has signed it",
        }
    }
}

/// Whether a token has the form of a JWT. Tokens of rkv have no dots.
pub(super) fn is_jwt(token: &str) -> bool {
    token.split('.').count() == 3
}

/// The end user of a token. If several issuers match, one of `machine` is preferred.
pub(super) fn verify(
    auth: &Auth,
    token: &str,
    machine: &str,
    now_ms: u64,
) -> Result<Outsider, Rejected> {
    // Only chooses the key. The signature covers these same bytes.
    let read = jsonwebtoken::dangerous::insecure_decode::<Value>(token);
    let read = read.map_err(|_| Rejected::Invalid("it is not a signed JWT"))?;
    let (header, claims) = (read.header, read.claims);
    let algorithm = match header.alg {
        Algorithm::RS256 => "RS256",
        Algorithm::ES256 => "ES256",
        Algorithm::EdDSA => "EdDSA",
        _ => return Err(Rejected::Invalid("its `alg` is not RS256, ES256 or EdDSA")),
    };
    if header.crit.is_some() {
        return Err(Rejected::Invalid("it has critical extensions"));
    }
    if is_event(header.typ.as_deref(), &claims) {
        return Err(Rejected::Invalid("it reports a logout or another event"));
    }
    let issuers = auth.issuers.iter().filter(|it| is_from(it.1, &claims));
    let issuer = issuers.min_by_key(|it| !it.1.machines.iter().any(|it| it == machine));
    let (name, issuer) = issuer.ok_or(Rejected::UnknownIssuer)?;
    let expires_ms = expiry(&claims, now_ms).map_err(Rejected::Invalid)?;
    let kid = header.kid.as_deref();
    let is_named = |key: &PublicKey| kid == Some(key.id.as_str());
    let key = issuer.keys.iter().find(|key| {
        let may_fit = kid.is_none() || key.id.is_empty() || is_named(key);
        may_fit && key.algorithm == algorithm && has_signed(key, header.alg, token)
    });
    let key = key.ok_or_else(|| match issuer.keys.iter().any(is_named) {
        true => Rejected::Invalid("its signature is wrong"),
        false => Rejected::UnknownKey(name.clone()),
    })?;
    let subject = claims["sub"].as_str().filter(|it| is_subject(it));
    let subject = subject.ok_or(Rejected::Invalid("its `sub` is not text of 1 to 255 bytes"))?;
    let chosen = issuer.claims.iter();
    let chosen = chosen.filter_map(|it| Some((it.clone(), claim(&claims, it)?.clone())));
    let chosen = Value::Object(chosen.collect::<Map<_, _>>()).to_string();
    if chosen.len() > MAX_CLAIMS_BYTES {
        let reason = "the claims that its issuer passes on exceed 1 KiB";
        return Err(Rejected::Invalid(reason));
    }
    let basis = Basis::Token {
        issuer: name.clone(),
        since: issuer.since,
        key: key.clone(),
        expires_ms,
    };
    Ok(Outsider::end_user(name, subject, chosen, basis))
}

/// Whether it is a back-channel logout token or another security event (RFC 8417), which the same keys sign.
fn is_event(typ: Option<&str>, claims: &Value) -> bool {
    let typ = typ.unwrap_or_default().to_ascii_lowercase();
    typ.trim_start_matches("application/") == "logout+jwt" || claims.get("events").is_some()
}

/// The claim with this name. If there is none, dots in the name lead into objects.
fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |it, part| it.get(part));
    claims.get(name).or_else(nested)
}

fn is_from(issuer: &Issuer, claims: &Value) -> bool {
    let is_audience = |it: &Value| it.as_str() == Some(issuer.audience.as_str());
    let listed = claims["aud"].as_array().into_iter().flatten();
    // Cognito's access tokens have no `aud`.
    let single = claims.get("aud").unwrap_or(&claims["client_id"]);
    let mut audiences = listed.chain([single, &claims["azp"]]);
    claims["iss"].as_str() == Some(issuer.url.as_str()) && audiences.any(is_audience)
}

/// When a token expires. Fails unless it is valid at `now_ms`.
fn expiry(claims: &Value, now_ms: u64) -> Result<u64, &'static str> {
    let ms = |seconds: &Value| seconds.as_f64().map(|it| (it * 1_000.0) as u64);
    let expires_ms = ms(&claims["exp"]).ok_or("it has no `exp`")?;
    if now_ms >= expires_ms {
        return Err("it has expired");
    }
    match claims.get("nbf").map_or(Some(0), ms) {
        Some(start_ms) if start_ms <= now_ms + CLOCK_ERROR_MS => Ok(expires_ms),
        _ => Err("its `nbf` has not come yet"),
    }
}

fn has_signed(key: &PublicKey, algorithm: Algorithm, token: &str) -> bool {
    let key = match (algorithm, &key.parts[..]) {
        (Algorithm::RS256, [n, e]) => DecodingKey::from_rsa_raw_components(n, e),
        (Algorithm::ES256, [x, y]) => {
            DecodingKey::from_ec_der(&[&[4][..], &x[..], &y[..]].concat())
        }
        (Algorithm::EdDSA, [x]) => DecodingKey::from_ed_der(x),
        _ => return false,
    };
    // Fails if it is installed already.
    let _ = RING.install_default();
    // `verify` checks the claims, with this node's clock and with `azp`.
    let mut validation = Validation::new(algorithm);
    validation.required_spec_claims.clear();
    (validation.validate_exp, validation.validate_aud) = (false, false);
    jsonwebtoken::decode::<Value>(token, &key, &validation).is_ok()
}

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(Ring(*algorithm, key.clone()))),
    key_utils: KeyUtils::new_unimplemented(),
};

struct Ring(Algorithm, DecodingKey);

impl JwtVerifier for Ring {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl signature::Verifier<Vec<u8>> for Ring {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match (self.0, self.1.kind()) {
            (Algorithm::RS256, DecodingKeyKind::RsaModulusExponent { n, e }) => {
                RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, message, signed)
            }
            (Algorithm::ES256, DecodingKeyKind::SecretOrDer(key)) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key).verify(message, signed)
            }
            (Algorithm::EdDSA, DecodingKeyKind::SecretOrDer(key)) => {
                UnparsedPublicKey::new(&ED25519, key).verify(message, signed)
            }
            _ => return Err(signature::Error::new()),
        };
        verified.map_err(|_| signature::Error::new())
    }
}

/// The keys of a JWK set that can verify tokens, sorted. Others are skipped.
pub(crate) fn keys_of(set: &Value) -> Result<Vec<PublicKey>, &'static str> {
    let listed = set["keys"].as_array().into_iter().flatten();
    let mut keys: Vec<PublicKey> = listed.filter_map(key_of).collect();
    keys.sort_unstable();
    match keys.len() {
        0 => Err("its `keys` have no signing key for RS256 (from 2048 bits), ES256 or EdDSA"),
        1..=MAX_KEYS => Ok(keys),
        _ => Err("it has more than 32 signing keys"),
    }
}

fn key_of(jwk: &Value) -> Option<PublicKey> {
    let bytes = |name: &str| {
        let text = jwk[name].as_str()?.trim_end_matches('=');
        BASE64_URL_SAFE_NO_PAD.decode(text).ok()
    };
    let coordinate = |name: &str| bytes(name).filter(|it| it.len() == 32);
    let number = |name: &str, least: usize, most: usize| {
        let digits: Vec<u8> = bytes(name)?.into_iter().skip_while(|it| *it == 0).collect();
        (least..=most).contains(&digits.len()).then_some(digits)
    };
    let (algorithm, parts) = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
        ("RSA", _) => ("RS256", vec![number("n", 256, 1024)?, number("e", 1, 5)?]),
        ("EC", Some("P-256")) => ("ES256", vec![coordinate("x")?, coordinate("y")?]),
        ("OKP", Some("Ed25519")) => ("EdDSA", vec![coordinate("x")?]),
        _ => return None,
    };
    let fits = |name: &str, value: &str| jwk.get(name).is_none_or(|it| it.as_str() == Some(value));
    let id = jwk["kid"].as_str().unwrap_or_default();
    (fits("use", "sig") && fits("alg", algorithm) && id.len() <= 256).then(|| PublicKey {
        id: id.to_owned(),
        algorithm: algorithm.to_owned(),
        parts,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::access::fuzz::{NOW_MS, samples};

    #[test]
    fn tokens_of_another_library_are_accepted_while_they_are_valid() {
        let (auth, samples) = samples();
        for (what, token) in samples["good"].as_object().unwrap() {
            let token = token.as_str().unwrap();
            let end_user = verify(&auth, token, "notes", NOW_MS).expect(what);
            assert_eq!(end_user.name(), Some("app:ann"));
            assert_eq!(end_user.claims(), r#"{"email":"ann@a.example"}"#);
            for now_ms in [900_000, 2_000_000] {
                assert!(verify(&auth, token, "notes", now_ms).is_err(), "{what}");
            }
        }
    }

    #[test]
    fn bad_and_altered_tokens_are_refused() {
        let (auth, samples) = samples();
        for (what, token) in samples["bad"].as_object().unwrap() {
            let verified = verify(&auth, token.as_str().unwrap(), "notes", NOW_MS);
            assert!(verified.is_err(), "{what}");
        }
        let good = samples["good"]["EdDSA"].as_str().unwrap();
        for at in 0..good.len() {
            let other = if &good[at..=at] == "A" { "Q" } else { "A" };
            let altered = format!("{}{other}{}", &good[..at], &good[at + 1..]);
            assert!(verify(&auth, &altered, "notes", NOW_MS).is_err(), "{at}");
        }
    }

    #[test]
    fn logout_tokens_are_known_by_their_type() {
        for typ in ["logout+jwt", "application/Logout+JWT"] {
            assert!(is_event(Some(typ), &json!({})), "{typ}");
        }
        assert!(!is_event(Some("at+jwt"), &json!({})));
    }

    #[test]
    fn a_literal_name_of_a_claim_comes_before_a_path() {
        let claims = json!({ "a.b": 1, "a": { "b": 2, "c": [3] } });
        assert_eq!(claim(&claims, "a.b"), Some(&json!(1)));
        assert_eq!(claim(&claims, "a.c"), Some(&json!([3])));
        assert_eq!(claim(&claims, "a.d"), None);
    }

    #[test]
    fn client_id_counts_only_without_aud() {
        let auth = samples().0;
        let issuer = &auth.issuers["app"];
        let mut claims = json!({ "iss": issuer.url, "client_id": "notes" });
        assert!(is_from(issuer, &claims));
        claims["aud"] = json!("other");
        assert!(!is_from(issuer, &claims));
    }

    #[test]
    fn secret_weak_and_encrypting_keys_are_not_taken() {
        let mut encrypting = samples().1["keys"][0].clone();
        encrypting["use"] = json!("enc");
        let weak = json!({ "kty": "RSA", "n": "AQAB", "e": "AQAB" });
        let set = json!({ "keys": [{ "kty": "oct", "k": "AQAB" }, weak, encrypting] });
        assert!(keys_of(&set).is_err());
    }
}
