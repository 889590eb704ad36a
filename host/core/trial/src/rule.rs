//! Runs a rule over the existing keys, on a copy of the store.

use std::time::Instant;

use rkv_api::rules::{Violation, Violations};
use rkv_api::text::Key;
use rkv_kv_api::RULE_FAILED;
use rkv_machine::{MachineError, MachineHandle};
use rkv_state::{KeyRule, Opening, Saved, Stored};
use rkv_types::LogIndex;
use rkv_wasm::Traits;
use rkv_wire::Rule;

use crate::stop::{is_abandoned, on_own_thread};

/// How far a survey goes. It takes at least one step.
#[derive(Debug, Clone, Copy)]
pub struct Survey {
    /// No step begins after this many keys.
    pub max_keys: u64,
    /// No step begins after this time.
    pub deadline: Instant,
    /// The most violations that are listed.
    pub max_listed: usize,
    /// Whether an exception of the rule ends the survey as a failure. Otherwise it counts as a violation.
    pub ends_at_exception: bool,
}

fn load(machine: &MachineHandle, rule: &Rule) -> Result<KeyRule, MachineError> {
    let registry = machine.registry();
    let rule = registry
        .load_rule(rule)?
        .ok_or_else(|| MachineError::Fault("the rule was removed".to_owned()))?;
    Ok(KeyRule {
        module: registry.with_own_messages(&rule.module),
        // No live rule has these private pairs.
        pairs_since: LogIndex::MAX,
        ..rule
    })
}

/// Starts a rule, and returns its promises. The inner error says why the rule does not start.
///
/// # Errors
/// If this node cannot run the module.
pub async fn start_rule(
    machine: &MachineHandle,
    rule: Rule,
) -> Result<Result<Traits, String>, MachineError> {
    let machine = machine.clone();
    on_own_thread(move || Ok(load(&machine, &rule)?.traits()?)).await
}

impl Survey {
    /// Passes the existing keys to a new instance of the rule, as the live machine does with a new rule.
    ///
    /// # Errors
    /// If this node cannot run the module, or has no store beside which rules can run.
    pub async fn run(
        self,
        machine: &MachineHandle,
        rule: Rule,
    ) -> Result<Violations, MachineError> {
        let no_store = || {
            MachineError::Fault("the store was replaced by a module that takes no rules".to_owned())
        };
        let (copy, frozen) = machine
            .copy()
            .await?
            .filter(|(copy, _)| copy.setup.module.takes_rules())
            .ok_or_else(no_store)?;
        let (saved, machine) = (
            Saved::of_map(frozen.map().ok_or_else(no_store)?, copy.setup.clone()),
            machine.clone(),
        );
        on_own_thread(move || {
            let mut store = Stored::open(copy.setup.clone(), Some(saved), Opening::Resumption)?;
            store.set_rules(vec![load(&machine, &rule)?])?;
            let mut found = Violations::default();
            loop {
                let scanned = store.scan_for_rule(copy.now())?;
                found.checked += scanned.keys;
                let mut violations = scanned.violations.iter();
                if self.ends_at_exception
                    && let Some(thrown) =
                        violations.find(|violation| violation.failure.code == RULE_FAILED)
                {
                    let key = String::from_utf8_lossy(&thrown.key);
                    let message = &thrown.failure.message;
                    found.failure = Some(format!("at the key {key:.200}: {message}"));
                    return Ok(found);
                }
                found.count += scanned.violations.len() as u64;
                let listed = scanned
                    .violations
                    .into_iter()
                    .take(self.max_listed - found.keys.len());
                found.keys.extend(listed.map(|violation| Violation {
                    key: Key::from(violation.key),
                    code: violation.failure.code,
                    message: violation.failure.message,
                }));
                let (_, progress) = store.rule_progress().next().ok_or_else(no_store)?;
                (found.complete, found.failure) =
                    (progress.next_key.is_none(), progress.failure.clone());
                if !progress.is_starting()
                    || found.checked >= self.max_keys
                    || Instant::now() >= self.deadline
                    || is_abandoned()
                {
                    return Ok(found);
                }
            }
        })
        .await
    }
}
