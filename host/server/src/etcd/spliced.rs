//! Appends fields that are encoded already to the message of a response. Protobuf allows fields in any order.

use axum::http::Response;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::stream::{self, StreamExt};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use tonic::body::Body;

use crate::kv::Reservation;

/// The extension with which a unary method asks for [`splice`].
#[derive(Debug, Clone)]
pub(super) struct Spliced {
    /// Less than 4 GiB together with the message.
    pub(super) fields: Vec<Bytes>,
    /// Kept as long as the body.
    pub(super) _reserved: Reservation,
}

/// Completes a [`Spliced`] response. Returns other responses unchanged.
pub(super) fn splice(mut response: Response<Body>) -> Response<Body> {
    let Some(mut spliced) = response.extensions_mut().remove::<Spliced>() else {
        return response;
    };
    response.map(|body| {
        // tonic passes on a message as one frame.
        let frames = BodyStream::new(body).flat_map(move |frame| {
            let frames = match frame.map(Frame::into_data) {
                Ok(Ok(message)) => spliced.frames(message).map(Ok).collect(),
                Ok(Err(trailers)) => vec![Ok(trailers)],
                Err(status) => vec![Err(status)],
            };
            stream::iter(frames)
        });
        Body::new(StreamBody::new(frames))
    })
}

impl Spliced {
    /// `message` begins with gRPC's prefix: a flag for compression, and the length.
    fn frames(&mut self, mut message: Bytes) -> impl Iterator<Item = Frame<Bytes>> {
        let added: usize = self.fields.iter().map(Bytes::len).sum();
        let mut prefix = BytesMut::new();
        prefix.put_u8(message.get_u8());
        prefix.put_u32(message.get_u32() + added as u32);
        let parts = [prefix.freeze(), message].into_iter();
        parts.chain(self.fields.drain(..)).map(Frame::data)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http_body_util::{BodyExt, Full};
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn fields_appended_to_a_grpc_message_update_its_length_and_reserve_memory_until_sent() {
        let budget = Arc::new(Semaphore::new(1));
        let permit = Arc::clone(&budget).try_acquire_owned().unwrap();
        let message = Full::new(Bytes::from_static(b"\0\0\0\0\x02ab"));
        let mut response = Response::new(Body::new(message));
        response.extensions_mut().insert(Spliced {
            fields: vec!["cd".into(), "e".into()],
            _reserved: Some(Arc::new(permit)),
        });
        let body = splice(response).into_body();
        assert_eq!(budget.available_permits(), 0);
        let sent = body.collect().await.unwrap().to_bytes();
        assert_eq!(&sent[..], b"\0\0\0\0\x05abcde");
        assert_eq!(budget.available_permits(), 1);
    }
}
