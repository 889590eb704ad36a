//! Activations and rollbacks, and what is asked before one costs data.

use std::io;
use std::time::Duration;

use anyhow::{anyhow, bail};
use rkv_client::machine::Start;
use rkv_client::machines::MAIN;
use rkv_client::switch::{Activated, Options, Overview};
use rkv_client::{Client, Error};

use crate::args::{Replace, Room};
use crate::output::{Output, ask_on_terminal, shown};
use crate::wording::{reworded, with_flags};

/// For requests whose answers only lead to a warning.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(2);

/// A state machine whose module is to be replaced.
pub(crate) struct Target {
    pub(crate) client: Client,
    name: String,
    seen: Overview,
}

impl Target {
    pub(crate) async fn find(client: &Client, name: &str) -> Result<Self, Error> {
        let client = client.machine(name);
        Ok(Self {
            seen: client.overview().await?,
            name: shown(name.as_bytes()),
            client,
        })
    }

    /// The command that returns to the kept state of this machine.
    pub(crate) fn way_back(&self) -> String {
        match self.name.as_str() {
            MAIN => "`rkv fsm rollback --previous`".to_owned(),
            name => format!("`rkv fsm rollback --previous --machine {name}`"),
        }
    }

    /// Only one state is kept, so a switch drops the one from before. Fails if no other state has its data.
    fn spare_last_copy(&self, yes: bool) -> anyhow::Result<()> {
        let Some(kept) = &self.seen.previous else {
            return Ok(());
        };
        let owner = self.seen.history.last().map(|it| &it.description.name);
        let active = self.seen.active.as_ref().map(|it| &it.description.name);
        // A state that is kept within a map has no size of its own.
        let size = (kept.bytes > 0).then(|| format!(" ({} bytes)", kept.bytes));
        let state = format!(
            "the state that {} had with the module {}{}",
            self.name,
            shown(owner.unwrap_or(&kept.module).as_bytes()),
            size.unwrap_or_default()
        );
        let way_back = self.way_back();
        match kept.last_copy {
            Some(true) => bail!(
                "nothing was changed: this would drop the last copy of {state}. {way_back} brings it back and keeps the \
                 present state in its place. --force drops it"
            ),
            // An older node does not tell. A module of another name has probably begun with a reset.
            None if owner != active => {
                eprintln!("warning: this drops {state}, which {way_back} would bring back");
                ask_on_terminal("Drop it?", yes)
            }
            _ => Ok(()),
        }
    }

    /// Fails unless the user accepts what an activation does to the present state and the kept one.
    pub(crate) fn agree(&self, how: &Replace) -> anyhow::Result<()> {
        if !how.room.force {
            self.spare_last_copy(how.yes)?;
        }
        if !how.reset {
            return Ok(());
        }
        let question = match self.name.as_str() {
            MAIN => "Replace the state of main, with all its keys, by an empty one? (--machine NAME leaves it alone)"
                .to_owned(),
            name => format!("Replace the state of {name} by an empty one?"),
        };
        ask_on_terminal(&question, how.yes)
    }

    pub(crate) async fn activate(
        &self,
        output: Output,
        module: &str,
        how: &Replace,
    ) -> anyhow::Result<()> {
        let options = how.room.options().start(how.start());
        let done = self.client.activate_with(module, options).await;
        report(output, &done.map_err(|error| self.explain(error))?)?;
        if how.start() == Start::Empty {
            // A state that cannot be written is not kept.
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

    /// Activates the store of the leader's rkvd, with the present state.
    pub(crate) async fn take_bundled(
        &self,
        output: Output,
        room: &Room,
        yes: bool,
    ) -> anyhow::Result<()> {
        if !room.force {
            self.spare_last_copy(yes)?;
        }
        let module = self
            .client
            .upload_bundled()
            .await
            .map_err(older_node)?
            .module;
        let active = self.seen.active.as_ref();
        if active.is_some_and(|it| it.module == module) && room.options() == Options::default() {
            eprintln!("the bundled store is active already");
            return Ok(());
        }
        let active = active.map(|it| format!("{} {}", it.description.name, it.description.version));
        let question = format!(
            "Finish the upgrade, and replace the module {} by the bundled store? Writes wait while the keys move to \
             the disk. `rkv fsm rollback` returns to the module, but no node can return to an older rkvd.",
            shown(active.unwrap_or_default().as_bytes())
        );
        ask_on_terminal(&question, yes)?;
        self.client.finish_upgrade().await?;
        let done = self.client.activate_with(&module, room.options()).await;
        Ok(report(output, &done.map_err(|error| self.explain(error))?)?)
    }

    /// `ship` finds the machine of a service by itself, so one who names none for a rollback may mean that one.
    pub(crate) async fn expect_meant(&self, yes: bool) -> anyhow::Result<()> {
        let switched_at =
            |it: &Overview| it.history.last().and(it.active.as_ref()).map(|it| it.since);
        let own = switched_at(&self.seen);
        // Only advice, and a rollback may be what repairs a cluster that cannot answer this.
        let brief = self.client.with_timeout(ADVICE_TIMEOUT).single_round();
        let mut latest = (own, None);
        for other in brief.machines().await.unwrap_or_default() {
            if let Ok(seen) = brief.machine(&other.machine).overview().await
                && switched_at(&seen) > latest.0
            {
                latest = (switched_at(&seen), Some(shown(other.machine.as_bytes())));
            }
        }
        let (_, Some(other)) = latest else {
            return Ok(());
        };
        eprintln!(
            "warning: this is about {MAIN}, but the last switch was in {other}: --machine {other} rolls that one back"
        );
        match own {
            Some(_) => ask_on_terminal(&format!("Roll back {MAIN}?"), yes),
            None => Ok(()),
        }
    }

    pub(crate) async fn roll_back(
        &self,
        output: Output,
        previous: bool,
        force: bool,
        yes: bool,
    ) -> anyhow::Result<()> {
        if !previous && !force {
            self.spare_last_copy(yes)?;
        }
        let done = self.client.roll_back_from(&self.seen, previous, force);
        let done = done.await.map_err(|error| match error.code() {
            Some("refused") => reworded(error, |detail| self.advise(detail, previous)),
            _ => error,
        });
        Ok(report(output, &done.map_err(|error| self.explain(error))?)?)
    }

    /// Why a module has refused a rollback, and what helps. Older nodes advise a reset, which a rollback does not have.
    fn advise(&self, detail: &str, previous: bool) -> String {
        let advice = detail.split_once(". state=reset");
        let reason = advice.map_or(detail, |(reason, _)| reason);
        if previous || self.seen.previous.is_none() {
            return reason.to_owned();
        }
        let way_back = self.way_back();
        match reason.contains("state=previous") {
            true => format!("{reason}: {way_back}"),
            false => format!(
                "{reason}. {way_back} returns to the state that it had, without the commands since"
            ),
        }
    }

    fn explain(&self, error: Error) -> anyhow::Error {
        match error {
            // A repetition of the command could undo or repeat the switch.
            Error::Unknown { .. } => anyhow::Error::from(error).context(format!(
                "`rkv machine ls` tells which module {} has",
                self.name
            )),
            error => reworded(error, with_flags).into(),
        }
    }
}

/// Explains a route that a node does not have.
pub(crate) fn older_node(error: Error) -> anyhow::Error {
    match error {
        Error::Refused { node, problem } if problem.status == 404 => {
            anyhow!("{node} runs an older version of rkvd: upgrade every node first")
        }
        error => error.into(),
    }
}

/// Prints which module is active now, and the warnings of the cluster.
pub(crate) fn report(output: Output, done: &Activated) -> io::Result<()> {
    for warning in &done.warnings {
        eprintln!("warning: {}", shown(with_flags(warning).as_bytes()));
    }
    output.print(done, |done| format!("{} is active", done.switched.module))
}
