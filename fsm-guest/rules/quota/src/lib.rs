//! The ready rule `quota`: limits the number of keys below a prefix, and the bytes of their keys and values.
//!
//! The settings are `keys`, such as 1000, and `bytes`, such as 10MiB. A change that does not add to a total always passes.

use rkv_fsm::Failure;
use rkv_fsm::rule::{Change, Data, Rule, Settings, Traits, Version, refuse};

rkv_fsm::export_rule!(Quota);

const OVER_QUOTA: u32 = 30;

/// The private pair with the totals.
const USED: &[u8] = b"";

/// The limits.
#[derive(Debug)]
pub struct Quota {
    keys: Option<u64>,
    bytes: Option<u64>,
}

impl Rule for Quota {
    fn traits() -> Traits {
        Traits::IGNORES_VALUES | Traits::KEEPS_PAIRS
    }

    fn start(settings: &mut Settings) -> Result<Self, String> {
        let keys = settings.parse("keys")?;
        let size = |text: String| {
            parse_size::parse_size(&text).map_err(|_| {
                format!("bytes={text:.100}: expected a size such as 500000, 64KiB or 10MB")
            })
        };
        let bytes = settings.take("bytes").map(size).transpose()?;
        if keys.is_none() && bytes.is_none() {
            return Err(
                "a quota needs the setting `keys`, the setting `bytes`, or both".to_owned(),
            );
        }
        Ok(Self { keys, bytes })
    }

    fn check(&self, change: &Change, data: &mut Data) -> Result<(), Failure> {
        let share = |version: &Option<Version>| match version {
            Some(version) => Totals {
                keys: 1,
                bytes: change.key.len() as u64 + u64::from(version.size),
            },
            None => Totals::default(),
        };
        let (before, after) = (share(&change.before), share(&change.after));
        if before == after {
            return Ok(());
        }
        let old = Totals::read(data);
        // While the rule is starting, the totals may lack a key that is deleted. The host then discards the write.
        let new = Totals {
            keys: (old.keys + after.keys).saturating_sub(before.keys),
            bytes: (old.bytes + after.bytes).saturating_sub(before.bytes),
        };
        new.write(data);
        for (unit, limit, old, new) in [
            ("keys", self.keys, old.keys, new.keys),
            ("bytes", self.bytes, old.bytes, new.bytes),
        ] {
            if let Some(limit) = limit.filter(|limit| new > old && new > *limit) {
                let key = change.shown_key();
                return refuse(
                    OVER_QUOTA,
                    format!(
                        "{key} exceeds the quota of {limit} {unit}: {old} are in use, and it adds {}",
                        new - old
                    ),
                );
            }
        }
        Ok(())
    }
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
struct Totals {
    keys: u64,
    bytes: u64,
}

impl Totals {
    fn read(data: &Data) -> Self {
        match data.pair(USED).unwrap_or_default().as_chunks().0 {
            [keys, bytes] => Self {
                keys: u64::from_le_bytes(*keys),
                bytes: u64::from_le_bytes(*bytes),
            },
            _ => Self::default(),
        }
    }

    fn write(self, data: &mut Data) {
        data.set_pair(
            USED,
            [self.keys, self.bytes].map(u64::to_le_bytes).as_flattened(),
        );
    }
}
