//! Results of commands, and that the total is always correct.

use std::collections::BTreeMap;

use rkv_example_ledger::{Ledger, failure};
use rkv_tables::Machine;
use rkv_tables::failure::MALFORMED;
use rkv_tables::rkv_fsm::Event;
use rkv_tables::rkv_fsm::stored::Span;
use rkv_tables::rkv_fsm::stored::testing::Host;
use rkv_tables::rkv_fsm::testing::{Random, context};
use serde_json::json;

type Books = Host<Machine<Ledger>>;

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", ""];

fn pairs(ledger: &Books) -> Vec<(Vec<u8>, Vec<u8>)> {
    ledger.map().scan(Span::all()).collect()
}

/// The reply, or the error code.
fn apply(ledger: &mut Books, command: &str) -> Result<String, u32> {
    let outcome = ledger.apply(context(1), command);
    let response = outcome.response.map_err(|failure| failure.code)?;
    Ok(String::from_utf8(response).expect("text"))
}

fn query(ledger: &Books, query: &str) -> Result<String, u32> {
    let answer = ledger
        .query(&context(1), query)
        .map_err(|failure| failure.code)?;
    Ok(String::from_utf8(answer).expect("text"))
}

fn ledger_of(commands: &[&str]) -> Books {
    let mut ledger = Books::new();
    for command in commands {
        apply(&mut ledger, command).expect(command);
    }
    ledger
}

#[test]
fn the_commands_in_the_readme_have_the_documented_replies() {
    let mut ledger = Books::new();
    let mut replies = |command| apply(&mut ledger, command);
    assert_eq!(
        replies(r#"{"open":{"account":"alice"}}"#),
        Ok(r#"{"alice":0}"#.into())
    );
    assert_eq!(
        replies(r#"{"open":{"account":"bob"}}"#),
        Ok(r#"{"bob":0}"#.into())
    );
    assert_eq!(
        replies(r#"{"deposit":{"account":"alice","amount":100}}"#),
        Ok(r#"{"alice":100}"#.into())
    );
    let transfer = r#"{"transfer":{"from":"alice","to":"bob","amount":70}}"#;
    assert_eq!(replies(transfer), Ok(r#"{"alice":30,"bob":70}"#.into()));
    assert_eq!(replies(transfer), Err(failure::OVERDRAWN));
    assert_eq!(
        query(&ledger, r#"{"balance":{"account":"alice"}}"#),
        Ok("30".into())
    );
    assert_eq!(
        query(&ledger, r#"{"accounts":{}}"#),
        Ok(r#"{"alice":30,"bob":70}"#.into())
    );
    assert_eq!(
        query(&ledger, r#"{"accounts":{"after":"alice"}}"#),
        Ok(r#"{"bob":70}"#.into())
    );
    assert_eq!(query(&ledger, r#""total""#), Ok("100".into()));
}

#[test]
fn refused_commands_have_the_documented_codes_and_change_nothing() {
    let mut ledger = ledger_of(&[
        r#"{"open":{"account":"alice"}}"#,
        r#"{"open":{"account":"bob"}}"#,
        r#"{"deposit":{"account":"alice","amount":10}}"#,
    ]);
    let before = pairs(&ledger);
    let long_name = format!(r#"{{"open":{{"account":"{}"}}}}"#, "x".repeat(129));
    for (command, code) in [
        (r#"{"open":{"account":"alice"}}"#, failure::ACCOUNT_EXISTS),
        (r#"{"open":{"account":""}}"#, failure::BAD_NAME),
        (&long_name, failure::BAD_NAME),
        (
            r#"{"deposit":{"account":"eve","amount":1}}"#,
            failure::NO_ACCOUNT,
        ),
        (
            r#"{"deposit":{"account":"alice","amount":0}}"#,
            failure::BAD_AMOUNT,
        ),
        (
            r#"{"deposit":{"account":"alice","amount":9007199254740982}}"#,
            failure::TOO_MUCH,
        ),
        (
            r#"{"deposit":{"account":"alice","amount":18446744073709551615}}"#,
            failure::TOO_MUCH,
        ),
        (
            r#"{"transfer":{"from":"alice","to":"bob","amount":11}}"#,
            failure::OVERDRAWN,
        ),
        (
            r#"{"transfer":{"from":"alice","to":"bob","amount":0}}"#,
            failure::BAD_AMOUNT,
        ),
        (
            r#"{"transfer":{"from":"alice","to":"alice","amount":1}}"#,
            failure::SAME_ACCOUNT,
        ),
        (
            r#"{"transfer":{"from":"alice","to":"eve","amount":1}}"#,
            failure::NO_ACCOUNT,
        ),
        (
            r#"{"transfer":{"from":"eve","to":"alice","amount":1}}"#,
            failure::NO_ACCOUNT,
        ),
        (r#"{"deposit":{"account":"alice","amount":-1}}"#, MALFORMED),
        (r#"{"deposit":{"account":"alice","amount":1.5}}"#, MALFORMED),
        (
            r#"{"deposit":{"account":"alice","amount":1,"currency":"EUR"}}"#,
            MALFORMED,
        ),
        (r#"{"close":{"account":"alice"}}"#, MALFORMED),
    ] {
        assert_eq!(apply(&mut ledger, command), Err(code), "{command}");
        assert!(pairs(&ledger) == before, "{command}");
    }
    assert_eq!(
        query(&ledger, r#"{"balance":{"account":"eve"}}"#),
        Err(failure::NO_ACCOUNT)
    );
}

#[test]
fn a_deposit_is_refused_if_the_total_would_exceed_the_largest_exact_json_integer() {
    let mut ledger = ledger_of(&[r#"{"open":{"account":"alice"}}"#]);
    let all = format!(
        r#"{{"deposit":{{"account":"alice","amount":{}}}}}"#,
        Ledger::MAX_TOTAL
    );
    assert_eq!(
        apply(&mut ledger, &all),
        Ok(format!(r#"{{"alice":{}}}"#, Ledger::MAX_TOTAL))
    );
    let one_more = r#"{"deposit":{"account":"alice","amount":1}}"#;
    assert_eq!(apply(&mut ledger, one_more), Err(failure::TOO_MUCH));
    assert_eq!(
        query(&ledger, r#""total""#),
        Ok(Ledger::MAX_TOTAL.to_string())
    );
}

#[test]
fn accepted_commands_emit_an_event_for_each_account() {
    let mut ledger = ledger_of(&[
        r#"{"open":{"account":"alice"}}"#,
        r#"{"open":{"account":"bob"}}"#,
    ]);
    for (command, keys) in [
        (
            r#"{"deposit":{"account":"bob","amount":5}}"#,
            &["bob"] as &[&str],
        ),
        (
            r#"{"transfer":{"from":"bob","to":"alice","amount":5}}"#,
            &["alice", "bob"],
        ),
        (
            r#"{"transfer":{"from":"bob","to":"alice","amount":5}}"#,
            &[],
        ),
    ] {
        let event = |key: &&str| Event {
            key: key.as_bytes().to_vec(),
            data: command.into(),
        };
        let outcome = ledger.apply(context(2), command);
        let expected: Vec<_> = keys.iter().map(event).collect();
        assert_eq!(outcome.events, expected);
    }
}

#[test]
fn random_histories_match_the_model() {
    for seed in 0..10 {
        let (mut random, mut ledger) = (Random::new(seed), Books::new());
        let (mut model, mut refused) = (BTreeMap::<&str, u64>::new(), 0);
        for _ in 0..1000 {
            let (from, to, amount) = (*random.pick(&NAMES), *random.pick(&NAMES), random.below(60));
            let can_pay = amount > 0 && model.contains_key(to);
            let (command, is_possible, change) = match random.below(18) {
                0..3 => (
                    json!({"open": {"account": to}}),
                    !to.is_empty() && !model.contains_key(to),
                    [0, 0],
                ),
                3..9 => (
                    json!({"deposit": {"account": to, "amount": amount}}),
                    can_pay,
                    [0, amount],
                ),
                _ => (
                    json!({"transfer": {"from": from, "to": to, "amount": amount}}),
                    can_pay && from != to && model.get(from) >= Some(&amount),
                    [amount, amount],
                ),
            };
            assert_eq!(
                apply(&mut ledger, &command.to_string()).is_ok(),
                is_possible,
                "{command}"
            );
            if is_possible {
                model
                    .entry(from)
                    .and_modify(|balance| *balance -= change[0]);
                *model.entry(to).or_default() += change[1];
            }
            refused += u32::from(!is_possible);
        }
        assert_eq!(
            query(&ledger, r#""total""#),
            Ok(model.values().sum::<u64>().to_string())
        );
        assert_eq!(
            query(&ledger, r#"{"accounts":{}}"#),
            Ok(json!(model).to_string())
        );
        assert!((100..900).contains(&refused), "{refused} of 1000 refused");
    }
}
