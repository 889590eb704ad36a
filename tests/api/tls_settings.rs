//! Addresses without TLS, versions and cipher suites, and the kinds of certificates that deployment tools make.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rkv_client::Client;
use rkv_tests::{Ca, Cluster, NamedNodes, require_program, run_program};
use serde_json::Value;

#[tokio::test]
async fn a_plain_http_address_works_alongside_one_that_requires_client_certificates() {
    let mut cluster = Cluster::empty(&["--tls-clients=certified"]);
    // The second node never starts, and lends its address.
    let (id, unused) = (cluster.prepare(), cluster.prepare());
    let [secured, plain] = [id, unused].map(|id| cluster.http_addr(id));
    let ca = Ca::new(cluster.folder());
    ca.issue(secured.ip());
    let flags = &mut cluster.node_mut(id).spec_mut().flags;
    flags.extend(ca.flags("tls"));
    flags.push(format!("--plain-server-addr={plain}"));
    cluster.node_mut(id).start();
    cluster.client(id).wait_for("/readyz").await;

    let local = rkv_tests::Client::new(plain);
    local.put("a", "1").await;
    let members: Value = local.post("/v3/cluster/member/list", "{}").await.json();
    assert_eq!(
        members["members"][0]["clientURLs"][0],
        format!("https://{secured}")
    );
    let refused = cluster.client(id).get("/keys/a").await;
    assert_eq!(refused.problem(400).code, "tls_required");
}

fn openssl(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(require_program("openssl", "hack/setup.sh --all"));
    command.current_dir(folder).args(arguments.split(' '));
    command.stdin(std::process::Stdio::null());
    command
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_handshake_succeeds_only_with_an_allowed_tls_version_and_cipher_suite() {
    let mut cluster = Cluster::empty(&[
        "--tls-self-signed",
        "--tls-max-version=TLS1.2",
        "--tls-cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    ]);
    let id = cluster.start_new_node();
    cluster.client(id).wait_for("/readyz").await;
    let address = cluster.http_addr(id);
    for (offer, is_accepted) in [
        ("-cipher ECDHE-ECDSA-AES128-GCM-SHA256", true),
        ("-cipher ECDHE-ECDSA-AES256-GCM-SHA384", false),
        ("-tls1_3", false),
    ] {
        let mut client = openssl(
            cluster.folder(),
            &format!("s_client -connect {address} {offer}"),
        );
        let output = client.output().expect("it starts");
        assert_eq!(output.status.success(), is_accepted, "{offer}: {output:?}");
    }
}

/// kubeadm and cfssl write keys as PKCS #1 or SEC 1, and kubespray as PKCS #8.
#[tokio::test]
#[ignore = "needs openssl"]
async fn openssl_certificates_in_common_formats_work_for_clients_and_joins() {
    const BOTH: &str = "extendedKeyUsage=serverAuth,clientAuth";
    for (new_key, usage) in [
        ("genrsa -traditional -out node.key 2048", BOTH),
        ("ecparam -name prime256v1 -genkey -out node.key", BOTH),
        ("genrsa -out node.key 2048", "basicConstraints=CA:FALSE"),
    ] {
        let mut nodes = NamedNodes::new(2, &["--tls-clients=certified", "--join-allowed-cn=etcd"]);
        let folder = nodes.cluster.folder().to_owned();
        let address = nodes.cluster.http_addr(2);
        let ip = address.ip();
        for arguments in [
            "req -x509 -newkey rsa:2048 -nodes -subj /CN=etcd-ca -keyout ca.key -out ca.crt",
            new_key,
            format!(
                "req -new -key node.key -subj /O=k8s/CN=etcd -addext {usage} -addext keyUsage=digitalSignature,keyEncipherment \
                 -addext subjectAltName=DNS:localhost,DNS:node_1,IP:{ip},IP:{ip},IP:::1 -out node.csr"
            )
            .as_str(),
            "x509 -req -in node.csr -CA ca.crt -CAkey ca.key -copy_extensions copy -out node.crt",
        ] {
            run_program(openssl(&folder, arguments)).await;
        }
        for position in 1..=2 {
            for (flag, file) in [("cert", "node.crt"), ("key", "node.key"), ("ca", "ca.crt")] {
                let flags = ["tls", "join"]
                    .map(|purpose| format!("--{purpose}-{flag}={}", folder.join(file).display()));
                nodes.node(position).spec_mut().flags.extend(flags);
            }
            nodes.start_node(position);
        }
        nodes.client(2).wait_for("/readyz").await;
        let read = |name: &str| fs::read(folder.join(name)).expect("a file of openssl");
        let client = Client::new([format!("https://{address}")], Duration::from_secs(30));
        let client = client
            .expect("an address")
            .with_ca(&read("ca.crt"))
            .expect("a CA");
        let client = client.with_certificate(&read("node.crt"), &read("node.key"));
        client
            .expect("a certificate")
            .put("a", "1")
            .await
            .expect("a write");
    }
}
