//! The quotas, and what is used of them.

use imbl::OrdMap;
use rkv_fsm::Failure;
use rkv_kv::Store;

/// The beginning of the keys that set quotas.
const SETTINGS: &[u8] = b"quota/";

/// The failure code of a command that would exceed a quota.
pub const OVER_QUOTA: u32 = 30;

/// The limits for a prefix, and the keys that there are.
#[derive(Debug, Clone, Copy, Default)]
struct Quota {
    max_keys: Option<u64>,
    max_bytes: Option<u64>,
    keys: u64,
    bytes: u64,
}

/// Quotas by prefix.
#[derive(Debug, Clone, Default)]
pub(crate) struct Quotas(OrdMap<Vec<u8>, Quota>);

impl Quotas {
    /// The quotas that are set in a store.
    pub(crate) fn of(store: &Store) -> Self {
        let settings = store.with_prefix(SETTINGS);
        let quota = |(key, value): (&[u8], &[u8])| {
            let prefix = &key[SETTINGS.len()..];
            (prefix.to_vec(), Quota::count(store, prefix, value))
        };
        Self(settings.map(quota).collect())
    }

    /// Counts the changes after a revision. Fails if a quota is exceeded by them.
    pub(crate) fn count(&mut self, store: &Store, revision: u64) -> Result<(), Failure> {
        let Some(changes) = store.changes_after(revision) else {
            *self = Self::of(store);
            return Ok(());
        };
        for (key, before, after) in changes {
            if key.starts_with(SETTINGS) {
                *self = Self::of(store);
                return Ok(());
            }
            // A quota is for a beginning of the key.
            for length in 0..=key.len() {
                let prefix = &key[..length];
                if let Some(quota) = self.0.get_mut(prefix) {
                    let used = *quota;
                    quota.change(key, before, after);
                    quota.check(used, prefix)?;
                }
            }
        }
        Ok(())
    }
}

impl Quota {
    fn count(store: &Store, prefix: &[u8], setting: &[u8]) -> Self {
        let text = String::from_utf8_lossy(setting);
        let number = |name: &str| {
            let mut words = text.split_whitespace();
            words.find_map(|word| word.strip_prefix(name)?.parse().ok())
        };
        let mut quota = Self {
            max_keys: number("keys="),
            max_bytes: number("bytes="),
            ..Self::default()
        };
        for (key, value) in store.with_prefix(prefix) {
            quota.change(key, None, Some(value));
        }
        quota
    }

    fn change(&mut self, key: &[u8], before: Option<&[u8]>, after: Option<&[u8]>) {
        let bytes = |value: &[u8]| (key.len() + value.len()) as u64;
        self.keys = self.keys + u64::from(after.is_some()) - u64::from(before.is_some());
        self.bytes = self.bytes + after.map_or(0, bytes) - before.map_or(0, bytes);
    }

    /// Fails if a change from `before` has exceeded the quota. What was over it already may shrink.
    fn check(self, before: Self, prefix: &[u8]) -> Result<(), Failure> {
        let exceeds =
            |used, was, limit: Option<u64>| limit.is_some_and(|limit| used > limit.max(was));
        let (what, used, limit) = if exceeds(self.keys, before.keys, self.max_keys) {
            ("keys", self.keys, self.max_keys)
        } else if exceeds(self.bytes, before.bytes, self.max_bytes) {
            ("bytes", self.bytes, self.max_bytes)
        } else {
            return Ok(());
        };
        let prefix = String::from_utf8_lossy(prefix);
        let limit = limit.unwrap_or_default();
        Err(Failure {
            code: OVER_QUOTA,
            message: format!("{prefix} would have {used} {what}, and its quota is {limit}"),
        })
    }
}
