//! wit-bindgen, wasm-tools, jco and componentize-py all read `wit/` with this parser.

use std::path::{Path, PathBuf};
use std::{env, fs};

use wit_parser::Resolve;

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../..")
        .join(name)
}

#[test]
fn each_world_resolves_from_its_own_folder_with_or_without_preloaded_dependencies() {
    for (folders, world) in [
        (&["wit"][..], "fsm"),
        (&["wit/stored"], "stored"),
        (&["wit/stored"], "portable"),
        (&["wit", "wit/stored"], "stored"),
        (&["wit/fsm.wit", "wit/stored/stored.wit"], "stored"),
    ] {
        let mut resolve = Resolve::default();
        let mut last = None;
        for folder in folders {
            last = Some(resolve.push_path(path(folder)).expect(folder).0);
        }
        resolve
            .select_world(last.as_slice(), Some(world))
            .expect(world);
    }
}

#[test]
fn the_binary_copy_of_the_fsm_package_matches_its_wit_source() {
    let mut resolve = Resolve::default();
    let package = resolve.push_file(path("wit/fsm.wit")).expect("the package");
    let copy = path("wit/stored/deps/fsm.wasm");
    if env::var_os("RKV_UPDATE_DOCS").is_some() {
        let encoded = wit_component::encode(&resolve, package).expect("encodes");
        fs::write(&copy, encoded).expect("writes");
    }
    // Compares texts, because the bytes name the version of the encoder.
    let text = |bytes: &[u8]| {
        let decoded = wit_component::decode(bytes).expect("a package");
        let mut printer = wit_component::WitPrinter::default();
        printer
            .print(decoded.resolve(), decoded.package(), &[])
            .expect("prints");
        printer.output.to_string()
    };
    assert!(
        text(&fs::read(copy).expect("the copy"))
            == text(&wit_component::encode(&resolve, package).expect("encodes")),
        "wit/stored/deps/fsm.wasm is stale: run this test with RKV_UPDATE_DOCS=1"
    );
}
