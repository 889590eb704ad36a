//! The configurations of rustls.

use std::sync::Arc;

use rkv_types::config::{TlsProtocols, TlsVersion};
use rustls::client::Resumption;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ProtocolVersion, RootCertStore, ServerConfig};

use super::files::{Pair, Trusted};
use crate::rules::Verifier;

/// The HTTP versions offered by ALPN. gRPC clients require `h2`.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// The crypto provider for all connections. rustls offers only the versions for which its provider has a suite.
pub(crate) fn provider(protocols: &TlsProtocols) -> Arc<CryptoProvider> {
    #[allow(
        deprecated,
        reason = "aws-lc-rs adds post-quantum algorithms, and a minute to the build"
    )]
    let mut provider = ring::default_provider();
    // The default list begins with P-384, for which ring has no optimised code.
    provider.kx_groups = vec![X25519, SECP256R1, SECP384R1];
    let listed = protocols.suites_of_1_2();
    provider
        .cipher_suites
        .retain(|suite| match suite.version().version {
            ProtocolVersion::TLSv1_3 => protocols.max == TlsVersion::V1_3,
            _ => listed.contains(&suite.suite().as_str().unwrap_or_default()),
        });
    Arc::new(provider)
}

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
    let verifier = if needs_certificate {
        verifier
    } else {
        verifier.allow_unauthenticated()
    };
    let verifier = verifier.build().map(Some);
    verifier.map_err(|error| rustls::Error::General(error.to_string()))
}

/// The configuration for connections of clients.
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

/// The configurations for both ends of connections on which both sides present a certificate.
pub(crate) fn mutual_configs(
    (chain, key): Pair,
    roots: Arc<RootCertStore>,
    verifier: Arc<dyn ClientCertVerifier>,
    protocols: &TlsProtocols,
) -> Result<(ServerConfig, ClientConfig), rustls::Error> {
    let mut server = ServerConfig::builder_with_provider(provider(protocols))
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain.clone(), key.clone_key())?;
    let mut client = ClientConfig::builder_with_provider(provider(protocols))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    // Disable resumption: a resumed session would skip the certificate check.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    client.resumption = Resumption::disabled();
    Ok((server, client))
}
