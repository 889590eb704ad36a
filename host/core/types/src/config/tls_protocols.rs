//! The versions and cipher suites that a node offers on all its TLS connections.

use super::ConfigError;

/// The suites of TLS 1.2 that rkv has.
const OFFERED: [&str; 6] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];

/// The other names that Go knows: the suites of TLS 1.3, which cannot be restricted, and weaker suites, which rkv lacks.
const WITHOUT_EFFECT: [&str; 19] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// A version of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// The versions and cipher suites to offer. The default is all that rkv has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsProtocols {
    /// The oldest version.
    pub min: TlsVersion,
    /// The newest version.
    pub max: TlsVersion,
    /// The allowed suites, by the names that [`cipher_suite`] returns. Empty to allow all.
    pub suites: Vec<String>,
}

impl Default for TlsProtocols {
    fn default() -> Self {
        Self {
            min: TlsVersion::V1_2,
            max: TlsVersion::V1_3,
            suites: Vec::new(),
        }
    }
}

/// Reads the name of a cipher suite, and returns IANA's name for the suite.
///
/// # Errors
/// If Go has no suite of that name. The text lists the valid names.
pub fn cipher_suite(name: &str) -> Result<String, String> {
    let mut name = name.trim().to_owned();
    // Go also has these names without the hash.
    if name.ends_with("_WITH_CHACHA20_POLY1305") {
        name.push_str("_SHA256");
    }
    if OFFERED.contains(&name.as_str()) || WITHOUT_EFFECT.contains(&name.as_str()) {
        return Ok(name);
    }
    Err(format!(
        "use some of {}. These names are valid too, but add no suite: {}",
        OFFERED.join(", "),
        WITHOUT_EFFECT.join(", ")
    ))
}

impl TlsProtocols {
    /// The names of the suites to offer with TLS 1.2. Without any, that version is not offered.
    pub fn suites_of_1_2(&self) -> Vec<&'static str> {
        let mut suites = OFFERED.to_vec();
        suites.retain(|name| {
            let is_listed = self.suites.is_empty() || self.suites.iter().any(|suite| suite == name);
            is_listed && self.min == TlsVersion::V1_2
        });
        suites
    }

    /// Fails if no connection would be possible. `issues_certificates` is set if rkv makes certificates, which have
    /// ECDSA keys.
    pub(super) fn validate(&self, issues_certificates: bool) -> Result<(), ConfigError> {
        const MAX: &str = "--tls-max-version TLS1.2";
        let suites = self.suites_of_1_2();
        match (self.min, self.max) {
            (_, TlsVersion::V1_3) => Ok(()),
            (TlsVersion::V1_3, _) => Err(ConfigError::Excludes("--tls-min-version TLS1.3", MAX)),
            _ if suites.is_empty() => Err(ConfigError::Needs(
                MAX,
                "a suite that rkv has in --tls-cipher-suites, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            )),
            _ if issues_certificates && !suites.iter().any(|suite| suite.contains("ECDSA")) => {
                Err(ConfigError::Needs(
                    MAX,
                    "a suite for the certificates that rkv issues in --tls-cipher-suites, such as \
                     TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
                ))
            }
            _ => Ok(()),
        }
    }
}
