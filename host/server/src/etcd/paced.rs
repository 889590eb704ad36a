//! Frees the memory of a long response whose client stops reading.
//!
//! HTTP/2 keeps the whole frames that it has taken from a body, and does not poll the body of a stalled stream. So it gets
//! small copies, and a task drops the body after a timeout.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::{HeaderMap, Response};
use bytes::{Buf, Bytes};
use futures::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;

use super::Etcd;

/// The size of the copies. A stalled stream keeps about two.
const SLICE_BYTES: usize = 64 << 10;

const CUT_OFF: &str =
    "rkv: the client has not read for longer than --body-timeout-ms: repeat the request";

/// The extension with which a method asks for [`Etcd::pace`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Paced;

type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

impl Etcd {
    /// Puts the body of a [`Paced`] response under a timeout. Returns other responses unchanged.
    pub(super) fn pace(&self, response: Response<Body>) -> Response<Body> {
        if response.extensions().get::<Paced>().is_none() {
            return response;
        }
        response.map(|body| {
            let (slices, timeout) = in_slices(body, self.shared.limits.body_timeout);
            self.kv.spawn("response", timeout);
            Body::new(slices)
        })
    }
}

struct Unsent {
    body: Body,
    /// The rest of the last frame of `body`.
    data: Bytes,
    /// `None` while the client waits for the body.
    stalled_since: Option<Instant>,
}

struct Slices {
    unsent: Arc<Mutex<Unsent>>,
    /// Ends the timeout when dropped.
    _alive: oneshot::Sender<Infallible>,
}

/// Returns the body in slices, and a future that enforces an idle timeout.
///
/// The timeout expires when the client stops reading for `patience`. The unsent data is then dropped, and the response ends with
/// an error.
fn in_slices(body: Body, patience: Duration) -> (Slices, impl Future<Output = ()>) {
    let unsent = Arc::new(Mutex::new(Unsent {
        body,
        data: Bytes::new(),
        stalled_since: Some(Instant::now()),
    }));
    let (alive, mut dropped) = oneshot::channel();
    let watched = Arc::downgrade(&unsent);
    let timeout = async move {
        let mut deadline = Instant::now() + patience;
        while timeout_at(deadline, &mut dropped).await.is_err()
            && let Some(unsent) = watched.upgrade()
        {
            let (mut unsent, now) = (unsent.lock(), Instant::now());
            deadline = unsent.stalled_since.unwrap_or(now) + patience;
            if deadline <= now {
                (unsent.body, unsent.data) = (cut_off(), Bytes::new());
                return;
            }
        }
    };
    (
        Slices {
            unsent,
            _alive: alive,
        },
        timeout,
    )
}

impl hyper::body::Body for Slices {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let unsent = &mut *self.unsent.lock();
        unsent.stalled_since = None;
        while unsent.data.is_empty() {
            match ready!(Pin::new(&mut unsent.body).poll_frame(context)) {
                Some(Ok(frame)) if frame.is_data() => {
                    unsent.data = frame.into_data().unwrap_or_default()
                }
                end => return Poll::Ready(end),
            }
        }
        let slice = Bytes::copy_from_slice(&unsent.data[..unsent.data.len().min(SLICE_BYTES)]);
        unsent.data.advance(slice.len());
        unsent.stalled_since = Some(Instant::now());
        Poll::Ready(Some(Ok(Frame::data(slice))))
    }
}

fn cut_off() -> Body {
    let mut trailers = HeaderMap::new();
    let added = Status::unavailable(CUT_OFF).add_header(&mut trailers);
    let frame = added.map(|()| Frame::<Bytes>::trailers(trailers));
    Body::new(StreamBody::new(stream::iter([frame])))
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use http_body_util::BodyExt;
    use tokio::time::sleep;
    use tonic::Code;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);
    const BYTES: usize = 5 * SLICE_BYTES + 1;

    /// Simulates a client that sleeps for `pause` after each slice. Returns the number of bytes received, and the gRPC status.
    ///
    /// The server delays each frame beyond the timeout, and that delay must not count against the client.
    async fn read(pause: Duration) -> (usize, Code) {
        let mut trailers = HeaderMap::new();
        Status::ok("").add_header(&mut trailers).unwrap();
        let frames = [
            Frame::data(Bytes::from(vec![7; BYTES])),
            Frame::trailers(trailers),
        ];
        let frames = stream::iter(frames).then(|frame| async {
            sleep(2 * PATIENCE).await;
            Ok::<_, Status>(frame)
        });
        let (mut slices, timeout) = in_slices(Body::new(StreamBody::new(frames)), PATIENCE);
        let client = async move {
            let mut bytes = 0;
            loop {
                let frame = slices.frame().await.unwrap().unwrap();
                if let Some(trailers) = frame.trailers_ref() {
                    return (bytes, Status::from_header_map(trailers).unwrap().code());
                }
                bytes += frame.into_data().unwrap().len();
                sleep(pause).await;
            }
        };
        tokio::join!(client, timeout).0
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_gets_the_whole_body() {
        assert_eq!(read(PATIENCE / 2).await, (BYTES, Code::Ok));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_client_gets_only_the_first_body_chunk_and_then_grpc_status_unavailable() {
        assert_eq!(read(2 * PATIENCE).await, (SLICE_BYTES, Code::Unavailable));
    }
}
