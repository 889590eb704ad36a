//! The files with secrets that a node reads before it starts anything.

use std::sync::Arc;

use rkv_net::tls::{JoinTls, TlsError, read_secret};
use rkv_types::config::Config;

/// The secrets in a node's configuration. Not `Debug`, so that they cannot end up in a log.
pub(crate) struct Secrets {
    pub(super) join: Option<Arc<JoinTls>>,
    pub(super) root_password: Option<String>,
}

impl Secrets {
    /// Reads the files. Every node checks all of them, because any node can be the founder.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub(crate) fn read(config: &Config) -> Result<Self, TlsError> {
        let open = |proof| JoinTls::open(proof, config.tls.protocols.clone());
        let join = config.join_proof.clone().map(open).transpose()?;
        let password = config.root_password_file.as_deref();
        Ok(Self {
            join: join.map(Arc::new),
            root_password: password.map(|path| read_secret(path, 1)).transpose()?,
        })
    }
}
