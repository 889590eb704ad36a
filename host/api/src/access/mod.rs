//! Users, roles, tokens and certificates.

mod caller;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use caller::{Me, Permission};

/// Whether requests need rights.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AuthStatus {
    /// Whether authentication is on.
    pub enabled: bool,
    /// The revision of users, roles and issuers, for `If-Match`.
    pub revision: u64,
    /// Whether authentication can never be turned off.
    pub permanent: bool,
}

/// The credentials of a user.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "has a secret")]
pub struct Login {
    /// The name of the user.
    pub user: String,
    /// Its password.
    pub password: String,
}

/// A token with its secret, which cannot be read again.
#[derive(Serialize, Deserialize, JsonSchema)]
#[expect(missing_debug_implementations, reason = "has a secret")]
pub struct NewToken {
    /// The secret, for `Authorization: Bearer`.
    pub token: String,
    /// Its remaining time in seconds. Null if it never expires.
    pub expires_in: Option<u64>,
}

/// A valid token, without its secret.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// The user that it authenticates.
    pub user: String,
    /// Empty for the token of a login.
    pub name: String,
    /// The start of the token's hash, which tells it from an earlier token of the same name. Nodes of 0.4.0 omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Its remaining time in seconds. Null if it never expires.
    pub expires_in: Option<u64>,
}

/// A user of the cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct User {
    /// Its name.
    pub name: String,
    /// The names of its roles.
    pub roles: Vec<String>,
    /// Without a password, it needs a certificate or a token.
    pub has_password: bool,
}

/// A role and its rights.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Role {
    /// Its name.
    pub name: String,
    /// Its rights on ranges of keys.
    pub keys: Vec<RoleKeys>,
    /// Which of the rights `call`, `members`, `modules`, `outbox` and `rules` it has.
    pub rights: Vec<String>,
    /// The machines that it may call without the right `call`.
    pub machines: Vec<String>,
    /// The machines whose outboxes it may use without the right `outbox`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outboxes: Vec<String>,
    /// The prefixes below which it may have rules without the right `rules`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rule_prefixes: Vec<String>,
    /// The machines that it may deploy without the right `modules`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deploys: Vec<String>,
    /// Single commands and queries that it may call, as `machine/name`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<String>,
    /// The machines in which it may act for end users, each with the prefix of their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub acts: BTreeMap<String, String>,
}

/// A role's right on a range of keys. Bytes that are not UTF-8 appear as U+FFFD.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RoleKeys {
    /// `read`, `write` or `readwrite`.
    pub access: String,
    /// The first key.
    pub key: String,
    /// The first key after the range. Empty for one key, `\0` for no end.
    pub range_end: String,
}

/// A new certificate of a user.
#[derive(Serialize, Deserialize, JsonSchema)]
#[expect(missing_debug_implementations, reason = "has a secret")]
pub struct UserCertificate {
    /// The certificate, in PEM format.
    pub certificate: String,
    /// Its private key, in PEM format.
    pub key: String,
}

/// The progress of the rotation of the cluster's certificate authorities.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CaRotation {
    /// `steady`, `prepared` or `switched`.
    pub stage: String,
    /// The SHA-256 of the certificate of the authority that signs for clients.
    pub fingerprint: Option<String>,
    /// The root certificates that clients must trust, in PEM format.
    pub certificates: String,
    /// The members that have not reached the stage, or do not answer.
    pub behind: Vec<u64>,
}
