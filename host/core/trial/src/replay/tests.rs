//! Replays on machines that apply a log by hand.

use rkv_guest_tools::guest;
use rkv_machine::{EDITOR, Edit, Edits};
use rkv_wire::{Checkpoint, Proposal, Reply, StateSource};

use super::*;
use crate::testing::Node;
use crate::{Extent, Options, try_switch};

const PANIC: &str = r#""panic""#;
const ADD: &str = r#"{"add":{"rows":3}}"#;

impl Node {
    /// Returns the index of the command, its reply and its fuel.
    async fn measure(
        &mut self,
        caller: Option<&str>,
        bytes: impl Into<Bytes>,
    ) -> (u64, Reply, u64) {
        let (index, before) = (self.next, self.main().work_done().fuel);
        let command = rkv_wire::Command {
            bytes: bytes.into(),
            caller: caller.map(str::to_owned),
            ..Default::default()
        };
        let reply = self.apply(Proposal::Command(command)).await;
        (index, reply, self.main().work_done().fuel - before)
    }

    async fn again(&self, call: CallId, module: Option<Vec<u8>>) -> Result<Replay, ReplayError> {
        let request = Request {
            call,
            module: module.map(Bytes::from),
            rule: None,
            live_bytes: 0,
            timeout: Duration::from_secs(60),
        };
        replay(self.main(), request).await
    }

    async fn write_intervals(&mut self, count: usize) {
        for _ in 0..count {
            self.send(ADD).await;
            self.apply(Proposal::Checkpoint(Checkpoint::default()))
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_reproduces_the_response_and_fuel_even_with_hidden_instance_state() {
    let mut node = Node::start().await;
    node.activate(&guest("rkv-rows-stored")).await;
    let mut calls = Vec::new();
    for command in [ADD, r#""hidden""#, ADD, r#""hidden""#, r#""hidden""#] {
        calls.push(node.measure(Some("ann"), command).await);
    }
    node.write_intervals(3).await;
    for (index, reply, fuel) in calls {
        let replayed = node.again(CallId::Entry(index), None).await.unwrap();
        assert_eq!(
            (Reply::Response(replayed.result.into()), replayed.call.fuel),
            (reply, fuel)
        );
        assert_eq!(replayed.call.caller.as_deref(), Some("ann"));
        assert!(
            replayed
                .writes
                .iter()
                .any(|pair| pair.key == "state" && pair.old != pair.new)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_failed_calls_stay_replayable_after_later_writes_and_a_migration() {
    let (mut node, stored) = (Node::start().await, guest("rkv-rows-stored"));
    node.activate(&stored).await;
    node.write_intervals(1).await;
    let (success, ..) = node.measure(None, ADD).await;
    node.write_intervals(1).await;
    let (failure, ..) = node.measure(None, PANIC).await;
    let first = node.again(CallId::Entry(failure), None).await.unwrap();
    assert_eq!(first.ending, Ending::Failed);
    assert!(first.stack[0].contains("panicked at"), "{first:?}");
    assert!(
        first
            .reads
            .iter()
            .any(|pair| pair.key == "state" && pair.value.is_some())
    );
    assert!(!first.writes.is_empty() && first.writes.iter().all(|pair| pair.old == pair.new));

    node.activate_on(&stored, StateSource::Migrate).await;
    node.write_intervals(40).await;
    assert_eq!(
        node.again(CallId::Entry(failure), None).await.unwrap(),
        first
    );
    assert!(matches!(
        node.again(CallId::Entry(success), None).await,
        Err(ReplayError::NotRecorded)
    ));
    assert!(matches!(
        node.again(CallId::Entry(node.next + 5), None).await,
        Err(ReplayError::NoCall)
    ));

    node.activate(&stored).await;
    assert!(matches!(
        node.again(CallId::Entry(failure), None).await,
        Err(ReplayError::NotRecorded)
    ));
    assert_eq!(
        failures(node.main()).await.unwrap()[0].calls[0].index,
        failure
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_commands_and_queries_are_grouped_and_replay_with_the_same_error() {
    for name in ["rkv-rows", "rkv-rows-stored"] {
        let mut node = Node::start().await;
        node.activate(&guest(name)).await;
        for _ in 0..5 {
            node.send(ADD).await;
            node.send(PANIC).await;
        }
        assert!(
            node.main()
                .query(None, vec![PANIC.into()], 0)
                .await
                .unwrap()[0]
                .is_err()
        );
        let (index, reply, _) = node.measure(None, ADD).await;
        node.send(r#""refuse""#).await;

        let groups = failures(node.main()).await.unwrap();
        let found: Vec<_> = groups
            .iter()
            .map(|group| (&*group.function, group.count, group.calls.len()))
            .collect();
        assert_eq!(found, [("query", 1, 1), ("command", 5, 3)], "{name}");
        let ids = [
            CallId::Query(groups[0].calls[0].query.unwrap()),
            CallId::Entry(groups[1].calls[2].index),
        ];
        for (id, group) in ids.into_iter().zip(&groups) {
            let replayed = node.again(id, None).await.unwrap();
            assert_eq!(
                (&*replayed.call.input, &replayed.result, &replayed.stack),
                (PANIC, &group.error, &group.stack)
            );
        }
        let replayed = node.again(CallId::Entry(index), None).await.unwrap();
        assert_eq!(Reply::Response(replayed.result.into()), reply);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_can_be_replayed_on_another_module_and_a_dry_run_retries_recent_failures() {
    let (mut node, memory) = (Node::start().await, guest("rkv-rows"));
    node.activate(&guest("rkv-rows-stored")).await;
    node.send(ADD).await;
    let (added, reply, _) = node.measure(None, ADD).await;
    let (failure, ..) = node.measure(None, PANIC).await;
    node.send(ADD).await;
    let replayed = node
        .again(CallId::Entry(added), Some(memory.clone()))
        .await
        .unwrap();
    assert_eq!(
        replayed.module.id,
        rkv_storage::module_id(&memory).to_string()
    );
    assert_eq!(Reply::Response(replayed.result.into()), reply);
    assert!(matches!(
        node.again(CallId::Entry(added), Some(b"text".to_vec()))
            .await,
        Err(ReplayError::Unfit(_))
    ));

    let candidate = node.upload(&memory).await;
    let options = Options::new(Extent::Full { commands: 10 }, Duration::from_secs(120));
    let tried = try_switch(node.main(), candidate, options).await.unwrap();
    let retried: Vec<_> = tried
        .recent_failures
        .iter()
        .map(|call| (call.index, call.ending))
        .collect();
    assert_eq!(retried, [(failure, Some(Ending::Failed))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn direct_edits_of_machine_state_are_atomic_and_can_block_commands_until_the_last_edit() {
    use rkv_kv_api::Message;

    let (mut node, stored) = (Node::start().await, guest("rkv-rows-stored"));
    node.activate(&stored).await;
    let set = |key: &str, expected: Option<&str>| Edit {
        key: key.into(),
        value: Some(b"1".into()),
        is_conditional: true,
        expected: expected.map(Into::into),
    };
    let edit = async |node: &mut Node, edits: Edits| {
        node.measure(Some(EDITOR), edits.encode_to_vec()).await.1
    };
    let code = |reply| {
        if let Reply::Refused(failure) = reply {
            Some(failure.code)
        } else {
            None
        }
    };

    let stale = Edits {
        pairs: vec![set("a", None), set("b", Some("0"))],
        ..Edits::default()
    };
    assert_eq!(code(edit(&mut node, stale).await), Some(10));
    assert_eq!(
        node.main().pairs(b"a", None, 1).await.unwrap().unwrap().0,
        []
    );
    let rest = Edits {
        continues: true,
        holds: Some(false),
        ..Edits::default()
    };
    assert_eq!(code(edit(&mut node, rest.clone()).await), Some(8));

    let first = Edits {
        pairs: vec![set("a", None)],
        holds: Some(true),
        ..Edits::default()
    };
    assert_eq!(code(edit(&mut node, first).await), None);
    node.activate_on(&stored, StateSource::Migrate).await;
    assert_eq!(code(node.measure(None, ADD).await.1), Some(0));
    assert_eq!(code(edit(&mut node, rest.clone()).await), None);
    assert_eq!(code(node.measure(None, ADD).await.1), None);

    node.activate(&guest("rkv-rows")).await;
    assert!(matches!(edit(&mut node, rest).await, Reply::Rejected(_)));
}
