//! Activations and rollbacks, with the confirmations that protect against losing data.

use std::io;

use anyhow::bail;
use rkv_client::machine::Start;
use rkv_client::machines::MAIN;
use rkv_client::switch::{Activated, Kept, Options, Overview, RollbackPlan};
use rkv_client::{Client, Error};

use super::advice::{Advice, restore_rollback_state, with_flags};
use crate::args::{LimitFlags, Replace, Rollback};
use crate::common::output::{Output, ask_on_terminal, shown};
use crate::module::uploads::noting_delay;

/// A machine whose module is about to be replaced.
pub(crate) struct Target {
    pub(super) client: Client,
    output: Output,
    /// Escaped for the terminal.
    name: String,
    /// The modules and the rollback state before the change.
    pub(super) seen: Overview,
}

impl Target {
    pub(crate) async fn find(client: &Client, output: Output, name: &str) -> Result<Self, Error> {
        let client = Advice::for_activation(name).attach(&client.machine(name));
        Ok(Self {
            seen: client.overview().await?,
            name: shown(name.as_bytes()),
            client,
            output,
        })
    }

    /// The command that returns this machine to its rollback state.
    pub(super) fn way_back(&self) -> String {
        restore_rollback_state(&self.name)
    }

    /// A machine has only one rollback state, so an activation can drop the existing one. Fails if the rollback state has
    /// data that the current state lacks.
    fn protect_last_copy(&self) -> anyhow::Result<()> {
        let Some(kept) = self.seen.previous.as_ref().filter(|kept| kept.last_copy) else {
            return Ok(());
        };
        let owner = self
            .seen
            .history
            .iter()
            .rfind(|it| it.module == kept.module);
        let owner = owner.map(|it| &it.description.name);
        // The size is 0 if the rollback state shares the map of a stored machine.
        let size = (kept.bytes > 0).then(|| format!(" ({} bytes)", kept.bytes));
        let state = format!(
            "the state that {} had with the module {}{}",
            self.name,
            shown(owner.unwrap_or(&kept.module).as_bytes()),
            size.unwrap_or_default()
        );
        bail!(
            "nothing was changed: this would drop the last copy of {state}. {} brings it back and keeps the present state \
             in its place. To go on, run `rkv machine drop-previous {}` first, after which the nodes keep a backup for a \
             week. --force drops it",
            self.way_back(),
            self.name
        )
    }

    /// Fails unless the user accepts what the activation does to the current state and the rollback state.
    pub(super) fn confirm(&self, how: &Replace) -> anyhow::Result<()> {
        if !how.limits.force {
            self.protect_last_copy()?;
        }
        if !how.reset {
            return Ok(());
        }
        let question = match self.name.as_str() {
            MAIN => "Replace the state of main, with all its keys, by an empty one? (Another machine name leaves it alone)".to_owned(),
            name => format!("Replace the state of {name} by an empty one?"),
        };
        ask_on_terminal(&question, how.yes)
    }

    /// `is_confirmed` is the result of [`Self::confirm_plan`].
    pub(super) async fn activate(
        &self,
        module: &str,
        how: &Replace,
        is_confirmed: bool,
    ) -> anyhow::Result<()> {
        let options = how
            .limits
            .options()
            .start(how.start())
            .confirm(is_confirmed);
        let done = noting_delay(self.client.activate_with(module, options)).await;
        self.report(done)?;
        if how.start() == Start::Empty {
            // There is no rollback state if the old module could not write its state.
            let now = self.client.overview().await;
            if now.is_ok_and(|now| now.previous.is_some()) {
                eprintln!(
                    "until another module is activated, {} brings back what was there before",
                    self.way_back()
                );
            }
        }
        Ok(())
    }

    /// Activates the store that is bundled with the leader's rkvd, and keeps the current state.
    pub(crate) async fn take_bundled(&self, limits: &LimitFlags, yes: bool) -> anyhow::Result<()> {
        if !limits.force {
            self.protect_last_copy()?;
        }
        let module = self.client.upload_bundled().await?.module;
        let active = self.seen.active.as_ref();
        if active.is_some_and(|it| it.module == module) && limits.options() == Options::default() {
            eprintln!("the bundled store is active already");
            return Ok(());
        }
        let active = active.map(|it| format!("{} {}", it.description.name, it.description.version));
        let question = format!(
            "Finish the upgrade, and replace the module {} by the bundled store? Writes wait while the keys move to \
             the disk. `rkv machine rollback main` returns to the module, but no node can return to an older rkvd.",
            shown(active.unwrap_or_default().as_bytes())
        );
        ask_on_terminal(&question, yes)?;
        self.client.finish_upgrade().await?;
        let done = self.client.activate_with(&module, limits.options()).await;
        self.report(done)
    }

    /// Prints what a return to the rollback state discards, and asks on a terminal. That return is the emergency exit, so
    /// a missing plan neither prevents it nor is retried.
    async fn review_return(&self, yes: bool) -> anyhow::Result<()> {
        // Without a rollback state, the cluster refuses the rollback and says why.
        let Some(kept) = &self.seen.previous else {
            return Ok(());
        };
        let plan = self.client.single_round().rollback_plan().await;
        for line in plan_lines(plan, kept) {
            eprintln!("{}", shown(line.as_bytes()));
        }
        // A plain rollback from before log version 12 has left the rollback state of the module that it replaced.
        if let [.., earlier, _] = &self.seen.history[..]
            && let Some(active) = &self.seen.active
            && active.module == earlier.module
            && active.module != kept.module
        {
            let module = shown(kept.module.as_bytes());
            eprintln!("warning: the last switch was a rollback, so this activates {module} again");
        }
        let question = format!("Return {} to its rollback state?", self.name);
        ask_on_terminal(&question, yes)
    }

    pub(super) async fn roll_back(&self, how: &Rollback) -> anyhow::Result<()> {
        if how.previous {
            self.review_return(how.yes).await?;
        } else if !how.force {
            self.protect_last_copy()?;
        }
        let client = Advice::new(&self.name).attach(&self.client);
        let is_confirmed = match self.seen.earlier().filter(|_| !how.previous) {
            Some(before) => self.review_plan(&before.module, how.yes).await?,
            None => false,
        };
        let options = Options::default().force(how.force).confirm(is_confirmed);
        let done = noting_delay(client.roll_back_with(&self.seen, how.previous, options)).await;
        self.report(done)
    }

    fn report(&self, done: Result<Activated, Error>) -> anyhow::Result<()> {
        match done {
            // Running the command again could undo or repeat the change, so the user has to look first.
            Err(error @ Error::Unknown { .. }) => Err(anyhow::Error::from(error).context(format!(
                "`rkv machine ls` tells which module {} has",
                self.name
            ))),
            done => Ok(report(self.output, &done?)?),
        }
    }
}

fn plan_lines(plan: Result<RollbackPlan, Error>, kept: &Kept) -> Vec<String> {
    let (commands, effects, warnings) = match plan {
        Ok(plan) => (plan.dropped_commands, plan.effects, plan.warnings),
        Err(error) => {
            let warning = format!(
                "there is no full plan. In a service, timers may run again and messages may be delivered again: {error}"
            );
            (kept.commands_since, Vec::new(), vec![warning])
        }
    };
    let plural = if commands == 1 { "" } else { "s" };
    let mut lines = vec![format!(
        "going back discards {commands} command{plural} since the last activation"
    )];
    lines.extend(effects.iter().map(|it| format!("  {it}")));
    lines.extend(warnings.iter().map(|it| format!("warning: {it}")));
    lines
}

/// Prints which module is active now, and the warnings of the cluster.
pub(crate) fn report(output: Output, done: &Activated) -> io::Result<()> {
    warn(&done.warnings);
    output.print(done, |done| format!("{} is active", done.switched.module))
}

pub(super) fn warn(warnings: &[String]) {
    for warning in warnings {
        eprintln!("warning: {}", shown(with_flags(warning).as_bytes()));
    }
}
