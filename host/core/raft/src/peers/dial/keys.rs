//! Keeps the private keys of the CAs off connections without TLS.
//!
//! A dial falls back to plain TCP when a handshake fails, for example because the peer is just starting, and that
//! connection can stay open for long. So the sender checks the data itself, whether or not it is committed. A refusal
//! closes the connection, and the next dial tries TLS again.
//!
//! There is one exception: a node without a proof for joins has no other way to send a cluster's first keys.

use std::io;

use rkv_auth::{Authorities, Kind};
use rkv_net::stream::NetStream;
use rkv_wire::{Entry, Proposal, proposal_of};

/// The origin of the keys in an entry or a snapshot.
#[derive(Debug, Clone, Copy)]
enum Keys {
    First,
    Rotated,
}

impl Keys {
    fn of(entry: &Entry) -> Option<Self> {
        let Proposal::Auth(change) = proposal_of(entry)? else {
            return None;
        };
        match change.kind.as_ref()? {
            Kind::Found(_) => Some(Self::First),
            Kind::Rotate(rotation) if rotation.next.is_some() => Some(Self::Rotated),
            _ => None,
        }
    }

    fn expect_allowed_on(self, stream: &NetStream) -> io::Result<()> {
        let is_allowed = match self {
            Self::First => !stream.is_downgraded(),
            Self::Rotated => stream.has_tls(),
        };
        if !is_allowed {
            return Err(io::Error::other(
                "the keys of the CAs are not sent without TLS: all nodes need the same settings for TLS between nodes",
            ));
        }
        Ok(())
    }
}

/// Fails if one of `entries` has keys that must not be sent on `stream`.
pub(crate) fn check_entries(stream: &NetStream, entries: &[Entry]) -> io::Result<()> {
    (entries.iter().filter_map(Keys::of)).try_for_each(|keys| keys.expect_allowed_on(stream))
}

/// Fails if a snapshot may have keys that must not be sent on `stream`. `authorities` must be read from the cluster's
/// state after the snapshot was written.
pub(crate) fn check_snapshot(
    stream: &NetStream,
    authorities: Option<&Authorities>,
) -> io::Result<()> {
    match authorities.map(|authorities| authorities.steps) {
        None => Ok(()),
        Some(0) => Keys::First.expect_allowed_on(stream),
        Some(_) => Keys::Rotated.expect_allowed_on(stream),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::entry::RaftEntry;
    use rkv_auth::{AuthorityPair, Founding, Rotation};
    use rkv_net::node_tls::NodeTls;
    use rkv_net::tls::JoinTls;
    use rkv_types::config::{JoinProof, TlsProtocols};
    use rkv_wire::LogId;

    use super::*;
    use crate::peers::testing::sockets;

    fn entry(kind: Kind) -> Entry {
        let proposal = Proposal::Auth(kind.into());
        Entry::new_normal(LogId::new_term_index(1, 1), proposal.into())
    }

    /// The dialling end of a connection, from a node with or without a proof for joins.
    async fn dialled(has_proof: bool, has_tls: bool) -> NetStream {
        let join = JoinTls::open(JoinProof::SelfSigned, TlsProtocols::default()).unwrap();
        let tls = NodeTls::new(has_proof.then_some(Arc::new(join)), TlsProtocols::default());
        let (stream, accepted) = sockets().await;
        let mut stream = if has_tls {
            let (secured, _accepted) = tokio::join!(
                tls.join().unwrap().connect(stream, "peer:1"),
                tls.accept(accepted, |_, _| {})
            );
            secured.unwrap()
        } else {
            NetStream::plain(stream)
        };
        tls.guard(&mut stream, 2);
        stream
    }

    #[tokio::test]
    async fn ca_private_keys_require_tls_except_the_first_ones_sent_without_join_credentials() {
        // Whether data without keys, with the first keys and with rotated keys is sent.
        for (has_proof, has_tls, expected) in [
            (true, true, [true, true, true]),
            (true, false, [true, false, false]),
            (false, false, [true, true, false]),
        ] {
            let stream = dialled(has_proof, has_tls).await;
            let next = Some(AuthorityPair::default());
            let kinds = [
                Kind::Enable(false),
                Kind::Found(Founding::default()),
                Kind::Rotate(Rotation { after: 0, next }),
            ];
            let entries = kinds.map(|kind| [entry(Kind::Enable(false)), entry(kind)]);
            let sent = entries.map(|entries| check_entries(&stream, &entries).is_ok());
            assert_eq!(sent, expected, "entries on {stream:?}, {has_proof}");

            let after = |steps| Authorities {
                steps,
                ..Authorities::default()
            };
            let states = [None, Some(after(0)), Some(after(1))];
            let sent = states.map(|state| check_snapshot(&stream, state.as_ref()).is_ok());
            assert_eq!(sent, expected, "snapshots on {stream:?}, {has_proof}");
        }
    }
}
