//! Receivers with demands of their own: a rate limit, credentials, a proxy, a self-signed certificate.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::time::Instant;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::*;

/// A node whose outbox `asked`, which allows two attempts, has these messages.
async fn asked(numbers: &[u64]) -> Cluster {
    let cluster = start_post(1, &[]).await;
    let (client, arguments) = (cluster.client(1), json!({ "numbers": numbers }));
    let path = format!("{POST}/commands/ask");
    client.post(&path, arguments.to_string()).await.expect(200);
    cluster
}

/// Starts a relay whose only environment is `variable`. `file` is a flag with the content of its file.
fn relay_with(cluster: &Cluster, url: &str, variable: [&str; 2], file: [&str; 2]) -> Process {
    let (path, node) = (cluster.folder().join("file"), addresses(cluster)[0]);
    std::fs::write(&path, file[1]).expect("writes");
    let mut command = rkv(&[], &["machine", "relay", "post", "asked", "--url", url]);
    command.env_clear().env("RKV_ENDPOINTS", node.to_string());
    command.env(variable[0], variable[1]).arg(file[0]).arg(path);
    Process::spawn(command, &cluster.folder().join("relay")).expect("it starts")
}

#[tokio::test]
async fn a_receiver_that_takes_one_message_a_second_gets_all_of_them() {
    let cluster = asked(&[1, 2, 3, 4]).await;
    let accepted = Mutex::new(None::<Instant>);
    let receiver = Receiver::start(move |_| {
        let mut accepted = accepted.lock().ok()?;
        if accepted.is_some_and(|accepted| accepted.elapsed() < Duration::from_secs(1)) {
            return Some(("429 Too Many Requests\r\nretry-after: 1", String::new()));
        }
        *accepted = Some(Instant::now());
        Some((OK, "fine".to_owned()))
    })
    .await;
    let _relay = relay(&cluster, "asked", &receiver, "relay");
    expect_backlog(&cluster.client(1), "asked", (0, 0), 2 * TIMEOUT).await;
}

#[tokio::test]
async fn a_rejected_message_is_retried_if_the_outbox_has_no_rejection_handler() {
    let cluster = asked(&[1]).await;
    let receiver = Receiver::start(|_| Some(("402 Payment Required", String::new()))).await;
    let _relay = relay(&cluster, "asked", &receiver, "relay");
    expect_backlog(&cluster.client(1), "asked", (1, 1), TIMEOUT).await;
    assert_eq!(receiver.requests().len(), 2);
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn a_relay_reports_a_402_to_the_service_as_a_final_failure_but_retries_a_400() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tables/typescript/shop.ts");
    said(
        &nodes,
        &["machine", "add", "post", script, "--unchecked"],
        0,
    )
    .await;
    let cards = r#"{"cards":["stolen","good"]}"#;
    said(&nodes, &["machine", "call", "post", "charge", cards], 0).await;
    let receiver = Receiver::start(|request| {
        let (status, body) = match request.body["card"].as_str()? {
            "stolen" => ("402 Payment Required", "card declined"),
            _ if request.headers["rkv-attempt"] == "1" => ("400 Bad Request", "wrong signature"),
            _ => (OK, "ok"),
        };
        Some((status, body.to_owned()))
    })
    .await;
    let relay = relay(&cluster, "charges", &receiver, "relay");
    let client = cluster.client(1);
    expect_backlog(&client, "charges", (0, 0), TIMEOUT).await;
    let outcomes = client
        .post_until_final(&format!("{POST}/queries/outcomes"), "")
        .await;
    assert_eq!(
        outcomes.json::<Value>(),
        json!([
            "stolen failed: 402 Payment Required: card declined",
            "good paid: ok"
        ])
    );
    assert_contains!(relay.log(), "is rejected, and gets no further attempt: 402");
}

#[tokio::test]
async fn a_relay_uses_the_http_proxy_and_sends_the_headers_from_the_header_file() {
    let cluster = asked(&[1]).await;
    let proxy = Receiver::start(|_| Some((OK, "fine".to_owned()))).await;
    let receiver = Receiver::start(|_| None).await;
    let address = proxy.url.replace("://", "://ann:secret@");
    let relay = relay_with(
        &cluster,
        &receiver.url,
        ["HTTP_PROXY", &address],
        [
            "--header-file",
            "Authorization: Bearer a\nUser-Agent: shop\n",
        ],
    );
    expect_backlog(&cluster.client(1), "asked", (0, 0), TIMEOUT).await;
    let headers = proxy.requests().remove(0).headers;
    assert_eq!(headers["authorization"], "Bearer a");
    assert_eq!(headers["user-agent"], "shop");
    assert_eq!(headers["proxy-authorization"], "Basic YW5uOnNlY3JldA==");
    assert!(receiver.requests().is_empty());
    assert!(!relay.log().contains("ann:secret"), "{}", relay.log());
}

/// The request line and the headers, in lower case.
fn head(stream: &mut impl BufRead) -> String {
    let mut head = String::new();
    while stream.read_line(&mut head).expect("a line") > 2 {}
    head.to_lowercase()
}

#[tokio::test]
async fn a_self_signed_receiver_is_reached_through_a_tunnel() {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    #[allow(deprecated, reason = "the workspace builds rustls with ring only")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        )
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    // One thread is the proxy, and then the receiver at the end of the tunnel.
    let server = std::thread::spawn(move || {
        let (mut tcp, _) = listener.accept().unwrap();
        let connect = head(&mut BufReader::new(&tcp));
        tcp.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        let connection = ServerConnection::new(Arc::new(tls)).unwrap();
        let mut stream = BufReader::new(StreamOwned::new(connection, tcp));
        let request = head(&mut stream);
        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nfine";
        stream.get_mut().write_all(response).unwrap();
        stream.get_mut().flush().unwrap();
        // Closing the stream with an unread body could reset the connection.
        (connect, request, stream)
    });
    let cluster = asked(&[1]).await;
    let _relay = relay_with(
        &cluster,
        &format!("https://localhost:{port}/hook"),
        [
            "HTTPS_PROXY",
            &format!("http://ann:secret@127.0.0.1:{port}"),
        ],
        ["--receiver-cacert", &certificate.pem()],
    );
    expect_backlog(&cluster.client(1), "asked", (0, 0), TIMEOUT).await;
    let (connect, request, _) = server.join().unwrap();
    assert!(
        connect.starts_with("connect localhost:") && connect.contains("proxy-authorization"),
        "{connect}"
    );
    assert!(
        request.starts_with("post /hook ") && !request.contains("proxy-authorization"),
        "{request}"
    );
}

#[tokio::test]
async fn permission_to_call_a_service_does_not_grant_access_to_its_outboxes() {
    let cluster = start_post(1, &[]).await;
    let nodes = addresses(&cluster);
    let run = async |line: &str, code| warned(&nodes, &Vec::from_iter(line.split(' ')), code).await;
    for line in [
        "user add root:secret --role root",
        "role add app",
        "role grant app call --machine post",
        "user add app:secret --role app",
        "auth on --user root:secret",
        r#"machine call post ask {"numbers":[1]} --user app:secret"#,
    ] {
        run(line, 0).await;
    }
    let backlog = "machine call post asked_backlog --user app:secret";
    assert_contains!(run(backlog, 1).await, "outbox --machine post");
    let raw = r#"machine query post --raw "asked_backlog" --user app:secret"#;
    assert_contains!(run(raw, 1).await, "outbox --machine post");
    run("role grant app outbox --machine post --user root:secret", 0).await;
    run(backlog, 0).await;
}
