//! Live queries and a relay behind nginx, with TLS on both sides and users.

use std::fs;
use std::process::Command;

use rkv_tests::{Ca, Loopback, require_program};

use super::*;

#[tokio::test]
#[ignore = "needs nginx"]
async fn a_live_query_and_a_relay_work_behind_nginx() {
    let nginx = require_program("nginx", "hack/setup.sh --nginx");
    let mut cluster = Cluster::empty(&[]);
    cluster.found_secure().await;
    cluster.grow_to(3).await;
    let (root, folder) = (cluster.client(1), cluster.folder().to_owned());
    root.add_machine("post", guest("rkv-post"), "").await;
    let receiver = Receiver::start(|_| Some((OK, "fine".to_owned()))).await;
    let (ca, address) = (Ca::new(&folder), Loopback::random().free().unwrap());
    ca.issue(address.ip());
    let [certificate, key] = rkv_tests::node_files(&folder).map(|it| it.display().to_string());
    let servers: String = addresses(&cluster)
        .iter()
        .map(|address| format!("server {address};"))
        .collect();
    let (place, hook) = (folder.display(), &receiver.url);
    let settings = format!(
        "daemon off; master_process off; pid {place}/pid; error_log stderr; events {{}}
         http {{
           access_log off;
           client_body_temp_path {place}/body; proxy_temp_path {place}/proxy;
           fastcgi_temp_path {place}/f; uwsgi_temp_path {place}/u; scgi_temp_path {place}/s;
           upstream rkv {{ {servers} }}
           server {{
             listen {address} ssl; ssl_certificate {certificate}; ssl_certificate_key {key};
             location / {{ proxy_pass https://rkv; }}
             location /hook {{ proxy_pass {hook}; }}
           }}
         }}"
    );
    fs::write(folder.join("nginx.conf"), settings).unwrap();
    let mut command = Command::new(nginx);
    command.arg("-p").arg(&folder).args(["-c", "nginx.conf"]);
    let _nginx = Process::spawn(command, &folder.join("nginx.log")).unwrap();

    fs::write(folder.join("secret"), "whsec_MDEyMzQ1Njc4OWFiY2RlZg==").unwrap();
    let url = format!("https://{address}/hook");
    let mut programs = Vec::new();
    for (user, only, arguments) in [
        (
            "viewer",
            "padding",
            &["call", "post", "padding", r#"{"bytes":3}"#, "--watch"][..],
        ),
        (
            "relay",
            "asked_take,asked_ack,asked_fail,asked_backlog",
            &[
                "relay",
                "post",
                "asked",
                "--url",
                &url,
                "--secret-file",
                "secret",
            ],
        ),
    ] {
        cluster
            .add_user(user, &[&format!("rights/call?machine=post&only={only}")])
            .await;
        let token = cluster
            .insist(
                Method::POST,
                &format!("/tokens?user={user}&name=own"),
                &[200],
            )
            .await
            .json::<Value>();
        let mut command = rkv(&[], &[&["machine"], arguments].concat());
        command
            .current_dir(&folder)
            .env("RKV_ENDPOINTS", format!("https://{address}"))
            .env("RKV_TOKEN", token["token"].as_str().unwrap());
        command
            .env("RKV_CACERT", ca.file())
            .env("SSL_CERT_FILE", ca.file());
        programs.push(Process::spawn(command, &folder.join(user)).unwrap());
    }
    for (number, expected) in [(1, "\"xxx\"\n"), (2, "\"xxxxxx\"\n")] {
        root.post(
            &format!("{POST}/commands/ask"),
            format!(r#"{{"numbers":[{number}]}}"#),
        )
        .await
        .expect(200);
        until("the reply reaches the viewer", TIMEOUT, async || {
            check(programs[0].log().ends_with(expected), || {
                programs[0].log() + &programs[1].log()
            })
        })
        .await;
    }
    assert!(receiver.requests()[0].headers["webhook-signature"].starts_with("v1,"));
}
