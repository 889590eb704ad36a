//! Common mistakes with curl get a message that names the mistake.

use rkv_tests::{Cluster, assert_contains, guest};
use serde_json::Value;

#[tokio::test]
async fn common_request_mistakes_get_an_error_that_explains_the_cause() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let detail = async |path: &str, body: Vec<u8>| {
        let problem: Value = client.post(path, body).await.parse();
        problem["detail"].as_str().expect("a problem").to_owned()
    };

    let keys: Value = (0..101).map(|key| (key.to_string(), "value")).collect();
    assert_contains!(
        detail("/keys", keys.to_string().into()).await,
        "101 keys",
        "limit is 100"
    );

    // `curl -d` removes these bytes from a file.
    let mut module = guest("rkv-faulty").to_vec();
    module.retain(|byte| !b"\0\r\n".contains(byte));
    assert_contains!(detail("/fsm/modules", module).await, "--data-binary");

    let activation = format!("/fsm/activate?module={}", "ab".repeat(32));
    assert_contains!(
        detail(&activation, Vec::new()).await,
        "core module",
        "sha256sum"
    );

    let other = Cluster::start(1).await;
    let addition = format!("/node/4?addr={}", other.http_addr(1));
    assert_contains!(
        detail(&addition, Vec::new()).await,
        "address for HTTP clients"
    );
}
