//! Logins that fail.

use super::*;

/// A node that answers logins with this status, and accepts only this header.
async fn guarded(login: u16, accepted: &'static str) -> Client {
    let node = node(move |_, request| {
        let shown = request.headers().get(header::AUTHORIZATION);
        match (request.uri().path(), shown) {
            ("/login", _) if login == 503 => problem(503, "\"retryable\":true"),
            (_, Some(shown)) if shown == accepted => done(),
            ("/login", _) | (_, Some(_)) => problem(401, "\"code\":\"invalid_credentials\""),
            (_, None) => problem(401, "\"code\":\"unauthenticated\""),
        }
    });
    client(&[&node.await]).single_round()
}

#[tokio::test]
async fn a_password_falls_back_to_basic_auth_if_login_is_unavailable() {
    let client = guarded(503, "Basic YW5uOnB3").await;
    assert_eq!(client.with_password("ann", "pw").put("a", "1").await, Ok(7));
    // The header would name another user.
    let error = client.with_password("a:b", "pw").put("a", "1").await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("the login failed: the reason"), "{error}");
}

#[tokio::test]
async fn an_invalid_credentials_error_names_the_cause() {
    for login in [401, 503] {
        let client = guarded(login, "Bearer abc").await;
        for (client, cause) in [
            (client.with_password("ann", "pw"), "login as \"ann\" failed"),
            (client.with_password("ann", "pw\r\n"), "line break"),
            (client.with_token("a\nbc"), "the token is wrong"),
        ] {
            let error = client.put("a", "1").await.unwrap_err();
            assert_eq!(error.code(), Some("invalid_credentials"));
            assert!(error.to_string().contains(cause), "{error}");
        }
        assert_eq!(client.with_token("abc\r\n").put("a", "1").await, Ok(7));
    }
}
