//! Why the store refuses a request.

/// A refusal that changed nothing. Its number is the code of the failure that the module returns, and never
/// changes. Numbers below 10 have the same meaning for all modules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u32)]
pub enum Refusal {
    /// The bytes are not a command or query of this protocol.
    Malformed = 1,
    /// A key is empty.
    KeyNotProvided = 10,
    /// `ignore_value` or `ignore_lease` for a key that does not exist, or an operation without content.
    KeyNotFound = 11,
    /// The request has both a value and `ignore_value`.
    ValueProvided = 12,
    /// The request has both a lease and `ignore_lease`.
    LeaseProvided = 13,
    /// More than [`MAX_TXN_OPS`](Self::MAX_TXN_OPS) comparisons or operations.
    TooManyOps = 14,
    /// A transaction would write a key twice.
    DuplicateKey = 15,
    /// An unknown order or target of sorting, or an unknown comparison.
    InvalidSort = 16,
    /// There is no such lease.
    LeaseNotFound = 17,
    /// The id of a new lease is in use.
    LeaseExists = 18,
    /// The TTL of a new lease is above [`MAX_TTL_SECONDS`](Self::MAX_TTL_SECONDS).
    LeaseTtlTooLarge = 19,
    /// The revision was compacted.
    Compacted = 20,
    /// The revision is higher than the current one.
    FutureRevision = 21,
    /// The answer would exceed the limit of the store.
    AnswerTooLarge = 22,
    /// The value to add to is not a whole number, or the sum is out of range.
    NotANumber = 23,
    /// One revision would delete more than [`MAX_DELETED_KEYS`](Self::MAX_DELETED_KEYS) keys, or keys of more than
    /// [`MAX_DELETED_KEY_BYTES`](Self::MAX_DELETED_KEY_BYTES).
    TooManyDeletes = 24,
    /// The changes of one revision do not fit into an answer.
    RevisionTooLarge = 25,
}

impl Refusal {
    /// The maximum number of comparisons, and of operations in one branch, of a transaction. A nested transaction may
    /// only have as many as its parent leaves unused.
    pub const MAX_TXN_OPS: usize = 128;

    /// The longest TTL of a lease.
    pub const MAX_TTL_SECONDS: i64 = 9_000_000_000;

    /// The number of keys that one revision may delete.
    pub const MAX_DELETED_KEYS: u64 = 200_000;

    /// The total length of the keys that one revision may delete. Values do not count.
    pub const MAX_DELETED_KEY_BYTES: u64 = 16 << 20;

    const ALL: [Self; 17] = [
        Self::Malformed,
        Self::KeyNotProvided,
        Self::KeyNotFound,
        Self::ValueProvided,
        Self::LeaseProvided,
        Self::TooManyOps,
        Self::DuplicateKey,
        Self::InvalidSort,
        Self::LeaseNotFound,
        Self::LeaseExists,
        Self::LeaseTtlTooLarge,
        Self::Compacted,
        Self::FutureRevision,
        Self::AnswerTooLarge,
        Self::NotANumber,
        Self::TooManyDeletes,
        Self::RevisionTooLarge,
    ];

    /// The number of the refusal.
    #[must_use]
    pub fn code(self) -> u32 {
        self as u32
    }

    /// The refusal with this number.
    #[must_use]
    pub fn from_code(code: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| refusal.code() == code)
    }

    /// A one-line message. Clients of etcd compare these texts, so they equal etcd's wherever etcd has the same error.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Malformed => "the request is malformed",
            Self::KeyNotProvided => "key is not provided",
            Self::KeyNotFound => "key not found",
            Self::ValueProvided => "value is provided",
            Self::LeaseProvided => "lease is provided",
            Self::TooManyOps => "too many operations in txn request",
            Self::DuplicateKey => "duplicate key given in txn request",
            Self::InvalidSort => "invalid sort option",
            Self::LeaseNotFound => "requested lease not found",
            Self::LeaseExists => "lease already exists",
            Self::LeaseTtlTooLarge => "too large lease TTL",
            Self::Compacted => "mvcc: required revision has been compacted",
            Self::FutureRevision => "mvcc: required revision is a future revision",
            Self::AnswerTooLarge => "the answer is too large: ask for fewer keys or values",
            Self::NotANumber => "the value is not a whole number, or the sum is out of range",
            Self::TooManyDeletes => {
                "one revision deletes at most 200,000 keys, and 16 MiB of keys: delete the range in a request of its \
                 own, without conditions and without previous values"
            }
            Self::RevisionTooLarge => {
                "the changes of one revision exceed 60 MiB: read the keys again, and watch from that revision on"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_round_trips_through_its_code() {
        for refusal in Refusal::ALL {
            assert_eq!(Refusal::from_code(refusal.code()), Some(refusal));
        }
        assert_eq!(Refusal::from_code(0), None);
    }
}
