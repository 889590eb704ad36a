//! Sends the frames that an HTTP/2 connection has ready with one system call.
//!
//! The `h2` crate writes and flushes each data frame by itself, and tokio runs the connection's task after each response. A
//! write to a socket costs more than most requests, and wakes the client each time. So frames go to a buffer, which is sent
//! when it is full, or when the thread has run its other tasks.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::BytesMut;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_write_buf;

/// The buffer takes no further frame once it has this size.
const FULL_BYTES: usize = 128 << 10;

/// The capacity with which a buffer begins. An idle connection has none.
const FIRST_BYTES: usize = 16 << 10;

/// A connection whose writes are gathered once [`Gathered::begin`] was called. Clones share it.
#[derive(Debug)]
pub(crate) struct Gathered<S>(Arc<Mutex<Buffered<S>>>);

#[derive(Debug)]
struct Buffered<S> {
    stream: S,
    is_gathering: bool,
    unsent: BytesMut,
    /// Whether bytes were written since the last flush of `stream`.
    needs_flush: bool,
}

impl<S> Clone for Gathered<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            let stream = Pin::new(&mut self.stream);
            if ready!(poll_write_buf(stream, context, &mut self.unsent))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        (self.unsent, self.needs_flush) = (BytesMut::new(), false);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Gathered<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self(Arc::new(Mutex::new(Buffered {
            stream,
            is_gathering: false,
            unsent: BytesMut::new(),
            needs_flush: false,
        })))
    }

    /// From now on, a flush does not wait for the bytes. They are sent by [`Self::serve`], or before a shutdown.
    pub(crate) fn begin(&self) {
        self.0.lock().is_gathering = true;
    }

    /// Runs `connection`, which must make all writes, and sends the gathered bytes.
    pub(crate) async fn serve<T>(self, connection: impl Future<Output = T>) -> io::Result<T> {
        tokio::select! {
            biased;
            served = connection => Ok(served),
            Err(error) = self.keep_sending() => Err(error),
        }
    }

    async fn keep_sending(&self) -> io::Result<Infallible> {
        loop {
            // Needs no waker, because it is polled after each poll of the writer.
            poll_fn(|_| {
                if self.0.lock().needs_flush {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
            other_tasks_have_run().await;
            poll_fn(|context| self.0.lock().poll_flush(context)).await?;
        }
    }
}

/// Like `yield_now`, which however also ends when its task is woken for another reason.
async fn other_tasks_have_run() {
    struct Turn(AtomicBool, AtomicWaker);

    impl Wake for Turn {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Release);
            self.1.wake();
        }
    }

    let turn = Arc::new(Turn(AtomicBool::new(true), AtomicWaker::new()));
    let (waker, mut yielded) = (
        Waker::from(Arc::clone(&turn)),
        pin!(tokio::task::yield_now()),
    );
    poll_fn(|context| {
        turn.1.register(context.waker());
        if turn.0.swap(false, Ordering::Acquire) {
            yielded.as_mut().poll(&mut Context::from_waker(&waker))
        } else {
            Poll::Pending
        }
    })
    .await;
}

impl<S: AsyncRead + Unpin> AsyncRead for Gathered<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathered<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self.0.lock();
        if !this.is_gathering {
            let stream = Pin::new(&mut this.stream);
            return match parts {
                [bytes] => stream.poll_write(context, bytes),
                parts => stream.poll_write_vectored(context, parts),
            };
        }
        if this.unsent.len() >= FULL_BYTES {
            ready!(this.poll_send(context))?;
        }
        if !std::mem::replace(&mut this.needs_flush, true) {
            this.unsent.reserve(FIRST_BYTES);
        }
        let before = this.unsent.len();
        let wanted = before + parts.iter().map(|part| part.len()).sum::<usize>();
        // Grow only once, because each step copies the bytes.
        if wanted > this.unsent.capacity() {
            this.unsent
                .reserve(wanted.clamp(FULL_BYTES + FIRST_BYTES, 2 * FULL_BYTES) - before);
        }
        for part in parts {
            // A client may allow frames of 16 MiB.
            let room = (2 * FULL_BYTES - this.unsent.len()).min(part.len());
            this.unsent.extend_from_slice(&part[..room]);
        }
        Poll::Ready(Ok(this.unsent.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut this = self.0.lock();
        if this.is_gathering {
            Poll::Ready(Ok(()))
        } else {
            this.poll_flush(context)
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut this = self.0.lock();
        ready!(this.poll_flush(context))?;
        Pin::new(&mut this.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn flushed_frames_are_coalesced_and_sent_without_waiting_for_another_write() {
        let (server, mut client) = duplex(1 << 10);
        let mut stream = Gathered::new(server);
        let mut read = [0; 16];
        stream.write_all(b"plain").await.unwrap();
        assert_eq!(client.read(&mut read).now_or_never().unwrap().unwrap(), 5);
        stream.begin();
        let served = stream.clone().serve(async {
            for frame in [b"one", b"two"] {
                stream.write_all(frame).await.unwrap();
                stream.flush().await.unwrap();
                assert!(client.read(&mut read).now_or_never().is_none());
            }
            client.read(&mut read).await.unwrap()
        });
        let length = served.await.unwrap();
        assert_eq!(&read[..length], b"onetwo");
    }

    #[tokio::test]
    async fn a_slow_client_gets_all_bytes_in_order_through_a_bounded_buffer() {
        let (server, mut client) = duplex(1_000);
        let mut stream = Gathered::new(server);
        stream.begin();
        let sent: Vec<u8> = (0..1_000_000_u32).map(|at| (at % 251) as u8).collect();
        let served = stream.clone().serve(async {
            for frame in sent.chunks(300_000) {
                stream.write_all(frame).await.unwrap();
                assert!(stream.0.lock().unsent.len() <= 2 * FULL_BYTES);
            }
            stream.shutdown().await.unwrap();
        });
        let mut received = Vec::new();
        let (served, read) = tokio::join!(served, client.read_to_end(&mut received));
        served.and(read).unwrap();
        assert!(received == sent);
    }

    #[tokio::test]
    async fn a_failed_send_ends_the_connection() {
        let (server, _) = duplex(1_000);
        let mut stream = Gathered::new(server);
        stream.begin();
        let served = stream.clone().serve(async {
            stream.write_all(b"lost").await.unwrap();
            std::future::pending::<()>().await;
        });
        assert_eq!(served.await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
