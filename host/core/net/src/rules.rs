//! Decides which open connections may stay open.
//!
//! A handshake checks a connection once. Its [`Guard`] checks it again after each change of the [`Rules`], before another
//! byte is read or written.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;

use rkv_types::NodeId;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use tokio::sync::watch;

/// Decides which certificates are currently trusted. `None` trusts none.
pub(crate) type Verifier = Option<Arc<dyn ClientCertVerifier>>;

/// The conditions for the connections of clients, or for the connections between nodes.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    pub(crate) verifier: Verifier,
    /// Whether the other end needs a certificate that `verifier` trusts.
    pub(crate) needs_certificate: bool,
    /// The former members of the cluster.
    pub(crate) removed: BTreeSet<NodeId>,
}

/// The other end of a connection.
pub(crate) struct Party {
    /// The certificates that the rules' verifier has accepted. Empty if there were none.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// `None` for a client.
    pub(crate) node: Option<NodeId>,
}

impl Rules {
    /// Why a connection with `party` must end.
    fn objection(&self, party: &Party) -> Option<&'static str> {
        if party.node.is_some_and(|node| self.removed.contains(&node)) {
            return Some("the other node was removed from the cluster");
        }
        let Some((certificate, intermediates)) = party.chain.split_first() else {
            let reason = "the certificates of the cluster are required now";
            return self.needs_certificate.then_some(reason);
        };
        let is_trusted = self.verifier.as_ref().is_some_and(|verifier| {
            let verified = verifier.verify_client_cert(certificate, intermediates, UnixTime::now());
            verified.is_ok()
        });
        (!is_trusted).then_some("the certificate of the other end is no longer trusted")
    }
}

type Change = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// Applies the rules to one connection.
pub(crate) struct Guard {
    party: Party,
    rules: watch::Receiver<Rules>,
    next_change: Change,
    /// Once set, it stays.
    objection: Option<&'static str>,
}

impl Guard {
    /// Checks `party` against all rules that the receiver has not seen.
    pub(crate) fn new(party: Party, rules: watch::Receiver<Rules>) -> Box<Self> {
        Box::new(Self {
            party,
            next_change: next_change(rules.clone()),
            rules,
            objection: None,
        })
    }

    /// Fails if the connection must end. Costs one atomic load while the rules stay the same.
    pub(crate) fn check(&mut self) -> io::Result<()> {
        if self.rules.has_changed().unwrap_or(false) {
            let objection = self.rules.borrow_and_update().objection(&self.party);
            self.objection = self.objection.or(objection);
        }
        match self.objection {
            Some(reason) => Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason)),
            None => Ok(()),
        }
    }

    /// Like [`Self::check`], and wakes the task at the next change of the rules.
    pub(crate) fn check_and_wake(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.next_change.as_mut().poll(context).is_ready() {
            let checked = self.check();
            self.next_change = next_change(self.rules.clone());
            checked?;
        }
        self.check()
    }
}

fn next_change(mut rules: watch::Receiver<Rules>) -> Change {
    Box::pin(async move {
        if rules.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    })
}
