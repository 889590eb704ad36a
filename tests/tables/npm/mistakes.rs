//! What an author is told about small packages that these tests write.

use std::fs;
use std::os::unix::fs::symlink;

use rkv_tests::assert_contains;
use rkv_tests::command_line::{command, said, warned};
use tempfile::TempDir;

use super::installed;

/// A folder with the package `tiny`, which line 2 of the service imports.
struct Project(TempDir);

impl Project {
    fn without_esbuild(package: &str) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        project.write("node_modules/tiny/package.json", r#"{"name":"tiny"}"#);
        project.write("node_modules/tiny/index.js", package);
        project.write_service("", "work()");
        project
    }

    fn new(package: &str) -> Self {
        let project = Self::without_esbuild(package);
        let programs = project.0.path().join("node_modules/.bin");
        symlink(installed().join(".bin"), programs).unwrap();
        project
    }

    fn path(&self) -> &str {
        self.0.path().to_str().unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// `top` is line 3, and `body` is in line 4.
    fn write_service(&self, top: &str, body: &str) {
        let source = format!(
            "import {{ command, service }} from 'rkv';
            import {{ work }} from 'tiny';
            {top}
            export default service({{ name: 'app', commands: {{ run: command({{}}, () => {{ {body}; }}) }} }});"
        );
        self.write("index.ts", &source);
    }

    /// Returns the errors and warnings.
    async fn build(&self, code: i32) -> String {
        warned(&[], &["module", "build", self.path()], code).await
    }

    /// Returns the report of a test that calls the command.
    async fn call(&self, code: i32) -> String {
        let test = "import { start, test } from 'rkv/test';
            import app from './index.ts';
            test('runs', () => { start(app).commands.run({}); });";
        self.write("index.test.ts", test);
        said(&[], &["module", "test", self.path()], code).await
    }
}

const HARMLESS: &str = "export const work = () => 1;";

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn a_package_that_needs_node_or_the_network_is_refused_by_name() {
    for (package, need) in [
        (
            "import fs from 'fs'; export const work = () => fs.readFileSync('a');",
            "Node (\"fs\")",
        ),
        (
            "export const work = () => fetch('/');",
            "the network (`fetch`)",
        ),
        ("export const work = () => process.pid;", "Node (`process`)"),
    ] {
        let told = Project::new(package).build(1).await;
        assert_contains!(
            told,
            "index.ts:2:",
            "the package tiny needs",
            need,
            "outbox"
        );
    }
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn a_package_is_accepted_with_a_nodejs_feature_check_or_an_explicit_allow_comment() {
    let careful =
        Project::new("export const work = () => typeof process === 'object' ? process.pid : 0;");
    careful.call(0).await;
    let allowed = Project::new("export const work = (url) => url && fetch(url);");
    assert_contains!(allowed.build(1).await, "// @rkv-allow-package tiny");
    allowed.write_service("// @rkv-allow-package tiny", "work()");
    allowed.build(0).await;
    allowed.call(0).await;
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn the_build_error_for_a_missing_package_suggests_its_npm_install_command() {
    let project = Project::new(HARMLESS);
    project.write_service(
        "import { other } from '@absent/other/part';",
        "other(work())",
    );
    assert_contains!(
        project.build(1).await,
        "index.ts:3:",
        "`npm install @absent/other`"
    );
}

#[test]
fn a_project_without_esbuild_is_told_to_install_it() {
    let project = Project::without_esbuild(HARMLESS);
    let mut build = command(&[], &["module", "build", project.path()]);
    let output = build.env("PATH", project.path()).output().unwrap();
    let told = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{told}");
    assert_contains!(
        told,
        "index.ts:2:",
        "tiny",
        "npm install --save-dev esbuild"
    );
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn the_build_error_names_a_package_that_throws_while_loading() {
    let project = Project::new("export const work = () => 1; throw new Error('no licence');");
    assert_contains!(
        project.build(1).await,
        "the package tiny does not load",
        "no licence",
        "index.ts:2:"
    );
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn an_exception_deep_in_a_package_reports_the_calling_line_of_the_service() {
    let project = Project::new(
        "export function work(n = 20) { if (n === 0) throw new Error('too deep'); return 1 + work(n - 1); }",
    );
    assert_contains!(project.call(1).await, "index.ts:4:", "too deep");
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn a_package_may_read_the_clock_at_load_and_keep_a_cache_but_service_code_may_not() {
    let project = Project::new(
        "const loaded = Date.now(), cache = []; export const work = () => { cache[0] = loaded; return cache[0]; };",
    );
    project.write_service("", "if (work() !== 0) throw new Error('the clock has run')");
    project.call(0).await;
    project.write_service("const started = Date.now();", "work(started)");
    assert_contains!(project.build(1).await, "index.ts:3:");
    project.write_service("const seen: number[] = [];", "seen.push(work())");
    assert_contains!(project.call(1).await, "index.ts:4:", "TypeError");
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn a_module_does_not_depend_on_the_folder_of_its_project() {
    let mut modules = Vec::new();
    for _ in 0..2 {
        // esbuild names the wrapper of a CommonJS file by its path.
        let project = Project::new("exports.work = () => 1;");
        let built = said(&[], &["module", "build", project.path()], 0).await;
        modules.push(fs::read(built.trim()).unwrap());
    }
    assert!(modules[0] == modules[1], "the modules differ");
}

#[tokio::test]
#[ignore = "needs Node and npm packages"]
async fn a_package_that_uses_a_missing_global_gets_a_warning() {
    let project = Project::new("export const work = () => new Intl.NumberFormat().format(1);");
    assert_contains!(
        project.build(0).await,
        "warning: the package tiny uses `Intl`"
    );
}
