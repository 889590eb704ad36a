//! The cluster advises parameters of its API. People at the command line need flags.

use rkv_client::Error;

/// Parameters with one value.
const SWITCHES: [(&str, &str); 5] = [
    ("&force=true", " --force"),
    ("force=true", "--force"),
    ("state=reset", "--reset"),
    ("state=previous", "--previous"),
    ("from=snapshot", "--from-snapshot"),
];

/// Parameters with a number, which a text may leave out.
const NUMBERS: [(&str, &str); 5] = [
    ("quota_mb=", "--quota-mb"),
    ("quota_mb", "--quota-mb"),
    ("memory_mb=", "--memory-mb"),
    ("memory_mb", "--memory-mb"),
    ("fuel=", "--fuel"),
];

/// A text of the cluster, with flags in place of parameters.
pub(crate) fn with_flags(text: &str) -> String {
    let mut text = text.to_owned();
    for (parameter, flag) in SWITCHES {
        text = text.replace(parameter, flag);
    }
    for (parameter, flag) in NUMBERS {
        while let Some((before, after)) = text.split_once(parameter) {
            let has_number = after.starts_with(|next: char| next.is_ascii_alphanumeric());
            let blank = if has_number { " " } else { "" };
            text = format!("{before}{flag}{blank}{after}");
        }
    }
    text.replace("&--", " --")
}

/// The same error with another text, if it is a refusal.
pub(crate) fn reworded(mut error: Error, reword: impl FnOnce(&str) -> String) -> Error {
    if let Error::Refused { problem, .. } = &mut error {
        problem.detail = reword(&problem.detail);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::with_flags;

    #[test]
    fn parameters_become_flags() {
        for (text, expected) in [
            ("state=reset&force=true starts", "--reset --force starts"),
            (
                "lower memory_mb, or force=true",
                "lower --memory-mb, or --force",
            ),
            (
                "from=snapshot&memory_mb=64",
                "--from-snapshot --memory-mb 64",
            ),
            ("out of fuel: raise fuel=.", "out of fuel: raise --fuel."),
        ] {
            assert_eq!(with_flags(text), expected);
        }
    }
}
