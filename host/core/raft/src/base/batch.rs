//! Batches of requests that arrive at about the same time.

use tokio::sync::mpsc;

/// Waits for requests, and moves up to `max` of them into `batch`. Returns false if the queue is
/// closed and empty.
pub(crate) async fn receive_batch<T>(
    queue: &mut mpsc::Receiver<T>,
    batch: &mut Vec<T>,
    max: usize,
) -> bool {
    if queue.recv_many(batch, max).await == 0 {
        return false;
    }
    // tokio wakes this task as soon as one request is queued. Yield, so that other ready handlers
    // queue their requests first: with 64 clients, this doubles the batch size.
    tokio::task::yield_now().await;
    while batch.len() < max
        && let Ok(request) = queue.try_recv()
    {
        batch.push(request);
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ready_requests_are_batched_up_to_the_size_limit() {
        let (sender, mut queue) = mpsc::channel(10);
        for number in 0..5 {
            let sender = sender.clone();
            #[allow(clippy::disallowed_methods, reason = "it ends by itself")]
            tokio::spawn(async move { sender.send(number).await });
        }
        drop(sender);
        let mut batch = Vec::new();
        assert!(receive_batch(&mut queue, &mut batch, 3).await);
        assert_eq!(batch, [0, 1, 2]);
        batch.clear();
        assert!(receive_batch(&mut queue, &mut batch, 3).await);
        assert_eq!(batch, [3, 4]);
        assert!(!receive_batch(&mut queue, &mut batch, 3).await);
    }
}
