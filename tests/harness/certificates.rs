//! Certificates of a CA that only a test trusts.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    DistinguishedName, DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber,
    date_time_ymd,
};

use crate::credentials::Credentials;

/// A CA with its files in a folder.
#[derive(Debug)]
pub struct Ca {
    folder: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Ca {
    /// A new CA, whose certificate is in [`Ca::file`].
    ///
    /// # Panics
    ///
    /// If it cannot write there.
    pub fn new(folder: &Path) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("a CA");
        let ca = Self {
            folder: folder.to_owned(),
            issuer,
        };
        fs::write(ca.file(), ca.issuer.pem()).expect("writes the CA");
        ca
    }

    /// The certificate of the CA.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.folder.join("ca.crt")
    }

    /// Writes a certificate and its key for a node at this address. Replaces the previous files.
    ///
    /// # Panics
    ///
    /// If it cannot write.
    pub fn issue(&self, address: IpAddr) {
        let mut params = CertificateParams::new([address.to_string()]).expect("an address");
        // OpenSSL treats a certificate as self-signed if it has the same name as its issuer.
        params.distinguished_name = DistinguishedName::new();
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        let [certificate_file, key_file] = node_files(&self.folder);
        fs::write(certificate_file, certificate.pem()).expect("writes the certificate");
        fs::write(key_file, key.serialize_pem()).expect("writes the key");
    }

    /// The flags that give a node the files of [`Ca::issue`]. `purpose` is `tls` or `join`.
    #[must_use]
    pub fn flags(&self, purpose: &str) -> Vec<String> {
        let [certificate, key] = node_files(&self.folder);
        let files = [("cert", certificate), ("key", key), ("ca", self.file())];
        let flags = files.map(|(kind, file)| format!("--{purpose}-{kind}={}", file.display()));
        flags.into()
    }

    /// [`Ca::certify`] as the credentials of a client that trusts this CA.
    #[must_use]
    pub fn credentials(&self, name: &str, serial: u64) -> Credentials {
        let [certificate, key] = self.certify(name, serial);
        Credentials {
            ca: self.issuer.pem(),
            certificate,
            key,
        }
    }

    /// A certificate for a user with this name, and its key.
    ///
    /// # Panics
    ///
    /// If there are no random numbers.
    #[must_use]
    pub fn certify(&self, name: &str, serial: u64) -> [String; 2] {
        let mut params = CertificateParams::default();
        params.serial_number = Some(SerialNumber::from(serial));
        self.sign_user(name, params)
    }

    /// As [`Ca::certify`], for a certificate that has expired long ago.
    ///
    /// # Panics
    ///
    /// If there are no random numbers.
    #[must_use]
    pub fn certify_expired(&self, name: &str) -> [String; 2] {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(2000, 1, 1);
        self.sign_user(name, params)
    }

    fn sign_user(&self, name: &str, mut params: CertificateParams) -> [String; 2] {
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        [certificate.pem(), key.serialize_pem()]
    }

    /// Writes [`Ca::file`] with a revocation list that contains the certificate `serial`.
    ///
    /// # Panics
    ///
    /// If it cannot write.
    pub fn revoke(&self, serial: u64) {
        let (now, later) = (date_time_ymd(2020, 1, 1), date_time_ymd(2100, 1, 1));
        let list = CertificateRevocationListParams {
            this_update: now,
            next_update: later,
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: SerialNumber::from(serial),
                revocation_time: now,
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.issuer).expect("a list");
        let text = format!("{}{}", self.issuer.pem(), list.pem().expect("PEM"));
        fs::write(self.file(), text).expect("writes the list");
    }
}

/// Where [`Ca::issue`] writes the certificate and the key.
#[must_use]
pub fn node_files(folder: &Path) -> [PathBuf; 2] {
    ["node.crt", "node.key"].map(|name| folder.join(name))
}
