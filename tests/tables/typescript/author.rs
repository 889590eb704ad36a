//! The commands of `rkv` for an author, and the client that it generates.

use std::fs;
use std::panic::AssertUnwindSafe;
use std::process::Command;

use futures::FutureExt;
use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, command, run, said, warned};
use rkv_tests::run_program;
use rkv_tests::wait::{TIMEOUT, check, until};
use rustix::process::{Pid, Signal, kill_process};

use super::*;

#[tokio::test]
async fn a_new_service_passes_its_test_and_a_failure_names_its_line() {
    let folder = tempfile::tempdir().unwrap();
    let service = folder.path().join("my-list");
    let (path, test) = (service.to_str().unwrap(), service.join("my-list.test.ts"));
    said(&[], &["module", "new", "--ts", path], 0).await;
    assert_eq!(
        said(&[], &["module", "test", path], 0).await,
        "ok      a task is finished once and then forgotten\n"
    );
    assert!(
        said(&[], &["module", "build", path], 0)
            .await
            .ends_with("my-list.wasm\n")
    );
    fs::write(
        &test,
        fs::read_to_string(&test).unwrap().replace("24 *", "23 *"),
    )
    .unwrap();
    let failed = said(&[], &["module", "test", path], 1).await;
    assert_contains!(
        failed,
        "my-list.test.ts:11:",
        "expected null, found {id: 1,"
    );
    fs::write(service.join("my-list.ts"), "\nconst = 1").unwrap();
    assert_contains!(
        warned(&[], &["module", "build", path], 1).await,
        "my-list.ts:2:7: SyntaxError"
    );
}

#[tokio::test]
async fn module_build_accepts_a_folder_with_index_ts_and_prints_warnings() {
    let folder = tempfile::tempdir().unwrap();
    let source = "import { query, service } from 'rkv';
        export default service({ name: 'app', queries: { price: query({}, () => new Intl.NumberFormat().format(1)) } });";
    fs::write(folder.path().join("index.ts"), source).unwrap();
    let path = folder.path().to_str().unwrap();
    let told = warned(&[], &["module", "build", path], 0).await;
    assert_contains!(told, "warning: ", "Intl");
}

#[tokio::test]
async fn ship_rejects_a_service_that_keeps_state_in_a_closure() {
    let cluster = Cluster::start(1).await;

    let source = "import { command, service, t } from 'rkv';
        const next = ((count) => (by: number) => count += by)(0);
        export default service({ name: 'counter', commands: { add: command({ by: t.u8 }, (_, { by }) => next(by)) } });";
    let script = cluster.write_file("counter.ts", source);
    let shipped = run(&cluster, &["machine", "ship", "counter", &script], b"").await;
    let told = String::from_utf8_lossy(&shipped.stderr);
    assert!(
        told.contains("FAILED  keeps nothing in its memory") && !shipped.status.success(),
        "{told}"
    );
}

#[tokio::test]
#[ignore = "needs Node and TypeScript"]
async fn a_program_can_call_services_through_their_generated_typescript_clients() {
    let (cluster, client) = start(1, &[]).await;
    add_script(&client, "hazards", "hazards.ts", "").await;
    let (nodes, folder) = (addresses(&cluster), cluster.folder());
    for machine in ["seats", "hazards"] {
        let generated = said(&nodes, &["machine", "client", machine, "--ts"], 0).await;
        fs::write(folder.join(format!("{machine}.mts")), generated).unwrap();
    }
    run_caller("caller.mts", &cluster).await;
}

#[tokio::test]
#[ignore = "needs Node and TypeScript"]
async fn a_generated_client_consumes_an_outbox_and_reports_a_rejection_to_the_service() {
    let cluster = Cluster::start(1).await;
    let script = file("shop.ts");
    let add = ["machine", "add", "shop", &script, "--unchecked"];
    said(&cluster, &add, 0).await;
    let generated = said(&cluster, "machine client shop --ts", 0).await;
    fs::write(cluster.folder().join("shop.mts"), generated).unwrap();
    run_caller("consumer.mts", &cluster).await;
}

/// Checks the types of a program, and runs it beside the generated clients.
async fn run_caller(name: &str, cluster: &Cluster) {
    let (client, folder) = (cluster.client(1), cluster.folder());
    fs::copy(file(name), folder.join(name)).expect("copies");
    let mut tsc = Command::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../hack/typescript.sh"
    ));
    tsc.arg("run").arg(folder.join(name)).arg(client.base());
    assert_eq!(run_program(tsc).await, "done\n");
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn dev_reloads_when_an_imported_file_is_saved() {
    let folder = tempfile::tempdir().unwrap();
    let place = |name| folder.path().join(name);
    fs::create_dir(place("app")).unwrap();
    let source = "import { service } from 'rkv'; import { version } from '../version.ts';
        export default service({ name: 'app', version });";
    fs::write(place("app/app.ts"), source).unwrap();
    fs::write(place("version.ts"), "export const version = '1'").unwrap();
    let mut dev = command(&[], &["module", "dev", place("app").to_str().unwrap()]);
    let log = fs::File::create(place("log")).unwrap();
    let mut dev = dev
        .stderr(log.try_clone().unwrap())
        .stdout(log)
        .spawn()
        .unwrap();
    let shows = async |text: &str| {
        until(text, 4 * TIMEOUT, async || {
            let log = fs::read_to_string(place("log")).unwrap();
            check(log.contains(text), || log)
        })
        .await;
    };
    let steps = async {
        shows("runs. For other shells").await;
        fs::write(place("version.ts"), "export const version = ").unwrap();
        shows("../version.ts:1:24: SyntaxError").await;
        fs::write(place("version.ts"), "export const version = '2'").unwrap();
        shows("is active").await;
    };
    let result = AssertUnwindSafe(steps).catch_unwind().await;
    // With SIGTERM, `rkv` also ends its node.
    kill_process(Pid::from_child(&dev), Signal::TERM).unwrap();
    dev.wait().unwrap();
    result.unwrap();
}
