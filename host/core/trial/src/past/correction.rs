//! The past as it would have been with another module. It runs beside the real past, so that their replies can be compared.

use std::collections::BTreeMap;

use openraft::EntryPayload;
use rkv_machine::Backup;
use rkv_storage::module_id;
use rkv_types::{LogIndex, ModuleId};
use rkv_wire::{Entry, Proposal, Reply, proposal_of};
use serde_json::{Value, json};

use super::scratch::Scratch;
use super::{PastError, failed, listing};

/// Bounds the report. Callers choose the names of the functions that they call.
const MAX_FUNCTIONS: usize = 1_000;

/// Machines in which one module replaces others.
#[derive(Debug)]
pub struct Correction {
    /// The corrected machines.
    pub scratch: Scratch,
    /// The starts of the ids of the modules that are replaced, separated by commas.
    bad: String,
    module: Vec<u8>,
    id: ModuleId,
    is_rule: bool,
    /// An activation of the bad module before the oldest base, which stays as it was.
    missed: Option<LogIndex>,
    /// The replaced activations that have succeeded, by machine.
    activations: BTreeMap<String, u64>,
    /// By machine and function, since the first replaced activation of that machine.
    counts: BTreeMap<(String, String), Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    commands: u64,
    /// The commands with another reply.
    differences: u64,
    /// Those of them that are accepted in only one of the two pasts.
    reversals: u64,
}

fn is_named(module: ModuleId, starts: &str) -> bool {
    let id = module.to_string();
    starts.split(',').any(|start| id.starts_with(start))
}

/// The modules of the rules in a backup, each with the entry since which it runs.
fn rules_of(base: &Backup) -> impl Iterator<Item = (ModuleId, LogIndex)> {
    base.main()
        .rules
        .values()
        .filter_map(|rule| Some((rule.module()?, rule.pairs_since)))
}

impl Correction {
    /// The first entry before the end of `base` that is known to have activated the module.
    pub fn first_activation(base: &Backup, bad: &str) -> Option<LogIndex> {
        let all = base
            .machines()
            .flat_map(|(_, meta)| meta.history.iter().chain(meta.active.as_deref()));
        let all = all
            .map(|active| (active.module, active.since))
            .chain(rules_of(base));
        all.filter(|(module, _)| is_named(*module, bad))
            .map(|(_, since)| since)
            .min()
    }

    /// Replaces the modules whose ids begin like those in `bad` with `module`.
    pub fn new(
        scratch: Scratch,
        base: &Backup,
        bad: &str,
        module: Vec<u8>,
    ) -> Result<Self, PastError> {
        let active = base
            .machines()
            .filter_map(|(_, meta)| meta.active.as_deref());
        let mut running = active
            .map(|active| (active.module, active.since))
            .chain(rules_of(base));
        if let Some((_, since)) = running.find(|(module, _)| is_named(*module, bad)) {
            return Err(PastError(format!(
                "entry {since} has activated the module {bad}, and the archive has no unbroken log from before that entry to this \
                 moment. Leave out --instead, and correct the exported rows"
            )));
        }
        let checked = scratch.machines.main().registry().check(&module);
        let checked = checked.map_err(|error| {
            PastError(format!(
                "the source of --instead is no state machine: {error}"
            ))
        })?;
        Ok(Self {
            scratch,
            bad: bad.to_owned(),
            id: module_id(&module),
            is_rule: checked.description().is_rule(),
            module,
            missed: Self::first_activation(base, bad),
            activations: BTreeMap::new(),
            counts: BTreeMap::new(),
        })
    }

    /// Applies a batch, which has only commands or a single entry. `real` has the replies that the cluster gave.
    pub async fn apply(
        &mut self,
        mut entries: Vec<Entry>,
        real: &[Reply],
    ) -> Result<(), PastError> {
        let mut is_replaced = false;
        if let Some(corrected) =
            proposal_of(&entries[0]).and_then(|proposal| self.corrected(proposal))
        {
            let is_rule = matches!(corrected, Proposal::SetRule(_));
            is_replaced = is_rule
                || matches!(corrected.addressed().1, Proposal::Activate(activation) if activation.module == self.id);
            if is_replaced && is_rule != self.is_rule {
                return Err(PastError("only a rule can stand in for a rule, and only a state machine for a state machine: correct the source of --instead".to_owned()));
            }
            self.scratch
                .machines
                .add_module(&self.module)
                .await
                .map_err(failed)?;
            entries[0].payload = EntryPayload::Normal(corrected.into());
        }
        let replies = self.scratch.apply(entries.clone(), true).await?;
        for ((entry, real), reply) in entries.iter().zip(real).zip(&replies) {
            match proposal_of(entry).map(Proposal::addressed) {
                Some((machine, Proposal::Activate(_) | Proposal::SetRule(_))) => {
                    expect_same_activation((machine, entry.log_id.index), real, reply)?;
                    if is_replaced && matches!(reply, Reply::Activated { .. } | Reply::Done) {
                        *self.activations.entry(machine.to_owned()).or_default() += 1;
                    }
                }
                Some((machine, Proposal::Command(command)))
                    if self.activations.contains_key(machine) && !command.bytes.is_empty() =>
                {
                    let function = listing::function(&self.scratch.machines, machine, command);
                    expect_no_new_fault((function, entry.log_id.index), real, reply)?;
                    let mut key = (machine.to_owned(), function.to_owned());
                    if self.counts.len() >= MAX_FUNCTIONS && !self.counts.contains_key(&key) {
                        "others".clone_into(&mut key.1);
                    }
                    let counts = self.counts.entry(key).or_default();
                    let is_accepted = |reply| listing::failure(reply).is_none();
                    counts.commands += 1;
                    counts.differences += u64::from(real != reply);
                    counts.reversals += u64::from(is_accepted(real) != is_accepted(reply));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The proposal with the other module. `None` if it stays as it is.
    fn corrected(&self, proposal: &Proposal) -> Option<Proposal> {
        let swap = |module| {
            if is_named(module, &self.bad) {
                self.id
            } else {
                module
            }
        };
        match proposal {
            Proposal::Machine { machine, content } => {
                Some(self.corrected(content.proposal())?.for_machine(machine))
            }
            Proposal::Activate(real) => {
                let mut activation = real.clone();
                (activation.module, activation.expect) = (swap(real.module), real.expect.map(swap));
                (activation != *real).then_some(Proposal::Activate(activation))
            }
            Proposal::SetRule(real)
                if real.module().is_some_and(|module| swap(module) != module) =>
            {
                let mut rule = real.clone();
                let version = rule.current.as_mut()?;
                // The promises of the other module are unknown.
                (version.module, version.ready, version.ignores_values) =
                    (self.id.0.to_vec().into(), None, false);
                (rule.pairs_since, rule.outgoing) = (0, None);
                Some(Proposal::SetRule(rule))
            }
            // The cluster had no use for this module any more, but it may be active here.
            Proposal::RemoveModule { module } if *module == self.id => {
                Some(Proposal::RemoveModule {
                    module: ModuleId::default(),
                })
            }
            _ => None,
        }
    }

    /// What has changed, for `rkv`. Fails if no activation was replaced.
    pub fn report(&self) -> Result<Value, PastError> {
        if self.activations.is_empty() {
            return Err(PastError(format!(
                "the unbroken log up to this moment has no activation of a module whose id begins with {}, or the source of \
                 --instead is that same module. `rkv archive log` shows the activations, and `rkv archive status` the unbroken \
                 parts. A replay cannot cross a gap or a restore: choose a moment in the part that has the activation",
                self.bad
            )));
        }
        let functions = self.counts.iter().map(|((machine, function), counts)| {
            json!({
                "machine": machine, "function": function, "commands": counts.commands, "differences": counts.differences,
                "reversals": counts.reversals,
            })
        });
        let functions: Vec<Value> = functions.collect();
        Ok(
            json!({ "activations": self.activations, "missed": self.missed, "functions": functions }),
        )
    }
}

/// A source with a slip would give a state without any of its writes, and that state looks like any other.
fn expect_no_new_fault(
    (function, index): (&str, LogIndex),
    real: &Reply,
    reply: &Reply,
) -> Result<(), PastError> {
    let is_fault = |reply: &Reply| match reply {
        Reply::Refused(failure) => {
            [rkv_schema::EXCEPTION, rkv_kv_api::RULE_FAILED].contains(&failure.code)
        }
        other => matches!(other, Reply::Trapped(_)),
    };
    match listing::failure(reply).filter(|_| is_fault(reply) && listing::failure(real).is_none()) {
        None => Ok(()),
        Some(reason) => Err(PastError(format!(
            "with the source of --instead, `{function:.100}` throws or traps at entry {index}, where the cluster succeeded \
             ({reason}). Correct the source. If that command should fail, make the source refuse it"
        ))),
    }
}

/// After an activation with another outcome, all later commands would run in another module than was meant.
fn expect_same_activation(
    (machine, index): (&str, LogIndex),
    real: &Reply,
    reply: &Reply,
) -> Result<(), PastError> {
    let outcome = match (listing::failure(real), listing::failure(reply)) {
        (None, Some(reason)) => format!("fails ({reason})"),
        (Some(_), None) => "succeeds, although it failed in the cluster".to_owned(),
        _ => return Ok(()),
    };
    Err(PastError(format!(
        "with the source of --instead, the activation of the machine {machine} at entry {index} {outcome}. Give the source the \
         name and the tables of the bad version, or choose index:{}",
        index - 1
    )))
}
