//! Verifies the certificate of the receiver.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, ensure};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// Many times the size of a system's bundle of CAs.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Trusts the certificates in `file`, or else those of the system. Without `has_tls`, the system needs none.
pub(super) fn config(file: Option<&Path>, has_tls: bool) -> anyhow::Result<ClientConfig> {
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let trusted = match file {
        Some(path) => read(path)?,
        None if has_tls => rustls_native_certs::load_native_certs().certs,
        None => {
            return Ok(builder
                .with_root_certificates(RootCertStore::empty())
                .with_no_client_auth());
        }
    };
    let verifier = Arc::new(Verifier::new(trusted)?);
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth())
}

#[allow(deprecated, reason = "the workspace builds rustls with ring only")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn read(path: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let mut pem = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut pem))
        .with_context(|| format!("cannot read {}", path.display()))?;
    let all: Result<Vec<CertificateDer<'static>>, _> =
        CertificateDer::pem_slice_iter(&pem).collect();
    all.ok().filter(|all| !all.is_empty()).with_context(|| {
        format!(
            "--receiver-cacert needs certificates in PEM format, and {} has none",
            path.display()
        )
    })
}

/// Adds the way out to the cause of a failed request, if that cause is a certificate. reqwest passes on only the text of rustls.
pub(super) fn explain(cause: String) -> String {
    let Some(reason) = cause.strip_prefix("invalid peer certificate: ") else {
        return cause;
    };
    if reason.contains("CaUsedAsEndEntity") {
        "the receiver's certificate is self-signed: pass it with --receiver-cacert FILE".to_owned()
    } else if reason.contains("UnknownIssuer") || reason.contains("BadSignature") {
        "the receiver's certificate is self-signed or has an unknown CA: pass it or its CA with --receiver-cacert FILE".to_owned()
    } else {
        format!("the receiver needs another certificate, or --url another host: {reason}")
    }
}

/// Also accepts a certificate that is itself trusted. `openssl req -x509` marks a self-signed certificate as a CA, and webpki refuses
/// a CA as the certificate of a server.
#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Verifier {
    fn new(trusted: Vec<CertificateDer<'static>>) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        ensure!(
            !roots.is_empty(),
            "no CA is known: install ca-certificates, or pass one with --receiver-cacert FILE"
        );
        let chains =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build()?;
        Ok(Self { trusted, chains })
    }
}

/// Checks the dates and the name of a trusted certificate. As in curl, the common name counts if there is no alternative name.
fn verify_trusted(
    der: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der.as_ref())
        .map_err(|_| CertificateError::BadEncoding)?;
    let (validity, seconds) = (certificate.validity(), now.as_secs() as i64);
    if seconds < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if seconds > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    let host = name.to_str();
    let is_common_name = certificate.subject().iter_common_name().any(|attribute| {
        attribute
            .as_str()
            .is_ok_and(|name| name.eq_ignore_ascii_case(&host))
    });
    if is_common_name && matches!(certificate.subject_alternative_name(), Ok(None)) {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.trusted.iter().any(|der| der[..] == end_entity[..]) {
            return verify_trusted(end_entity, name, now).map(|()| ServerCertVerified::assertion());
        }
        self.chains
            .verify_server_cert(end_entity, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};

    use super::*;

    /// A certificate like that of `openssl req -x509 -subj /CN=common.test`.
    fn self_signed(names: &[&str], last_year: i32) -> CertificateDer<'static> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, "common.test");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(last_year, 1, 1);
        let key = KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn a_self_signed_certificate_must_be_trusted_match_the_host_and_be_unexpired() {
        let (named, bare) = (self_signed(&["mail.test"], 3000), self_signed(&[], 3000));
        let (expired, other) = (
            self_signed(&["mail.test"], 2000),
            self_signed(&["mail.test"], 3000),
        );
        let verifier = Verifier::new(vec![named.clone(), bare.clone(), expired.clone()]).unwrap();
        for (certificate, host, expected) in [
            (&named, "mail.test", "accepted"),
            (&bare, "common.test", "accepted"),
            (&named, "common.test", "--url another host"),
            (&bare, "mail.test", "--url another host"),
            (&expired, "mail.test", "Expired"),
            (
                &other,
                "mail.test",
                "self-signed: pass it with --receiver-cacert",
            ),
        ] {
            let name = ServerName::try_from(host).unwrap();
            let outcome =
                match verifier.verify_server_cert(certificate, &[], &name, &[], UnixTime::now()) {
                    Ok(_) => "accepted".to_owned(),
                    Err(error) => explain(error.to_string()),
                };
            assert!(outcome.contains(expected), "{host}: {outcome}");
        }
    }
}
