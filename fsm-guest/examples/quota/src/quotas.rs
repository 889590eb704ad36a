//! The counters of the quotas. Each is a pair of the map, beside the pairs of the store.

use rkv_fsm::Failure;
use rkv_fsm::stored::{Map, Span};
use rkv_kv::{KeyChange, StoredStore};

/// The prefix of the store's keys that set quotas.
const SETTINGS: &[u8] = b"quota/";

/// The prefix of the counters in the map. The rest of a counter's key is the prefix that its quota limits.
const COUNTERS: &[u8] = StoredStore::WRAPPER_PREFIX;

/// The failure code of a command that would exceed a quota.
pub const OVER_QUOTA: u32 = 30;

/// The failure code of a command that sets a quota which cannot be read.
pub const BAD_QUOTA: u32 = 31;

/// The limits for a prefix, and its usage. Bytes are those of keys and values. No limit is `u64::MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Quota {
    max_keys: u64,
    max_bytes: u64,
    keys: u64,
    bytes: u64,
}

/// Replaces all counters by new ones, counted from the keys of the store.
pub(crate) fn count_all(map: &mut Map) {
    let counters: Vec<_> = map.scan(Span::prefix(COUNTERS)).collect();
    for (counter, _) in counters {
        map.delete(&counter);
    }
    let settings: Vec<_> = StoredStore::keys(map, SETTINGS).collect();
    for (setting, _) in settings {
        count(map, &setting);
    }
}

/// Adds the changes of a call to the counters. Fails if the changes exceed a quota.
pub(crate) fn update(map: &mut Map, changes: &[KeyChange]) -> Result<(), Failure> {
    let counters: Vec<_> = map.scan(Span::prefix(COUNTERS)).collect();
    for (counter, bytes) in counters {
        let prefix = &counter[COUNTERS.len()..];
        let before = Quota::decode(&bytes);
        let mut quota = before;
        for change in changes.iter().filter(|it| it.key.starts_with(prefix)) {
            quota.change(&change.key, change.len_before, change.len_after);
        }
        if quota == before {
            continue;
        }
        // A command that changes a quota is not limited by the old value, so that a quota can always be raised.
        let setting = [SETTINGS, prefix].concat();
        if changes.iter().all(|change| change.key != setting) {
            quota.check(before, prefix)?;
            map.set(&counter, &quota.encode());
        }
    }
    for change in changes.iter().filter(|it| it.key.starts_with(SETTINGS)) {
        check_setting(map, &change.key)?;
        count(map, &change.key);
    }
    Ok(())
}

/// Refuses a misspelled quota, which would otherwise mean no limit.
fn check_setting(map: &Map, setting: &[u8]) -> Result<(), Failure> {
    let limits = StoredStore::value(map, setting).unwrap_or_default();
    let limits = String::from_utf8_lossy(&limits);
    let is_limit = |word: &&str| match word.split_once('=') {
        Some(("keys" | "bytes", number)) => number.parse::<u64>().is_ok(),
        _ => false,
    };
    match limits.split_whitespace().find(|word| !is_limit(word)) {
        None => Ok(()),
        Some(word) => Err(Failure {
            code: BAD_QUOTA,
            message: format!(
                "`{word:.100}` is not a limit: write a quota as `keys=1000 bytes=1000000`"
            ),
        }),
    }
}

/// Writes a new counter for the quota that the key `setting` sets. Deletes the counter if the store has no such key.
fn count(map: &mut Map, setting: &[u8]) {
    let prefix = &setting[SETTINGS.len()..];
    let counter = [COUNTERS, prefix].concat();
    let Some(limits) = StoredStore::value(map, setting) else {
        return map.delete(&counter);
    };
    let mut quota = Quota::parse(&String::from_utf8_lossy(&limits));
    for (key, len) in StoredStore::keys(map, prefix) {
        quota.change(&key, None, Some(len));
    }
    map.set(&counter, &quota.encode());
}

impl Quota {
    fn parse(limits: &str) -> Self {
        let limit = |name: &str| {
            let mut words = limits.split_whitespace();
            let number = words.find_map(|word| word.strip_prefix(name)?.parse().ok());
            number.unwrap_or(u64::MAX)
        };
        Self {
            max_keys: limit("keys="),
            max_bytes: limit("bytes="),
            keys: 0,
            bytes: 0,
        }
    }

    fn encode(self) -> Vec<u8> {
        let numbers = [self.max_keys, self.max_bytes, self.keys, self.bytes];
        numbers.map(u64::to_le_bytes).concat()
    }

    fn decode(bytes: &[u8]) -> Self {
        let (numbers, _) = bytes.as_chunks();
        let [max_keys, max_bytes, keys, bytes] =
            std::array::from_fn(|index| u64::from_le_bytes(numbers[index]));
        Self {
            max_keys,
            max_bytes,
            keys,
            bytes,
        }
    }

    fn change(&mut self, key: &[u8], len_before: Option<usize>, len_after: Option<usize>) {
        let bytes = |len: Option<usize>| len.map_or(0, |len| (key.len() + len) as u64);
        self.keys = self.keys + u64::from(len_after.is_some()) - u64::from(len_before.is_some());
        self.bytes = self.bytes + bytes(len_after) - bytes(len_before);
    }

    /// Fails if the usage is over a limit and has grown since `before`. Usage that was already too high may shrink.
    fn check(self, before: Self, prefix: &[u8]) -> Result<(), Failure> {
        let (unit, used, limit) = if self.keys > self.max_keys.max(before.keys) {
            ("keys", self.keys, self.max_keys)
        } else if self.bytes > self.max_bytes.max(before.bytes) {
            ("bytes", self.bytes, self.max_bytes)
        } else {
            return Ok(());
        };
        let prefix = String::from_utf8_lossy(prefix);
        Err(Failure {
            code: OVER_QUOTA,
            message: format!("{prefix} would have {used} {unit}, and its quota is {limit}"),
        })
    }
}
