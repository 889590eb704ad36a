//! The folder `client`, with the credentials of the user root, which the node keeps valid. The
//! founder of a secure cluster creates it. Any other node fills it if the operator creates it
//! empty.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf, absolute};

use rkv_auth::{Auth, Authorities, ROOT};
use rkv_net::authority::{Contents, Purpose, issue, now, renew};

use super::secure::SecureError;

/// The name of the folder.
pub(crate) const CLIENT: &str = "client";

const CA: &str = "ca.crt";
const CERTIFICATE: &str = "root.crt";
const KEY: &str = "root.key";
const ENVIRONMENT: &str = "env";

/// The files for clients.
#[derive(Debug, Clone)]
pub(super) struct ClientFiles {
    folder: PathBuf,
    endpoint: String,
}

impl ClientFiles {
    pub(super) fn of(data_dir: &Path, http_addr: &str) -> Self {
        Self {
            folder: data_dir.join(CLIENT),
            endpoint: format!("https://{http_addr}"),
        }
    }

    /// The script that makes `rkv` use the other files.
    pub(super) fn environment(&self) -> PathBuf {
        self.folder.join(ENVIRONMENT)
    }

    /// Creates the folder, which [`Self::refresh`] fills once the cluster has its authorities and the user root.
    pub(super) fn request(&self) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.folder)
    }

    /// Writes all files, the script last. Only the founder knows the password.
    pub(super) fn create(
        &self,
        authorities: &Authorities,
        generation: u64,
        password: Option<&str>,
    ) -> Result<(), SecureError> {
        let root = issue(&authorities.clients, Purpose::User(generation), ROOT, &[])?;
        let endpoint = &self.endpoint;
        let folder = absolute(&self.folder).unwrap_or_else(|_| self.folder.clone());
        let quoted = |name: &str| {
            let path = folder.join(name).display().to_string();
            format!("'{}'", path.replace('\'', r"'\''"))
        };
        let script = format!(
            "export RKV_ENDPOINTS={endpoint}\nexport RKV_CACERT={}\nexport RKV_CERT={}\nexport RKV_KEY={}\n",
            quoted(CA),
            quoted(CERTIFICATE),
            quoted(KEY),
        );
        self.write(CA, &authorities.client_roots())?;
        self.write(KEY, &root.key())?;
        self.write(CERTIFICATE, &root.certificate())?;
        if let Some(password) = password {
            self.write("root.password", password)?;
        }
        self.write(ENVIRONMENT, &script)
    }

    /// Replaces outdated files. A file that the operator has removed is not recreated, but an empty
    /// folder is filled.
    pub(super) fn refresh(&self, auth: &Auth) -> Result<(), SecureError> {
        let Some(authorities) = &auth.authorities else {
            return Ok(());
        };
        if let Some(root) = auth.users.get(ROOT)
            && fs::read_dir(&self.folder).is_ok_and(|mut files| files.next().is_none())
        {
            return self.create(authorities, root.generation, None);
        }
        let read = |name| fs::read_to_string(self.folder.join(name)).ok();
        let roots = authorities.client_roots();
        if read(CA).is_some_and(|written| written != roots) {
            self.write(CA, &roots)?;
        }
        let (Some(certificate), Some(key), Some(root)) =
            (read(CERTIFICATE), read(KEY), auth.users.get(ROOT))
        else {
            return Ok(());
        };
        let [written, signer] =
            [&certificate, &roots].map(|pem| Contents::all_of(pem).next().unwrap_or_default());
        let renewed = if written.generation != root.generation {
            // The certificate was revoked, so somebody else may have the key.
            let purpose = Purpose::User(root.generation);
            let new = issue(&authorities.clients, purpose, ROOT, &[])?;
            self.write(KEY, &new.key())?;
            new
        } else if written.issuer != signer.subject || written.needs_renewal(now()) {
            // Keep the key, because two files cannot be replaced atomically.
            renew(&authorities.clients, (ROOT, root.generation), &key)?
        } else {
            return Ok(());
        };
        self.write(CERTIFICATE, &renewed.certificate())?;
        tracing::info!(file = %self.folder.join(CERTIFICATE).display(), "renewed the certificate of root");
        Ok(())
    }

    /// Atomically replaces a file with one that only this user can read.
    #[allow(
        clippy::disallowed_methods,
        reason = "it syncs the file and the folder"
    )]
    fn write(&self, name: &str, text: &str) -> Result<(), SecureError> {
        let (path, new) = (self.folder.join(name), self.folder.join(".new"));
        let write = || {
            self.request()?;
            let mut options = OpenOptions::new();
            options.write(true).create(true).truncate(true).mode(0o600);
            let mut file = options.open(&new)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&new, &path)?;
            File::open(&self.folder)?.sync_all()
        };
        write().map_err(|source: io::Error| SecureError::Write {
            path: path.clone(),
            source,
        })
    }
}
