//! Creates certificate authorities, issues certificates and parses them.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rkv_auth::{Authorities, Authority, AuthorityPair, MEMBER};
use rkv_types::ClusterId;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest, Sha256};
use time::{Duration, OffsetDateTime};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// The tolerated clock skew between two hosts.
const CLOCK_ERROR: Duration = Duration::days(1);

/// The lifetime of certificates on client connections. Some clients reject server certificates that are valid for more
/// than 825 days.
const LIFE: Duration = Duration::days(365);

/// Seconds per day.
pub const DAY: i64 = 86_400;

/// A certificate is renewed when its remaining lifetime falls below this, in seconds.
const RENEWED_WITH: i64 = 120 * DAY;

/// The prefix of the organizational unit that holds a user's generation.
const GENERATION: &str = "generation ";

/// What a certificate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A node presents it to clients.
    Server,
    /// A user with this generation presents it to nodes.
    User(u64),
    /// A node presents it to its peers, both as TLS client and as TLS server.
    Node,
}

impl Purpose {
    /// Whether the certificate never expires. Its key stays in the memory of a member that has the authority's key
    /// anyway, so expiry would add no protection, and a wrong clock could lock the node out.
    fn is_timeless(self) -> bool {
        matches!(self, Self::Node | Self::User(MEMBER))
    }
}

/// A certificate with its private key.
#[derive(Debug)]
pub struct Issued {
    certificate: rcgen::Certificate,
    key: KeyPair,
}

impl Issued {
    /// The certificate, in PEM format.
    pub fn certificate(&self) -> String {
        self.certificate.pem()
    }

    /// The private key, in PEM format.
    pub fn key(&self) -> String {
        self.key.serialize_pem()
    }

    pub(crate) fn into_der(self) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        let key = PrivateKeyDer::Pkcs8(self.key.serialize_der().into());
        (vec![self.certificate.into()], key)
    }
}

/// Creates the first authorities of a cluster, or the successors of the `present` ones.
///
/// # Errors
/// If the system cannot provide random numbers.
pub fn found_pair(
    cluster: ClusterId,
    present: Option<&Authorities>,
) -> Result<AuthorityPair, rcgen::Error> {
    // Each generation needs a distinct name, because TLS libraries look up an issuer by name.
    let number = present.map_or_else(String::new, |old| format!(" {}", old.steps / 3 + 2));
    Ok(AuthorityPair {
        nodes: found(&format!("rkv nodes {cluster}{number}"))?,
        clients: found(&format!("rkv {cluster}{number}"))?,
    })
}

/// Creates a key on the curve P-256. rcgen's default is P-384, for which ring has no optimised code: a burst of such
/// handshakes can delay heartbeats until the followers start an election.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// Creates a certificate authority. It never expires, so the creating node's clock does not matter. Rotation revokes
/// it.
pub(crate) fn found(name: &str) -> Result<Authority, rcgen::Error> {
    with_key(name, &new_key()?)
}

/// The certificate authority that belongs to a shared secret. Every node that has the secret derives the same key.
pub(crate) fn derive(secret: &[u8]) -> Result<Authority, rcgen::Error> {
    // An Ed25519 key in PKCS #8, without its 32 bytes (RFC 8410, section 7). Any 32 bytes are a valid key.
    const PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    const NAME: &str = "rkv cluster secret";
    let seed = Sha256::new_with_prefix(NAME)
        .chain_update(secret)
        .finalize();
    with_key(NAME, &KeyPair::try_from([PREFIX, &seed[..]].concat())?)
}

fn with_key(name: &str, key: &KeyPair) -> Result<Authority, rcgen::Error> {
    let mut params = params(name, &[], true)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(Authority {
        certificate: params.self_signed(key)?.pem(),
        key: key.serialize_pem(),
    })
}

/// Issues a certificate for `subject`. `names` are its host names and IP addresses.
///
/// # Errors
/// If the authority cannot be parsed, or a name is invalid.
pub fn issue(
    authority: &Authority,
    purpose: Purpose,
    subject: &str,
    names: &[String],
) -> Result<Issued, rcgen::Error> {
    sign(authority, purpose, subject, names, new_key()?)
}

/// Issues a new certificate for a user's existing key, which is in PEM format.
///
/// # Errors
/// If the authority or the key cannot be parsed.
pub fn renew(
    authority: &Authority,
    (user, generation): (&str, u64),
    key: &str,
) -> Result<Issued, rcgen::Error> {
    let key = KeyPair::from_pem(key)?;
    sign(authority, Purpose::User(generation), user, &[], key)
}

fn sign(
    authority: &Authority,
    purpose: Purpose,
    subject: &str,
    names: &[String],
    key: KeyPair,
) -> Result<Issued, rcgen::Error> {
    let issuer_key = KeyPair::from_pem(&authority.key)?;
    let issuer = Issuer::from_ca_cert_pem(&authority.certificate, issuer_key)?;
    let mut params = params(subject, names, purpose.is_timeless())?;
    if let Purpose::User(generation @ 1..) = purpose {
        let unit = format!("{GENERATION}{generation:x}");
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, unit);
    }
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    let server = ExtendedKeyUsagePurpose::ServerAuth;
    let client = ExtendedKeyUsagePurpose::ClientAuth;
    params.extended_key_usages = match purpose {
        Purpose::Server => vec![server],
        Purpose::User(_) => vec![client],
        Purpose::Node => vec![server, client],
    };
    let certificate = params.signed_by(&key, &issuer)?;
    Ok(Issued { certificate, key })
}

fn params(
    subject: &str,
    names: &[String],
    is_timeless: bool,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = Default::default();
    params.distinguished_name.push(DnType::CommonName, subject);
    let (first, now) = (OffsetDateTime::UNIX_EPOCH, OffsetDateTime::now_utc());
    (params.not_before, params.not_after) = if is_timeless {
        // The date that means "no expiry" (RFC 5280, section 4.1.2.5).
        (first, rcgen::date_time_ymd(9999, 12, 31))
    } else {
        (first.max(now - CLOCK_ERROR), now + LIFE)
    };
    Ok(params)
}

/// Seconds since 1970.
pub fn now() -> i64 {
    OffsetDateTime::now_utc().unix_timestamp()
}

/// Returns only the first certificate in a PEM file, if it has this [`fingerprint`].
pub fn with_fingerprint(pem: &str, wanted: &str) -> Option<String> {
    let first = pem.split_inclusive("-----END CERTIFICATE-----").next();
    let found = first.filter(|one| fingerprint(one).as_deref() == Some(wanted))?;
    // Make sure that no second certificate is hidden in the text, since only the first was verified.
    let is_one = CertificateDer::pem_slice_iter(found.as_bytes()).count() == 1;
    is_one.then(|| format!("{}\n", found.trim()))
}

/// The sha256 of the first certificate in a PEM file, in hexadecimal. `None` if there is none.
pub fn fingerprint(pem: &str) -> Option<String> {
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    Some(hex::encode(Sha256::digest(&certificate)))
}

/// The fields of a certificate that rkv uses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The common name, empty if there is none.
    pub common_name: String,
    /// The host names.
    pub hosts: Vec<String>,
    /// The start of the validity period, in seconds since 1970.
    pub begins: i64,
    /// The expiry time, in seconds since 1970.
    pub ends: i64,
    /// The user's generation, in a certificate issued by a cluster. 0 if absent.
    pub generation: u64,
    /// The subject's distinguished name, in DER format.
    pub subject: Vec<u8>,
    /// The issuer's distinguished name, in DER format.
    pub issuer: Vec<u8>,
}

impl Contents {
    /// Parses a certificate without verifying it. `None` if it is malformed.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(certificate).ok()?;
        let common_name = certificate.subject().iter_common_name().next();
        let common_name = common_name.and_then(|name| name.as_str().ok());
        let names = certificate.subject_alternative_name().ok()?;
        let names = names.map_or(&[][..], |names| &names.value.general_names);
        let hosts = names.iter().filter_map(|name| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            _ => None,
        });
        let mut units = certificate.subject().iter_organizational_unit();
        let generation = units.find_map(|unit| {
            u64::from_str_radix(unit.as_str().ok()?.strip_prefix(GENERATION)?, 16).ok()
        });
        Some(Self {
            common_name: common_name.unwrap_or_default().to_owned(),
            hosts: hosts.collect(),
            begins: certificate.validity().not_before.timestamp(),
            ends: certificate.validity().not_after.timestamp(),
            generation: generation.unwrap_or_default(),
            subject: certificate.subject().as_raw().to_vec(),
            issuer: certificate.issuer().as_raw().to_vec(),
        })
    }

    /// Parses the certificates in a PEM file, and skips malformed ones.
    pub fn all_of(pem: &str) -> impl Iterator<Item = Self> {
        let all = CertificateDer::pem_slice_iter(pem.as_bytes());
        all.filter_map(|certificate| Self::of(&certificate.ok()?))
    }

    /// Whether the certificate expires soon, or is not valid yet because the issuer's clock was ahead. `now` is in
    /// seconds since 1970.
    pub fn needs_renewal(&self, now: i64) -> bool {
        now < self.begins || self.ends - now < RENEWED_WITH
    }
}

#[cfg(test)]
mod tests {
    use rkv_types::config::TlsProtocols;
    use rustls::pki_types::UnixTime;
    use rustls::server::WebPkiClientVerifier;

    use super::*;
    use crate::tls::provider;

    #[test]
    fn an_issued_certificate_has_the_requested_names_and_is_valid_for_a_year() {
        let authority = found("rkv test").unwrap();
        let names = ["node-1", "::1", "10.0.0.1"].map(str::to_owned);
        let issued = issue(&authority, Purpose::Server, "Zoë", &names).unwrap();
        let (chain, _) = issued.into_der();
        let contents = Contents::of(&chain[0]).unwrap();
        assert_eq!(contents.common_name, "Zoë");
        assert_eq!(contents.hosts, ["node-1"]);
        let life = contents.ends - OffsetDateTime::now_utc().unix_timestamp();
        assert_eq!((life + 60) / 86_400, 365);
        assert_eq!(Contents::of(&CertificateDer::from(&b"damaged"[..])), None);
    }

    #[test]
    fn a_renewed_user_certificate_keeps_the_key_and_has_the_requested_generation() {
        let authority = found("rkv test").unwrap();
        let root = Contents::all_of(&authority.certificate).next().unwrap();
        let first = issue(&authority, Purpose::User(0), "ann", &[]).unwrap();
        let second = renew(&authority, ("ann", 0xabc), &first.key()).unwrap();
        assert_eq!(first.key(), second.key());
        for (issued, generation) in [(first, 0), (second, 0xabc)] {
            let read = Contents::all_of(&issued.certificate()).next().unwrap();
            assert_eq!(
                (&read.common_name[..], read.generation),
                ("ann", generation)
            );
            assert_eq!(read.issuer, root.subject);
            let is_due =
                [-2, 0, 240, 250, 4_000].map(|days| read.needs_renewal(now() + days * DAY));
            assert_eq!(is_due, [true, false, false, true, true]);
        }
    }

    #[test]
    fn new_keys_are_on_p256_and_keys_on_p384_keep_working() {
        let curve = |pem: &str| KeyPair::from_pem(pem).unwrap().algorithm();
        let new = found("rkv test").unwrap();
        assert_eq!(curve(&new.key), &PKCS_ECDSA_P256_SHA256);

        let old = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        let authority = with_key("rkv test", &old).unwrap();
        let issued = issue(&authority, Purpose::Node, "1", &[]).unwrap();
        assert_eq!(curve(&issued.key()), &PKCS_ECDSA_P256_SHA256);
        let renewed = renew(&authority, ("ann", 1), &old.serialize_pem()).unwrap();
        assert_eq!(curve(&renewed.key()), old.algorithm());

        let mut roots = rustls::RootCertStore::empty();
        let root = CertificateDer::from_pem_slice(authority.certificate.as_bytes());
        roots.add(root.unwrap()).unwrap();
        let provider = provider(&TlsProtocols::default());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
        let verifier = verifier.build().unwrap();
        for (chain, _) in [issued, renewed].map(Issued::into_der) {
            let verified = verifier.verify_client_cert(&chain[0], &[], UnixTime::now());
            verified.unwrap();
        }
    }

    #[test]
    fn ca_node_and_member_certificates_never_expire() {
        let authority = found("rkv test").unwrap();
        let issued = [Purpose::Node, Purpose::User(MEMBER)]
            .map(|purpose| issue(&authority, purpose, "a", &[]).unwrap().certificate());
        for pem in issued.iter().chain([&authority.certificate]) {
            let read = Contents::all_of(pem).next().unwrap();
            assert!(
                read.begins == 0 && read.ends > 8_000 * 365 * DAY,
                "{read:?}"
            );
        }
    }

    #[test]
    fn a_fingerprint_matches_only_the_first_certificate_of_a_pem_file() {
        let [first, second] = [(); 2].map(|()| found("a").unwrap().certificate);
        let both = format!("{first}{second}");
        let [of_first, of_second] = [&first, &second].map(|pem| fingerprint(pem).unwrap());
        assert_eq!(fingerprint(&both).unwrap(), of_first);
        assert_eq!(with_fingerprint(&both, &of_first), Some(first));
        assert_eq!(with_fingerprint(&both, &of_second), None);
        assert_eq!(fingerprint("no PEM"), None);
    }
}
