//! The inventory on a host in memory.

use rkv_example_inventory::{Inventory, Refusal};
use rkv_fsm::stored::Span;
use rkv_fsm::stored::testing::Host;
use rkv_fsm::{Context, testing};
use serde_json::{Value, json};

fn at(steady_ms: u64) -> Context {
    Context {
        steady_ms,
        ..testing::context(steady_ms)
    }
}

fn run(host: &mut Host<Inventory>, command: Value) -> Result<Value, u32> {
    let response = host.apply(at(0), command.to_string()).response;
    Ok(serde_json::from_slice(&response.map_err(|failure| failure.code)?).unwrap())
}

fn ask(host: &Host<Inventory>, query: Value) -> Value {
    serde_json::from_slice(&host.query(&at(0), query.to_string()).unwrap()).unwrap()
}

fn stocked() -> Host<Inventory> {
    let mut host = Host::new();
    for (item, count) in [("bolt", 500), ("nut", 5), ("washer", 1)] {
        run(
            &mut host,
            json!({"receive": {"item": item, "count": count}}),
        )
        .unwrap();
    }
    host
}

fn reserve(order: &str, items: Value, for_ms: u32) -> Value {
    json!({"reserve": {"order": order, "items": items, "for_ms": for_ms}})
}

fn bolts(available: u32, reserved: u32) -> Value {
    json!({"bolt": {"available": available, "reserved": reserved}})
}

#[test]
fn an_order_that_is_refused_halfway_reserves_nothing() {
    let mut host = stocked();
    let refused = run(&mut host, reserve("a", json!({"bolt": 6, "nut": 6}), 10));
    assert_eq!(refused, Err(Refusal::TooFew as u32));
    assert_eq!(ask(&host, json!({"item": "bolt"})), bolts(500, 0));
}

#[test]
fn an_order_can_be_cancelled_or_shipped_only_once() {
    let mut host = stocked();
    for (end, available) in [("cancel", 500), ("ship", 494)] {
        let order = reserve("a", json!({"bolt": 6}), 10);
        assert_eq!(run(&mut host, order.clone()), Ok(bolts(494, 6)));
        assert_eq!(run(&mut host, order), Err(Refusal::OrderExists as u32));
        let end = json!({end: {"order": "a"}});
        assert_eq!(run(&mut host, end.clone()), Ok(bolts(available, 0)));
        assert_eq!(run(&mut host, end), Err(Refusal::NoOrder as u32));
    }
    assert_eq!(host.tick(at(10)), []);
}

#[test]
fn reservations_expire_100_per_tick_and_return_their_stock() {
    let mut host = stocked();
    run(&mut host, reserve("late", json!({"bolt": 1}), 100)).unwrap();
    for order in 0..150 {
        run(
            &mut host,
            reserve(&order.to_string(), json!({"bolt": 1}), 20),
        )
        .unwrap();
    }
    let expired = [19, 20, 20, 99, 100].map(|time| host.tick(at(time)).len());
    assert_eq!(expired, [0, 100, 50, 0, 1]);
    assert_eq!(ask(&host, json!({"item": "bolt"})), bolts(500, 0));
    assert_eq!(
        (host.map().count(&Span::all(), 9), host.wake_ms()),
        (3, None)
    );
}

#[test]
fn the_item_list_is_paginated_by_limit_and_after() {
    let host = stocked();
    assert_eq!(ask(&host, json!({"list": {"limit": 1}})), bolts(500, 0));
    let rest = ask(&host, json!({"list": {"after": "bolt"}}));
    assert!(rest.as_object().unwrap().keys().eq(["nut", "washer"]));
}

#[test]
fn a_stock_cannot_overflow() {
    let receive = json!({"receive": {"item": "nut", "count": u32::MAX}});
    assert_eq!(run(&mut stocked(), receive), Err(Refusal::TooLarge as u32));
}
