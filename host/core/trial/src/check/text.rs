//! Converts commands from and to text. Bytes that are not text are written as `hex:` and digits.

use std::fmt;

/// Prefix of hexadecimal digits.
const HEX: &str = "hex:";
/// How much of a command is shown: characters of text, or else bytes.
const SHOWN_CHARS: usize = 80;
const SHOWN_BYTES: usize = 32;

/// The number of a line with invalid hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {0} begins with `{HEX}`, and what follows is not pairs of hexadecimal digits")]
pub struct BadLine(pub usize);

/// Parses a file with one command per line. Ignores empty lines: `hex:` is the empty command.
///
/// # Errors
/// If a line has invalid digits.
pub fn parse_lines(file: &[u8]) -> Result<Vec<Vec<u8>>, BadLine> {
    let mut commands = Vec::new();
    for (number, line) in file.split(|&byte| byte == b'\n').enumerate() {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match line.strip_prefix(HEX.as_bytes()) {
            Some(digits) => {
                commands.push(hex::decode(digits.trim_ascii()).map_err(|_| BadLine(number + 1))?);
            }
            None if line.is_empty() => {}
            None => commands.push(line.to_vec()),
        }
    }
    Ok(commands)
}

/// Formats bytes on one line as [`parse_lines`] reads them, but shortens long ones.
pub(super) struct Shown<'a>(pub(super) &'a [u8]);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(bytes) = self;
        let text = str::from_utf8(bytes).ok().filter(|text| {
            !text.is_empty() && !text.starts_with(HEX) && !text.contains(char::is_control)
        });
        let cut = match text {
            Some(text) => {
                let end = text.char_indices().nth(SHOWN_CHARS).map(|(at, _)| at);
                f.write_str(&text[..end.unwrap_or(text.len())])?;
                end.is_some()
            }
            None => {
                f.write_str(HEX)?;
                let shown = &bytes[..bytes.len().min(SHOWN_BYTES)];
                f.write_str(&hex::encode(shown))?;
                shown.len() < bytes.len()
            }
        };
        if cut {
            write!(f, "... ({} bytes)", bytes.len())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes: &[u8]) -> String {
        Shown(bytes).to_string()
    }

    #[test]
    fn command_lines_are_parsed_as_text_or_as_hex() {
        let file = b"{\"open\":1}\r\n\nhex:00fF \nhex:\n  two words\n\xff";
        let commands: [&[u8]; 5] = [b"{\"open\":1}", b"\0\xff", b"", b"  two words", b"\xff"];
        assert_eq!(parse_lines(file), Ok(commands.map(<[u8]>::to_vec).to_vec()));
        assert_eq!(parse_lines(b""), Ok(Vec::new()));
    }

    #[test]
    fn invalid_hex_is_reported_with_its_line_number() {
        for line in ["hex:0", "hex:0g", "hex:0x00"] {
            let file = format!("add\n\n{line}\n");
            assert_eq!(parse_lines(file.as_bytes()), Err(BadLine(3)), "{line}");
        }
    }

    #[test]
    fn short_commands_round_trip_through_display_and_parsing() {
        for bytes in [&b"add 1"[..], b"", b"hex:00", b"\x00\xff", b"two\nlines"] {
            assert_eq!(
                parse_lines(shown(bytes).as_bytes()),
                Ok(vec![bytes.to_vec()])
            );
        }
    }

    #[test]
    fn long_commands_are_shortened_and_show_their_size() {
        let text = shown("é".repeat(1000).as_bytes());
        assert_eq!(text, format!("{}... (2000 bytes)", "é".repeat(80)));
        let digits = shown(&[0; 33]);
        assert_eq!(digits, format!("hex:{}... (33 bytes)", "00".repeat(32)));
    }
}
