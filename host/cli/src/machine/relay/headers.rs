//! Reads `--header-file`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, ensure};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::common::input::decoded;

const MAX_BYTES: usize = 64 << 10;

/// The headers that differ from one message to the next.
const RESERVED: [&str; 8] = [
    "content-length",
    "transfer-encoding",
    "idempotency-key",
    "rkv-attempt",
    "rkv-key",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

pub(super) fn read(path: &Path) -> anyhow::Result<HeaderMap> {
    let text = File::open(path)
        .and_then(|file| io::read_to_string(decoded(file).take(MAX_BYTES as u64 + 1)))
        .with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text).with_context(|| format!("cannot use {} as --header-file", path.display()))
}

/// An error never quotes a line, which may contain a secret.
fn parse(text: &str) -> anyhow::Result<HeaderMap> {
    ensure!(
        text.len() <= MAX_BYTES,
        "it has more than {MAX_BYTES} bytes"
    );
    let mut headers = HeaderMap::new();
    for (index, line) in text.lines().enumerate() {
        let (number, line) = (index + 1, line.trim());
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) =
            header(line).with_context(|| format!("line {number} is not `Name: value`"))?;
        ensure!(
            !RESERVED.contains(&name.as_str()),
            "the relay sets {name} itself: remove line {number}"
        );
        headers.try_append(name, value)?;
    }
    ensure!(!headers.is_empty(), "it has no line `Name: value`");
    Ok(headers)
}

fn header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    let mut value = HeaderValue::from_str(value.trim()).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_parsed_one_per_line_and_errors_do_not_quote_secrets() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}# Mail\r\nAuthorization: Bearer a:b\r\n\r\nX-A:1\nx-a: 2";
        std::fs::write(&file, text).unwrap();
        let headers = read(file.path()).unwrap();
        assert_eq!(headers["authorization"], "Bearer a:b");
        assert_eq!(headers.get_all("x-a").iter().count(), 2);
        for (text, expected) in [
            ("A: 1\nBearer secret", "line 2 is not `Name: value`"),
            ("Bearer secret: 1", "line 1 is not `Name: value`"),
            (
                "Idempotency-Key: 1",
                "the relay sets idempotency-key itself: remove line 1",
            ),
            ("\n", "it has no line `Name: value`"),
        ] {
            assert_eq!(format!("{:#}", parse(text).unwrap_err()), expected);
        }
    }
}
