//! The issuers of the tokens of end users.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A login provider whose tokens identify end users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Issuer {
    /// The prefix of the names of its end users.
    pub name: String,
    /// The `iss` of its tokens.
    pub issuer: String,
    /// The first of its audiences, or empty.
    pub audience: String,
    /// The values of `aud` or `azp` that it accepts. Without any, it accepts the tokens that have no `aud`.
    pub audiences: Vec<String>,
    /// The claim that identifies an end user.
    pub subject_claim: String,
    /// The URL from which the nodes fetch its keys, instead of OIDC discovery.
    pub jwks_url: Option<String>,
    /// The machines that its end users may call.
    pub machines: Vec<String>,
    /// The claims that a service sees.
    pub claims: Vec<String>,
    /// Whether the nodes fetch its keys.
    pub discovery: bool,
    /// The keys that sign its tokens.
    pub keys: Vec<Key>,
}

/// A public key of an issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "IssuerKey")]
pub struct Key {
    /// Its id, or empty.
    pub kid: String,
    /// Its algorithm, such as `RS256`.
    pub alg: String,
}

/// The settings of an issuer. A setting that is left out keeps its present value. A new issuer needs the first three.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewIssuer {
    /// The `iss` of the tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The accepted values of `aud` or `azp`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audience: Option<Audience>,
    /// The machines that the end users may call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub machines: Option<Vec<String>>,
    /// The claims that a service sees.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claims: Option<Vec<String>>,
    /// The claim that identifies an end user, instead of `sub`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject_claim: Option<String>,
    /// A fixed JWK set, instead of OIDC discovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwks: Option<Value>,
    /// The URL of a JWK set, instead of OIDC discovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwks_url: Option<String>,
    /// Returns from `jwks` or `jwks_url` to OIDC discovery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discovery: bool,
    /// Gives the name of a removed issuer to another provider.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// One audience, or a list of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "`audience` is a text or a list of texts")]
pub enum Audience {
    /// The only audience.
    One(String),
    /// Empty for tokens without `aud`.
    List(Vec<String>),
}
