//! Classifies the imports of a module by what they need of WASI.

/// How much of WASI a module imports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    #[default]
    Nothing,
    /// Only functions whose results are the same in every call.
    Constants,
    /// A clock or random bytes.
    Inputs,
}

impl Need {
    /// Classifies an import by its name. `None` if the import is not an interface of WASI 0.2.
    pub(crate) fn of(import: &str) -> Option<Self> {
        Some(match interface_of(import)? {
            "clocks/wall-clock" | "clocks/monotonic-clock" => Self::Inputs,
            "random/random" | "random/insecure" => Self::Inputs,
            _ => Self::Constants,
        })
    }
}

/// `io/streams` for `wasi:io/streams@0.2.3`. Proposals such as `wasi:keyvalue` have other versions, and only get errors.
pub(super) fn interface_of(import: &str) -> Option<&str> {
    let name = import.strip_prefix("wasi:")?;
    Some(match name.split_once('@') {
        Some((interface, version)) if version.starts_with("0.2.") => interface,
        _ => name,
    })
}
