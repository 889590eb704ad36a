//! Conversions between the ids and votes of openraft and those of the write-ahead log.

use rkv_wire::{LogId, Vote};

pub(crate) fn to_wal_id(id: &LogId) -> rkv_wal::LogId {
    rkv_wal::LogId {
        term: **id.committed_leader_id(),
        index: id.index,
    }
}

pub(crate) fn from_wal_id(id: rkv_wal::LogId) -> LogId {
    LogId::new_term_index(id.term, id.index)
}

pub(crate) fn to_wal_vote(vote: &Vote) -> rkv_wal::Vote {
    rkv_wal::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(crate) fn from_wal_vote(vote: rkv_wal::Vote) -> Vote {
    Vote {
        committed: vote.committed,
        ..Vote::new(vote.term, vote.node)
    }
}
