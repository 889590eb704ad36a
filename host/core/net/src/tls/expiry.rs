//! When the certificates of a node expire.

use std::fs;
use std::path::Path;

use rustls::pki_types::CertificateDer;

use super::without_marks;
use crate::authority::{Contents, DAY};

/// Warn about a certificate that expires within this time, in seconds.
const SOON: i64 = 14 * DAY;

/// The purpose of a certificate chain or of a file of CAs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// The chain that clients see.
    Server,
    /// The CAs of `--tls-ca`.
    ClientCa,
    /// The chain of `--join-cert`.
    Join,
    /// The CAs of `--join-ca`.
    JoinCa,
}

impl Usage {
    /// The value of a metric's label.
    pub fn label(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::ClientCa => "client_ca",
            Self::Join => "join",
            Self::JoinCa => "join_ca",
        }
    }
}

/// The certificate of a chain or a file of CAs that expires first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// The purpose of the chain or the file.
    pub usage: Usage,
    /// When the certificate expires, in seconds since 1970.
    pub ends: i64,
    /// Its position in the chain or the file, from 0.
    position: usize,
    common_name: String,
}

impl Expiry {
    /// Reads a file of certificates, which blocks. `None` if the file cannot be read or has no certificate.
    #[allow(clippy::disallowed_methods, reason = "called in blocking tasks")]
    pub fn of_file(usage: Usage, path: &Path) -> Option<Self> {
        Self::of_pem(usage, &without_marks(&fs::read(path).ok()?))
    }

    pub(super) fn of_pem(usage: Usage, pem: &str) -> Option<Self> {
        Self::earliest(usage, Contents::all_of(pem))
    }

    pub(super) fn of_chain(usage: Usage, chain: &[CertificateDer<'_>]) -> Option<Self> {
        Self::earliest(usage, chain.iter().filter_map(Contents::of))
    }

    fn earliest(usage: Usage, all: impl Iterator<Item = Contents>) -> Option<Self> {
        let (position, earliest) = all.enumerate().min_by_key(|(_, one)| one.ends)?;
        Some(Self {
            usage,
            ends: earliest.ends,
            position,
            common_name: earliest.common_name,
        })
    }

    /// A warning if the certificate has expired or expires soon. `now` is in seconds since 1970.
    pub fn warning(&self, now: i64) -> Option<String> {
        let when = match self.ends - now {
            ..0 => "has expired".to_owned(),
            0..DAY => "expires within a day".to_owned(),
            left @ DAY..SOON => format!("expires within {} days", left / DAY + 1),
            _ => return None,
        };
        let name = &self.common_name;
        let which = match (self.usage, self.position) {
            (Usage::Server, 0) => "the one for clients".to_owned(),
            (Usage::Join, 0) => "the one for joins".to_owned(),
            (Usage::Server, _) => format!("the CA {name:?} in the chain for clients"),
            (Usage::Join, _) => format!("the CA {name:?} in the chain for joins"),
            (Usage::ClientCa, _) => format!("the CA {name:?} that is trusted for clients"),
            (Usage::JoinCa, _) => format!("the CA {name:?} that is trusted for joins"),
        };
        Some(format!("certificate: {which} {when}: replace it"))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};
    use rkv_types::config::{AllowedNames, JoinProof, TlsFiles, TlsProtocols};
    use time::OffsetDateTime;

    use super::*;
    use crate::testing::open;
    use crate::tls::JoinTls;

    /// A certificate that expires on this day since 1970.
    fn pem(name: &str, day: i64, key: &KeyPair) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        params.not_after = OffsetDateTime::from_unix_timestamp(day * DAY).unwrap();
        params.self_signed(key).unwrap().pem()
    }

    /// Writes a chain of two certificates and a file of two CAs, which expire on these days.
    fn write(folder: &Path, days: [i64; 4]) -> TlsFiles {
        let key = KeyPair::generate().unwrap();
        let chain = [pem("node", days[0], &key), pem("middle", days[1], &key)];
        let roots = [pem("first", days[2], &key), pem("second", days[3], &key)];
        let files = TlsFiles {
            certificate: folder.join("node.crt"),
            key: folder.join("node.key"),
        };
        fs::write(&files.certificate, chain.concat()).unwrap();
        fs::write(&files.key, key.serialize_pem()).unwrap();
        fs::write(folder.join("ca.crt"), roots.concat()).unwrap();
        files
    }

    fn warnings(expiries: &[Expiry]) -> Vec<String> {
        expiries.iter().filter_map(|one| one.warning(0)).collect()
    }

    #[test]
    fn the_warning_begins_14_days_before_the_expiry() {
        let pem = pem("node", 100, &KeyPair::generate().unwrap());
        let expiry = Expiry::of_pem(Usage::Join, &pem).unwrap();
        assert_eq!(expiry.warning(86 * DAY), None);
        for (now, when) in [
            (86 * DAY + 1, "expires within 14 days"),
            (100 * DAY, "expires within a day"),
            (100 * DAY + 1, "has expired"),
        ] {
            let warning = format!("certificate: the one for joins {when}: replace it");
            assert_eq!(expiry.warning(now), Some(warning));
        }
    }

    #[test]
    fn expiry_warnings_cover_the_whole_chain_and_every_client_ca() {
        let folder = tempfile::tempdir().unwrap();
        let files = write(folder.path(), [300, 3, 400, 5]);
        let certificate = open(&files, Some(folder.path().join("ca.crt"))).unwrap();
        assert_eq!(certificate.ends(), Some(300 * DAY));
        assert_eq!(
            warnings(&certificate.expiries()),
            [
                "certificate: the CA \"middle\" in the chain for clients expires within 4 days: replace it",
                "certificate: the CA \"second\" that is trusted for clients expires within 6 days: replace it",
            ]
        );
    }

    #[test]
    fn expiry_warnings_for_join_certificates_persist_until_a_successful_reload() {
        let folder = tempfile::tempdir().unwrap();
        let files = write(folder.path(), [3, 300, 5, 400]);
        let proof = JoinProof::Certificate {
            files: files.clone(),
            ca: folder.path().join("ca.crt"),
            allowed: AllowedNames::Any,
        };
        let join = JoinTls::open(proof, TlsProtocols::default()).unwrap();
        let expected = [
            "certificate: the one for joins expires within 4 days: replace it",
            "certificate: the CA \"first\" that is trusted for joins expires within 6 days: replace it",
        ];
        assert_eq!(warnings(&join.expiries()), expected);

        write(folder.path(), [300; 4]);
        fs::remove_file(&files.key).unwrap();
        assert!(join.reload().is_err());
        assert_eq!(warnings(&join.expiries()), expected);

        write(folder.path(), [300; 4]);
        join.reload().unwrap();
        let ends: Vec<i64> = join.expiries().iter().map(|expiry| expiry.ends).collect();
        assert_eq!(ends, [300 * DAY; 2]);
    }
}
