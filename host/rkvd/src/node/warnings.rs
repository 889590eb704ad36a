//! Warnings for the operator about a node's certificates.

use rkv_auth::{Auth, Stage};
use rkv_net::authority::{Contents, DAY, now};
use rkv_net::tls::{Certificate, Trouble};
use rkv_types::NodeId;
use rkv_types::config::{Config, JoinProof, TlsClients, TlsVersion, is_loopback};

/// How long before a CA expires the warning appears, in seconds. Only older versions created CAs
/// that expire.
const WARNED_FOR: i64 = 365 * DAY;

/// Logs the settings of TLS that do less than an operator may expect.
pub(super) fn log_settings(config: &Config) {
    let protocols = &config.tls.protocols;
    if protocols.min == TlsVersion::V1_2 && protocols.suites_of_1_2().is_empty() {
        tracing::warn!(
            "only TLS 1.3 is offered: --tls-cipher-suites has no suite of TLS 1.2 that rkv has"
        );
    }
    if matches!(config.join_proof, Some(JoinProof::SelfSigned)) {
        tracing::warn!(
            "--join-self-signed encrypts, but authenticates no node: let only the other nodes reach the Raft address"
        );
    }

    for addr in &config.plain_server_addrs {
        if config.has_certificate() && !is_loopback(addr) {
            tracing::warn!(%addr, "other hosts can use --plain-server-addr, without TLS and without a certificate");
        }
    }
}

/// Returns pairs of a warning and its details. The details are only logged, because anybody can
/// read the warnings.
pub(super) fn of(
    id: NodeId,
    auth: &Auth,
    certificate: Option<&Certificate>,
) -> Vec<(String, String)> {
    let Some(authorities) = &auth.authorities else {
        return Vec::new();
    };
    let mut all = Vec::new();
    let mut warn = |warning: String| all.push((warning, String::new()));
    match certificate.map(Certificate::clients) {
        None => warn(format!(
            "tls: node {id} serves clients without TLS, and will demand it after its next start. With --tls-clients \
             optional it then serves both"
        )),
        Some(TlsClients::Optional) => warn(format!(
            "tls: node {id} also serves clients without TLS, because of --tls-clients optional or an http:// client URL"
        )),
        Some(_) => {}
    }
    let is_unfit = |ca: Contents| now() < ca.begins || ca.ends - now() < WARNED_FOR;
    match authorities.stage() {
        Stage::Steady if Contents::all_of(&authorities.clients.certificate).any(is_unfit) => warn(
            "ca: it expires within a year, or is not valid now: replace it, beginning with `rkv ca prepare`".to_owned(),
        ),
        Stage::Steady => {}
        Stage::Prepared | Stage::Switched => {
            warn("ca: the old one is still trusted: `rkv ca` tells the next step of the rotation".to_owned());
        }
    }
    let troubled = certificate
        .map(Certificate::troubled_users)
        .unwrap_or_default();
    for (trouble, what) in [
        (Trouble::Expires, "expire within 30 days"),
        (Trouble::OldAuthority, "the old CA has signed"),
    ] {
        let users = troubled
            .iter()
            .filter(|(user, its)| *its == trouble && auth.users.contains_key(&**user));
        let users: Vec<&str> = users.map(|(user, _)| &**user).collect();
        if !users.is_empty() {
            let warning = format!(
                "certificate: users have shown node {id} certificates that {what}. Its log names them, and `rkv user \
                 certify` makes new ones"
            );
            all.push((warning, format!("{users:?}")));
        }
    }
    all
}
