//! The pages that use curl: the guides to keys and reads, the HTTP reference, and the start of a secure cluster.

use rkv_tests::Loopback;

use super::*;

const REFERENCE: &str = include_str!("../../../docs/reference/http-api.md");

/// The section of the reference whose routes need a secure cluster.
const CERTIFICATES: &str = "Certificates";

/// Runs the commands of a page in one shell, on a new cluster.
async fn follow(page: &str, least: usize) {
    let steady = SteadyCluster::start().await;
    let nodes = addresses(steady.cluster());
    let commands = transcript(page);
    assert!(commands.len() >= least, "{commands:?}");
    let script = PORTS
        .iter()
        .zip(&nodes)
        .fold(script_of(&commands), |text, (port, node)| {
            text.replace(port, &node.to_string())
        });
    // curl ends a watch with an error when its time is up. The outputs show whether a command has worked.
    let script = format!("set +e\n{script}\ntrue");
    let folder = TempDir::new().expect("a folder");
    let printed = run_program(shell(&nodes, &script, folder.path())).await;
    assert_shown(&commands, &printed);
}

#[tokio::test]
async fn the_guide_to_keys_works_with_curl_alone() {
    follow(include_str!("../../../docs/start/keys.md"), 15).await;
}

#[tokio::test]
async fn the_documented_examples_of_linearizable_and_stale_reads_work() {
    // A stale read may miss the write, unless the same node has answered a linearizable read since.
    follow(include_str!("../../../docs/start/reads.md"), 3).await;
}

#[test]
fn each_group_of_routes_has_an_example() {
    let groups = REFERENCE.split("\n## ");
    let groups: Vec<&str> = groups
        .filter(|group| group.contains("\n| request"))
        .collect();
    assert!(groups.len() >= 9, "{}", groups.len());
    for group in groups {
        assert!(!transcript(group).is_empty(), "{group}");
    }
}

#[tokio::test]
async fn the_examples_of_the_http_reference_run() {
    follow(&REFERENCE.replace(section(REFERENCE, CERTIFICATES), ""), 20).await;
}

/// The hosts are loopback addresses, and share one folder.
#[tokio::test]
async fn the_documented_three_host_tls_setup_forms_a_cluster() {
    let folder = TempDir::new().expect("a folder");
    let guide = include_str!("../../../docs/operating/cluster.md");
    let page = [
        section(guide, "Three hosts with TLS"),
        section(REFERENCE, CERTIFICATES),
    ];
    let mut page = page.concat().replace("/var/lib/rkv/", "./");
    for host in 1..=3 {
        let mut loopback = Loopback::random();
        for port in [10001, 10002] {
            let address = loopback.free().expect("a port").to_string();
            page = page.replace(&format!("10.0.0.{host}:{port}"), &address);
        }
    }

    let (mut nodes, mut credentials) = (Vec::new(), "");
    let in_shell = |script: &str| shell(&[], script, folder.path());
    for (command, shown) in transcript(&page) {
        if command.starts_with("rkvd ") {
            let log = folder.path().join(format!("log-{}", nodes.len()));
            let node = Process::spawn(in_shell(&format!("exec {command}")), &log);
            let node = node.expect("it starts");
            let (_, address) = command.rsplit_once(' ').expect("an address");
            let health = format!("rkvd health --server-addr {address} >&2; echo $?");
            eventually("the node is ready", async || {
                let code = run_program(in_shell(&format!("set +e; {health}"))).await;
                check(code == "0\n", || node.log())
            })
            .await;
            nodes.push(node);
        } else if command.starts_with(". ") {
            credentials = command;
        } else {
            let printed = run_program(in_shell(&format!("{credentials}\n{command}"))).await;
            assert_shown(&[(command, shown)], &printed);
        }
    }
    assert_eq!(nodes.len(), 3);
}
