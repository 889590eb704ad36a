//! Decimals in keys: a byte for the sign, the position of the point, the significant digits, and a zero byte. All but the
//! sign is inverted for a negative number.

const NEGATIVE: u8 = 1;
const ZERO: u8 = 2;
const POSITIVE: u8 = 3;

/// Keeps the position of the point within one byte.
const MAX_CHARACTERS: usize = 100;

/// Is added to the position of the point.
const BIAS: usize = 128;

/// `None` unless `text` is digits with an optional minus sign and an optional fraction.
pub(crate) fn encode(text: &str) -> Option<Vec<u8>> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if text.len() > MAX_CHARACTERS || !is_digits(whole) || !is_digits(fraction) {
        return None;
    }
    let all = [whole, fraction].concat();
    let significant = all.trim_start_matches('0');
    if significant.is_empty() {
        return Some(vec![ZERO]);
    }
    let point = (BIAS + significant.len() - fraction.len()) as u8;
    let (sign, mask) = match text.starts_with('-') {
        true => (NEGATIVE, 0xff),
        false => (POSITIVE, 0),
    };
    let digits = significant.trim_end_matches('0').bytes();
    let rest = [point].into_iter().chain(digits).chain([0]);
    Some([sign].into_iter().chain(rest.map(|it| it ^ mask)).collect())
}

/// Removes an encoded decimal from the start of `tuple`.
pub(crate) fn take(tuple: &mut &[u8]) -> Option<String> {
    let (sign, mask) = match *tuple.split_off_first()? {
        NEGATIVE => ("-", 0xff),
        ZERO => return Some("0".to_owned()),
        POSITIVE => ("", 0),
        _ => return None,
    };
    let point = usize::from(tuple.split_off_first()? ^ mask);
    let length = tuple.iter().position(|byte| *byte == mask)?;
    let digits = tuple.split_off(..=length)?[..length].iter();
    let digit = |byte: &u8| Some(char::from(byte ^ mask)).filter(char::is_ascii_digit);
    let digits: String = digits.map(digit).collect::<Option<_>>()?;
    Some(match point.checked_sub(BIAS) {
        None | Some(0) => format!("{sign}0.{}{digits}", "0".repeat(BIAS - point)),
        Some(whole) if whole >= length => format!("{sign}{digits}{}", "0".repeat(whole - length)),
        Some(whole) => format!("{sign}{}.{}", &digits[..whole], &digits[whole..]),
    })
}
