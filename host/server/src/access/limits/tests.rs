use std::net::Ipv4Addr;
use std::pin::pin;

use rkv_raft::Accounts as _;
use tokio::time::advance;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn visitor(number: usize) -> Caller {
    Caller::visitor(Ipv4Addr::from_bits(number as u32).into())
}

fn limits() -> Limits {
    Limits::with(100, 5 * SECOND, 2 << 20, 256 << 20)
}

/// How many of 1,000 requests pass.
fn admitted(limits: &Limits, caller: &Caller) -> usize {
    (0..1_000).filter(|_| limits.admit(caller).is_ok()).count()
}

fn charge(limits: &Limits, caller: &Caller, function: &str, fuel: u64) {
    limits.charge(caller.outsider().unwrap().id(), function, fuel);
}

#[tokio::test(start_paused = true)]
async fn each_caller_gets_its_own_burst_and_is_then_rate_limited() {
    let limits = limits();
    assert_eq!(admitted(&limits, &visitor(1)), 500);
    advance(SECOND).await;
    assert_eq!(admitted(&limits, &visitor(2)), 500);
    assert_eq!(admitted(&limits, &visitor(1)), 100);
    assert_eq!(admitted(&limits, &Caller::Nobody), 1_000);
    let call = limits.enter(&visitor(3), "post").unwrap().unwrap();
    limits.count_bytes(&call, 2 << 20, 1 << 20);
    assert_eq!(admitted(&limits, &visitor(3)), 500 - 64 - 32);
}

#[tokio::test(start_paused = true)]
async fn error_responses_to_a_caller_are_throttled_after_an_initial_burst() {
    let (limits, start) = (limits(), Instant::now());
    for _ in 0..100 {
        limits.pace_refusal(&visitor(1)).await;
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
    for _ in 0..300 {
        limits.pace_refusal(&visitor(1)).await;
    }
    assert_eq!(start.elapsed(), 3 * SECOND);
    assert_eq!(admitted(&limits, &visitor(1)), 500);
}

#[tokio::test(start_paused = true)]
async fn excess_socket_messages_are_delayed_without_using_the_request_budget() {
    let (limits, caller) = (limits(), visitor(1));
    assert!((0..1_000).all(|_| limits.count_message(&caller, 50).is_zero()));
    assert_eq!(limits.count_message(&caller, 199 << 12), SECOND);
    assert_eq!(admitted(&limits, &caller), 500);
}

#[tokio::test(start_paused = true)]
async fn exceeding_the_fuel_budget_blocks_only_that_function_including_queued_calls() {
    let (limits, caller) = (limits(), visitor(1));
    let enter = |function| limits.enter(&caller, function).map(Option::unwrap);
    let calls = [(); 3].map(|()| enter("search").unwrap());
    let first = limits.turn(&calls[0], "search").await;
    let second = limits.turn(&calls[1], "search").await;
    let mut third = pin!(limits.turn(&calls[2], "search"));
    assert!(futures::poll!(&mut third).is_pending());
    charge(&limits, &caller, "search", 3_600_000_000);
    drop((first, second));
    assert_eq!(third.await.unwrap_err().document("")["retry_after"], 4);
    advance(3 * SECOND).await;
    assert!(enter("search").is_err() && enter("post").is_ok());
    assert!(limits.enter(&visitor(2), "search").is_ok());
    advance(SECOND).await;
    assert!(enter("search").is_ok());
}

#[tokio::test(start_paused = true)]
async fn expensive_functions_share_the_callers_fuel_budget_while_a_cheap_one_is_never_refused() {
    let (limits, caller, mut used) = (limits(), visitor(1), 0);
    for second in 0..600 {
        for (function, fuel) in [("a", 400), ("b", 400), ("c", 400), ("post", 10)] {
            if limits.enter(&caller, function).is_ok() {
                charge(&limits, &caller, function, fuel * 4_000_000);
                used += fuel;
            } else {
                assert_ne!(function, "post", "{second}");
            }
        }
        advance(SECOND).await;
    }
    assert!((60_000..60_000 + 3 * 900).contains(&used), "{used}");
}

#[tokio::test(start_paused = true)]
async fn live_query_results_are_limited_by_a_memory_share_per_caller() {
    let limits = limits();
    let hold = |caller: &Caller| limits.hold(caller).unwrap().unwrap();
    let (mut first, mut second) = (hold(&visitor(1)), hold(&visitor(1)));
    for bytes in [1, limits.shares.live_bytes, 1] {
        limits.grow(&mut first, bytes).unwrap();
    }
    limits.grow(&mut second, 1).unwrap_err();
    limits.grow(&mut hold(&visitor(2)), 1).unwrap();
    drop(first);
    limits.grow(&mut second, 1).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_full_caller_table_evicts_only_idle_callers() {
    let (limits, caller) = (limits(), visitor(0));
    let mut held: Vec<_> = (0..1_000).map(|_| limits.hold(&caller).unwrap()).collect();
    assert!((1..MAX_ACCOUNTS).all(|number| limits.admit(&visitor(number)).is_ok()));
    assert!(limits.admit(&visitor(MAX_ACCOUNTS)).is_err());
    charge(&limits, &visitor(1), "search", 3_600_000_000);
    advance(SWEEP_INTERVAL).await;
    assert!(limits.admit(&visitor(MAX_ACCOUNTS)).is_ok());
    assert!(limits.hold(&caller).is_err() && limits.enter(&visitor(1), "search").is_err());
    held.pop();
    assert!(limits.hold(&caller).is_ok());
}
