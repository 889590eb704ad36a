//! A memory machine for tests that calls WASI. A command or a query is a word of [`run`]. The state is the last response,
//! which the query `last` returns. A snapshot ends with what `inputs` gives while the snapshot is written.

use std::hint::black_box;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use rkv_fsm::{Context, Description, Events, Failure, Restore, Snapshot, StateMachine};

#[allow(
    unsafe_code,
    missing_debug_implementations,
    unreachable_pub,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
mod bindings {
    wit_bindgen::generate!({ path: "imports.wit", generate_all });
}

use bindings::wasi::cli::{environment, exit, stderr, stdout};
use bindings::wasi::clocks::{monotonic_clock, wall_clock};
use bindings::wasi::io::{poll, streams::OutputStream};
use bindings::wasi::random::{insecure_seed, random};
use bindings::wasi::{http, sockets::tcp_create_socket as tcp};

fn print(stream: &OutputStream, text: &str) {
    assert!(stream.check_write().expect("a permit") >= text.len() as u64);
    stream.write(text.as_bytes()).expect("a write");
    stream.blocking_flush().expect("a flush");
}

/// Calls the part of WASI that `word` names, and describes the result.
pub fn run(word: &[u8]) -> Vec<u8> {
    let text = match word {
        b"inputs" => {
            let (wall, steady) = (wall_clock::now(), monotonic_clock::now());
            let bytes = random::get_random_bytes(16).try_into().expect("16 bytes");
            let random = u128::from_be_bytes(bytes);
            format!(
                "{}.{:09} {steady} {random:032x}",
                wall.seconds, wall.nanoseconds
            )
        }
        b"constants" => {
            let hour = monotonic_clock::subscribe_duration(3_600_000_000_000);
            hour.block();
            let process = (
                environment::get_environment(),
                environment::get_arguments(),
                environment::initial_cwd(),
            );
            let socket = tcp::create_tcp_socket(tcp::IpAddressFamily::Ipv4).err();
            let (ready, seed) = (poll::poll(&[&hour, &hour]), insecure_seed::insecure_seed());
            format!(
                "{process:?} {ready:?} {seed:?} {:?}",
                socket.map(|it| it.name())
            )
        }
        b"generator" => {
            static SEED: OnceLock<Vec<u8>> = OnceLock::new();
            format!("{:?}", SEED.get_or_init(|| random::get_random_bytes(8)))
        }
        b"print" => {
            print(&stdout::get_stdout(), "one\ntwo");
            print(&stderr::get_stderr(), "three\n");
            String::new()
        }
        b"throw" => {
            print(&stderr::get_stderr(), "Traceback:\n  KeyError\n");
            std::process::abort()
        }
        b"exit" => format!("{:?}", exit::exit(Ok(()))),
        b"http" => format!("{:?}", http::types::Fields::new()),
        b"greed" => format!("{:?}", random::get_random_bytes(u64::MAX)),
        b"leak" => loop {
            std::mem::forget(stdout::get_stdout());
        },
        b"sleep" => loop {
            monotonic_clock::subscribe_duration(1).block();
        },
        b"wait" => {
            let started = monotonic_clock::now();
            while monotonic_clock::now() == started {}
            String::new()
        }
        word => use_hidden_memory(word),
    };
    text.into_bytes()
}

/// The words that use memory which no snapshot has.
fn use_hidden_memory(word: &[u8]) -> String {
    static HASH_KEYS: OnceLock<Vec<u8>> = OnceLock::new();
    static CACHE: OnceLock<u64> = OnceLock::new();
    static COUNTER: AtomicU64 = AtomicU64::new(0);
    match word {
        // As a hash map on wasip1, followed by two UUIDs.
        b"seeded" => {
            black_box(HASH_KEYS.get_or_init(|| random::get_random_bytes(16)));
            let (first, second) = (random::get_random_bytes(16), random::get_random_bytes(16));
            format!("{first:?} {second:?}")
        }
        // Takes between 2 and 20 million units of fuel the first time.
        b"cached" => CACHE
            .get_or_init(|| (0..500_000).map(black_box).sum())
            .to_string(),
        b"count" => {
            COUNTER.fetch_add(1, Ordering::Relaxed);
            String::new()
        }
        b"counted" => COUNTER.load(Ordering::Relaxed).to_string(),
        _ => String::new(),
    }
}

/// The description of this machine and of its stored counterpart.
pub fn description() -> Description {
    Description {
        name: "wasi".to_owned(),
        version: String::new(),
        schema: 1,
        reads_schemas: vec![1],
        protocols: Vec::new(),
    }
}

/// The state, a snapshot and a restore.
#[derive(Debug, Default)]
pub struct Last(Vec<u8>);

impl StateMachine for Last {
    type Snapshot = Self;
    type Restore = Self;

    fn describe() -> Description {
        description()
    }

    fn apply(&mut self, _: &Context, word: Vec<u8>, _: &mut Events) -> Result<Vec<u8>, Failure> {
        self.0 = run(&word);
        Ok(self.0.clone())
    }

    fn query(&self, _: &Context, word: Vec<u8>) -> Result<Vec<u8>, Failure> {
        Ok(if word == b"last" {
            self.0.clone()
        } else {
            run(&word)
        })
    }

    fn freeze(&self) -> Self {
        Self([&self.0[..], b"\n", &run(b"inputs")].concat())
    }

    fn restore(_: Description) -> Result<Self, Failure> {
        Ok(Self::default())
    }
}

impl Snapshot for Last {
    fn read(&mut self, max_bytes: usize) -> Vec<u8> {
        self.0.drain(..max_bytes.min(self.0.len())).collect()
    }
}

impl Restore for Last {
    type Machine = Self;

    fn write(&mut self, chunk: &[u8]) -> Result<(), Failure> {
        self.0.extend(chunk);
        Ok(())
    }

    fn finish(mut self) -> Result<Self, Failure> {
        let end = self.0.iter().rposition(|byte| *byte == b'\n');
        self.0.truncate(end.unwrap_or_default());
        Ok(self)
    }
}

#[cfg(feature = "component")]
rkv_fsm::export!(Last);
