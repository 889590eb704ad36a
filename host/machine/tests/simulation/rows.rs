//! The model of the guest `fsm-guest/rows`.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use rkv_types::{Failure, LogIndex, TrapKind};
use rkv_wire::Reply;
use sha2::{Digest, Sha256};

use crate::store::CLUSTER;

pub(crate) const SUMMARY: &[u8] = br#""summary""#;
pub(crate) const PANIC: &[u8] = br#""panic""#;

/// About the memory of a row without its value.
const ROW_BYTES: u64 = 128;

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
            Self::Note | Self::Refuse | Self::Panic | Self::Eat => format!(r#""{}""#, self.kind()),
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
        }
    }

    /// About the memory that it adds to the state.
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
    pub(crate) steady_ms: u64,
    pub(crate) caller: Option<&'static str>,
}

/// The state of the guest.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rows {
    pub(crate) count: u64,
    hash: u64,
    fired: u64,
    timers: BTreeSet<u64>,
    /// The number of rows and the size of their values, for each addition.
    added: VecDeque<(u64, u64)>,
    /// The most that [`Self::bytes`] has been: a replay passes through it again.
    pub(crate) peak_bytes: u64,
    pub(crate) is_unwritable: bool,
    pub(crate) is_unreadable: bool,
}

impl Rows {
    pub(crate) fn apply(&mut self, op: Op, context: Context) -> Reply {
        match op {
            Op::Panic => return Reply::Trapped(TrapKind::Unreachable),
            Op::Eat => return Reply::Trapped(TrapKind::OutOfMemory),
            _ => self.wake(context.steady_ms),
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
            Op::Timer { in_ms } => drop(self.timers.insert(context.steady_ms + in_ms)),
            Op::BreakWriting(is_broken) => self.is_unwritable = is_broken,
            Op::BreakReading(is_broken) => self.is_unreadable = is_broken,
        }
        self.peak_bytes = self.peak_bytes.max(self.bytes());
        self.count += 1;
        for word in [context.index, seed(context.index), context.steady_ms] {
            self.mix(word);
        }
        for byte in context.caller.unwrap_or_default().bytes() {
            self.mix(byte.into());
        }
        Reply::Response(self.summary(padding))
    }

    pub(crate) fn summary(&self, padding: usize) -> Bytes {
        let (count, hash, fired) = (self.count, self.hash, self.fired);
        let rows: u64 = self.added.iter().map(|(rows, _)| rows).sum();
        let padding = match padding {
            0 => String::new(),
            bytes => format!(r#","padding":"{}""#, "p".repeat(bytes)),
        };
        format!(r#"{{"count":{count},"hash":{hash},"rows":{rows},"fired":{fired}{padding}}}"#)
            .into()
    }

    /// About the memory of its rows.
    pub(crate) fn bytes(&self) -> u64 {
        let bytes = |&(rows, bytes): &(u64, u64)| Op::Add { rows, bytes }.bytes();
        self.added.iter().map(bytes).sum()
    }

    pub(crate) fn wake_ms(&self) -> Option<u64> {
        self.timers.first().copied()
    }

    /// Whether its snapshots fail.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_unwritable || self.is_unreadable
    }

    fn wake(&mut self, steady_ms: u64) {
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

/// The seed of the command at `index`. Stored logs depend on this rule, so it is written down again here.
fn seed(index: LogIndex) -> u64 {
    let hash = Sha256::new().chain_update(CLUSTER.lineage());
    let digest = hash.chain_update(index.to_le_bytes()).finalize();
    u64::from_le_bytes(digest[..8].try_into().unwrap())
}
