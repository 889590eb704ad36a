//! `rkvd fsm check`: tests a module without a cluster.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rkv_tests::{Cluster, Exit, NodeSpec, assert_contains, assert_exit, run_to_exit};
use tempfile::TempDir;

use crate::guests;

const JOB_COMMANDS: &str = r#"{"add":{"task":"sweep"}}
{"add":{"task":"dust"}}
{"finish":{"id":1}}

hex:00ff
{"finish":{"id":2}}
"#;

/// A folder with a module and a file of commands.
struct ModuleFile {
    folder: TempDir,
    path: PathBuf,
}

impl ModuleFile {
    fn new(module: &[u8]) -> Self {
        let folder = TempDir::new().expect("a folder");
        let path = folder.path().join("my.wasm");
        fs::write(&path, module).expect("write");
        Self { folder, path }
    }

    /// Writes a file of commands.
    fn entries(&self, lines: &str) -> PathBuf {
        let path = self.folder.path().join("commands.txt");
        fs::write(&path, lines).expect("write");
        path
    }

    fn command(&self, arguments: &[&OsStr]) -> Command {
        let mut command = NodeSpec::bare_command();
        command
            .args(["fsm", "check"])
            .arg(&self.path)
            .args(arguments);
        command
    }

    async fn check(&self, arguments: &[&OsStr]) -> Exit {
        run_to_exit(self.command(arguments)).await
    }

    /// Checks with the commands in `lines`, and `count` generated ones.
    async fn check_counted(&self, count: &str, lines: &str) -> Exit {
        let entries = self.entries(lines);
        let mut command = self.command(&["--entries".as_ref(), entries.as_ref()]);
        command.args(["--count", count]);
        run_to_exit(command).await
    }

    async fn check_with(&self, lines: &str) -> Exit {
        let entries = self.entries(lines);
        self.check(&["--entries".as_ref(), entries.as_ref()]).await
    }
}

fn lines(exit: &Exit, begin: &str) -> usize {
    exit.log
        .lines()
        .filter(|line| line.starts_with(begin))
        .count()
}

#[tokio::test]
async fn a_correct_module_passes_all_checks() {
    let module = ModuleFile::new(&guests::jobs());
    let exit = module.check_with(JOB_COMMANDS).await;
    assert_exit(
        &exit,
        0,
        &["module  jobs ", "5 of ", "then 1000 like them (seed 1)"],
    );
    assert_eq!(
        (lines(&exit, "ok "), lines(&exit, "FAILED")),
        (7, 0),
        "{}",
        exit.log
    );

    let exit = module.check(&[]).await;
    assert_exit(
        &exit,
        0,
        &["1000 of random bytes", "without accepted commands"],
    );
}

#[tokio::test]
async fn a_kv_store_module_is_checked_with_generated_commands() {
    let module = ModuleFile::new(&guests::quota());
    let mut command = module.command(&["--count".as_ref(), "200".as_ref()]);
    command.env("RKV_ID", "1").env("RKV_LOG", "info");
    let exit = run_to_exit(command).await;
    assert_exit(&exit, 0, &["200 for rkv:kv@2", "0 trapped"]);
}

#[tokio::test]
async fn a_faulty_module_fails_the_check_and_the_differing_results_are_printed() {
    let module = ModuleFile::new(&guests::faulty());
    let commands = format!("{}keep 3\naddress\naddress\n", "add\n".repeat(40));
    let exit = module.check_with(&commands).await;
    let words = [
        "ok      describes itself",
        "FAILED  restarted from snapshots",
        "comes out differently",
        "command        address",
        "one at a time  accepted, response 0x",
        "here           accepted, response 0x",
        "ok      queries",
    ];
    assert_exit(&exit, 1, &words);

    let exit = module.check_with("add\nbreak-snapshot\n").await;
    assert_exit(
        &exit,
        1,
        &["FAILED  applied one at a time", "reading a snapshot failed"],
    );

    // A trap is not an error, but it is reported.
    let exit = module.check_with("add\npanic\nadd\n").await;
    assert_exit(
        &exit,
        0,
        &["entry 2 trapped (the module panicked or aborted): panic"],
    );
}

#[tokio::test]
async fn an_invalid_module_is_refused_with_the_same_message_as_by_an_upload() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let modules: [&[u8]; 3] = [b"hello", b"\0asm\x01\0\0\0", b"\0asm\x0d\0\x01\0"];
    for bytes in modules {
        let problem = client.post("/fsm/modules", bytes).await.problem(422);
        let exit = ModuleFile::new(bytes).check(&[]).await;
        assert_exit(&exit, 1, &["FAILED  accepted as a module", &problem.detail]);
    }
}

#[tokio::test]
async fn a_file_that_is_too_large_is_refused_with_its_size() {
    let module = ModuleFile::new(b"");
    let file = fs::File::create(&module.path).expect("the file");
    file.set_len(1 << 33).expect("a sparse file");
    let exit = module.check(&[]).await;
    assert_exit(&exit, 1, &["the module has 8589934592 bytes, more than"]);
}

#[tokio::test]
async fn invalid_arguments_are_reported_as_usage_errors() {
    let module = ModuleFile::new(&guests::jobs());
    let exit = module.check_with("{}\nhex:0\n").await;
    assert_exit(&exit, 2, &[]);
    assert_contains!(exit.refusal(), "line 2");

    let missing = Path::new("/nowhere/commands.txt");
    let exit = module
        .check(&["--entries".as_ref(), missing.as_ref()])
        .await;
    assert_exit(&exit, 2, &[]);
    assert!(exit.refusal().contains("/nowhere/commands.txt"));

    let mut command = NodeSpec::bare_command();
    command.args(["fsm", "check"]);
    assert_exit(&run_to_exit(command).await, 2, &["<FILE>"]);
}

#[tokio::test]
async fn a_disk_backed_module_fails_the_check_only_if_it_keeps_state_in_memory() {
    let file = ModuleFile::new(&rkv_tests::guest("rkv-rows-stored"));
    let check = async |lines| file.check_counted("50", lines).await;
    let sound = check("{\"add\":{\"rows\":3}}\n{\"timer\":{\"in_ms\":5}}\n\"refuse\"\n").await;
    assert_exit(&sound, 0, &["pairs of"]);
    assert_eq!(lines(&sound, "ok "), 3, "{}", sound.log);
    let hidden = check("\"hidden\"\n\"hidden\"\n").await;
    assert_exit(
        &hidden,
        1,
        &["FAILED  keeps nothing in its memory", "entry 2"],
    );
}

#[tokio::test]
async fn the_check_runs_queries_and_timers_and_reports_their_traps() {
    let module = ModuleFile::new(&guests::faulty());
    let check = async |lines| module.check_counted("0", lines).await;
    assert_exit(&check("add\n").await, 0, &["UNTRIED no query was answered"]);
    let asked = check("add\nget\npanic\n").await;
    assert_exit(&asked, 0, &["WARNING a query trapped"]);
    assert_eq!(lines(&asked, "UNTRIED"), 0, "{}", asked.log);
    let late = check("panic-in 100000000\n").await;
    assert_exit(&late, 1, &["FAILED  runs its queries and its next timers"]);
}

#[tokio::test]
async fn a_random_generator_seeded_once_fails_the_check_and_the_secure_source_passes() {
    for package in ["rkv-wasi", "rkv-wasi-stored"] {
        let module = ModuleFile::new(&rkv_tests::guest(package));
        let check = async |line: &str| module.check_counted("0", &line.repeat(50)).await;
        assert_exit(&check("inputs\n").await, 0, &[]);
        assert_exit(&check("generator\n").await, 1, &["`os.urandom`"]);
        let thrown = check("throw\n").await;
        assert!(lines(&thrown, "logged") == 1 && lines(&thrown, "          KeyError") == 1);
    }
}
