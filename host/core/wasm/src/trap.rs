//! Classifies errors of wasmtime.

use wasmtime::Trap;

use rkv_types::TrapKind;

/// Why a call into a module failed. The instance cannot be used afterwards.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The module trapped, as on every node. Can be the result of a command.
    #[error("{0}")]
    Trap(TrapKind),
    /// The module trapped after it was refused memory, or has too many open handles. This can
    /// differ between nodes, so it is never the result of a command. The caller must rebuild the
    /// instance from a snapshot, which needs less memory, and stop the node if that does not help.
    #[error(
        "the module ran out of memory: raise the memory limit of its activation, or delete data"
    )]
    Memory,
    /// An error of this node. The node must stop before it applies more, because other nodes may
    /// have succeeded.
    #[error("this node cannot run the module: {0}")]
    Node(String),
    /// The instance has ended with an earlier fault.
    #[error("the module's instance has ended with an earlier fault, and cannot run further calls")]
    Poisoned,
}

/// The error with which a function of the host traps. Only the kind becomes part of the replicated state.
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
pub(super) struct Denied(pub(super) TrapKind, pub(super) String);

/// The maximum length of the text and backtrace in the log.
const DETAIL_BYTES: usize = 4 << 10;

impl Fault {
    /// Classifies `error`, and logs its text. The text contains symbols and offsets that can differ
    /// between nodes, so it must not get into the replicated state.
    pub(super) fn classify(error: &wasmtime::Error, memory_refused: bool) -> Self {
        let fault = match kind(error) {
            Some(_) if memory_refused => Self::Memory,
            Some(kind) => Self::Trap(kind),
            None if error.root_cause().to_string().starts_with(NO_HANDLES) => Self::Memory,
            None => Self::Node(shorten(&error.root_cause().to_string(), DETAIL_BYTES).to_owned()),
        };
        let detail = format!("{error:?}");
        tracing::warn!(%fault, detail = shorten(&detail, DETAIL_BYTES), "the module trapped");
        fault
    }
}

/// The kind of a deterministic trap, or `None` for everything that may depend on the node. Unknown
/// errors count as the latter: stopping one node is better than letting two of them differ.
fn kind(error: &wasmtime::Error) -> Option<TrapKind> {
    if let Some(trap) = error.downcast_ref::<Trap>() {
        return trap_kind(*trap);
    }
    if let Some(Denied(kind, _)) = error.downcast_ref() {
        return Some(*kind);
    }
    if error.is::<std::str::Utf8Error>() || error.is::<std::char::DecodeUtf16Error>() {
        return Some(TrapKind::Interface);
    }
    let text = error.root_cause().to_string();
    if text.starts_with(TOO_LARGE) {
        return Some(TrapKind::AnswerTooLarge);
    }
    INTERFACE_ERRORS
        .iter()
        .any(|known| text.starts_with(known))
        .then_some(TrapKind::Interface)
}

fn trap_kind(trap: Trap) -> Option<TrapKind> {
    Some(match trap {
        Trap::UnreachableCodeReached => TrapKind::Unreachable,
        // The native stack has the same limit everywhere, but frame sizes differ between processors
        // and between compilers. So different nodes could disagree about a recursion that ends just
        // at the limit. They detect that when they compare their digests.
        Trap::MemoryOutOfBounds | Trap::StackOverflow => TrapKind::MemoryOutOfBounds,
        Trap::TableOutOfBounds
        | Trap::IndirectCallToNull
        | Trap::BadSignature
        | Trap::NullReference => TrapKind::Table,
        Trap::IntegerOverflow | Trap::IntegerDivisionByZero | Trap::BadConversionToInteger => {
            TrapKind::Arithmetic
        }
        Trap::OutOfFuel => TrapKind::OutOfFuel,
        Trap::InvalidChar
        | Trap::StringOutOfBounds
        | Trap::ListOutOfBounds
        | Trap::InvalidDiscriminant
        | Trap::UnalignedPointer
        | Trap::CannotLeaveComponent => TrapKind::Interface,
        // Interrupt depends on time. The others belong to disabled features, or are bugs of the host.
        _ => return None,
    })
}

/// The beginnings of the messages for guests that violate the canonical ABI. wasmtime has no types
/// for these errors. If a release changes a text, the tests in `rkvd/tests/wasm` fail.
const INTERFACE_ERRORS: [&str; 18] = [
    "return pointer not aligned",
    "pointer not aligned",
    "pointer out of bounds",
    "string pointer not aligned",
    "string pointer/length out of bounds",
    "list pointer/length out of bounds",
    "list pointer is not aligned",
    "invalid option discriminant",
    "invalid expected discriminant",
    "realloc return: result not aligned",
    "realloc return: beyond end of memory",
    "unknown handle index",
    "handle index",
    "index is not a resource",
    "cannot lift own resource from a borrow",
    "cannot remove owned resource while borrowed",
    "discriminant ",
    "borrow handles still remain",
];

/// The beginning of the message when a result exceeds `MAX_RESPONSE_BYTES`.
const TOO_LARGE: &str = "too much data is being copied between the host and the guest";

/// The beginning of the message when the guest has no handles left. That depends on how many it has
/// leaked since it was started.
const NO_HANDLES: &str = "cannot allocate another handle";

/// The longest prefix of `text` of at most `limit` bytes that ends between characters.
pub(super) fn shorten(text: &str, limit: usize) -> &str {
    &text[..text.floor_char_boundary(limit)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(error: impl Into<wasmtime::Error>) -> Fault {
        Fault::classify(&error.into(), false)
    }

    #[test]
    fn each_deterministic_wasmtime_trap_maps_to_its_trap_kind() {
        for (trap, kind) in [
            (Trap::UnreachableCodeReached, TrapKind::Unreachable),
            (Trap::MemoryOutOfBounds, TrapKind::MemoryOutOfBounds),
            (Trap::StackOverflow, TrapKind::MemoryOutOfBounds),
            (Trap::BadSignature, TrapKind::Table),
            (Trap::IntegerDivisionByZero, TrapKind::Arithmetic),
            (Trap::OutOfFuel, TrapKind::OutOfFuel),
            (Trap::ListOutOfBounds, TrapKind::Interface),
        ] {
            assert_eq!(classify(trap), Fault::Trap(kind));
        }
    }

    #[test]
    fn nondeterministic_traps_are_classified_as_node_faults() {
        for trap in [Trap::Interrupt, Trap::CannotEnterComponent] {
            assert!(matches!(classify(trap), Fault::Node(_)), "{trap}");
        }
    }

    #[test]
    fn unknown_errors_are_classified_as_node_faults() {
        assert_eq!(
            classify(wasmtime::Error::msg("mmap failed")),
            Fault::Node("mmap failed".to_owned())
        );
        assert!(matches!(
            classify(std::io::Error::other("disk")),
            Fault::Node(_)
        ));
    }

    #[test]
    fn a_trap_after_a_refused_allocation_is_a_memory_fault() {
        let error = wasmtime::Error::from(Trap::UnreachableCodeReached);
        assert_eq!(Fault::classify(&error, true), Fault::Memory);
        let error = wasmtime::Error::from(Trap::Interrupt);
        assert!(matches!(Fault::classify(&error, true), Fault::Node(_)));
    }

    #[test]
    fn text_is_truncated_at_a_character_boundary() {
        assert_eq!(shorten("aé", 2), "a");
        assert_eq!(shorten("aé", 3), "aé");
        assert_eq!(shorten("", 3), "");
    }
}
