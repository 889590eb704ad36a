//! The model of the guest `tests/guests/rows`, and of its stored twin.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use rkv_types::{Failure, LogIndex, TrapKind};
use rkv_wire::Reply;
use sha2::{Digest, Sha256};

use crate::store::{CLUSTER, SECRET};

pub(crate) const SUMMARY: &[u8] = br#""summary""#;
pub(crate) const PANIC: &[u8] = br#""panic""#;

/// The approximate memory of a row without its value.
const ROW_BYTES: u64 = 128;

/// The bytes that a row counts towards the quota, without its value.
const PAIR_BYTES: u64 = 66;

/// An upper bound for the bytes that all other pairs of a map count towards the quota.
const OTHER_PAIRS_BYTES: u64 = 6 << 10;

/// The number of consecutive traps of `wake` that pauses the clock.
pub(crate) const WAKE_ATTEMPTS: u32 = 3;

/// A wildcard for the hash in a summary, used once the hash includes state that the module hides in its
/// memory.
const ANY_HASH: char = '?';

/// A command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Op {
    Tick,
    Note,
    Add { rows: u64, bytes: u64 },
    Remove { rows: u64 },
    Answer { bytes: usize },
    Timer { in_ms: u64 },
    BreakWriting(bool),
    BreakReading(bool),
    Refuse,
    Panic,
    Eat,
    Hidden,
    BadTimer { in_ms: u64, traps: u32 },
    RefuseAdopt(bool),
}

impl Op {
    pub(crate) fn json(self) -> String {
        match self {
            Self::Tick => String::new(),
            Self::Add { rows, bytes } => format!(r#"{{"add":{{"rows":{rows},"bytes":{bytes}}}}}"#),
            Self::Remove { rows } => format!(r#"{{"remove":{{"rows":{rows}}}}}"#),
            Self::Answer { bytes } => format!(r#"{{"answer":{{"bytes":{bytes}}}}}"#),
            Self::Timer { in_ms } => format!(r#"{{"timer":{{"in_ms":{in_ms}}}}}"#),
            Self::BreakWriting(is_broken) => format!(r#"{{"break_writing":{is_broken}}}"#),
            Self::BreakReading(is_broken) => format!(r#"{{"break_reading":{is_broken}}}"#),
            Self::BadTimer { in_ms, traps } => {
                format!(r#"{{"bad_timer":{{"in_ms":{in_ms},"traps":{traps}}}}}"#)
            }
            Self::RefuseAdopt(refuses) => format!(r#"{{"refuse_adopt":{refuses}}}"#),
            Self::Note | Self::Refuse | Self::Panic | Self::Eat | Self::Hidden => {
                format!(r#""{}""#, self.kind())
            }
        }
    }

    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Tick => "tick",
            Self::Note => "note",
            Self::Add { .. } => "add",
            Self::Remove { .. } => "remove",
            Self::Answer { .. } => "answer",
            Self::Timer { .. } => "timer",
            Self::BreakWriting(true) => "break writing",
            Self::BreakReading(true) => "break reading",
            Self::BreakWriting(false) | Self::BreakReading(false) => "mend",
            Self::Refuse => "refuse",
            Self::Panic => "panic",
            Self::Eat => "eat",
            Self::Hidden => "hidden",
            Self::BadTimer { .. } => "bad timer",
            Self::RefuseAdopt(_) => "refuse adopt",
        }
    }

    /// The approximate memory that the command adds to the state.
    pub(crate) fn bytes(self) -> u64 {
        match self {
            Self::Add { rows, bytes } => rows * (bytes + ROW_BYTES),
            _ => 0,
        }
    }
}

/// What the guest learns about a command besides its bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context {
    pub(crate) index: LogIndex,
    pub(crate) wall_ms: u64,
    pub(crate) steady_ms: u64,
    pub(crate) caller: Option<&'static str>,
    pub(crate) has_secret: bool,
}

/// The state of the guest.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rows {
    pub(crate) count: u64,
    hash: u64,
    fired: u64,
    /// Whether the hash includes hidden state, and so is unknown. The model does not count fuel, so it
    /// cannot tell when an instance is replaced.
    has_hidden: bool,
    /// For each timer's due time, how often the timer traps.
    timers: BTreeMap<u64, u32>,
    /// The number of rows and the size of their values, for each addition.
    added: VecDeque<(u64, u64)>,
    /// The highest value that [`Self::bytes`] has had. A replay reaches that value again.
    pub(crate) peak_bytes: u64,
    pub(crate) is_unwritable: bool,
    pub(crate) is_unreadable: bool,
    pub(crate) refuses_adopt: bool,
    /// `None` in a memory machine.
    pub(crate) quota: Option<u64>,
    pub(crate) paused_ms: Option<u64>,
    /// The wake time that the host set when it paused the clock, until the module sets another.
    overdue_ms: Option<u64>,
}

impl Rows {
    pub(crate) fn apply(&mut self, op: Op, context: Context) -> Reply {
        let trap = match op {
            Op::Panic => Some(TrapKind::Unreachable),
            Op::Eat => Some(TrapKind::OutOfMemory),
            _ => (self.fits(op) == Some(false)).then_some(TrapKind::OverQuota),
        };
        // In a stored machine, `wake` is a transaction of its own.
        if trap.is_none() || self.is_stored() {
            self.wake(context.steady_ms);
        }
        if let Some(kind) = trap {
            return Reply::Trapped(kind);
        }
        let mut padding = 0;
        match op {
            Op::Tick => return Reply::Response(Bytes::new()),
            Op::Refuse => {
                return Reply::Refused(Failure {
                    code: 1_000,
                    message: "refused as asked".to_owned(),
                });
            }
            Op::Note | Op::Panic | Op::Eat => {}
            Op::Add { rows, bytes } => self.added.push_back((rows, bytes)),
            Op::Remove { rows } => self.remove(rows),
            Op::Answer { bytes } => padding = bytes,
            Op::Timer { in_ms } => self.start_timer(context.steady_ms + in_ms, 0),
            Op::BadTimer { in_ms, traps } => self.start_timer(context.steady_ms + in_ms, traps),
            Op::Hidden => self.has_hidden = true,
            Op::RefuseAdopt(refuses) => self.refuses_adopt = refuses,
            Op::BreakWriting(is_broken) => self.is_unwritable = is_broken,
            Op::BreakReading(is_broken) => self.is_unreadable = is_broken,
        }
        self.peak_bytes = self.peak_bytes.max(self.bytes());
        self.count += 1;
        for word in [context.index, seed(context), context.steady_ms] {
            self.mix(word);
        }
        for byte in context.caller.unwrap_or_default().bytes() {
            self.mix(byte.into());
        }
        Reply::Response(self.summary(padding))
    }

    pub(crate) fn summary(&self, padding: usize) -> Bytes {
        let (count, fired) = (self.count, self.fired);
        let hash = if self.has_hidden {
            ANY_HASH.to_string()
        } else {
            self.hash.to_string()
        };
        let rows: u64 = self.added.iter().map(|(rows, _)| rows).sum();
        let padding = match padding {
            0 => String::new(),
            bytes => format!(r#","padding":"{}""#, "p".repeat(bytes)),
        };
        format!(r#"{{"count":{count},"hash":{hash},"rows":{rows},"fired":{fired}{padding}}}"#)
            .into()
    }

    /// The approximate memory of the rows.
    pub(crate) fn bytes(&self) -> u64 {
        let bytes = |&(rows, bytes): &(u64, u64)| Op::Add { rows, bytes }.bytes();
        self.added.iter().map(bytes).sum()
    }

    pub(crate) fn wake_ms(&self) -> Option<u64> {
        self.overdue_ms.or(self.timers.keys().next().copied())
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.quota.is_some()
    }

    /// The steady time that the module sees, which stands still while the clock is paused.
    pub(crate) fn clock(&self, steady_ms: u64) -> u64 {
        self.paused_ms.unwrap_or(steady_ms)
    }

    /// Whether the rows are within the quota after `op`. `None` if that is too close to tell.
    pub(crate) fn fits(&self, op: Op) -> Option<bool> {
        let more = match op {
            Op::Add { rows, bytes } => Some((rows, bytes)),
            _ => None,
        };
        let all = self.added.iter().copied().chain(more);
        let used: u64 = all.map(|(rows, bytes)| rows * (bytes + PAIR_BYTES)).sum();
        match self.quota {
            Some(quota) if used > quota => Some(false),
            Some(quota) if used + OTHER_PAIRS_BYTES > quota => None,
            _ => Some(true),
        }
    }

    /// The same state in a module that has just been activated.
    pub(crate) fn adopted(mut self, quota: Option<u64>) -> Self {
        (self.quota, self.paused_ms, self.overdue_ms) = (quota, None, None);
        if !self.is_stored() {
            self.refuses_adopt = false;
            self.timers.values_mut().for_each(|traps| *traps = 0);
        }
        self
    }

    /// Whether writing or reading a snapshot of this state fails.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_unwritable || self.is_unreadable
    }

    fn start_timer(&mut self, due: u64, traps: u32) {
        let worst = self.timers.entry(due).or_default();
        *worst = traps.max(*worst);
        self.overdue_ms = None;
    }

    fn wake(&mut self, steady_ms: u64) {
        if self.paused_ms.is_some() {
            return;
        }
        let mut due = self.timers.range(..=steady_ms);
        if due.any(|(_, traps)| *traps >= WAKE_ATTEMPTS) {
            (self.paused_ms, self.overdue_ms) = (Some(steady_ms), Some(steady_ms));
            return;
        }
        while let Some(due) = self.wake_ms().filter(|due| *due <= steady_ms) {
            self.timers.remove(&due);
            self.fired += 1;
            self.mix(due);
        }
    }

    fn remove(&mut self, mut left: u64) {
        while let Some((rows, bytes)) = self.added.pop_front() {
            if rows > left {
                return self.added.push_front((rows - left, bytes));
            }
            left -= rows;
        }
    }

    fn mix(&mut self, word: u64) {
        let product = (self.hash ^ word).wrapping_mul(0x0100_0000_01b3);
        self.hash = product.rotate_left(23);
    }
}

/// Whether a summary matches the model's summary, which may have a wildcard for the hash.
pub(crate) fn is_summary(found: &[u8], expected: &[u8]) -> bool {
    match expected.iter().position(|byte| *byte == ANY_HASH as u8) {
        Some(at) => found.starts_with(&expected[..at]) && found.ends_with(&expected[at + 1..]),
        None => found == expected,
    }
}

/// The seed of a command. Stored logs depend on this rule, so it is written down again here.
fn seed(context: Context) -> u64 {
    let (index, time) = (context.index.to_le_bytes(), context.wall_ms.to_le_bytes());
    let digest = Sha256::digest(if context.has_secret {
        [&SECRET.0[..], b"seed", &index, &time].concat()
    } else {
        [CLUSTER.lineage(), &index].concat()
    });
    u64::from_le_bytes(digest[..8].try_into().unwrap())
}
