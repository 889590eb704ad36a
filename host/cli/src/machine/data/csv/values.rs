//! Converts a cell to JSON, from the notations of databases, data frames and spreadsheets.

use rkv_client::tables::Column;
use rkv_tuple::{Kind, text, time};
use serde_json::Value;
use serde_json::value::RawValue;

use super::signs::Sign;
use super::split::Cell;
use super::{is_quoted_in_json, needs_apostrophe};
use crate::common::input::REQUEST;

/// Null as MySQL, SQL shells and R write it, always without quotes.
pub(super) const NULLS: [&str; 3] = ["\\N", "NULL", "NA"];

/// No integer or decimal has this many digits.
const MAX_EXPONENT: u32 = 100;

/// A float holds every whole number of this many digits.
const FLOAT_DIGITS: usize = 15;

const DECIMAL_DIGITS: usize = 28;

/// The JSON for a cell. `None` leaves the field out, so that it gets its default. `quotes_all` is true if the writer of the
/// file may put quotes around null.
pub(super) fn json_of(
    cell: &Cell,
    column: &Column,
    is_first: bool,
    quotes_all: bool,
    signs: &mut Vec<Sign>,
) -> Result<Option<String>, String> {
    let kind = &*column.r#type;
    let plain = if kind == "string" {
        cell.text.as_str()
    } else {
        cell.text.trim()
    };
    if plain.len() as u64 > REQUEST.bytes {
        return Err(format!(
            "the cell has more than {} MiB, the highest --max-body-bytes of a node",
            REQUEST.bytes >> 20
        ));
    }
    if plain.is_empty() {
        return empty(cell.is_quoted, column, quotes_all, signs);
    }
    if !cell.is_quoted && plain == "\\N" {
        signs.push(Sign::MayEscape);
        signs.extend((!column.nullable).then_some(Sign::NullAsText));
    }
    if !cell.is_quoted && column.nullable && NULLS.contains(&plain) {
        // PostgreSQL writes the same words as text.
        if kind != "string" && (kind, plain) != ("base64", "NULL") {
            return Ok(Some("null".to_owned()));
        }
        signs.push(Sign::NullAsText);
    }
    signs.extend(
        (kind == "string" && !cell.is_quoted && is_shortened(plain)).then_some(Sign::ShortenedText),
    );
    let wrong = |expected: &str| format!("expected {expected}, not `{plain:.100}`");
    Ok(Some(match kind {
        _ if is_quoted_in_json(column) => {
            let unescaped = plain
                .strip_prefix('\'')
                .filter(|rest| needs_apostrophe(rest, column, is_first));
            signs.extend((unescaped.is_some() && kind == "string").then_some(Sign::Apostrophe));
            Value::from(string(unescaped.unwrap_or(plain), kind, signs)).to_string()
        }
        "integer" | "steady" => {
            integer(plain, signs).ok_or_else(|| wrong("a whole number without separators"))?
        }
        "boolean" => match plain.to_lowercase().as_str() {
            "true" | "t" | "yes" | "y" | "1" | "1.0" => "true".to_owned(),
            "false" | "f" | "no" | "n" | "0" | "0.0" => "false".to_owned(),
            _ => return Err(wrong("true or false")),
        },
        "number" => {
            let number = plain.parse().ok().and_then(serde_json::Number::from_f64);
            number
                .ok_or_else(|| wrong("a finite number with a point and without separators"))?
                .to_string()
        }
        _ => serde_json::from_str::<&RawValue>(plain)
            .map_err(|_| wrong("JSON, such as to_json() makes of an SQL array"))?
            .get()
            .replace(['\r', '\n'], " "),
    }))
}

/// Whether a text looks as a spreadsheet or pandas saves a long number, such as that of a card: `4.11111E+15`.
pub(super) fn is_shortened(text: &str) -> bool {
    let has_digits =
        |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let parts = text.split_once("E+").or_else(|| text.split_once("e+"));
    parts.is_some_and(|(mantissa, exponent)| {
        mantissa.split(['.', ',']).all(has_digits) && has_digits(exponent)
    })
}

fn empty(
    is_quoted: bool,
    column: &Column,
    quotes_all: bool,
    signs: &mut Vec<Sign>,
) -> Result<Option<String>, String> {
    if !["string", "base64"].contains(&&*column.r#type) {
        signs.extend(is_quoted.then_some(Sign::QuotedNull));
        return match (column.nullable, column.required) {
            (true, _) => Ok(Some("null".to_owned())),
            (false, false) => Ok(None),
            (false, true) => Err("the cell is empty".to_owned()),
        };
    }
    let (json, sign) = match (column.nullable, is_quoted) {
        (true, true) if quotes_all => ("null", Sign::AllQuoted),
        (true, true) => ("\"\"", Sign::QuotedEmpty),
        (true, false) => ("null", Sign::BareNull),
        (false, true) => ("\"\"", Sign::QuotedText),
        (false, false) => ("\"\"", Sign::BareEmpty),
    };
    signs.push(sign);
    Ok(Some(json.to_owned()))
}

/// A value that is a string in JSON. An unknown notation stays as it is, for the service to judge.
fn string(plain: &str, kind: &str, signs: &mut Vec<Sign>) -> String {
    let converted = match kind {
        "date-time" => timestamp(plain, signs),
        "decimal" => without_exponent(plain).inspect(|number| {
            let digits = number.trim_start_matches(['-', '0']).trim_end_matches('0');
            let is_long = digits.bytes().filter(u8::is_ascii_digit).count() > DECIMAL_DIGITS;
            signs.extend(is_long.then_some(Sign::LongDecimal));
        }),
        "base64" => bytes(plain, signs),
        "uuid" if plain.len() == 32 && is_hexadecimal(plain) => {
            u128::from_str_radix(plain, 16).ok().map(text::format_uuid)
        }
        _ => {
            let has_escape = ["\\\\", "\\n", "\\t"]
                .iter()
                .any(|escape| plain.contains(*escape));
            signs.extend(has_escape.then_some(Sign::Backslash));
            None
        }
    };
    converted.unwrap_or_else(|| plain.to_owned())
}

/// Moves the point by the exponent. Works on the digits, because a float would round them.
fn without_exponent(plain: &str) -> Option<String> {
    let sign = if plain.starts_with('-') { "-" } else { "" };
    let unsigned = plain.strip_prefix(['-', '+']).unwrap_or(plain);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent = exponent
        .parse::<i32>()
        .ok()
        .filter(|exponent| exponent.unsigned_abs() <= MAX_EXPONENT)?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let point = whole.len() as i64 + i64::from(exponent);
    let distance = point.unsigned_abs() as usize;
    Some(if point <= 0 {
        format!("{sign}0.{}{digits}", "0".repeat(distance))
    } else if distance >= digits.len() {
        format!("{sign}{digits}{}", "0".repeat(distance - digits.len()))
    } else {
        format!("{sign}{}.{}", &digits[..distance], &digits[distance..])
    })
}

/// pandas writes the integers of a column with nulls as floats, and a spreadsheet shortens large integers.
fn integer(plain: &str, signs: &mut Vec<Sign>) -> Option<String> {
    if let Some(exact) = Kind::Integer.parse(plain) {
        return Some(exact.to_json());
    }
    let number = without_exponent(plain)?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number.as_str(), ""));
    // In many countries, 1.000 is a thousand.
    if fraction.len() == 3 || fraction.bytes().any(|byte| byte != b'0') {
        return None;
    }
    let is_long = whole.trim_start_matches('-').len() > FLOAT_DIGITS;
    signs.extend((is_long || plain.contains(['e', 'E'])).then_some(Sign::RoundedInteger));
    Some(Kind::Integer.parse(whole)?.to_json())
}

/// Completes a time to the form of RFC 3339.
fn timestamp(plain: &str, signs: &mut Vec<Sign>) -> Option<String> {
    let (date, rest) = plain.split_once(['T', 't', ' '])?;
    let end = rest.find(|char| !matches!(char, '0'..='9' | ':' | '.'));
    let (clock, zone) = rest.split_at(end.unwrap_or(rest.len()));
    let seconds = if clock.matches(':').count() == 1 {
        ":00"
    } else {
        ""
    };
    let zero = if clock.find(':') == Some(1) { "0" } else { "" };
    let offset = match zone.trim_start() {
        "" | "Z" | "z" | "UTC" | "GMT" => "Z".to_owned(),
        hours if hours.len() == 3 => format!("{hours}:00"),
        both if both.len() == 5 => format!("{}:{}", both.get(..3)?, both.get(3..)?),
        other => other.to_owned(),
    };
    let complete = format!("{date}T{zero}{clock}{seconds}{offset}");
    time::parse(&complete)?;
    let fraction = clock.split_once('.').unwrap_or_default().1;
    signs.extend((fraction.trim_end_matches('0').len() > 3).then_some(Sign::BelowMillisecond));
    signs.extend(zone.is_empty().then_some(Sign::NoOffset));
    Some(complete)
}

fn is_hexadecimal(digits: &str) -> bool {
    digits.len().is_multiple_of(2) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// PostgreSQL writes `\x00ff`. Its `encode` and MySQL's `TO_BASE64` break base64 into lines.
fn bytes(plain: &str, signs: &mut Vec<Sign>) -> Option<String> {
    let Some(digits) = plain.strip_prefix("\\x") else {
        let (digits, sign) = match plain.strip_prefix("0x") {
            Some(digits) => (digits, Sign::MarkedHexadecimal),
            None => (plain, Sign::Hexadecimal),
        };
        signs.extend((!digits.is_empty() && is_hexadecimal(digits)).then_some(sign));
        return Some(plain.replace(['\r', '\n'], ""));
    };
    Some(text::to_base64(&hex::decode(digits).ok()?))
}
