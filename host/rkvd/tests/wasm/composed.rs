//! A component made of several components, as tools for JavaScript build them.

use std::fs;

use rkv_wasm::{Engine, MAX_MODULE_BYTES, with_guest_stack};
use wasm_compose::composer::ComponentComposer;
use wasm_compose::config::{Config, Dependency};

use crate::guests;
use crate::kit::{LIMITS, entries};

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
fn a_component_of_several_components_runs() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name);
    fs::write(path("machine.wasm"), guests::faulty()).expect("writes");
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

    let engine = Engine::new(None).expect("an engine");
    let module = engine.load(&composed, MAX_MODULE_BYTES);
    let module = module.expect("the module is accepted");
    let applied = with_guest_stack(|| {
        let mut instance = module.instantiate(&LIMITS)?;
        instance.apply(&entries(&[b"add"]))
    });
    let outcomes = applied.expect("a thread").expect("applies");
    assert!(outcomes[0].response.is_ok(), "{outcomes:?}");
}
