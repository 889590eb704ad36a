//! Serves a queue in rounds. The requests of a round share one exchange with other nodes.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::receive_batch;
use rkv_net::tasks::Tasks;

/// The round trip from which peers count as distant. With nearer peers, the CPU limits the rate, and overlapping rounds
/// would only have smaller batches.
const DISTANT: Duration = Duration::from_millis(5);

/// With distant peers, a request waits for at most this fraction of a round trip, or for `MIN_PAUSE`, until its round starts.
const ROUNDS_PER_ROUND_TRIP: u32 = 8;
const MIN_PAUSE: Duration = Duration::from_millis(2);

/// The most concurrent rounds with distant peers. A round takes somewhat longer than a round trip.
const DISTANT_ROUNDS: usize = 12;

/// When the next round may start, and how many requests it takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    max_batch: usize,
    max_rounds: usize,
    /// The time from the start of a round until the next round may start beside it.
    pause: Duration,
}

impl Pace {
    /// One round at a time.
    pub fn serial(max_batch: usize) -> Self {
        Self {
            max_batch,
            max_rounds: 1,
            pause: Duration::ZERO,
        }
    }

    /// Rounds that overlap as much as is useful with this round trip.
    pub(crate) fn at_distance(round_trip: Duration, max_batch: usize) -> Self {
        if round_trip < DISTANT {
            return Self::serial(max_batch);
        }
        Self {
            max_batch,
            max_rounds: DISTANT_ROUNDS,
            pause: MIN_PAUSE.max(round_trip / ROUNDS_PER_ROUND_TRIP),
        }
    }
}

/// Passes batches of requests to `round`, until the queue is closed. A round starts as soon as no other round is running, or
/// when `pace` allows. Rounds that may overlap are tasks.
pub async fn serve_in_rounds<T, F>(
    tasks: Tasks,
    mut queue: mpsc::Receiver<T>,
    pace: impl Fn() -> Pace,
    round: impl Fn(Vec<T>) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut running = FuturesUnordered::new();
    let mut next = pace();
    loop {
        let mut batch = Vec::new();
        if !receive_batch(&mut queue, &mut batch, next.max_batch).await {
            return;
        }
        // A round is large, and boxed to be copied less.
        let round = Box::pin(round(batch));
        next = pace();
        if next.max_rounds == 1 && running.is_empty() {
            // As in a task, a panic fails only the requests of this round.
            let _ = AssertUnwindSafe(round).catch_unwind().await;
            continue;
        }
        // The task is spawned by the first poll, in one of the two waits below.
        running.push(tasks.run("round", round));
        if next.max_rounds > 1 {
            let all_ended = async { while running.next().await.is_some() {} };
            let _ = timeout_at(Instant::now() + next.pause, all_ended).await;
        }
        while running.len() >= next.max_rounds {
            running.next().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tokio::time::sleep;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Sends a request in each of 100 milliseconds, to rounds that take `round_ms`. Returns the start of each round in that
    /// time, in milliseconds.
    async fn starts(pace: Pace, round_ms: u32) -> Vec<u128> {
        let (sender, queue) = mpsc::channel(100);
        let (begin, starts) = (Instant::now(), Arc::new(Mutex::new(Vec::new())));
        let round = |_: Vec<()>| {
            let starts = Arc::clone(&starts);
            async move {
                starts.lock().push(begin.elapsed().as_millis());
                sleep(round_ms * MS).await;
            }
        };
        let clients = async move {
            for _ in 0..100 {
                sender.send(()).await.unwrap();
                sleep(MS).await;
            }
        };
        tokio::select! {
            () = serve_in_rounds(Tasks::default(), queue, || pace, round) => {}
            () = clients => {}
        }
        let mut starts = starts.lock().clone();
        starts.retain(|ms| *ms < 100);
        starts
    }

    fn every(ms: usize) -> Vec<u128> {
        (0..100).step_by(ms).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn request_batches_to_high_latency_peers_overlap_in_time() {
        assert_eq!(starts(Pace::at_distance(40 * MS, 100), 40).await, every(5));
    }

    #[tokio::test(start_paused = true)]
    async fn request_batches_to_low_latency_peers_are_sent_one_at_a_time() {
        assert_eq!(starts(Pace::at_distance(MS, 100), 15).await, every(15));
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_request_batches_in_flight_is_bounded() {
        let distant = Pace::at_distance(40 * MS, 100);
        assert_eq!(starts(distant, 1_000).await.len(), DISTANT_ROUNDS);
    }
}
