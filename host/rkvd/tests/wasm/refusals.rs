//! Modules that are refused, and what their authors are told.

use rkv_types::TrapKind;
use rkv_wasm::{Engine, Fault, MAX_MODULE_BYTES, Module, ModuleError};

use crate::kit::{WIT, guest, guest_of};

fn try_load(wasm: &[u8]) -> Result<Module, ModuleError> {
    let engine = Engine::new(None).expect("an engine");
    engine.load(wasm, MAX_MODULE_BYTES)
}

fn refusal(wasm: &[u8]) -> ModuleError {
    try_load(wasm).expect_err("the module is refused")
}

/// The refusal of a module in the text format.
fn refusal_of_text(text: &str) -> ModuleError {
    refusal(&wat::parse_str(text).expect("assembles"))
}

#[track_caller]
fn assert_says(error: &ModuleError, words: &str) {
    assert!(error.to_string().contains(words), "{error}");
}

#[test]
fn a_module_over_the_size_limit_is_refused() {
    let engine = Engine::new(None).expect("an engine");
    let (size, limit) = (11, 10);
    let error = engine.load(&vec![0; size], limit).expect_err("refused");
    assert_eq!(error, ModuleError::TooLarge { size, limit });
    assert_says(&error, "11 bytes");
}

#[test]
fn bytes_that_are_no_wasm_are_refused() {
    for bytes in [
        &b""[..],
        b"\0asm",
        b"(component)",
        b"\x7fELF\x02\x01\x01\0\0",
    ] {
        assert_eq!(refusal(bytes), ModuleError::NotWasm, "{bytes:?}");
    }
}

#[test]
fn a_core_module_is_refused_with_a_hint_to_build_a_component() {
    let error = refusal_of_text("(module)");
    assert_eq!(error, ModuleError::CoreModule);
    assert_says(&error, "wasm-tools component new");
}

/// A module could have its author, and the log, told of each of its imports by its whole name.
#[test]
fn the_error_for_900_unsupported_imports_is_truncated() {
    let imports: String = (0..900)
        .map(|n| format!(r#"(import "{}:a/i{n}" (instance))"#, "x".repeat(200)))
        .collect();
    let text = refusal_of_text(&format!("(component {imports})")).to_string();
    assert!(text.len() < 4 << 10, "{} bytes", text.len());
    assert!(text.contains("and 884 more"), "{text}");
}

#[test]
fn a_truncated_module_is_refused() {
    let whole = guest(&[]);
    let error = refusal(&whole[..whole.len() / 2]);
    assert!(matches!(error, ModuleError::Invalid(_)), "{error}");
}

#[test]
fn features_that_are_not_deterministic_are_refused() {
    for (feature, module) in [
        ("threads", "(memory 1 1 shared)"),
        (
            "relaxed SIMD",
            "(func (param v128 v128 v128) (result v128) (f32x4.relaxed_madd (local.get 0) (local.get 1) (local.get 2)))",
        ),
        ("GC", "(type (struct))"),
        ("exceptions", "(tag)"),
        ("memory64", "(memory i64 1)"),
    ] {
        let error = refusal_of_text(&format!("(component (core module {module}))"));
        assert!(
            matches!(error, ModuleError::Invalid(_)),
            "{feature}: {error}"
        );
    }
}

#[test]
fn async_exports_are_refused() {
    let error = refusal_of_text(
        r#"(component
            (core module $m (func (export "f") unreachable))
            (core instance $i (instantiate $m))
            (func (export "f") async (canon lift (core func $i "f") async)))"#,
    );
    assert!(matches!(error, ModuleError::Invalid(_)), "{error}");
    assert_says(&error, "async");
}

#[test]
fn unsupported_imports_are_listed_in_the_error() {
    let error = refusal_of_text(
        r#"(component
            (import "acme:mail/send" (instance))
            (import "wasi:clocks/wall-clock@0.2.0" (instance))
            (import "acme:store/blobs" (instance)))"#,
    );
    assert_says(&error, ": acme:mail/send, acme:store/blobs. It may import");
}

#[test]
fn a_wasi_import_with_a_wrong_signature_is_refused() {
    let error = refusal_of_text(
        r#"(component
            (import "wasi:random/random@0.2.0" (instance (export "get-random-u64" (func (result u8))))))"#,
    );
    assert!(
        matches!(&error, ModuleError::WrongWasi(reason) if reason.contains("get-random-u64")),
        "{error}"
    );
}

#[test]
fn missing_exports_are_listed() {
    let error = refusal_of_text("(component)");
    assert_says(&error, "rkv:fsm/state-machine");
    let error = refusal_of_text(
        r#"(component
            (core module $m (func (export "f")))
            (core instance $i (instantiate $m))
            (func $f (canon lift (core func $i "f")))
            (instance (export "rkv:fsm/state-machine@0.2.0") (export "apply" (func $f))))"#,
    );
    let ModuleError::MissingExports(missing) = &error else {
        panic!("{error}")
    };
    assert!(missing.iter().any(|name| name == "query"), "{error}");
    assert!(!missing.iter().any(|name| name == "apply"), "{error}");
}

#[test]
fn exports_with_wrong_types_are_refused() {
    let other = WIT.replace("code: u32", "code: s32");
    assert_ne!(WIT, other);
    let error = refusal(&guest_of(&other, "0.2.0", &[]));
    assert!(matches!(error, ModuleError::WrongTypes(_)), "{error}");
    assert_says(&error, "expected `u32` found `s32`");
}

#[test]
fn a_point_release_of_the_interface_is_accepted_and_another_release_refused() {
    try_load(&guest_of(WIT, "0.2.9", &[])).expect("a good module");
    let error = refusal(&guest_of(WIT, "0.3.0", &[]));
    assert!(matches!(error, ModuleError::WrongTypes(_)), "{error}");
    assert_says(&error, "rkv:fsm@0.2.0");
}

#[test]
fn a_module_of_too_many_memories_is_refused() {
    let instances = "(core instance (instantiate $m))".repeat(17);
    let module = "(core module $m (memory 1))";
    let error = refusal_of_text(&format!("(component {module} {instances})"));
    let (memories, tables) = (17, 0);
    assert_eq!(error, ModuleError::TooManyResources { memories, tables });
}

#[test]
fn a_module_with_too_large_a_table_is_refused() {
    let text =
        "(component (core module $m (table 100001 funcref)) (core instance (instantiate $m)))";
    assert_eq!(refusal_of_text(text), ModuleError::TableTooLarge(100_001));
}

#[test]
fn a_module_that_fails_to_describe_itself_is_refused() {
    for (body, kind) in [
        ("unreachable", TrapKind::Unreachable),
        ("(loop $l (br $l))", TrapKind::OutOfFuel),
    ] {
        let error = refusal(&guest(&[("describe", body)]));
        assert_eq!(error, ModuleError::Describe(Fault::Trap(kind)));
    }
}

#[test]
fn a_module_with_an_invalid_description_is_refused() {
    for (what, offset, value) in [
        ("no name", 4, 0),
        ("a long name", 4, 65),
        ("control characters", 0, 0),
        ("many schemas", 24, 65),
        ("an empty protocol", 32, 1),
    ] {
        let body = format!("(i32.store offset={offset} (local.get $area) (i32.const {value}))");
        let error = refusal(&guest(&[("describe", &body)]));
        assert!(
            matches!(error, ModuleError::BadDescription(_)),
            "{what}: {error}"
        );
    }
}

#[test]
fn a_valid_module_loads_and_reports_its_size_and_name() {
    let wasm = guest(&[]);
    let module = try_load(&wasm).expect("a good module");
    assert_eq!(module.size(), wasm.len());
    assert_eq!(module.description().name, "probe");
}
