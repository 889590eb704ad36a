//! Tries switches on machines that apply a log by hand.

use rkv_api::switch::Coverage;
use rkv_guest_tools::guest;

use super::*;
use crate::testing::{Node, TOTAL_BYTES};
use crate::{Cause, Ground};

fn checking(examples: &[&str]) -> Options {
    let examples = examples
        .iter()
        .map(|line| line.as_bytes().to_vec())
        .collect();
    Options {
        check: Some(Check {
            examples,
            ..Check::default()
        }),
        ..Options::new(Extent::Full { commands: 100 }, Duration::from_secs(600))
    }
}

fn grounds(tried: &DryRun) -> Vec<Ground> {
    tried.stops.iter().map(|stop| stop.kind).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_detects_a_random_generator_that_is_seeded_only_once() {
    let mut node = Node::start().await;
    let module = node.activate(&guest("rkv-wasi")).await;
    node.send("inputs").await;
    let tried = node.tried(&module, checking(&[])).await;
    assert_eq!(
        (grounds(&tried), tried.coverage),
        (vec![], Coverage::Complete)
    );
    node.send("generator").await;
    let tried = node.tried(&module, checking(&[])).await;
    assert_eq!(grounds(&tried), [Ground::Check]);
    assert!(tried.stops[0].text.contains("stored machine"), "{tried:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_detects_state_missing_from_the_snapshot_by_replaying_a_recent_query() {
    let mut node = Node::start().await;
    let module = node.activate(&guest("rkv-faulty")).await;
    node.send("add").await;
    assert_eq!(grounds(&node.tried(&module, checking(&[])).await), []);
    node.main()
        .query(None, vec!["unsaved".into()], 0)
        .await
        .unwrap();
    assert_eq!(
        grounds(&node.tried(&module, checking(&[])).await),
        [Ground::Check]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_always_throwing_function_blocks_a_module_switch_unless_the_active_module_throws_too() {
    let mut node = Node::start().await;
    let (sound, throwing) = (node.upload(&guest("ledger-ts")).await, guest("notes-ts"));
    assert_eq!(grounds(&node.tried(&sound, checking(&[])).await), []);
    let module = node.upload(&throwing).await;
    assert_eq!(
        grounds(&node.tried(&module, checking(&[])).await),
        [Ground::Throws]
    );
    node.activate(&throwing).await;
    assert_eq!(grounds(&node.tried(&module, checking(&[])).await), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_switch_with_a_state_reset_is_blocked_if_all_example_commands_trap() {
    let mut node = Node::start().await;
    node.activate(&guest("rkv-wasi")).await;
    let module = node.upload(&guest("rkv-faulty")).await;
    let tried = node.tried(&module, checking(&[])).await;
    assert_eq!(
        (grounds(&tried), tried.cause),
        (vec![Ground::State], Some(Cause::Refused))
    );
    for (examples, expected) in [
        (&["panic"][..], &[Ground::Throws][..]),
        (&["panic", "add"], &[]),
    ] {
        let reset = Options {
            starts_empty: true,
            ..checking(examples)
        };
        assert_eq!(grounds(&node.tried(&module, reset).await), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fuel_limit_too_low_for_any_put_blocks_the_switch() {
    let mut node = Node::start().await;
    let mut store = node.activate(rkv_bundled::KV).await;
    let unchecked = || Options {
        check: None,
        ..checking(&[])
    };
    let tried = node.tried(&store, unchecked()).await;
    assert_eq!((grounds(&tried), tried.coverage), (vec![], Coverage::Empty));
    for (fuel, expected) in [(100_000_000, &[][..]), (1_000, &[Ground::Limits])] {
        store.limits.fuel_per_entry = fuel;
        let limits = Options {
            extent: Extent::Limits,
            ..unchecked()
        };
        assert_eq!(grounds(&node.tried(&store, limits).await), expected);
    }
    store.limits.fuel_per_entry = 1;
    let tried = node.tried(&store, unchecked()).await;
    assert_eq!(tried.trap(), Some(TrapKind::OutOfFuel), "{tried:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_fails_when_past_its_deadline_or_out_of_memory() {
    let mut node = Node::start().await;
    let module = node.upload(&guest("rkv-faulty")).await;
    let late = Options {
        deadline: Instant::now(),
        ..checking(&["spin"])
    };
    let tried = try_switch(node.main(), module.clone(), late).await;
    assert!(matches!(tried, Err(TryError::Deadline)), "{tried:?}");
    let full = Options {
        live_bytes: TOTAL_BYTES,
        ..checking(&[])
    };
    let tried = try_switch(node.main(), module, full).await;
    assert!(matches!(tried, Err(TryError::NoMemory { .. })), "{tried:?}");
}
