//! `--lines`, and the batches of the library.

use futures::future::join_all;
use rkv_client::Client;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;

fn printed(output: &str) -> Vec<Value> {
    let parse = |line| serde_json::from_str(line).expect("JSON");
    output.lines().map(parse).collect()
}

/// The number and the outcome of each line.
fn outcomes(output: &str) -> String {
    let of = |line: &Value| format!("{} {}", line["line"], line["outcome"]).replace('"', "");
    let outcomes: Vec<String> = printed(output).iter().map(of).collect();
    outcomes.join(", ")
}

async fn with_machine(nodes: u64, package: &str) -> Cluster {
    let cluster = Cluster::start(nodes).await;
    let file = component(&cluster, package);
    said(&cluster, &["machine", "ship", "m", &file, "--unchecked"], 0).await;
    cluster
}

#[tokio::test]
async fn machine_call_with_the_lines_flag_reports_a_separate_outcome_for_each_input_line() {
    let cluster = with_machine(1, "rkv-example-ledger").await;
    let call = async |function, input: &[u8], code| {
        let arguments = ["machine", "call", "m", function, "--lines", "-"];
        texts(run(&cluster, &arguments, input).await, code)
    };
    let (ann, bob) = (r#"{"account":"ann"}"#, r#"{"account":"bob"}"#);
    let input = format!("{ann}\n{ann}\n\nnonsense\n{bob}");
    let (output, told) = call("open", input.as_bytes(), 1).await;
    let expected = "1 applied, 2 refused, 4 refused, 5 applied";
    assert_eq!(outcomes(&output), expected);
    assert_eq!(printed(&output)[0]["result"]["ann"], 0);
    assert_contains!(told, "2 succeeded, 2 refused");

    let (clean, _) = call("balance", format!("{ann}\n{bob}\n").as_bytes(), 0).await;
    assert_eq!(outcomes(&clean), "1 answered, 2 answered");
    let saved = format!("\u{feff}{ann}\r\n{bob}\r\n\r\n");
    let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for input in [saved.as_bytes(), &utf16] {
        assert_eq!(call("balance", input, 0).await.0, clean);
    }

    let broken = [ann.as_bytes(), b"\n\xe4\n", bob.as_bytes()].concat();
    let (output, told) = call("balance", &broken, 1).await;
    assert_eq!(outcomes(&output), "1 answered");
    assert_contains!(told, "no line after 1 was sent", "line 2 is not UTF-8");
    assert_contains!(call("open", b"\n", 1).await.1, "the input is empty");
    let (output, told) = call("opne", ann.as_bytes(), 1).await;
    assert!(output.is_empty() && told.contains("deposit"), "{told}");
}

#[tokio::test]
async fn commands_piped_to_machine_call_are_applied_once_and_in_order_despite_a_leader_crash() {
    const LINES: usize = 1_500;
    let mut cluster = with_machine(3, "rkv-faulty").await;
    let leader = cluster.leader().await;
    let call = command(&cluster, "machine call m --lines - --timeout 50s");
    let mut call = tokio::process::Command::from(call);
    call.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut call = call.kill_on_drop(true).spawn().expect("it starts");
    let mut input = call.stdin.take().expect("a pipe");
    let mut output = BufReader::new(call.stdout.take().expect("a pipe")).lines();
    let lines = "add\n".repeat(LINES);
    input.write_all(lines.as_bytes()).await.expect("writes");
    // The results come while the input is still open.
    for number in 1..=LINES {
        let line = output.next_line().await.expect("reads").expect("a line");
        let expected = format!(r#"{{"line":{number},"outcome":"applied","text":"{number}"}}"#);
        assert_eq!(line, expected);
        if number == 100 {
            cluster.node_mut(leader).kill9();
        }
    }
    drop(input);
    assert!(call.wait().await.expect("it ends").success());
    let count = said(&cluster, "machine query m --raw get", 0).await;
    assert_eq!(count, LINES.to_string());
}

#[tokio::test]
async fn automatically_batched_key_calls_give_the_same_results_as_unbatched_calls() {
    let cluster = Cluster::start(1).await;
    let together = Client::connect(&addresses(&cluster)[0].to_string()).expect("an address");
    let long = "k".repeat(5_000);
    let keys = [&b"a"[..], b"ab", b"\xff", b"", long.as_bytes()];
    let mut seen = Vec::new();
    for client in [together.without_batches(), together] {
        let puts = join_all(keys.map(|key| client.put(key, b"\xfe"))).await;
        let gets = join_all(keys.map(|key| client.get(key))).await;
        let adds = join_all(["a", "n"].map(|key| client.add(key, 0))).await;
        let deletes = join_all(keys.map(|key| client.delete(key))).await;
        let missing = join_all(keys.map(|key| client.get(key))).await;
        let puts: Vec<_> = puts.into_iter().map(Result::err).collect();
        let gets = gets
            .into_iter()
            .map(|got| got.map(|kv| kv.map(|kv| kv.value)));
        seen.push((puts, gets.collect::<Vec<_>>(), adds, deletes, missing));
    }
    assert_eq!(seen[0].1[0], Ok(Some(vec![0xfe])));
    assert_eq!(seen[0], seen[1]);
}
