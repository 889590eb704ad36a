//! Commands that the guests of this workspace understand, for the most part.

use fastrand::Rng;
use rkv_trial::check::{Entry, commands_for, history, random_bytes};
use rkv_types::Description;

use crate::kit;

const COMMANDS: usize = 1000;

/// A guest, and how to drive it.
pub(crate) struct Subject {
    pub(crate) name: &'static str,
    pub(crate) wasm: Vec<u8>,
    commands: fn(&Description, &mut Rng) -> Vec<Vec<u8>>,
}

impl Subject {
    /// A history with some bytes in it that are no commands.
    pub(crate) fn history(&self, description: &Description, seed: u64) -> Vec<Entry> {
        let mut rng = Rng::with_seed(seed);
        let commands = (self.commands)(description, &mut rng);
        history(commands, &mut rng)
    }
}

/// The bundled store and examples of memory machines. None of them ever traps.
pub(crate) fn examples() -> Vec<Subject> {
    let subject = |name, commands| Subject {
        name,
        wasm: rkv_guest_tools::guest(name),
        commands,
    };
    vec![
        subject("rkv-kv", kv),
        subject("rkv-quota-memory", kv),
        subject("rkv-example-lock", lock),
        subject("rkv-rate-limiter", rate_limiter),
    ]
}

/// A guest that traps in several ways.
pub(crate) fn faulty() -> Subject {
    Subject {
        name: "faulty",
        wasm: kit::faulty(),
        commands: faults,
    }
}

fn kv(description: &Description, rng: &mut Rng) -> Vec<Vec<u8>> {
    commands_for(description, &[], COMMANDS, rng)
}

/// Lines as `line` makes them from their numbers, from 1 on, and now and then random bytes.
fn lines(rng: &mut Rng, line: impl Fn(u64, &mut Rng) -> String) -> Vec<Vec<u8>> {
    (1..=COMMANDS as u64)
        .map(|number| match rng.usize(..20) {
            0 => random_bytes(rng, 60),
            _ => line(number, rng).into_bytes(),
        })
        .collect()
}

fn name(rng: &mut Rng) -> &'static str {
    ["alice", "bob", "carol", "dave", ""][rng.usize(..5)]
}

fn lock(_: &Description, rng: &mut Rng) -> Vec<Vec<u8>> {
    lines(rng, |number, rng| {
        let (lock, owner) = (name(rng), name(rng));
        let token = number.saturating_sub(rng.usize(..6) as u64);
        let ttl = rng.usize(..3000);
        match rng.usize(..10) {
            0..5 => {
                format!(r#"{{"acquire":{{"lock":"{lock}","owner":"{owner}","ttl_ms":{ttl}}}}}"#)
            }
            5..7 => format!(r#"{{"renew":{{"lock":"{lock}","token":{token},"ttl_ms":{ttl}}}}}"#),
            _ => format!(r#"{{"release":{{"lock":"{lock}","token":{token}}}}}"#),
        }
    })
}

/// Fractions of tokens: the one example that is handed floating-point numbers.
fn rate_limiter(_: &Description, rng: &mut Rng) -> Vec<Vec<u8>> {
    lines(rng, |_, rng| {
        let (key, capacity) = (name(rng), 1 + rng.usize(..20));
        let (n, refill) = (rng.usize(..capacity + 2), rng.usize(..9000) as f64 / 997.0);
        format!(
            r#"{{"take":{{"key":"{key}","n":{n},"capacity":{capacity},"refill_per_second":{refill}}}}}"#
        )
    })
}

fn faults(_: &Description, rng: &mut Rng) -> Vec<Vec<u8>> {
    lines(rng, |_, rng| {
        let command = match rng.usize(..150) {
            0 => "panic",
            1 => "recurse",
            2 => "spin",
            3 => "answer 70000",
            4..30 => "refuse",
            _ => "add",
        };
        command.to_owned()
    })
}
