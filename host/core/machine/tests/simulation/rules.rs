//! The bundled store with rules on keys. The model does not know the store, so a node without faults takes its place.

use anyhow::ensure;
use fastrand::Rng;
use prost::Message;
use rkv_kv_api::{Command as StoreCommand, command::Kind, etcd, prefix_end};
use rkv_types::{Limits, MAIN_MACHINE, ModuleId};
use rkv_wasm::Engine;
use rkv_wire::{Command, Proposal, Reply, Rule, RuleVersion, StateSource};

use crate::Checked;
use crate::modules::Modules;
use crate::twins::Twins;
use crate::world::plain_activation;

const STEPS: u64 = 600;

fn some_command(rng: &mut Rng) -> Vec<u8> {
    let key = format!("{}/{}", rng.char('a'..='c'), rng.u32(..30));
    let value = rng.choice([
        "", "", "", "", "", "", "count", "count", "fuse", "fill", "throw", "loop", "read c/1",
    ]);
    let kind = match rng.u8(..10) {
        0 => return Vec::new(),
        1 => Kind::DeleteRange(etcd::DeleteRangeRequest {
            range_end: prefix_end(key.as_bytes()),
            key: key.into(),
            prev_kv: false,
        }),
        _ => Kind::Put(etcd::PutRequest {
            key: key.into(),
            value: value.unwrap().into(),
            ttl: rng.i64(0..3),
            ..Default::default()
        }),
    };
    StoreCommand::from(kind).encode_to_vec()
}

fn some_rule(rng: &mut Rng, [quota, wild]: [ModuleId; 2]) -> Rule {
    let (name, prefix, module) = rng
        .choice([("all", "", quota), ("one", "a/", wild), ("two", "b/", wild)])
        .unwrap();
    let version = RuleVersion {
        module: module.0.to_vec().into(),
        settings: [("keys".to_owned(), rng.u32(1_205..1_230).to_string())].into(),
        warns: rng.u8(..4) == 0,
        ..RuleVersion::default()
    };
    let current = (rng.u8(..6) > 0).then_some(version);
    Rule {
        name: name.to_owned(),
        prefix: prefix.to_owned(),
        scope: prefix.to_owned(),
        current,
        ..Rule::default()
    }
}

/// Returns the codes of all refusals.
fn walk(seed: u64, engine: &Engine) -> Checked<Vec<u32>> {
    let mut rng = Rng::with_seed(seed);
    let mut twins = Twins::start(engine)?;
    let (store, rules) = (
        twins.upload("store")?,
        [twins.upload("quota")?, twins.upload("wild-ts")?],
    );
    let activation = |state| {
        Proposal::Activate(plain_activation(
            store,
            state,
            Limits {
                quota_bytes: 64 << 20,
                ..Limits::DEFAULT
            },
            engine,
        ))
    };
    let first = twins.propose(activation(StateSource::Reset))?;
    ensure!(matches!(first, Reply::Activated { .. }), "{first:?}");
    // Each start of a rule then takes several steps.
    for number in 0..1_200 {
        let bytes = StoreCommand::put(format!("a/old/{number}"), "")
            .encode_to_vec()
            .into();
        twins.propose(Proposal::Command(Command {
            bytes,
            ..Command::default()
        }))?;
    }
    let mut codes = Vec::new();
    for step in 0..STEPS {
        match rng.u8(..100) {
            0..5 => {
                let mut rule = some_rule(&mut rng, rules);
                if let Some(old) = twins
                    .steady
                    .view(MAIN_MACHINE)?
                    .rules
                    .get(&rule.name)
                    .filter(|_| rule.current.is_some())
                {
                    (rule.outgoing, rule.outgoing_since) = (old.current.clone(), old.pairs_since);
                }
                twins.propose(Proposal::SetRule(Box::new(rule)))?;
            }
            5..8 => twins.restart(&mut rng, false)?,
            8 => twins.restart(&mut rng, true)?,
            9 => drop(twins.propose(activation(StateSource::Migrate))?),
            10..12 => twins.compare()?,
            12..16 => drop(twins.troubled().flush()),
            _ => {
                let command = Command {
                    bytes: some_command(&mut rng).into(),
                    steady_ms: step * 100,
                    ..Command::default()
                };
                if let Reply::Refused(failure) = twins.propose(Proposal::Command(command))? {
                    codes.push(failure.code);
                }
            }
        }
    }
    twins.compare()?;
    Ok(codes)
}

#[test]
fn key_rules_give_the_same_verdicts_after_restarts_snapshots_and_module_switches() {
    let (modules, seed) = (Modules::new(), crate::number("RKV_SEED").unwrap_or(1));
    let codes = rkv_wasm::with_guest_stack(|| walk(seed, &modules.engine))
        .unwrap()
        .unwrap();
    for code in [rkv_kv_api::RULE_FAILED, 30, 40] {
        assert!(
            codes.contains(&code),
            "no refusal has the code {code}: {codes:?}"
        );
    }
}
