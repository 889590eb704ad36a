//! A component made of several components, as tools for JavaScript build them.

use std::fs;

use wasm_compose::composer::ComponentComposer;
use wasm_compose::config::{Config, Dependency};

use crate::kit::{self, LIMITS, entries, load, on_guest_stack};

/// Takes the place of the host's log. The text that it gets is copied from one memory to another.
const LOGGER: &str = r#"
(component
  (core module $m
    (memory (export "memory") 1)
    (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024)
    (func (export "write") (param i32 i32 i32)))
  (core instance $i (instantiate $m))
  (func $write (param "level" u32) (param "message" string)
    (canon lift (core func $i "write") (memory $i "memory") (realloc (func $i "realloc"))))
  (instance $log (export "write" (func $write)))
  (export "rkv:fsm/log@0.2.0" (instance $log)))
"#;

#[test]
fn a_module_composed_of_several_components_loads_and_applies_a_command() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name);
    fs::write(path("machine.wasm"), kit::faulty()).expect("writes");
    let logger = wat::parse_str(LOGGER).expect("assembles");
    fs::write(path("logger.wasm"), logger).expect("writes");
    let mut config = Config {
        dir: folder.path().to_owned(),
        ..Config::default()
    };
    let dependency = Dependency {
        path: path("logger.wasm"),
    };
    let log = "rkv:fsm/log@0.2.0".to_owned();
    config.dependencies.insert(log, dependency);
    let composed = ComponentComposer::new(&path("machine.wasm"), &config).compose();
    let composed = composed.expect("the components fit together");

    let module = load(&composed);
    let applied = on_guest_stack(|| module.instantiate(&LIMITS)?.apply(&entries(&[b"add"])));
    let outcomes = applied.expect("applies");
    assert!(outcomes[0].response.is_ok(), "{outcomes:?}");
}
