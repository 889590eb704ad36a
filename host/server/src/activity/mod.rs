//! Samples the requests of clients, to tell who keeps this node busy, and lists the slow ones.
//!
//! No request allocates here. All formatting and grouping happens when somebody asks.

mod summary;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use arrayvec::{ArrayString, ArrayVec};
use parking_lot::Mutex;
use rkv_api::cluster::activity::{Activity, SlowRequest};
use rkv_types::clock;

/// A report covers the present window and the one before.
const WINDOW: Duration = Duration::from_secs(10);

/// The sample of one window.
const SAMPLES: usize = 1_024;

const SLOW: Duration = Duration::from_millis(100);
const MAX_SLOW: usize = 128;

/// The length to which keys, paths and names are cut.
const TEXT_BYTES: usize = 128;

/// Monitoring routes. They would make an idle cluster look busy, and count a failed probe as an error.
const OBSERVING: [&str; 10] = [
    "/activity",
    "/console",
    "/health",
    "/livez",
    "/readyz",
    "/metrics",
    "/servers",
    "/state",
    "/stats",
    "/whoami",
];

/// Whether the requests of a route count as traffic.
pub(crate) fn is_traffic(route: &str) -> bool {
    !OBSERVING.iter().any(|path| route.starts_with(path))
}

/// The details that handlers add to a request.
pub(crate) struct Notes {
    /// Empty without a key.
    key: ArrayVec<u8, TEXT_BYTES>,
    /// 0 unless the request is a batch.
    calls: usize,
}

thread_local! {
    /// The notes of the present poll. A task-local would be moved in and out at every poll, for about 1 % of a put.
    static NOTED: RefCell<Notes> = const { RefCell::new(Notes::NONE) };
}

impl Notes {
    pub(crate) const NONE: Self = Self {
        key: ArrayVec::new_const(),
        calls: 0,
    };

    fn set_key(&mut self, key: &[u8]) {
        self.key.clear();
        let _ = self
            .key
            .try_extend_from_slice(&key[..key.len().min(TEXT_BYTES)]);
    }

    /// Polls a handler once, and keeps what it notes. Drops what other tasks of this thread have noted.
    pub(crate) fn gather<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        NOTED.with_borrow_mut(|noted| {
            noted.key.clear();
            noted.calls = 0;
        });
        let polled = poll();
        NOTED.with_borrow(|noted| {
            if !noted.key.is_empty() {
                self.set_key(&noted.key);
            }
            self.calls = self.calls.max(noted.calls);
        });
        polled
    }
}

/// Notes the first key of a message for the store, which is empty if the message has none. A later key replaces this one.
pub(crate) fn note_key(key: &[u8]) {
    NOTED.with_borrow_mut(|noted| noted.set_key(key));
}

/// Notes the number of calls in a batch.
pub(crate) fn note_calls(calls: usize) {
    NOTED.with_borrow_mut(|noted| noted.calls = calls);
}

/// A request that has ended.
pub(crate) struct Ended<'a> {
    pub(crate) user: Option<&'a str>,
    /// The port is 0 behind a proxy.
    pub(crate) address: SocketAddr,
    pub(crate) method: &'static str,
    pub(crate) path: &'a str,
    pub(crate) status: u16,
    pub(crate) started: Instant,
    /// Whether the request may have waited on purpose, as for a lock.
    pub(crate) may_wait: bool,
    pub(crate) notes: &'a Notes,
}

#[derive(Debug, Clone)]
struct Sample {
    /// Empty without a user.
    user: ArrayString<TEXT_BYTES>,
    address: SocketAddr,
    method: &'static str,
    path: ArrayString<TEXT_BYTES>,
    /// Empty without a key.
    key: ArrayVec<u8, TEXT_BYTES>,
    calls: usize,
    elapsed: Duration,
}

impl Sample {
    fn of(request: &Ended<'_>, elapsed: Duration) -> Self {
        let cut = |text: &str| {
            ArrayString::from(&text[..text.floor_char_boundary(TEXT_BYTES)]).unwrap_or_default()
        };
        Self {
            user: cut(request.user.unwrap_or_default()),
            address: request.address,
            method: request.method,
            path: cut(request.path),
            key: ArrayVec::try_from(&request.notes.key[..]).unwrap_or_default(),
            calls: request.notes.calls.max(1),
            elapsed,
        }
    }

    /// The user and the address, without the port.
    fn caller(&self) -> String {
        let separator = if self.user.is_empty() { "" } else { "@" };
        let address = self.address.ip().to_canonical();
        format!("{}{separator}{address}", self.user)
    }

    fn route(&self) -> String {
        format!("{} {}", self.method, self.path)
    }
}

#[derive(Debug, Clone)]
struct Slow {
    sample: Sample,
    time_ms: u64,
    status: u16,
}

impl From<&Slow> for SlowRequest {
    fn from(slow: &Slow) -> Self {
        let sample = &slow.sample;
        Self {
            time_ms: slow.time_ms,
            elapsed_ms: sample.elapsed.as_millis() as u64,
            caller: summary::with_port(&sample.caller(), sample.address.port()),
            route: sample.route(),
            key: (!sample.key.is_empty()).then(|| String::from_utf8_lossy(&sample.key).into()),
            status: slow.status,
        }
    }
}

/// A uniform sample of the requests of a time (reservoir sampling).
#[derive(Debug, Clone)]
struct Window {
    ends: Instant,
    requests: usize,
    samples: Vec<Sample>,
}

impl Window {
    fn from(began: Instant) -> Self {
        Self {
            ends: began + WINDOW,
            requests: 0,
            samples: Vec::new(),
        }
    }
}

#[derive(Debug)]
struct Records {
    /// The earlier window, and the present one.
    windows: [Window; 2],
    /// Newest first.
    slow: VecDeque<Slow>,
}

impl Records {
    fn advance(&mut self, now: Instant) {
        let ends = self.windows[1].ends;
        if now < ends {
            return;
        }
        if now >= ends + WINDOW {
            self.windows = [Window::from(now), Window::from(now)];
        } else {
            self.windows[0] = std::mem::replace(&mut self.windows[1], Window::from(ends));
        }
    }
}

/// The recent requests of a node, in a fixed amount of memory.
#[derive(Debug)]
pub(crate) struct Sampler(Mutex<Records>);

impl Default for Sampler {
    fn default() -> Self {
        let now = Instant::now();
        Self(Mutex::new(Records {
            windows: [Window::from(now), Window::from(now)],
            slow: VecDeque::new(),
        }))
    }
}

impl Sampler {
    /// Counts a request.
    pub(crate) fn add(&self, request: &Ended<'_>, now: Instant) {
        let elapsed = if request.may_wait {
            Duration::ZERO
        } else {
            now - request.started
        };
        let mut records = self.0.lock();
        records.advance(now);
        let Records { windows, slow } = &mut *records;
        let window = &mut windows[1];
        window.requests += 1;
        let place = if window.samples.len() < SAMPLES {
            window.samples.len()
        } else {
            fastrand::usize(..window.requests)
        };
        if elapsed >= SLOW {
            slow.truncate(MAX_SLOW - 1);
            slow.push_front(Slow {
                sample: Sample::of(request, elapsed),
                time_ms: clock::now_ms(),
                status: request.status,
            });
        }
        if let Some(replaced) = window.samples.get_mut(place) {
            *replaced = Sample::of(request, elapsed);
        } else if place < SAMPLES {
            window.samples.push(Sample::of(request, elapsed));
        }
    }

    /// The busiest callers, prefixes and routes, and the slow requests.
    pub(crate) fn report(&self, now: Instant) -> Activity {
        let (windows, slow) = {
            let mut records = self.0.lock();
            records.advance(now);
            (records.windows.clone(), records.slow.clone())
        };
        let seconds = (now + WINDOW - windows[0].ends).as_secs_f64().max(1.0);
        let weighted = windows.iter().flat_map(|window| {
            let requests_per_second =
                window.requests as f64 / window.samples.len() as f64 / seconds;
            window.samples.iter().map(move |sample| summary::Weighted {
                sample,
                requests_per_second,
            })
        });
        Activity {
            slow: slow.iter().map(SlowRequest::from).collect(),
            ..summary::of(weighted.collect())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(sampler: &Sampler, port: u16, key: String, started: Instant, elapsed: Duration) {
        let mut notes = Notes::NONE;
        notes.gather(|| note_key(key.as_bytes()));
        let request = Ended {
            user: None,
            address: SocketAddr::from(([10, 0, 0, 1], port)),
            method: "PUT",
            path: "/keys/{key}",
            status: 200,
            started,
            may_wait: false,
            notes: &notes,
        };
        sampler.add(&request, started + elapsed);
    }

    #[test]
    fn a_request_keeps_its_key_across_polls_and_gets_none_from_another_task() {
        let (mut with_key, mut without_key) = (Notes::NONE, Notes::NONE);
        with_key.gather(|| note_key(b"mine"));
        note_key(b"foreign");
        with_key.gather(|| ());
        without_key.gather(|| ());
        assert_eq!(&with_key.key[..], b"mine");
        assert!(without_key.key.is_empty());
    }

    #[test]
    fn the_report_identifies_the_busiest_key_prefix_and_its_main_client() {
        fastrand::seed(1);
        let (sampler, start) = (Sampler::default(), Instant::now());
        for number in 0..100_000_u32 {
            let (port, key) = match number % 40 {
                client @ 1..20 => (client as u16, format!("/registry/app{client}/{number}")),
                _ => (777, format!("/registry/events/{:x}", fastrand::u64(..))),
            };
            send(
                &sampler,
                port,
                key,
                start + Duration::from_micros(150) * number,
                Duration::from_millis(2),
            );
        }
        assert!(
            sampler
                .0
                .lock()
                .windows
                .iter()
                .all(|window| window.samples.len() == SAMPLES)
        );
        let report = sampler.report(start + Duration::from_secs(15));
        let busiest = &report.prefixes[0];
        assert_eq!(
            (&*busiest.name, busiest.mostly.as_deref()),
            ("/registry/events/", Some("10.0.0.1:777"))
        );
        assert!(
            (3_200.0..3_800.0).contains(&busiest.calls_per_second),
            "{report:?}"
        );
        assert_eq!((report.median_us, report.slow.len()), (2_000, 0));
        assert_eq!(sampler.report(start + Duration::from_secs(60)).callers, []);
    }

    #[test]
    fn load_spread_evenly_over_sibling_key_prefixes_is_reported_under_their_parent_prefix() {
        let (sampler, start) = (Sampler::default(), Instant::now());
        for (number, team) in (0..700).zip(('a'..='g').cycle()) {
            let key = format!("/registry/events/{team}team/pod-{number}");
            send(&sampler, 5, key, start, Duration::ZERO);
        }
        let prefixes = sampler.report(start).prefixes;
        let names: Vec<_> = prefixes.iter().map(|row| &*row.name).collect();
        assert_eq!(names, ["/registry/events/"]);
    }

    #[test]
    fn the_newest_slow_requests_are_kept_after_their_sampling_window_ends() {
        let (sampler, start) = (Sampler::default(), Instant::now());
        (0..200).for_each(|number| send(&sampler, 5, format!("key{number}"), start, SLOW));
        let slow = sampler.report(start + 10 * WINDOW).slow;
        assert_eq!(
            (slow.len(), slow[0].key.as_deref(), slow[0].elapsed_ms),
            (MAX_SLOW, Some("key199"), 100)
        );
    }
}
