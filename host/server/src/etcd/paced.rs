//! Frees the memory of a long response whose client stops reading.
//!
//! HTTP/2 keeps the whole frames that it has taken from a body, and does not poll the body of a stalled stream. So a task
//! owns the body, passes on small copies, and drops the body after a timeout.

use std::time::Duration;

use axum::http::{HeaderMap, Response};
use bytes::Bytes;
use futures::stream::{self, Stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;

use super::Etcd;

/// The size of the copies. A stalled stream keeps about three.
const SLICE_BYTES: usize = 64 << 10;

const CUT_OFF: &str = "rkv: the client has not read for longer than --body-timeout-ms, or the node is stopping: repeat the request";

/// The extension with which a method asks for [`Etcd::pace`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Paced;

type Item = Result<Frame<Bytes>, Status>;

impl Etcd {
    /// Moves the body of a [`Paced`] response to a task. Returns other responses unchanged.
    pub(super) fn pace(&self, response: Response<Body>) -> Response<Body> {
        if response.extensions().get::<Paced>().is_none() {
            return response;
        }
        response.map(|body| {
            let (sender, receiver) = mpsc::channel(1);
            let patience = self.shared.limits.body_timeout;
            self.kv.spawn("response", pass_on(body, sender, patience));
            Body::new(StreamBody::new(frames(receiver)))
        })
    }
}

async fn pass_on(mut body: Body, sender: mpsc::Sender<Item>, patience: Duration) {
    while let Some(frame) = body.frame().await {
        let data = match frame.map(Frame::into_data) {
            Ok(Ok(data)) => data,
            Ok(Err(trailers)) => {
                let _ = sender.send_timeout(Ok(trailers), patience).await;
                return;
            }
            // tonic reports the errors of a method in the trailers.
            Err(_) => return,
        };
        for slice in data.chunks(SLICE_BYTES) {
            let slice = Frame::data(Bytes::copy_from_slice(slice));
            if sender.send_timeout(Ok(slice), patience).await.is_err() {
                return;
            }
        }
    }
}

/// The frames of the task. If the task ends before the trailers, the call fails.
fn frames(receiver: mpsc::Receiver<Item>) -> impl Stream<Item = Item> + Send + 'static {
    stream::unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        let frame = receiver.recv().await.unwrap_or_else(cut_off);
        let is_data = frame.as_ref().is_ok_and(Frame::is_data);
        Some((frame, is_data.then_some(receiver)))
    })
}

fn cut_off() -> Item {
    let mut trailers = HeaderMap::new();
    Status::unavailable(CUT_OFF).add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);
    const BYTES: usize = 5 * SLICE_BYTES + 1;

    fn body() -> Body {
        let mut trailers = HeaderMap::new();
        Status::ok("").add_header(&mut trailers).unwrap();
        let data = Frame::data(Bytes::from(vec![7; BYTES]));
        let items: [Item; 2] = [Ok(data), Ok(Frame::trailers(trailers))];
        Body::new(StreamBody::new(stream::iter(items)))
    }

    async fn read(receiver: mpsc::Receiver<Item>) -> (usize, Code) {
        let body = BodyExt::collect(StreamBody::new(frames(receiver)));
        let body = body.await.unwrap();
        let status = Status::from_header_map(body.trailers().unwrap()).unwrap();
        (body.to_bytes().len(), status.code())
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_gets_the_whole_body() {
        let (sender, receiver) = mpsc::channel(1);
        let ((), received) = tokio::join!(pass_on(body(), sender, PATIENCE), read(receiver));
        assert_eq!(received, (BYTES, Code::Ok));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stalls_keeps_one_slice_and_gets_an_error() {
        let (sender, receiver) = mpsc::channel(1);
        pass_on(body(), sender, PATIENCE).await;
        assert_eq!(read(receiver).await, (SLICE_BYTES, Code::Unavailable));
    }
}
