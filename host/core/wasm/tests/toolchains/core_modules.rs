//! Core modules become components.

use rkv_guest_build::wrap;
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

const PRINT: &str =
    r#"(import "wasi_snapshot_preview1" "fd_write" (func (param i32 i32 i32 i32) (result i32)))"#;

/// The exports of the world `stored`, as a person would write them.
const STORED: &str = r#"
    (memory (export "memory") 1)
    (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) unreachable)
    (func (export "rkv:stored/machine@0.1.0#describe") (result i32) unreachable)
    (func (export "rkv:stored/machine@0.1.0#adopt") (param i32) (result i32) unreachable)
    (func (export "rkv:stored/machine@0.1.0#apply")
        (param i64 i64 i64 i64 i64 i64 i32 i32 i32 i32 i32) (result i32) unreachable)
    (func (export "rkv:stored/machine@0.1.0#wake")
        (param i64 i64 i64 i64 i64 i64 i32 i32 i32 i32) (result i32) unreachable)
    (func (export "rkv:stored/machine@0.1.0#query")
        (param i64 i64 i64 i64 i64 i64 i32 i32 i32 i32 i32) (result i32) unreachable)"#;

fn module(imports: &str, rest: &str) -> Vec<u8> {
    wat::parse_str(format!("(module {imports} {rest})")).expect("a module")
}

fn with_world(mut module: Vec<u8>) -> Vec<u8> {
    let mut resolve = Resolve::default();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../wit/stored");
    let (package, _) = resolve.push_path(folder).expect("the package");
    let world = resolve
        .select_world(&[package], Some("stored"))
        .expect("the world");
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8).expect("embeds");
    module
}

/// The names of a component's imports and exports.
fn interfaces(component: &[u8]) -> Vec<String> {
    let wit_component::DecodedWasm::Component(resolve, world) =
        wit_component::decode(component).expect("decodes")
    else {
        panic!("no component");
    };
    let world = &resolve.worlds[world];
    let keys = world.imports.keys().chain(world.exports.keys());
    keys.map(|key| resolve.name_world_key(key)).collect()
}

/// The id of a module is the hash of these bytes.
#[test]
fn wrapping_a_module_without_wasi_gives_the_same_bytes_as_the_standard_encoder() {
    for module in [with_world(module("", STORED)), module("", "")] {
        let encoder = ComponentEncoder::default().validate(true).module(&module);
        assert_eq!(wrap(&module).unwrap(), encoder.unwrap().encode().unwrap());
    }
}

#[test]
fn a_wrapped_wasip1_module_imports_wasi_0_2_with_or_without_embedded_wit_metadata() {
    for module in [module(PRINT, STORED), with_world(module(PRINT, STORED))] {
        let names = interfaces(&wrap(&module).expect("a component"));
        let has = |start| names.iter().any(|name| name.starts_with(start));
        assert!(has("wasi:cli/stdout@0.2."), "{names:?}");
        assert!(has("rkv:stored/machine@0.1.0"), "{names:?}");
    }
}

#[test]
fn an_unsupported_module_is_refused_with_the_cause_and_a_remedy() {
    let browser = r#"(import "gojs" "runtime.wasmExit" (func (param i32)))"#;
    let program = format!(r#"{STORED} (func (export "_start"))"#);
    for (module, cause, way_out) in [
        (module(PRINT, &program), "`main`", "-buildmode=c-shared"),
        (module(browser, STORED), "`gojs`", "GOOS=wasip1"),
        (
            module("", &STORED.replace("#wake", "#woke")),
            "wake",
            "rkv module wit",
        ),
        (
            module("", &STORED.replace("(param i32)", "")),
            "adopt",
            "rkv module wit",
        ),
    ] {
        let error = wrap(&module).expect_err(cause);
        assert!(error.contains(cause) && error.contains(way_out), "{error}");
    }
}
