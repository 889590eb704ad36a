//! Reads the bodies of requests, within limits of size, time and memory.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header;
use bytes::Bytes;
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::problem::Problem;

/// The maximum size of an unwanted body that is read and discarded. If the connection were closed while the client is
/// still sending, the client might never see the response.
const MAX_DISCARDED_BYTES: usize = 64 << 20;

/// How long a response waits for the rest of an unwanted body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The memory budget for all large bodies in flight: sixteen modules of the maximum size. Beyond it, requests get 429.
pub(crate) const MAX_BODIES_BYTES: usize = 512 << 20;

/// Bodies up to this size bypass the shared memory budget.
pub(crate) const UNCOUNTED_BYTES: usize = 16 << 10;

/// Reads bodies, and limits the memory that they take together.
#[derive(Debug)]
pub(crate) struct BodyReader {
    timeout: Duration,
    max_bytes: usize,
    memory: Arc<Semaphore>,
}

/// The part of the memory for bodies that one caller may take.
pub(crate) struct Budget<'a> {
    /// A body takes one permit of each pool for each byte.
    pub(crate) pools: [Arc<Semaphore>; 2],
    pub(crate) refusal: Box<dyn Fn() -> Problem + Send + Sync + 'a>,
}

/// The permits of the node's pool, and of the pools of a [`Budget`].
type Reserved = [Option<OwnedSemaphorePermit>; 3];

/// A complete body. Counts against the memory budget until it is dropped.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) bytes: Bytes,
    _memory: Reserved,
}

impl Received {
    /// Takes the bytes without a copy. They still count against the budget.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes).into()
    }
}

/// For bytes that did not come in a body, and that another limit covers.
impl From<String> for Received {
    fn from(text: String) -> Self {
        Self {
            bytes: text.into(),
            _memory: Reserved::default(),
        }
    }
}

impl BodyReader {
    pub(crate) fn new(timeout: Duration, max_bytes: usize) -> Self {
        Self {
            timeout,
            max_bytes,
            memory: Arc::new(Semaphore::new(max_bytes)),
        }
    }

    /// Reads a body of at most `limit` bytes. `what` names it in errors.
    pub(crate) fn read(
        &self,
        body: Body,
        what: &str,
        limit: usize,
    ) -> impl Future<Output = Result<Received, Problem>> {
        self.read_within(body, what, limit, None)
    }

    /// Like [`Self::read`], and also within the budget of the caller.
    pub(crate) async fn read_within(
        &self,
        body: Body,
        what: &str,
        limit: usize,
        budget: Option<Budget<'_>>,
    ) -> Result<Received, Problem> {
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        if announced > limit.saturating_add(MAX_DISCARDED_BYTES) {
            return Err(Problem::too_large(what, limit));
        }
        let mut collected = pin!(self.collect(body, what, limit, budget));
        // A short body has usually arrived with its head, and needs no timer.
        if let Poll::Ready(read) = futures::poll!(&mut collected) {
            return read;
        }
        match tokio::time::timeout(self.timeout, collected).await {
            Ok(read) => read,
            Err(_) if announced > limit => Err(Problem::too_large(what, limit)),
            Err(_) => {
                let detail = format!("the body did not arrive within {:?}", self.timeout);
                Err(Problem::slow_body(detail))
            }
        }
    }

    async fn collect(
        &self,
        mut body: Body,
        what: &str,
        limit: usize,
        budget: Option<Budget<'_>>,
    ) -> Result<Received, Problem> {
        // Grow as data arrives, so that a large `Content-Length` alone reserves no memory.
        let mut content = Vec::new();
        let mut memory = Ok(Reserved::default());
        let mut received = 0;
        // Keep reading after an error, so that the client sees the response.
        while let Some(frame) = body.frame().await {
            let broken = |error| Problem::bad_request(format!("the body broke off: {error}"));
            let Ok(data) = frame.map_err(broken)?.into_data() else {
                continue;
            };
            received += data.len();
            if received > limit.saturating_add(MAX_DISCARDED_BYTES) {
                break;
            }
            if received > UNCOUNTED_BYTES && received <= limit {
                memory =
                    memory.and_then(|memory| self.reserve(memory, data.len(), budget.as_ref()));
            }
            if received > limit || memory.is_err() {
                content = Vec::new();
            } else {
                content.extend_from_slice(&data);
            }
        }
        if received > limit {
            return Err(Problem::too_large(what, limit));
        }
        Ok(Received {
            bytes: Bytes::from(content),
            _memory: memory?,
        })
    }

    /// Adds `bytes` to a body's share of the memory budget.
    fn reserve(
        &self,
        mut reserved: Reserved,
        bytes: usize,
        budget: Option<&Budget<'_>>,
    ) -> Result<Reserved, Problem> {
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let own = budget
            .iter()
            .flat_map(|it| it.pools.iter().map(move |pool| (pool, Some(it))));
        for ((pool, budget), held) in own.chain([(&self.memory, None)]).zip(&mut reserved) {
            let more = Arc::clone(pool).try_acquire_many_owned(permits);
            let more = more.map_err(|_| match budget {
                Some(budget) => (budget.refusal)(),
                None => Problem::too_many_bodies(self.max_bytes),
            })?;
            match held {
                Some(held) => held.merge(more),
                None => *held = Some(more),
            }
        }
        Ok(reserved)
    }
}

/// Reads the body of a refused request, so that its client sees the answer.
pub(crate) async fn discard(request: Request) {
    // With `Expect: 100-continue`, the client sends no body unless the server asks for it.
    if request.headers().contains_key(header::EXPECT) {
        return;
    }
    let mut body = request.into_body();
    if body.size_hint().lower() > MAX_DISCARDED_BYTES as u64 {
        return;
    }
    let read = async {
        let mut discarded = 0;
        while let Some(Ok(frame)) = body.frame().await {
            discarded += frame.data_ref().map_or(0, Bytes::len);
            if discarded > MAX_DISCARDED_BYTES {
                return;
            }
        }
    };
    // After the timeout, respond anyway.
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, read).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(max_bytes: usize) -> BodyReader {
        BodyReader::new(Duration::from_secs(60), max_bytes)
    }

    #[tokio::test]
    async fn a_body_over_the_limit_is_too_large_and_one_at_it_is_not() {
        let reader = reader(0);
        let fits = reader.read(Body::from("12345"), "it", 5).await.unwrap();
        assert_eq!(fits.bytes, "12345");
        let refused = reader.read(Body::from("123456"), "it", 5).await;
        assert_eq!(refused.err().unwrap().status(), 413);
    }

    #[tokio::test]
    async fn request_bodies_hold_part_of_a_shared_memory_budget_until_dropped() {
        const LIMIT: usize = 1 << 20;
        let reader = reader(150 << 10);
        let large = || Body::from(vec![7; 64 << 10]);
        let first = reader.read(large(), "it", LIMIT).await.unwrap();
        let second = reader.read(large(), "it", LIMIT).await.unwrap();
        assert_eq!(reader.memory.available_permits(), 22 << 10);
        let refused = reader.read(large(), "it", LIMIT).await.err().unwrap();
        assert!(refused.detail().contains("all requests in flight"));
        let small = Body::from(vec![7; UNCOUNTED_BYTES]);
        assert!(reader.read(small, "it", LIMIT).await.is_ok());
        drop((first, second));
        assert_eq!(reader.memory.available_permits(), 150 << 10);
        assert!(reader.read(large(), "it", LIMIT).await.is_ok());
    }

    #[tokio::test]
    async fn a_caller_over_its_own_budget_is_refused_without_using_shared_memory() {
        let reader = reader(1 << 20);
        let pools = [100 << 10, 1 << 20].map(|it| Arc::new(Semaphore::new(it)));
        let read = async || {
            let budget = Budget {
                pools: pools.clone(),
                refusal: Box::new(|| Problem::bad_request("own")),
            };
            let body = Body::from(vec![7; 64 << 10]);
            reader.read_within(body, "it", 1 << 20, Some(budget)).await
        };
        let first = read().await.unwrap();
        assert_eq!(read().await.unwrap_err().detail(), "own");
        assert_eq!(reader.memory.available_permits(), 960 << 10);
        drop(first);
        assert!(read().await.is_ok());
    }

    #[tokio::test]
    async fn a_body_that_is_too_slow_is_a_408() {
        let reader = BodyReader::new(Duration::from_millis(1), 0);
        let never = Body::from_stream(futures::stream::pending::<Result<Bytes, axum::Error>>());
        let problem = reader.read(never, "it", 5).await.unwrap_err();
        let response = axum::response::IntoResponse::into_response(problem);
        assert_eq!(response.status(), axum::http::StatusCode::REQUEST_TIMEOUT);
    }
}
