use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use rkv_auth::{Authority, AuthorityPair};
use rkv_types::config::TlsVersion;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::authority::found;
use crate::testing::sockets;

const CLUSTER: ClusterId = ClusterId([7; 16]);

fn authorities(signer: &Authority, other: Option<&Authority>) -> Authorities {
    Authorities {
        nodes: signer.clone(),
        others: other.map(|other| AuthorityPair {
            nodes: other.clone(),
            ..AuthorityPair::default()
        }),
        ..Authorities::default()
    }
}

fn node(authority: &Authority, id: NodeId, are_required: bool) -> NodeTls {
    let (tls, mut authorities) = (NodeTls::default(), authorities(authority, None));
    authorities.are_required = are_required;
    tls.renew(&authorities, (id, CLUSTER)).unwrap();
    tls
}

/// Connects `from` to `to`, which is expected to be node 2. Returns both ends.
async fn meet(
    from: &NodeTls,
    to: &NodeTls,
) -> (io::Result<NetStream>, io::Result<(NetStream, Proof)>) {
    let (dialled, accepted) = sockets().await;
    let asked_for = |node, cluster| assert_eq!((node, cluster), (2, CLUSTER));
    let dialled = from.connect(dialled, 2, CLUSTER);
    tokio::join!(dialled, to.accept(accepted, asked_for))
}

#[tokio::test]
async fn a_tls_handshake_proves_the_node_id_and_cluster_id_of_the_peer() {
    let authority = found("nodes").unwrap();
    let (one, two) = (node(&authority, 1, true), node(&authority, 2, true));
    let (dialled, accepted) = meet(&one, &two).await;
    let (mut dialled, (mut accepted, proof)) = (dialled.unwrap(), accepted.unwrap());
    assert!(proof.allows(1, CLUSTER));
    assert!(!proof.allows(2, CLUSTER) && !proof.allows(1, ClusterId([8; 16])));
    dialled.write_all(b"vote").await.unwrap();
    dialled.flush().await.unwrap();
    let mut read = [0; 4];
    accepted.read_exact(&mut read).await.unwrap();
    assert_eq!(&read, b"vote");
}

#[tokio::test]
async fn a_certificate_with_the_wrong_node_id_or_from_another_ca_is_refused() {
    let authority = found("nodes").unwrap();
    let one = node(&authority, 1, true);
    let three = node(&authority, 3, true);
    assert!(meet(&one, &three).await.0.is_err());
    // A different authority, such as the one for clients.
    let foreign = found("nodes").unwrap();
    let (dialled, accepted) = meet(&node(&foreign, 1, true), &node(&authority, 2, true)).await;
    assert!(dialled.is_err() && accepted.is_err());
    assert!(meet(&one, &NodeTls::default()).await.1.is_err());
}

#[tokio::test]
async fn a_connection_survives_ca_rotation_until_its_ca_is_no_longer_trusted() {
    let (old, new) = (found("old").unwrap(), found("new").unwrap());
    let (one, two) = (node(&old, 1, true), node(&old, 2, true));
    let (dialled, accepted) = meet(&one, &two).await;
    let (mut dialled, (mut accepted, _)) = (dialled.unwrap(), accepted.unwrap());
    assert!(!one.is_outdated(&dialled));
    one.guard(&mut dialled, 2);
    two.guard(&mut accepted, 1);

    // Nodes that are one rotation step apart still trust each other.
    one.renew(&authorities(&new, Some(&old)), (1, CLUSTER))
        .unwrap();
    two.renew(&authorities(&old, Some(&new)), (2, CLUSTER))
        .unwrap();
    assert!(one.is_outdated(&dialled));
    let (between, other_end) = meet(&one, &two).await;
    assert!(other_end.is_ok() && one.is_outdated(&between.unwrap()));
    dialled.write_all(b"ab").await.unwrap();
    dialled.flush().await.unwrap();
    assert_eq!(accepted.read_u8().await.unwrap(), b'a');

    two.renew(&authorities(&new, None), (2, CLUSTER)).unwrap();
    let broken = accepted.read_u8().await.unwrap_err();
    assert_eq!(broken.kind(), io::ErrorKind::ConnectionAborted);
    assert!(meet(&node(&old, 1, true), &two).await.1.is_err());
    assert!(!one.is_outdated(&meet(&one, &two).await.0.unwrap()));
}

#[tokio::test]
async fn a_connection_without_tls_is_authorized_only_if_certificates_are_not_required() {
    let authority = found("nodes").unwrap();
    for (is_required, expected) in [(true, Proof::Missing), (false, Proof::Unneeded)] {
        let (mut dialled, accepted) = sockets().await;
        dialled.write_all(&[0]).await.unwrap();
        let two = node(&authority, 2, is_required);
        let (_, proof) = two.accept(accepted, |_, _| {}).await.unwrap();
        assert_eq!(proof, expected);
        assert_eq!(proof.allows(1, CLUSTER), !is_required);
    }
}

/// Both ends of a connection without TLS between `tls` and node 2. Only the first end is guarded.
async fn plain(tls: &NodeTls) -> (NetStream, TcpStream) {
    let (dialled, accepted) = sockets().await;
    let mut stream = NetStream::plain(dialled);
    tls.guard(&mut stream, 2);
    (stream, accepted)
}

#[tokio::test]
async fn a_connection_without_tls_ends_when_certificates_become_required() {
    let one = NodeTls::default();
    let mut authorities = authorities(&found("nodes").unwrap(), None);
    let ((mut idle, mut other_end), (mut waiting, _silent)) =
        (plain(&one).await, plain(&one).await);
    assert!(!one.is_outdated(&idle));
    one.renew(&authorities, (1, CLUSTER)).unwrap();
    assert!(one.is_outdated(&idle));
    idle.write_all(b"before").await.unwrap();

    authorities.are_required = true;
    let mut reading = FuturesUnordered::new();
    // This set polls a future again only after the future was woken.
    reading.push(waiting.read_u8());
    assert!(reading.next().now_or_never().is_none());
    one.renew(&authorities, (1, CLUSTER)).unwrap();
    let read = reading.next().await.unwrap();
    assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);

    assert!(idle.write_all(b"after").await.is_err());
    drop(idle);
    let mut sent = String::new();
    other_end.read_to_string(&mut sent).await.unwrap();
    assert_eq!(sent, "before");
    // The rules have changed between the handshake and the guard.
    assert!(plain(&one).await.0.write_all(b"late").await.is_err());
}

#[tokio::test]
async fn a_connection_ends_when_its_node_is_removed() {
    let one = NodeTls::default();
    let (mut stream, _other_end) = plain(&one).await;
    one.shut_out(BTreeSet::from([3]));
    stream.write_all(b"a").await.unwrap();
    one.shut_out(BTreeSet::from([2, 3]));
    assert!(stream.write_all(b"b").await.is_err());
}

#[tokio::test]
async fn nodes_connect_only_with_a_common_tls_version_and_cipher_suite() {
    use TlsVersion::{V1_2, V1_3};
    const AES: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    const CHACHA: &str = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";

    let authorities = authorities(&found("nodes").unwrap(), None);
    let node = |id: NodeId, (min, max, suite): (TlsVersion, TlsVersion, &str)| {
        let suites = vec![suite.to_owned()];
        let tls = NodeTls::new(None, TlsProtocols { min, max, suites });
        tls.renew(&authorities, (id, CLUSTER)).unwrap();
        tls
    };
    for (left, right, can_connect) in [
        ((V1_2, V1_2, AES), (V1_2, V1_3, AES), true),
        ((V1_2, V1_2, CHACHA), (V1_2, V1_2, CHACHA), true),
        ((V1_2, V1_3, AES), (V1_2, V1_3, CHACHA), true),
        ((V1_2, V1_2, AES), (V1_2, V1_3, CHACHA), false),
        ((V1_2, V1_2, AES), (V1_3, V1_3, AES), false),
    ] {
        for (from, to) in [(left, right), (right, left)] {
            let (dialled, _) = meet(&node(1, from), &node(2, to)).await;
            assert_eq!(dialled.is_ok(), can_connect, "{from:?} to {to:?}");
        }
    }
}
