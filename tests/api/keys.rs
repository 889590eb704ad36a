//! `/keys/{key}`: write, read and remove one key.

use reqwest::Method;
use rkv_tests::{Connection, SteadyCluster, key_path};

rkv_tests::on_one_cluster!(
    a_value_comes_from_the_query_or_from_the_body,
    a_value_in_both_query_and_body_is_refused,
    a_write_without_a_value_is_refused,
    a_value_can_be_empty,
    a_value_can_have_any_bytes,
    a_later_write_replaces_an_earlier_one,
    a_missing_key_is_a_404,
    head_returns_the_status_and_headers_of_get,
    deleting_a_missing_key_succeeds,
    key_and_keys_are_the_same_route,
    a_key_can_be_any_text_if_percent_encoded,
    dots_are_ordinary_keys,
    a_key_that_is_not_utf8_is_refused,
    keys_are_listed_in_order_and_without_values,
);

async fn a_value_comes_from_the_query_or_from_the_body(steady: &SteadyCluster) {
    for (node, name) in steady.roles().into_iter().zip(["leader", "follower"]) {
        let path = key_path(&format!("value-from-{name}"));
        node.follow(Method::POST, &format!("{path}?val=in%20the%20query"), "")
            .await
            .expect(200);
        assert_eq!(node.get_text(&path).await, "in the query");
        node.follow(Method::POST, &path, "in the body")
            .await
            .expect(200);
        assert_eq!(node.get_text(&path).await, "in the body");
    }
}

async fn a_value_in_both_query_and_body_is_refused(steady: &SteadyCluster) {
    for node in steady.roles() {
        node.follow(Method::POST, "/keys/two-values?val=a", "b")
            .await
            .problem(400);
        assert_eq!(node.value("two-values").await, None);
    }
}

async fn a_write_without_a_value_is_refused(steady: &SteadyCluster) {
    for node in steady.roles() {
        node.follow(Method::POST, "/keys/no-value", "")
            .await
            .problem(400);
        assert_eq!(node.value("no-value").await, None);
    }
}

async fn a_value_can_be_empty(steady: &SteadyCluster) {
    for node in steady.roles() {
        node.follow(Method::POST, "/keys/empty-value?val=", "")
            .await
            .expect(200);
        assert!(
            node.get("/keys/empty-value")
                .await
                .expect(200)
                .body
                .is_empty()
        );
        node.remove("empty-value").await;
    }
}

async fn a_value_can_have_any_bytes(steady: &SteadyCluster) {
    let value: Vec<u8> = (0..=255).cycle().take(10_000).collect();
    steady.leader().put("any-bytes", value.clone()).await;
    for node in steady.roles() {
        node.assert_value("any-bytes", &value).await;
    }
}

async fn a_later_write_replaces_an_earlier_one(steady: &SteadyCluster) {
    for value in ["first", "second"] {
        steady.leader().put("replaced", value).await;
        for node in steady.roles() {
            node.assert_value("replaced", &value).await;
        }
    }
}

async fn a_missing_key_is_a_404(steady: &SteadyCluster) {
    for node in steady.roles() {
        let problem = node.get("/keys/was-never-written").await.problem(404);
        assert!(!problem.retryable, "{problem:?}");
    }
}

async fn head_returns_the_status_and_headers_of_get(steady: &SteadyCluster) {
    let key = "headed/é";
    steady.leader().put(key, "twelve bytes").await;
    let present = key_path(key);
    let too_long = key_path(&"k".repeat(5_000));
    for (path, status) in [
        (present.clone(), 200),
        (format!("{present}?consistency=stale"), 200),
        (format!("{present}?consistency=%73tale"), 200),
        (format!("{present}?consistency=never"), 400),
        (key_path("headed"), 404),
        (key_path("headed") + "?consistency=stale", 404),
        (too_long, 413),
        (format!("{present}/"), 404),
        ("/keys/".to_owned(), 404),
        ("/keys/%FF".to_owned(), 400),
    ] {
        for node in steady.roles() {
            let of_get = node.get(&path).await;
            let of_head = node.send(Method::HEAD, &path, "").await;
            assert_eq!((of_get.status, of_head.status), (status, status), "{path}");
            for header in ["content-type", "allow"] {
                assert_eq!(of_get.header(header), of_head.header(header), "{path}");
            }
            assert!(of_head.body.is_empty());
            if status == 200 {
                assert_eq!(of_get.text(), "twelve bytes");
                assert_eq!(of_head.header("content-length"), "12");
            }
        }
    }
}

async fn deleting_a_missing_key_succeeds(steady: &SteadyCluster) {
    for node in steady.roles() {
        node.put("removed", "x").await;
        for _ in 0..2 {
            node.follow(Method::DELETE, "/keys/removed", "")
                .await
                .expect(200);
            assert_eq!(node.value("removed").await, None);
        }
    }
}

async fn key_and_keys_are_the_same_route(steady: &SteadyCluster) {
    for node in steady.roles() {
        node.follow(Method::POST, "/key/both-spellings?val=x", "")
            .await
            .expect(200);
        for path in ["/key/both-spellings", "/keys/both-spellings"] {
            assert_eq!(node.get_text(path).await, "x");
        }
        node.follow(Method::DELETE, "/key/both-spellings", "")
            .await
            .expect(200);
        assert_eq!(node.value("both-spellings").await, None);
    }
}

async fn a_key_can_be_any_text_if_percent_encoded(steady: &SteadyCluster) {
    let keys = [
        "with/slash",
        "with space",
        "per%cent",
        "q?u=e&r#y",
        "+plus+",
        "ключ-钥匙-🔑",
        "a\0b\n",
    ];
    for key in keys {
        let key = format!("any-text {key}");
        steady.follower().put(&key, key.clone()).await;
        for node in steady.roles() {
            assert_eq!(
                node.value(&key).await.as_deref(),
                Some(key.as_bytes()),
                "{key:?}"
            );
            assert!(node.keys().await.contains(&key), "{key:?} is listed");
        }
    }
}

async fn dots_are_ordinary_keys(steady: &SteadyCluster) {
    let [leader, _] = steady.role_ids();
    let address = steady.cluster().http_addr(leader);
    // Client libraries normalise these paths, so send them raw.
    for target in ["/keys/%2E", "/keys/%2E%2E"] {
        Connection::ask(address, "POST", &format!("{target}?val=dots"))
            .await
            .expect(200);
        let read = Connection::ask(address, "GET", target).await.expect(200);
        assert_eq!(read.text(), "dots");
        Connection::ask(address, "DELETE", target).await.expect(200);
    }
}

async fn a_key_that_is_not_utf8_is_refused(steady: &SteadyCluster) {
    let [leader, follower] = steady.role_ids().map(|id| steady.cluster().http_addr(id));
    for method in ["GET", "POST", "DELETE"] {
        Connection::ask(leader, method, "/keys/%FF%FE?val=x")
            .await
            .problem(400);
    }
    Connection::ask(follower, "GET", "/keys/%FF%FE")
        .await
        .problem(400);
}

async fn keys_are_listed_in_order_and_without_values(steady: &SteadyCluster) {
    let written = ["listed-b", "listed-a", "listed-é", "listed-B", "listed-a/1"];
    for key in written {
        steady.leader().put(key, "a-value-that-is-not-listed").await;
    }
    for node in steady.roles() {
        let answer = node.get("/keys").await.expect(200);
        assert!(
            !answer.text().contains("a-value-that-is-not-listed"),
            "{answer}"
        );
        let keys: Vec<String> = answer.json();
        assert!(keys.is_sorted(), "{keys:?}");
        let listed: Vec<_> = keys
            .iter()
            .filter(|key| key.starts_with("listed-"))
            .collect();
        assert_eq!(
            listed,
            ["listed-B", "listed-a", "listed-a/1", "listed-b", "listed-é"]
        );
    }
}
