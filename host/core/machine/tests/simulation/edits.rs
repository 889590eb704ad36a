//! Imports and repairs of raw pairs, between the commands of a stored machine.

use std::collections::BTreeSet;

use fastrand::Rng;
use prost::Message;
use rkv_state::{EDITOR, Edit, Edits};
use rkv_types::Limits;
use rkv_wasm::Engine;
use rkv_wire::{Command, Proposal, Reply, StateSource};

use crate::Checked;
use crate::modules::Modules;
use crate::twins::Twins;
use crate::world::plain_activation;

const STEPS: u64 = 400;

const COMMANDS: [&str; 3] = [
    r#"{"add":{"rows":3}}"#,
    r#"{"timer":{"in_ms":250}}"#,
    r#""panic""#,
];

fn some_edits(rng: &mut Rng) -> Edits {
    let some_edit = |_| Edit {
        key: format!("edited/{}", rng.u8(..8)).into(),
        value: rng.bool().then(|| vec![rng.u8(..)]),
        is_conditional: rng.u8(..6) == 0,
        expected: None,
    };
    Edits {
        pairs: (0..3).map(some_edit).collect(),
        clears: rng.u8(..10) == 0,
        holds: rng
            .choice([None, Some(true), Some(false), Some(false)])
            .unwrap(),
        continues: rng.u8(..5) == 0,
        wake_ms: rng.bool().then_some(0),
    }
}

/// Returns the codes of all refusals.
fn walk(seed: u64, engine: &Engine) -> Checked<BTreeSet<u32>> {
    let (mut rng, mut twins) = (Rng::with_seed(seed), Twins::start(engine)?);
    let module = twins.upload("rkv-rows-stored")?;
    let limits = Limits {
        quota_bytes: 64 << 20,
        ..Limits::DEFAULT
    };
    let activation =
        |state| Proposal::Activate(plain_activation(module, state, limits.clone(), engine));
    twins.propose(activation(StateSource::Reset))?;
    let mut codes = BTreeSet::new();
    for step in 0..STEPS {
        match rng.u8(..100) {
            0..4 => twins.restart(&mut rng, false)?,
            4..6 => twins.restart(&mut rng, true)?,
            6..8 => drop(twins.propose(activation(StateSource::Migrate))?),
            8..11 => twins.compare()?,
            11..16 => drop(twins.troubled().flush()),
            kind => {
                let (bytes, caller) = if kind < 60 {
                    (
                        some_edits(&mut rng).encode_to_vec().into(),
                        Some(EDITOR.to_owned()),
                    )
                } else {
                    (rng.choice(COMMANDS).unwrap().into(), None)
                };
                let command = Command {
                    bytes,
                    caller,
                    steady_ms: step * 100,
                    ..Command::default()
                };
                if let Reply::Refused(failure) = twins.propose(Proposal::Command(command))? {
                    codes.insert(failure.code);
                }
            }
        }
    }
    twins.compare()?;
    Ok(codes)
}

#[test]
fn raw_imports_and_repairs_have_the_same_effect_after_restarts_snapshots_and_module_changes() {
    let (modules, seed) = (Modules::new(), crate::number("RKV_SEED").unwrap_or(1));
    let codes = rkv_wasm::with_guest_stack(|| walk(seed, &modules.engine))
        .unwrap()
        .unwrap();
    // A call during an import, an import that another has ended, and a pair that has changed.
    assert_eq!(codes, BTreeSet::from([0, 8, 10]));
}
