//! The keys of an epoch, and the values of registers.

use bytes::Bytes;

use crate::checker::Value;

/// Every 16th value is long, so that some appends and snapshots need several frames.
const LONG_EVERY: u64 = 16;
const LONG_BYTES: usize = 8 << 10;

/// The prefix of all keys of an epoch.
pub(crate) fn prefix(epoch: u64) -> String {
    format!("{epoch}-")
}

pub(crate) fn register(epoch: u64, register: u32) -> String {
    format!("{epoch}-register-{register}")
}

pub(crate) fn bucket(epoch: u64, bucket: u32) -> String {
    format!("{epoch}-bucket-{bucket}-")
}

pub(crate) fn member(epoch: u64, bucket: u32, member: u32) -> String {
    format!("{}{member}", self::bucket(epoch, bucket))
}

pub(crate) fn counter(epoch: u64, counter: u32) -> String {
    format!("{epoch}-counter-{counter}")
}

/// The key prefix of all accounts.
pub(crate) fn accounts(epoch: u64) -> String {
    format!("{epoch}-account-")
}

pub(crate) fn account(epoch: u64, account: u32) -> String {
    format!("{}{account}", accounts(epoch))
}

/// The key of the `number`th lease of a holder.
pub(crate) fn lease(epoch: u64, holder: u32, number: u32) -> String {
    format!("{epoch}-lease-{holder}-{number}")
}

/// The key that is written after all others.
pub(crate) fn end(epoch: u64) -> String {
    format!("{epoch}-end")
}

/// Encodes the value of a register: its number, and padding for long ones.
pub(crate) fn text(value: Value) -> Bytes {
    let mut text = format!("{value}:").into_bytes();
    if value.is_multiple_of(LONG_EVERY) {
        text.resize(LONG_BYTES, b'x');
    }
    text.into()
}

/// Decodes the value of a register. `None` if a byte is wrong.
pub(crate) fn number(encoded: &[u8]) -> Option<Value> {
    let digits = encoded.split(|&byte| byte == b':').next()?;
    let value = std::str::from_utf8(digits).ok()?.parse().ok()?;
    (text(value) == encoded).then_some(value)
}

/// A value without the padding, for comparisons and messages.
pub(crate) fn short(value: &str) -> String {
    value.split(':').next().unwrap_or_default().to_owned()
}
