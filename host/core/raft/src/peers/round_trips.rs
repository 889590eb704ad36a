//! The measured round trip to a peer.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

/// The number of samples that are kept. There are about two in a second.
const SAMPLES: usize = 16;

/// The latest round trips to one peer, newest first.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<VecDeque<Duration>>);

impl RoundTrips {
    pub(super) fn note(&self, took: Duration) {
        let mut samples = self.0.lock();
        samples.truncate(SAMPLES - 1);
        samples.push_front(took);
    }

    /// The round trip of the network alone: the shortest sample has waited least for a busy CPU. Zero without samples.
    pub(crate) fn distance(&self) -> Duration {
        self.shortest_of(SAMPLES)
    }

    /// A deadline that allows for `count` round trips and for `work`. It follows a slower network after two samples, so
    /// that a single pause of the peer does not extend it.
    pub(crate) fn deadline(&self, count: u32, work: Duration) -> Duration {
        self.shortest_of(2) * count + work
    }

    fn shortest_of(&self, newest: usize) -> Duration {
        let samples = self.0.lock();
        samples
            .iter()
            .take(newest)
            .min()
            .copied()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_deadline_ignores_one_slow_round_trip_and_grows_after_the_second() {
        let trips = RoundTrips::default();
        assert_eq!(trips.deadline(2, 20 * MS), 20 * MS);
        for (sample, deadline) in [(1, 22), (900, 22), (150, 320), (1, 22)] {
            trips.note(sample * MS);
            assert_eq!(trips.deadline(2, 20 * MS), deadline * MS);
        }
    }

    #[test]
    fn the_latency_estimate_of_a_peer_rises_only_once_all_round_trip_samples_are_slow() {
        let trips = RoundTrips::default();
        trips.note(MS);
        for _ in 0..SAMPLES {
            assert_eq!(trips.distance(), MS);
            trips.note(40 * MS);
        }
        assert_eq!(trips.distance(), 40 * MS);
        assert_eq!(trips.0.lock().len(), SAMPLES);
    }
}
