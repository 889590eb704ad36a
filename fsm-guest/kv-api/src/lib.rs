//! The messages of the key-value store, which the daemon and the store share.
//!
//! [`etcd`] has the messages of etcd's API, which the store takes unchanged. [`Command`] and [`Query`] contain one
//! of them, or an operation that etcd does not have. Field numbers never change. `wit/kv.proto` has the same messages
//! for other languages.

pub mod etcd;
mod refusal;
mod request;
pub mod snapshot;

pub use prost::Message;
pub use refusal::Refusal;
pub use request::{
    Add, Added, Answer, Changes, ChangesAnswer, Command, DeletePart, DeletedPart, EndLease,
    HistoryLimits, KeepAlive, KeptAlive, LeasesAnswer, LeasesQuery, PutAll, Query, Reply,
    RevisionEvents, StatusAnswer, StatusQuery, answer, command, query, reply,
};

/// The name of this protocol in the description of a module.
pub const PROTOCOL: &str = "rkv:kv@2";

/// The code with which the host refuses a command on which a rule has trapped or thrown an exception.
pub const RULE_FAILED: u32 = 29;

/// The first code that belongs to rules instead of the store.
pub const FIRST_RULE_CODE: u32 = 30;

/// The end of the range of all keys that start with `prefix`, as etcd writes it: `\0` for no end.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|&byte| byte < 0xff) {
        Some(last) => {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            end
        }
        None => vec![0],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_end_returns_the_first_key_after_all_keys_with_the_prefix() {
        assert_eq!(prefix_end(b"a/"), b"a0");
        assert_eq!(prefix_end(b"a\xff"), b"b");
        assert_eq!(prefix_end(b"\xff\xff"), b"\0");
        assert_eq!(prefix_end(b""), b"\0");
    }
}
