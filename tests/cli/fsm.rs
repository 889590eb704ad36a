//! `rkv fsm` is hidden, but scripts rely on its syntax, its output and its exit codes.

use super::*;

#[tokio::test]
async fn every_fsm_verb_works_as_before() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let fsm = async |arguments: &[&str], code| {
        texts(
            run(&nodes, &[&["fsm"], arguments].concat(), b"").await,
            code,
        )
    };
    let on_jobs = async |arguments: &[&str], code| {
        fsm(&[arguments, &["--machine", "jobs"]].concat(), code).await
    };
    let old = component(&cluster, "rkv-faulty");
    let new = component(&cluster, "rkv-faulty-next");

    let folder = cluster.folder().join("todo").display().to_string();
    let next = format!("{folder}/src/lib.rs has the state machine. Next: rkv fsm ship {folder}\n");
    assert_eq!(fsm(&["new", &folder], 0).await, (String::new(), next));
    // A successful build takes minutes. `a_new_folder_is_built_and_shipped` covers it.
    let (_, told) = fsm(&["build", &format!("{folder}/src")], 1).await;
    assert!(told.contains("src/Cargo.toml"), "{told}");
    fsm(&["check", &old, "--", "--count", "10"], 0).await;
    fsm(&["check", &format!("{folder}/Cargo.toml")], 1).await;
    let dev = command(&[], &["fsm", "dev", &old]);
    develops(dev).await;

    let (old_id, _) = fsm(&["upload", &old], 0).await;
    let old_id = old_id.strip_suffix('\n').expect("a line");
    let (list, _) = fsm(&["ls"], 0).await;
    assert!(list.contains(&format!("{old_id}\tfaulty ")), "{list}");
    let (shipped, told) = on_jobs(&["ship", &old, "--unchecked"], 0).await;
    assert_eq!(shipped, format!("{old_id} is active\n"));
    assert!(told.ends_with("the state machine jobs is new\n"), "{told}");

    assert_eq!(on_jobs(&["call", "add"], 0).await.0, "1");
    let piped = ["fsm", "call", "--machine", "jobs", "--file", "-"];
    assert_eq!(texts(run(&nodes, &piped, b"add").await, 0).0, "2");
    let mut query = command(&nodes, &["fsm", "query", "get"]);
    query.env("RKV_MACHINE", "jobs");
    assert_eq!(run_program(query).await, "2");
    on_jobs(&["call", "panic"], 1).await;
    assert!(on_jobs(&["log"], 0).await.0.contains("panicked at"));
    let events = command(&nodes, &["fsm", "events", "emit", "--machine", "jobs"]);
    let emit = async || drop(on_jobs(&["call", "emit 1"], 0).await);
    streams(events, "\temitted\t", emit).await;

    let (new_id, _) = fsm(&["upload", &new], 0).await;
    let (tried, _) = on_jobs(&["dry-run", &new_id[..6], "--commands", "0"], 0).await;
    assert!(tried.starts_with("it takes over the state, in "), "{tried}");
    // Without --machine, it is about the store.
    fsm(&["dry-run", old_id], 4).await;
    let (activated, _) = on_jobs(&["activate", &new_id[..6]], 0).await;
    assert_eq!(activated, format!("{} is active\n", new_id.trim()));
    let (_, told) = fsm(&["rollback"], 1).await;
    assert_contains!(told, "--machine jobs rolls that one back");
    assert_eq!(on_jobs(&["rollback", "--previous"], 0).await.0, shipped);
    let (_, told) = on_jobs(&["activate", old_id, "--reset", "--force"], 0).await;
    assert_contains!(told, "`rkv fsm rollback --previous --machine jobs`");

    for wrong in [&["call"][..], &["rm", old_id], &["ls", "--machine", "jobs"]] {
        fsm(wrong, 2).await;
    }
}
