//! Reads the files with certificates, keys and revocation lists.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rkv_types::config::TlsFiles;
use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use x509_parser::parse_x509_crl;

use super::{Expiry, TlsError, Usage};

/// Decodes text and removes all byte-order marks. Files that were joined with `cat` also have them in the middle.
pub fn without_marks(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace('\u{feff}', "")
}

/// Reads a file with one line of text, without a byte-order mark and the line ending.
///
/// # Errors
/// If the file cannot be read, is not one line of UTF-8, or the line has fewer than `least` bytes.
#[allow(clippy::disallowed_methods, reason = "runs before the node serves")]
pub fn read_secret(path: &Path, least: usize) -> Result<String, TlsError> {
    const MAX_BYTES: usize = 4_096;
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(2 * MAX_BYTES as u64).read_to_end(&mut bytes));
    let path = path.to_owned();
    if let Err(source) = read {
        return Err(TlsError::Read { path, source });
    }
    let text = String::from_utf8(bytes).unwrap_or_default();
    let line = text.trim_start_matches('\u{feff}');
    let line = line.trim_end_matches(['\r', '\n']);
    if !(least..=MAX_BYTES).contains(&line.len()) || line.contains(char::is_control) {
        return Err(TlsError::Secret { path, least });
    }
    Ok(line.to_owned())
}

/// A file in PEM format. Does not implement `Debug`, because it may be a private key.
#[derive(Hash)]
struct PemFile {
    path: PathBuf,
    text: String,
}

impl PemFile {
    #[allow(
        clippy::disallowed_methods,
        reason = "runs at the start, and in blocking tasks"
    )]
    fn read(path: &Path) -> Result<Self, TlsError> {
        let path = path.to_owned();
        match fs::read(&path).map(|bytes| without_marks(&bytes)) {
            Ok(text) => Ok(Self { path, text }),
            Err(source) => Err(TlsError::Read { path, source }),
        }
    }

    fn lacks(&self, what: &'static str, source: pem::Error) -> TlsError {
        let path = self.path.clone();
        TlsError::Pem { path, what, source }
    }
}

/// The contents of the files.
#[derive(Hash)]
pub(super) struct Texts {
    certificate: Option<PemFile>,
    key: Option<PemFile>,
    client_ca: Option<PemFile>,
}

pub(crate) type Pair = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// The roots and revocation lists for verifying client certificates.
pub(super) struct Trusted {
    pub(super) roots: Arc<RootCertStore>,
    /// Newest first, because only the first list of each authority is used.
    pub(super) revoked: Vec<CertificateRevocationListDer<'static>>,
}

impl Texts {
    pub(super) fn read(files: Option<&TlsFiles>, ca: Option<&Path>) -> Result<Self, TlsError> {
        let read = |path: Option<&Path>| path.map(PemFile::read).transpose();
        Ok(Self {
            certificate: read(files.map(|files| &*files.certificate))?,
            key: read(files.map(|files| &*files.key))?,
            client_ca: read(ca)?,
        })
    }

    /// Parses the node's certificate chain and key, if files are configured.
    pub(super) fn pair(&self) -> Result<Option<Pair>, TlsError> {
        let (Some(certificate), Some(key)) = (&self.certificate, &self.key) else {
            return Ok(None);
        };
        let no_chain = |source| certificate.lacks("certificate", source);
        let chain = all::<CertificateDer<'_>>(&certificate.text).map_err(no_chain)?;
        if chain.is_empty() {
            return Err(no_chain(pem::Error::NoItemsFound));
        }
        let marks = ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"];
        if marks.iter().any(|mark| key.text.contains(mark)) {
            return Err(TlsError::Encrypted(key.path.clone()));
        }
        let parsed = PrivateKeyDer::from_pem_slice(key.text.as_bytes());
        let parsed = parsed.map_err(|source| key.lacks("private key", source))?;
        Ok(Some((chain, parsed)))
    }

    /// When the first of the CAs in the client CA file expires.
    pub(super) fn ca_expiry(&self, usage: Usage) -> Option<Expiry> {
        Expiry::of_pem(usage, &self.client_ca.as_ref()?.text)
    }

    /// Combines the authorities in the client CA file with the cluster's `own`, which are in PEM format.
    pub(super) fn trusted(&self, own: &str) -> Result<Trusted, TlsError> {
        let file = self.client_ca.as_ref();
        let unusable = |reason: String| TlsError::Authorities {
            path: file.map(|file| file.path.clone()).unwrap_or_default(),
            reason,
        };
        let not_pem = |error: pem::Error| unusable(error.to_string());
        let given = file.map_or("", |file| &file.text);
        let mut roots = RootCertStore::empty();
        let (added, _) =
            roots.add_parsable_certificates(all::<CertificateDer<'_>>(given).map_err(not_pem)?);
        if added == 0 && file.is_some() {
            return Err(unusable("it has none that is valid".to_owned()));
        }
        roots.add_parsable_certificates(all::<CertificateDer<'_>>(own).map_err(not_pem)?);

        let mut lists = Vec::new();
        for list in all::<CertificateRevocationListDer<'static>>(given).map_err(not_pem)? {
            let read = parse_x509_crl(&list);
            let (_, read) =
                read.map_err(|error| unusable(format!("a revocation list: {error}")))?;
            let age = (read.crl_number().cloned(), read.last_update().timestamp());
            lists.push((age, list));
        }
        // The sort is stable, so after the reversal below, the later of two equal lists comes first.
        lists.sort_by(|(left, _), (right, _)| left.cmp(right));
        Ok(Trusted {
            roots: Arc::new(roots),
            revoked: lists.into_iter().rev().map(|(_, list)| list).collect(),
        })
    }
}

fn all<T: PemObject>(text: &str) -> Result<Vec<T>, pem::Error> {
    T::pem_slice_iter(text.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair, date_time_ymd};

    use super::*;
    use crate::authority::found;

    #[test]
    fn a_ca_file_yields_all_cas_and_the_newest_crl_regardless_of_order() {
        let [first, second] = ["a", "b"].map(|name| found(name).unwrap());
        let key = KeyPair::from_pem(&first.key).unwrap();
        let issuer = Issuer::from_ca_cert_pem(&first.certificate, key).unwrap();
        let [old, new] = [9_u64, 300].map(|number| {
            let list = CertificateRevocationListParams {
                this_update: date_time_ymd(2020, 1, 1),
                next_update: date_time_ymd(2040, 1, 1),
                crl_number: number.into(),
                issuing_distribution_point: None,
                revoked_certs: Vec::new(),
                key_identifier_method: KeyIdMethod::Sha256,
            };
            list.signed_by(&issuer).unwrap()
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        for lists in [[&old, &new], [&new, &old]] {
            let lists = lists.map(|list| list.pem().unwrap()).concat();
            let text = format!(
                "\u{feff}{}\u{feff}{}{lists}",
                first.certificate, second.certificate
            );
            fs::write(file.path(), text.replace('\n', "\r\n")).unwrap();
            let texts = Texts::read(None, Some(file.path())).unwrap();
            let trusted = texts.trusted("").unwrap();
            assert_eq!(trusted.roots.len(), 2);
            assert_eq!(&trusted.revoked[0], new.der());
        }
    }
}
