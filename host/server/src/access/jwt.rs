//! Verifies the tokens of end users (RFC 7519 and RFC 8725).

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use rkv_auth::{Auth, Issuer, PublicKey};
use serde_json::{Map, Value};

use super::jwk::{Algorithm, has_signed};
use super::outsider::{Basis, Outsider, is_subject};

pub(super) const MAX_TOKEN_BYTES: usize = 16 << 10;
const MAX_CLAIMS_BYTES: usize = 1 << 10;

/// Google's tokens may have this issuer without its scheme.
const GOOGLE: &str = "https://accounts.google.com";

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
                "no issuer of this cluster has its `iss`, and its `aud` or `azp`. A token without `aud` needs `--no-audience`"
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
    let read = read(token).ok_or(Rejected::Invalid("it is not a signed JWT"))?;
    let (header, claims) = (&read.header, &read.claims);
    let alg = header["alg"]
        .as_str()
        .filter(|alg| Algorithm::named(alg).is_some());
    let alg = alg.ok_or(Rejected::Invalid(
        "its `alg` is none of RS*, PS*, ES256, ES384, ES512, EdDSA and Ed25519: let the provider sign with a key pair",
    ))?;
    expect_sign_in(header, claims).map_err(Rejected::Invalid)?;
    let issuers = auth
        .issuers
        .iter()
        .filter(|(_, issuer)| is_from(issuer, claims));
    // The more exact match wins, so that another issuer does not rename the end users of the first one.
    let issuer = issuers.min_by_key(|(_, issuer)| {
        let is_listed = issuer.machines.iter().any(|name| name == machine);
        (
            !is_listed,
            claims["iss"] != *issuer.url,
            issuer.audience.is_empty(),
        )
    });
    let (name, issuer) = issuer.ok_or(Rejected::UnknownIssuer)?;
    let expires_ms = expiry(claims, now_ms).map_err(Rejected::Invalid)?;
    let kid = header["kid"].as_str();
    let is_named = |key: &PublicKey| kid == Some(key.id.as_str());
    let key = issuer.keys.iter().find(|key| {
        let may_fit = kid.is_none() || key.id.is_empty() || is_named(key);
        may_fit && has_signed(key, alg, read.signed.as_bytes(), &read.signature)
    });
    let key = key.ok_or_else(|| {
        if issuer.keys.iter().any(is_named) {
            Rejected::Invalid("its signature is wrong")
        } else {
            Rejected::UnknownKey(name.clone())
        }
    })?;
    let subject = claim(claims, issuer.identifying_claim()).and_then(Value::as_str);
    let subject = subject
        .filter(|text| is_subject(text))
        .ok_or(Rejected::Invalid(
            "its `sub`, or the issuer's subject claim, is not text of 1 to 255 bytes",
        ))?;
    let chosen = issuer.claims.iter();
    let chosen = chosen.filter_map(|name| Some((name.clone(), claim(claims, name)?.clone())));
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

/// A token whose signature has not been checked.
struct Unverified<'a> {
    header: Value,
    claims: Value,
    /// The text that the signature covers.
    signed: &'a str,
    signature: Vec<u8>,
}

fn read(token: &str) -> Option<Unverified<'_>> {
    let bytes = |part: &str| BASE64_URL_SAFE_NO_PAD.decode(part).ok();
    let object = |part: &str| {
        serde_json::from_slice(&bytes(part)?)
            .ok()
            .map(Value::Object)
    };
    let (signed, signature) = token.rsplit_once('.')?;
    let (header, claims) = signed.split_once('.')?;
    Some(Unverified {
        header: object(header)?,
        claims: object(claims)?,
        signed,
        signature: bytes(signature)?,
    })
}

/// Fails for the other kinds of token that providers sign with the same keys.
fn expect_sign_in(header: &Value, claims: &Value) -> Result<(), &'static str> {
    let typ = header["typ"]
        .as_str()
        .unwrap_or_default()
        .to_ascii_lowercase();
    if !header["crit"].is_null() {
        Err("it has critical extensions")
    } else if claims.get("cnf").is_some() {
        // RFC 7800.
        Err(
            "it is bound to a key by `cnf`, and rkv checks no proof of possession: let the provider issue bearer tokens",
        )
    } else if claims.get("iss").is_none() {
        Err("it has no `iss`: let the provider add that claim")
    } else if typ.trim_start_matches("application/") == "logout+jwt"
        || claims.get("events").is_some()
    {
        // RFC 8417.
        Err("it reports a logout or another event")
    } else if claims["sts"] == "pending" {
        // Clerk.
        Err("its sign-in is not complete")
    } else if claims["drn"] == "DSR" {
        // Descope.
        Err("it is a refresh token")
    } else {
        Ok(())
    }
}

/// The claim with this name. If there is none, dots in the name lead into objects.
fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || {
        name.split('.')
            .try_fold(claims, |value, part| value.get(part))
    };
    claims.get(name).or_else(nested)
}

fn is_from(issuer: &Issuer, claims: &Value) -> bool {
    let iss = claims["iss"].as_str();
    let is_alias = issuer.url == GOOGLE && iss == GOOGLE.strip_prefix("https://");
    let aud = match &claims["aud"] {
        Value::Null => &[],
        Value::Array(listed) => &listed[..],
        single => std::slice::from_ref(single),
    };
    // Cognito's access tokens have no `aud`.
    let client = aud.is_empty().then_some(&claims["client_id"]);
    let mut named = aud.iter().chain(client).chain([&claims["azp"]]);
    let is_for_it = if issuer.audience.is_empty() {
        aud.is_empty()
    } else {
        named.any(|named| issuer.audiences().any(|audience| named == audience))
    };
    (iss == Some(&issuer.url) || is_alias) && is_for_it
}

/// When a token expires. Fails unless it is valid at `now_ms`.
fn expiry(claims: &Value, now_ms: u64) -> Result<u64, &'static str> {
    let ms = |seconds: &Value| seconds.as_f64().map(|seconds| (seconds * 1_000.0) as u64);
    let expires_ms = ms(&claims["exp"]).ok_or("it has no `exp`")?;
    if now_ms >= expires_ms {
        return Err("it has expired");
    }
    match claims.get("nbf").map_or(Some(0), ms) {
        Some(start_ms) if start_ms <= now_ms + CLOCK_ERROR_MS => Ok(expires_ms),
        _ => Err("its `nbf` has not come yet"),
    }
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
        for alg in ["RS256", "PS384", "ES256", "ES384", "ES512", "EdDSA"] {
            let good = samples["good"][alg].as_str().unwrap();
            for at in (0..good.len())
                .rev()
                .step_by(if alg == "EdDSA" { 1 } else { 23 })
            {
                let other = if &good[at..=at] == "A" { "Q" } else { "A" };
                let altered = format!("{}{other}{}", &good[..at], &good[at + 1..]);
                assert!(
                    verify(&auth, &altered, "notes", NOW_MS).is_err(),
                    "{alg} {at}"
                );
            }
        }
    }

    #[test]
    fn jwts_that_do_not_represent_a_completed_sign_in_are_refused() {
        assert!(expect_sign_in(&json!({}), &json!({})).is_err());
        for (header, mut claims, counts) in [
            (json!({ "typ": "logout+jwt" }), json!({}), false),
            (json!({ "typ": "application/Logout+JWT" }), json!({}), false),
            (json!({ "crit": ["b64"] }), json!({}), false),
            (json!({}), json!({ "sts": "pending" }), false),
            (json!({}), json!({ "drn": "DSR" }), false),
            (
                json!({ "typ": "at+jwt" }),
                json!({ "sts": "active", "drn": "DS" }),
                true,
            ),
        ] {
            claims["iss"] = GOOGLE.into();
            assert_eq!(
                expect_sign_in(&header, &claims).is_ok(),
                counts,
                "{header} {claims}"
            );
        }
    }

    #[test]
    fn a_claim_name_with_a_dot_takes_precedence_over_a_nested_path() {
        let claims = json!({ "a.b": 1, "a": { "b": 2, "c": [3] } });
        assert_eq!(claim(&claims, "a.b"), Some(&json!(1)));
        assert_eq!(claim(&claims, "a.c"), Some(&json!([3])));
        assert_eq!(claim(&claims, "a.d"), None);
    }

    #[test]
    fn a_token_matches_an_issuer_only_with_the_configured_audience_or_lack_of_one() {
        let without = Issuer {
            url: GOOGLE.to_owned(),
            ..Issuer::default()
        };
        let with = Issuer {
            audience: "web".to_owned(),
            other_audiences: vec!["phone".to_owned()],
            ..without.clone()
        };
        for (mut claims, expected) in [
            (json!({ "aud": "web" }), [true, false]),
            (json!({ "aud": ["other", "phone"] }), [true, false]),
            (json!({ "aud": "other", "azp": "phone" }), [true, false]),
            (json!({ "aud": [], "client_id": "web" }), [true, true]),
            (
                json!({ "aud": "other", "client_id": "web" }),
                [false, false],
            ),
            (json!({ "aud": "" }), [false, false]),
            (json!({ "azp": "" }), [false, true]),
        ] {
            for (iss, is_known) in [
                (GOOGLE, true),
                ("accounts.google.com", true),
                ("google.com", false),
            ] {
                claims["iss"] = json!(iss);
                let found = [&with, &without].map(|issuer| is_from(issuer, &claims));
                assert_eq!(found, expected.map(|fits| fits && is_known), "{claims}");
            }
        }
    }

    #[test]
    fn the_configured_subject_claim_determines_the_end_user_name() {
        let (mut auth, samples) = samples();
        let token = samples["good"]["EdDSA"].as_str().unwrap();
        for (claim, name) in [("email", Some("app:ann@a.example")), ("oid", None)] {
            auth.issuers.get_mut("app").unwrap().subject_claim = Some(claim.to_owned());
            let end_user = verify(&auth, token, "notes", NOW_MS).ok();
            assert_eq!(end_user.as_ref().and_then(Outsider::name), name);
        }
    }
}
