//! The running digest: a sha256 chain over every entry and its outcome. Nodes that computed the same outcomes
//! have the same digest at the same index, regardless of how they batched the log.

use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::machine_meta::MachineMeta;
use rkv_types::{LogIndex, Mark, ModuleId, StateDigest, TrapKind};
use rkv_wasm::Event;
use rkv_wire::Reply;

/// Number of checkpoints whose digest is remembered.
const MAX_MARKS: usize = 16;

impl MachineMeta {
    /// Adds the outcome of the entry at `index` to the digest.
    pub(crate) fn fold(&mut self, index: LogIndex, reply: &Reply, events: &[Event]) {
        let mut hash = Sha256::new();
        hash.update(self.digest.0);
        hash.update(index.to_le_bytes());
        match reply {
            Reply::Done => hash.update([0]),
            Reply::Response(response) => {
                hash.update([1]);
                update(&mut hash, response);
            }
            Reply::Refused(failure) => {
                hash.update([2]);
                hash.update(failure.code.to_le_bytes());
                update(&mut hash, failure.message.as_bytes());
            }
            Reply::Trapped(kind) => hash.update([3, digest_code(*kind)]),
            Reply::NoModule => hash.update([4]),
            // The text is for people and may differ between versions of the host.
            Reply::Rejected(_) => hash.update([5]),
            Reply::Activated { dropped } => {
                hash.update([6]);
                hash.update(dropped.to_le_bytes());
            }
            Reply::Unapplied(_) => hash.update([7]),
            Reply::AlreadyApplied { index } => {
                hash.update([8]);
                hash.update(index.to_le_bytes());
            }
            Reply::KeyReused => hash.update([9]),
            Reply::RightsChanged => hash.update([10]),
            Reply::TooManyKeys => hash.update([11]),
        }
        for event in events {
            update(&mut hash, &event.key);
            update(&mut hash, &event.data);
        }
        self.digest = StateDigest(hash.finalize().into());
    }

    /// Adds the hash of a map's pairs, so that nodes also compare state that no outcome has exposed.
    pub(crate) fn fold_map(&mut self, hash: u128) {
        let hash = Sha256::new()
            .chain_update(self.digest.0)
            .chain_update(hash.to_le_bytes());
        self.digest = StateDigest(hash.finalize().into());
    }

    /// Restarts the digest at an activation at which halted nodes can resume. Their digest differs from the
    /// digest of the other nodes until then.
    pub(crate) fn restart_digest(&mut self, index: LogIndex, module: ModuleId) {
        let seed = Sha256::new()
            .chain_update(module.0)
            .chain_update(index.to_le_bytes());
        self.digest = StateDigest(seed.finalize().into());
        self.marks = Arc::default();
    }

    /// Remembers the present digest as that of the checkpoint at `index`.
    pub(crate) fn remember_digest(&mut self, index: LogIndex) {
        let digest = self.digest;
        add_mark(&mut self.marks, Mark { index, digest }, MAX_MARKS);
    }
}

/// The digest of the mark at `index`.
pub(crate) fn digest_at(marks: &[Mark], index: LogIndex) -> Option<StateDigest> {
    let mark = marks.iter().find(|mark| mark.index == index);
    mark.map(|mark| mark.digest)
}

/// Appends a mark, and keeps only the last `most`.
pub(crate) fn add_mark(marks: &mut Arc<Vec<Mark>>, mark: Mark, most: usize) {
    let marks = Arc::make_mut(marks);
    marks.push(mark);
    marks.drain(..marks.len().saturating_sub(most));
}

fn update(hash: &mut Sha256, bytes: &[u8]) {
    hash.update((bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}

/// Codes must not change: nodes of different versions compare digests. Earlier versions reported
/// `ResultCount` and `AnswerTooLarge` as `Interface`.
fn digest_code(kind: TrapKind) -> u8 {
    match kind {
        TrapKind::ResultCount | TrapKind::AnswerTooLarge => TrapKind::Interface.code(),
        kind => kind.code(),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use rkv_types::Failure;

    fn digest_of(outcomes: &[(Reply, Vec<Event>)]) -> StateDigest {
        let mut state = MachineMeta::default();
        for (index, (reply, events)) in outcomes.iter().enumerate() {
            state.fold(index as u64, reply, events);
        }
        state.digest
    }

    #[test]
    fn different_outcomes_have_different_digests() {
        let event = |key: &str, data: &[u8]| Event {
            key: key.into(),
            data: data.to_vec(),
        };
        let refused = |code| {
            let message = "no".to_owned();
            Reply::Refused(Failure { code, message })
        };
        let response = |bytes: &'static [u8]| Reply::Response(Bytes::from_static(bytes));
        let outcomes = [
            vec![(Reply::Done, vec![])],
            vec![(Reply::Done, vec![]), (Reply::Done, vec![])],
            vec![(response(b""), vec![])],
            vec![(response(b"a"), vec![])],
            vec![(refused(1), vec![])],
            vec![(refused(2), vec![])],
            vec![(Reply::Trapped(TrapKind::OutOfFuel), vec![])],
            vec![(Reply::Trapped(TrapKind::Table), vec![])],
            vec![(response(b"a"), vec![event("t", b"d")])],
            vec![(response(b"a"), vec![event("td", b"")])],
            vec![(response(b"a"), vec![event("t", b""), event("d", b"")])],
        ];
        let mut digests: Vec<_> = outcomes.iter().map(|outcome| digest_of(outcome)).collect();
        digests.sort_unstable();
        digests.dedup();
        assert_eq!(digests.len(), outcomes.len());
    }

    #[test]
    fn the_text_of_a_rejection_does_not_affect_the_digest() {
        let rejected = |text: &str| vec![(Reply::Rejected(text.to_owned()), vec![])];
        assert_eq!(digest_of(&rejected("a")), digest_of(&rejected("b")));
    }

    #[test]
    fn only_a_bounded_number_of_the_newest_digests_is_kept() {
        let mut state = MachineMeta::default();
        for index in 0..40 {
            state.fold(index, &Reply::Done, &[]);
            state.remember_digest(index);
        }
        assert_eq!(state.marks.len(), MAX_MARKS);
        assert_eq!(state.marks.last().map(|mark| mark.index), Some(39));
    }
}
