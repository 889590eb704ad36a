//! The rustls configuration for client connections.

use std::sync::Arc;

use rkv_types::config::TlsProtocols;
use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};

use super::files::{Pair, Trusted};
use super::provider;
use crate::rules::Verifier;

/// The HTTP versions offered by ALPN. gRPC clients require `h2`.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Returns `None` if no authority is trusted for client certificates.
pub(super) fn verifier(
    trusted: &Trusted,
    needs_certificate: bool,
) -> Result<Verifier, rustls::Error> {
    if trusted.roots.is_empty() {
        return Ok(None);
    }
    // A verifier uses only the provider's algorithms for signatures.
    let provider = provider(&TlsProtocols::default());
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&trusted.roots), provider)
            .with_crls(trusted.revoked.clone())
            .only_check_end_entity_revocation()
            // Not every authority has a revocation list.
            .allow_unknown_revocation_status();
    let verifier = match needs_certificate {
        true => verifier,
        false => verifier.allow_unauthenticated(),
    };
    let verifier = verifier.build().map(Some);
    verifier.map_err(|error| rustls::Error::General(error.to_string()))
}

pub(super) fn config(
    (chain, key): Pair,
    verifier: Verifier,
    protocols: &TlsProtocols,
) -> Result<ServerConfig, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(provider(protocols));
    let builder = builder.with_safe_default_protocol_versions()?;
    let knows_clients = verifier.is_some();
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_single_cert(chain, key)?;
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    if knows_clients {
        // Disable resumption: a resumed session would skip the certificate check.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}
