//! A state machine whose first module is refused is not left behind.

use reqwest::Method;
use rkv_tests::{Client, Cluster};
use serde_json::Value;

use crate::guests::{faulty, upload};

/// A single node, and a module that keeps its state in memory, so that a quota is refused.
async fn start() -> (Cluster, Client, String) {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let module = upload(&mut cluster, faulty()).await;
    (cluster, client, module)
}

async fn module_of(client: &Client, name: &str) -> Option<Value> {
    let all: Vec<Value> = client.get_json("/machines").await;
    let machine = all.into_iter().find(|machine| machine["machine"] == name)?;
    Some(machine["module"].clone())
}

#[tokio::test]
async fn a_machine_whose_creation_was_refused_is_not_listed() {
    let (_cluster, client, module) = start().await;
    for (limit, status) in [("quota_mb=1", 409), ("fuel=1", 422)] {
        let add = format!("/machines/jobs?module={module}&{limit}");
        client.send(Method::PUT, &add, "").await.problem(status);
        assert_eq!(module_of(&client, "jobs").await, None);
    }
    let add = format!("/machines/jobs?module={module}");
    client.send(Method::PUT, &add, "").await.expect(201);
}

#[tokio::test]
async fn a_failed_add_keeps_the_machine_if_a_concurrent_request_activated_a_module() {
    let (_cluster, client, module) = start().await;
    for round in 0..20 {
        let name = format!("m{round}");
        let add = format!("/machines/{name}?module={module}&fuel=1");
        let activate = format!("/machines/{name}/activate?module={module}&state=reset");
        let activations = async {
            for _ in 0..round {
                if client.post(&activate, "").await.status == 200 {
                    return true;
                }
            }
            false
        };
        let (_, is_activated) = tokio::join!(client.send(Method::PUT, &add, ""), activations);
        let expected = is_activated.then(|| Value::from(module.clone()));
        assert_eq!(module_of(&client, &name).await, expected, "{name}");
    }
}
