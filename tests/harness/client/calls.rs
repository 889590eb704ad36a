//! The requests that many tests send, with their answers checked.

use std::collections::BTreeMap;

use bytes::Bytes;
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Client, key_path};
use crate::answer::Answer;
use crate::views::{ClusterStats, Server, Stats};
use crate::wait::{self, TIMEOUT, check};

impl Client {
    /// Writes a key through the leader. Retries if the write was refused and can be repeated, for
    /// example during an election.
    ///
    /// # Panics
    ///
    /// If the write is refused permanently, or not acknowledged within [`TIMEOUT`].
    pub async fn put(&self, key: &str, value: impl Into<Bytes>) {
        self.write(Method::POST, key, value.into()).await;
    }

    /// Removes a key through the leader, like [`Self::put`].
    ///
    /// # Panics
    ///
    /// If the write is refused permanently, or not acknowledged within [`TIMEOUT`].
    pub async fn remove(&self, key: &str) {
        self.write(Method::DELETE, key, Bytes::new()).await;
    }

    /// `POST` through the leader. Retries as [`Self::put`] does, and returns the first answer that
    /// is final.
    ///
    /// # Panics
    ///
    /// If there is none within [`TIMEOUT`].
    pub async fn post_until_final(&self, path: &str, body: impl Into<Bytes>) -> Answer {
        self.retry(Method::POST, path, body.into()).await
    }

    /// [`Self::post_until_final`] that panics unless the answer is 200.
    pub async fn post_ok(&self, path: &str, body: impl Into<Bytes>) -> Answer {
        self.post_until_final(path, body).await.expect(200)
    }

    /// Sends a command to the main state machine, with [`Self::post_until_final`].
    pub async fn apply(&self, command: impl Into<Bytes>) -> Answer {
        self.post_until_final("/fsm/apply", command).await
    }

    /// Sends a command to a state machine with [`Self::post_ok`], and returns the response.
    pub async fn command(&self, machine: &str, command: &str) -> String {
        let path = format!("/machines/{machine}/apply");
        let answer = self.post_ok(&path, command.to_owned()).await;
        answer.text().to_owned()
    }

    /// Sends a query to a state machine with [`Self::post_ok`], and returns the response.
    pub async fn query(&self, machine: &str, query: &str) -> String {
        let path = format!("/machines/{machine}/query");
        let answer = self.post_ok(&path, query.to_owned()).await;
        answer.text().to_owned()
    }

    /// Uploads the [guest](crate::guest()) of this package, with [`Self::post_until_final`].
    pub async fn upload(&self, package: &str) -> Answer {
        let module = crate::guest(package);
        self.post_until_final("/fsm/modules", module).await
    }

    /// Waits until the node [passes](Self::passes) a check, at most for [`TIMEOUT`].
    pub async fn wait_for(&self, check_path: &str) {
        let what = format!("{}{check_path} answers 200", self.base);
        wait::until(&what, TIMEOUT, async || self.passes(check_path).await).await;
    }

    /// Waits until the statistics of this node meet a condition, at most for [`TIMEOUT`].
    pub async fn wait_for_stats(&self, what: &str, holds: impl Fn(&Stats) -> bool) {
        wait::until(what, TIMEOUT, async || {
            let stats = self.stats().await;
            check(holds(&stats), || format!("{stats:?}"))
        })
        .await;
    }

    /// Waits until this node has a snapshot that contains the entry `index`.
    pub async fn wait_for_snapshot(&self, index: u64) {
        let what = format!("a snapshot has entry {index}");
        self.wait_for_stats(&what, |stats| stats.snapshot_index >= Some(index))
            .await;
    }

    /// Waits until this node has purged the entry after `index` from its log.
    pub async fn wait_for_purge_beyond(&self, index: Option<u64>) {
        let what = format!("the log is purged beyond {index:?}");
        self.wait_for_stats(&what, |stats| stats.purged_index > index)
            .await;
    }

    /// Waits until the JSON at `path` meets a condition, at most for [`TIMEOUT`].
    pub async fn wait_for_json(&self, path: &str, holds: impl Fn(&Value) -> bool) {
        let what = format!("{}{path} is as expected", self.base);
        wait::until(&what, TIMEOUT, async || {
            let found: Value = self.get_json(path).await;
            check(holds(&found), || found.to_string())
        })
        .await;
    }

    /// Waits until the answer to `path` has this status and contains `text`, at most for [`TIMEOUT`].
    pub async fn wait_for_text(&self, path: &str, status: u16, text: &str) -> Answer {
        let what = format!("{}{path} answers {status} with {text:?}", self.base);
        wait::until(&what, TIMEOUT, async || {
            let answer = self.try_send(Method::GET, path, "").await?;
            answer.has_status(status)?;
            answer.has_text(text)?;
            Ok(answer)
        })
        .await
    }

    /// `GET` that panics unless the answer is 200, with JSON of this type.
    pub async fn get_json<T: DeserializeOwned>(&self, path: &str) -> T {
        self.get(path).await.expect(200).json()
    }

    /// `GET` that panics unless the answer is 200, with text.
    pub async fn get_text(&self, path: &str) -> String {
        self.get(path).await.expect(200).text().to_owned()
    }

    /// Gives the role `root` to the user `root`, who must exist, and turns authentication on.
    pub async fn enable_auth(&self) {
        for path in ["/users/root/roles/root", "/auth?enabled=true"] {
            self.send(Method::PUT, path, "").await.expect(200);
        }
    }

    /// The id of the module of this state machine. Panics if there is none.
    pub async fn module_of(&self, machine: &str) -> String {
        let overview: Value = self.get_json(&format!("/machines/{machine}")).await;
        let module = overview["active"]["module"].as_str();
        module.expect("an active module").to_owned()
    }

    /// The id of the main state machine's module. Panics if there is none.
    pub async fn active_module(&self) -> String {
        let overview: Value = self.get_json("/fsm").await;
        let module = overview["active"]["module"].as_str();
        module.expect("an active module").to_owned()
    }

    async fn write(&self, method: Method, key: &str, body: Bytes) {
        let answer = self.retry(method, &key_path(key), body).await;
        answer.expect(200);
    }

    async fn retry(&self, method: Method, path: &str, body: Bytes) -> Answer {
        wait::until("the request has a final answer", TIMEOUT, async || {
            let answer = self.follow(method.clone(), path, body.clone()).await;
            match answer.status {
                200..300 => Ok(answer),
                // The nodes do not agree on a leader yet.
                307 => Err(answer.to_string()),
                status => {
                    let problem = answer.problem(status);
                    let is_unknown = problem.outcome.as_deref() == Some("unknown");
                    let can_retry = problem.retryable && !is_unknown;
                    check(!can_retry, || answer.to_string())?;
                    Ok(answer)
                }
            }
        })
        .await
    }

    /// Uploads a module and adds a state machine with it, with these further parameters, such as `&fuel=1000000`.
    ///
    /// # Panics
    ///
    /// If that does not succeed within [`TIMEOUT`].
    pub async fn add_machine(&self, name: &str, module: Bytes, limits: &str) {
        wait::until("a machine is added", TIMEOUT, async || {
            let uploaded = self.follow(Method::POST, "/fsm/modules", module.clone());
            let uploaded = uploaded.await;
            check([200, 201].contains(&uploaded.status), || {
                uploaded.to_string()
            })?;
            let module = uploaded.module();
            let target = format!("/machines/{name}?module={module}{limits}");
            let added = self.follow(Method::PUT, &target, "").await;
            check([200, 201].contains(&added.status), || added.to_string())
        })
        .await;
    }

    /// [`Self::add_machine`] with the [guest](crate::guest()) of this package, and the default limits.
    pub async fn add_guest(&self, name: &str, package: &str) {
        self.add_machine(name, crate::guest(package), "").await;
    }

    /// Reads a key linearizably, and panics unless it has this value.
    pub async fn assert_value(&self, key: &str, expected: impl AsRef<[u8]>) {
        let (found, expected) = (self.value(key).await, expected.as_ref());
        assert_eq!(
            found,
            Some(Bytes::copy_from_slice(expected)),
            "{key} on {}",
            self.base
        );
    }

    /// Reads a key linearizably.
    pub async fn value(&self, key: &str) -> Option<Bytes> {
        found(self.get(&key_path(key)).await)
    }

    /// Reads a key from this node's local state.
    pub async fn stale_value(&self, key: &str) -> Option<Bytes> {
        found(
            self.get(&format!("{}?consistency=stale", key_path(key)))
                .await,
        )
    }

    /// Lists all keys linearizably.
    pub async fn keys(&self) -> Vec<String> {
        self.get_json("/keys").await
    }

    /// Lists all keys of this node's local state.
    pub async fn stale_keys(&self) -> Vec<String> {
        self.get_json("/keys?consistency=stale").await
    }

    /// Reads all keys with their values linearizably, in one request.
    ///
    /// # Panics
    ///
    /// If the list is not complete, or a key or value is not text.
    pub async fn pairs(&self) -> BTreeMap<String, String> {
        #[derive(serde::Deserialize)]
        struct Pair {
            key: String,
            value: String,
        }
        let pair = |line: String| {
            let pair: Pair = serde_json::from_str(&line).unwrap_or_else(|_| panic!("{line}"));
            (pair.key, pair.value)
        };
        self.lines("linearizable")
            .await
            .into_iter()
            .map(pair)
            .collect()
    }

    /// A line of JSON for each key, with its value and revisions.
    pub(crate) async fn lines(&self, consistency: &str) -> Vec<String> {
        let path = format!("/keys?values=true&consistency={consistency}");
        let headers = [("accept", "application/x-ndjson")];
        let list = self
            .send_with(Method::GET, &path, &headers, "")
            .await
            .expect(200);
        let mut lines = list.text().lines();
        let last = lines.next_back().unwrap_or_default();
        assert!(last.contains(r#""complete":true"#), "{last:.500}");
        lines.map(str::to_owned).collect()
    }

    /// `GET /servers`.
    pub async fn servers(&self) -> Vec<Server> {
        self.get_json("/servers").await
    }

    /// `GET /stats`.
    pub async fn stats(&self) -> Stats {
        self.get_json("/stats").await
    }

    /// `GET /stats?scope=cluster`.
    pub async fn cluster_stats(&self) -> ClusterStats {
        self.get_json("/stats?scope=cluster").await
    }
}

fn found(answer: Answer) -> Option<Bytes> {
    if answer.status == 404 {
        answer.problem(404);
        return None;
    }
    Some(answer.expect(200).body)
}
