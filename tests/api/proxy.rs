//! nginx in front of three nodes, with its default settings.

use std::fs;
use std::process::Command;

use reqwest::Method;
use rkv_tests::{Client, Loopback, Process, SteadyCluster, require_program};
use tempfile::TempDir;

#[tokio::test]
#[ignore = "needs nginx"]
async fn reads_writes_and_watches_work_behind_nginx_with_only_proxy_pass() {
    let nginx = require_program("nginx", "hack/setup.sh --nginx");
    let steady = SteadyCluster::start().await;
    let nodes = steady.cluster().ids().into_iter();
    let servers: String = nodes
        .map(|id| format!("server {};", steady.cluster().http_addr(id)))
        .collect();
    let address = Loopback::random().free().expect("a port");
    let folder = TempDir::new().expect("a folder");
    let place = folder.path().display();
    // Besides `proxy_pass`, only what a process without root needs.
    let settings = format!(
        "daemon off; pid {place}/pid; error_log stderr; events {{}}
         http {{
           access_log off;
           client_body_temp_path {place}/body; proxy_temp_path {place}/proxy;
           fastcgi_temp_path {place}/f; uwsgi_temp_path {place}/u; scgi_temp_path {place}/s;
           upstream rkv {{ {servers} }}
           server {{ listen {address}; location / {{ proxy_pass http://rkv; }} }}
         }}"
    );
    let path = folder.path().join("nginx.conf");
    fs::write(&path, settings).expect("writes");
    let mut command = Command::new(nginx);
    command.arg("-p").arg(folder.path()).arg("-c").arg(&path);
    let mut process = Process::spawn(command, &folder.path().join("log")).expect("starts");

    let client = Client::new(address);
    client.wait_for("/state").await;
    let mut watch = client.stream("/keys?prefix=proxy/&watch=true").await;
    assert_eq!(watch.next().await.event, "synced");
    for path in ["/keys/proxy/a/b", "/keys/proxy%2Fc%2Fd"] {
        client.send(Method::PUT, path, "1").await.expect(200);
        assert_eq!(watch.next().await.event, "change");
        assert_eq!(client.get_text(path).await, "1");
    }
    steady.leader().assert_value("proxy/a/b", "1").await;
    process.stop().await;
}
