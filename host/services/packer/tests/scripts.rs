//! The SDK's own tests in the folder `scripts`, and the errors of `pack`.

use std::fs;
use std::path::Path;

fn passes(name: &str, at_least: usize) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/scripts")
        .join(name);
    let mut results = Vec::new();
    rkv_packer::test(&file, |name, failure| {
        results.push(failure.map(|failure| format!("{name}: {failure}")))
    })
    .unwrap();
    assert!(results.len() >= at_least, "{results:?}");
    let failures: Vec<String> = results.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn the_typescript_sdk_tests_for_types_pass() {
    passes("types.test.ts", 6);
}

#[test]
fn the_typescript_sdk_tests_for_tables_pass() {
    passes("tables.test.ts", 7);
}

#[test]
fn the_typescript_sdk_tests_for_versions_pass() {
    passes("versions.test.ts", 3);
}

#[test]
fn the_typescript_sdk_tests_for_outboxes_pass() {
    passes("outboxes.test.ts", 3);
}

#[test]
fn the_typescript_sdk_tests_for_users_pass() {
    passes("users.test.ts", 2);
}

#[test]
fn the_typescript_sdk_tests_for_state_pass() {
    passes("state.test.ts", 4);
}

#[test]
fn the_typescript_sdk_tests_for_patches_indexes_and_filters_pass() {
    passes("finding.test.ts", 5);
}

#[test]
fn the_typescript_sdk_tests_for_routines_pass() {
    passes("routines.test.ts", 3);
}

#[test]
fn the_typescript_sdk_tests_for_web_apis_pass() {
    passes("web.test.ts", 5);
}

#[test]
fn the_typescript_sdk_test_for_a_frozen_url_passes() {
    passes("frozen_url.test.ts", 1);
}

/// Packs the first of these files.
fn pack(files: &[(&str, &[u8])]) -> Result<Vec<u8>, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    rkv_packer::pack(&folder.path().join(files[0].0))
}

#[test]
fn a_multi_file_project_packs_to_the_same_module_in_any_folder() {
    let files: [(&str, &[u8]); 4] = [
        ("app/a.ts", b"\xef\xbb\xbfimport { service } from 'rkv'\r\nimport { name } from '../lib'\r\nexport default service({ name })"),
        ("lib/index.ts", b"import './b.js'; import it from './c.json' with { type: 'json' }; export const name: string = it.name"),
        ("lib/b.js", b"import './index.ts'"),
        ("lib/c.json", br#"{"name": "from-json"}"#),
    ];
    let module = pack(&files).unwrap();
    assert!(
        module.starts_with(rkv_packer::INTERPRETER)
            && module.windows(9).any(|pair| pair == b"from-json")
    );
    assert!(pack(&files).unwrap() == module);
}

#[test]
fn an_error_in_top_level_code_is_reported_with_its_line() {
    for (line, expected) in [
        (
            "table('a', { row: { id: t.u8 }, key: ['di'] })",
            "no field \"di\". The fields: id",
        ),
        (
            "table('a', { row: { id: t.u8 }, key: ['id'], indexes: [] })",
            "unknown field `indexes`",
        ),
        (
            "table('a', { row: { id: t.number }, key: ['id'] })",
            "id cannot be part of a key",
        ),
        (
            "table('a', { row: { id: t.u8, at: t.steady }, key: ['id'], timers: { at() {} } })",
            "t.optional(t.steady)",
        ),
        (
            "table('a b', { row: { id: t.u8 }, key: ['id'] })",
            "part of a URL",
        ),
        (
            "table('a', { row: { id: t.strng }, key: ['id'] })",
            "the field id is not a type",
        ),
        (
            "t.u8.default(256)",
            "the default: expected an integer from 0 to 255",
        ),
        (
            "service({ name: 'a', commands: { a: query({}, () => 1) } })",
            "a is not a command",
        ),
        (
            "service({ name: 'a', command: {} })",
            "unknown field `command`",
        ),
        (
            "const started = Date.now()",
            "only commands, queries and timers",
        ),
        ("const f = (): never => f(); f()", "RangeError"),
        ("query({}, async () => 1)", "cannot wait"),
        ("cron('0 24 * * *', () => {})", "`24` is not a valid hour"),
        (
            "table('a', { row: { id: t.u8, a: t.list(t.partial({ b: t.u8 })) }, key: ['id'] })",
            "`t.partial` cannot be stored",
        ),
        (
            "table('a', { row: { id: t.u8, a: t.list(t.u8), b: t.list(t.u8) }, key: ['id'], index: [{ c: ['a', 'b'] }] })",
            "one list",
        ),
        ("eval('1')", "eval is not supported"),
    ] {
        let source = format!("import {{ cron, query, service, t, table }} from 'rkv'\n{line}");
        let error = pack(&[("a.ts", source.as_bytes())]).unwrap_err();
        assert!(
            error.starts_with("a.ts:2:") && error.contains(expected),
            "{error}"
        );
    }
    for (source, expected) in [
        (&b"export const a = 1"[..], "a.ts exports no service"),
        (b"import 'zod'", "a.ts:1:8: cannot import \"zod\""),
        (b"import './b'", "no such file"),
        (b"\xff\xfea\0", "UTF-8"),
        (b"await new Promise(() => {})", "never resolved"),
    ] {
        let error = pack(&[("a.ts", source)]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_build_warns_about_apis_that_the_javascript_engine_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.ts");
    let source = "import { service } from 'rkv'; export default service({ name: 'a' })
export const a = () => typeof Intl === 'object' && Intl.Collator
export const b = (code: string): Missing => new Function(code)
export const quiet = () => [typeof window === 'object' && window, Function('return this'), new URL('a:'), a instanceof Function]";
    fs::write(&file, source).unwrap();
    let (_, warnings) = rkv_packer::pack_with_warnings(&file).unwrap();
    let starts = Vec::from_iter(warnings.iter().filter_map(|it| it.split(',').next()));
    assert_eq!(
        starts,
        ["a.ts:2:31 uses `Intl`", "a.ts:3:49 uses `new Function`"]
    );
}
