//! The checks of `rkv machine ship` before and after an activation.

use std::fs;

use rkv_tests::assert_contains;
use rkv_tests::command_line::run;

use super::*;

/// Writes a service whose command `half` runs `body`, and returns its path.
fn version(cluster: &Cluster, file: &str, body: &str) -> String {
    let source = format!(
        "import {{ command, service, t }} from 'rkv';
        export default service({{ name: 'sums', commands: {{ half: command({{ n: t.u8 }}, (_, {{ n }}) => {{ {body} }}) }} }});"
    );
    cluster.write_file(file, source)
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_service_version_that_throws_is_refused_at_deployment_or_rolled_back() {
    let cluster = Cluster::start(1).await;
    let good = version(&cluster, "good.ts", "");
    let undefined = version(&cluster, "undefined.ts", "missing(n);");
    let picky = version(&cluster, "picky.ts", "if (n == 99) throw new Error('odd');");
    let ship = async |file: &str, options: &[&str], code: i32| {
        let arguments = [&["machine", "ship", "sums", file][..], options].concat();
        warned(&cluster, &arguments, code).await
    };
    let call = ["machine", "call", "sums", "half", r#"{"n":99}"#];

    assert_contains!(
        ship(&undefined, &[], 1).await,
        "WARNING half threw",
        "ReferenceError"
    );
    let source = fs::read_to_string(&undefined).unwrap();
    let as_query = source
        .replace("commands", "queries")
        .replace("command", "query");
    fs::write(&undefined, as_query).unwrap();
    assert_contains!(ship(&undefined, &[], 1).await, "WARNING half threw");
    ship(&good, &["--unchecked"], 0).await;
    assert_contains!(
        ship(&picky, &["--unchecked", "--strict"], 1).await,
        "replayed no command"
    );
    said(&cluster, &call, 0).await;
    assert_contains!(
        ship(&picky, &["--unchecked"], 1).await,
        "--yes accepts that"
    );

    let load = async {
        loop {
            run(&cluster, &call, b"").await;
        }
    };
    let told = tokio::select! {
        told = ship(&picky, &["--unchecked", "--yes", "--guard", "5m"], 1) => told,
        () = load => unreachable!(),
    };
    assert_contains!(told, "half threw", "has switched back", "picky.ts:2");
    said(&cluster, &call, 0).await;

    // The failures of the earlier activation do not count against this one.
    let told = ship(&picky, &["--unchecked", "--yes", "--guard", "1s"], 0).await;
    assert_contains!(told, "the guard has seen no call");
}
