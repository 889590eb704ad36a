//! Sends switches. The leader decides what stops a switch; this file shows its report, and asks the person at the terminal.

use std::sync::mpsc;

use anyhow::{Context, bail};
use rkv_client::machine::{Start, Trial};
use rkv_client::machines::MAIN;
use rkv_client::remedy::Action;
use rkv_client::switch::{Activated, Extras, Kept, Options, Overview, RollbackPlan};
use rkv_client::{Client, Error};

use super::advice::Advice;
use super::dry_run::Detail;
use super::report;
use crate::Misuse;
use crate::args::{Activate, Configure, Consent, Discard, LimitFlags, Replace, Rollback};
use crate::common::output::{Output, ask_on_terminal, can_ask, confirm, shown};
use crate::module::uploads::{advise_repeating, noting_delay};

/// How a switch is sent.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    pub(super) options: Options,
    /// How much of the leader's report is printed.
    pub(super) detail: Detail,
    pub(super) yes: bool,
}

impl Attempt {
    /// Sends a switch and prints the report. If only a confirmation is missing and the user gives it, sends the switch again.
    pub(super) async fn send(
        self,
        client: &Client,
        request: impl AsyncFn(&Client, Options) -> Result<Activated, Error>,
    ) -> Result<Activated, Error> {
        let (sender, reports) = mpsc::channel();
        let reporting = client.with_report(move |report| drop(sender.send(report)));
        let done = noting_delay(request(&reporting, self.options)).await;
        let report = done
            .as_ref()
            .map_or_else(|_| reports.try_recv().ok(), |done| done.dry_run.clone());
        let Some(report) = report else {
            return done;
        };
        self.detail.print(&report);
        if self.is_confirmed(&report) {
            return noting_delay(request(client, self.options.confirm(true))).await;
        }
        done
    }

    fn is_confirmed(self, report: &Trial) -> bool {
        let remedy = report
            .remedy
            .as_ref()
            .filter(|remedy| remedy.actions == [Action::Confirm]);
        remedy.is_some_and(|remedy| {
            let question = format!("{}. Go on all the same?", shown(remedy.reason.as_bytes()));
            // A terminal that fails has not agreed, and the refusal stands.
            self.yes || can_ask() && confirm(&question).unwrap_or(false)
        })
    }
}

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

    /// Asks on a terminal before a reset.
    pub(super) fn confirm(&self, how: &Replace) -> anyhow::Result<()> {
        if how.start() != Start::Empty {
            return Ok(());
        }
        let question = match self.name.as_str() {
            MAIN => "Replace the state of main, with all its keys, by an empty one? (Another machine name leaves it alone)".to_owned(),
            name => format!("Replace the state of {name} by an empty one?"),
        };
        ask_on_terminal(&question, how.setup.consent.yes)
    }

    /// The activation of `module`, which may be abbreviated, as the flags describe it.
    pub(super) fn attempt(&self, module: &str, how: &Replace) -> Attempt {
        let module = module.to_ascii_lowercase();
        let is_active = self
            .seen
            .active
            .as_ref()
            .is_some_and(|active| active.module.starts_with(&module));
        let detail = match how.start() {
            Start::State if !is_active => Detail::All,
            _ => Detail::WithoutReplay,
        };
        Attempt {
            options: how.options(),
            detail,
            yes: how.setup.consent.yes,
        }
    }

    pub(super) async fn activate(
        &self,
        module: &str,
        attempt: Attempt,
    ) -> anyhow::Result<Activated> {
        let request = async |client: &Client, options| client.activate_with(module, options).await;
        self.report(attempt.send(&self.client, request).await)
    }

    fn report(&self, done: Result<Activated, Error>) -> anyhow::Result<Activated> {
        let done = match done {
            // A repeated reset is not harmless, and neither is a repeated rollback with a leader of 0.4.0.
            Err(error @ Error::Unknown { .. }) => {
                return Err(error).context(format!(
                    "`rkv machine history {}` tells whether the switch has happened",
                    self.name
                ));
            }
            done => done?,
        };
        report::activated(self.output, &done)?;
        Ok(done)
    }

    /// Finishes the upgrade, and activates the store that is bundled with the leader's rkvd.
    pub(crate) async fn take_bundled(
        &self,
        limits: &LimitFlags,
        consent: &Consent,
    ) -> anyhow::Result<()> {
        let active = self.seen.active.as_ref().map(|active| &active.description);
        let active = active.map(|active| format!("{} {}", active.name, active.version));
        let question = format!(
            "Finish the upgrade, and replace the module {} by the bundled store? `rkv machine rollback main` returns to the \
             module, but no node can return to an older rkvd.",
            shown(active.unwrap_or_default().as_bytes())
        );
        ask_on_terminal(&question, consent.yes)?;
        self.client.finish_upgrade().await?;
        let attempt = Attempt {
            options: consent.add_to(limits.options()),
            detail: Detail::All,
            yes: consent.yes,
        };
        let done = attempt
            .send(&self.client, Client::upgrade_store)
            .await
            .map_err(advise_repeating);
        let done =
            done.context("the upgrade is finished, but the store's replacement has failed")?;
        Ok(report::activated(self.output, &done)?)
    }

    /// Prints what a return to the rollback state undoes, and asks on a terminal. That return is the emergency exit, so
    /// a missing plan neither prevents it nor is retried.
    async fn review_return(&self, yes: bool) -> anyhow::Result<()> {
        // The leader changes nothing without a rollback state, or after a return, and says why.
        let has_returned = self
            .seen
            .kept
            .iter()
            .any(|kept| kept.rollback_state && kept.cause == "return");
        let Some(kept) = self.seen.previous.as_ref().filter(|_| !has_returned) else {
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
        let yes = how.consent.yes;
        if how.previous {
            self.review_return(yes).await?;
        }
        let options = how.consent.add_to(Options::default().force(how.force));
        let attempt = Attempt {
            options,
            detail: Detail::WithoutReplay,
            yes,
        };
        let request = async |client: &Client, options| {
            client
                .roll_back_with(&self.seen, how.previous, options)
                .await
        };
        let extras = Extras {
            message: how.consent.message.clone(),
            ..Extras::default()
        };
        let client = Advice::new(&self.name).attach(&self.client.with_extras(extras));
        self.report(attempt.send(&client, request).await).map(drop)
    }
}

pub(super) async fn activate(
    client: &Client,
    output: Output,
    name: &str,
    args: &Activate,
) -> anyhow::Result<()> {
    let target = Target::find(&client.with_extras(args.how.setup.extras()?), output, name).await?;
    target.confirm(&args.how)?;
    let attempt = target.attempt(&args.module, &args.how);
    target.activate(&args.module, attempt).await.map(drop)
}

pub(super) async fn configure(
    client: &Client,
    output: Output,
    name: &str,
    how: &Configure,
) -> anyhow::Result<()> {
    let extras = Extras {
        settings: how.settings.edits()?,
        message: how.consent.message.clone(),
    };
    if extras.settings.is_empty() {
        bail!(Misuse("name what to change: NAME=VALUE or --unset NAME"));
    }
    let target = Target::find(&client.with_extras(extras), output, name).await?;
    let attempt = Attempt {
        options: how.consent.add_to(Options::default()),
        detail: Detail::All,
        yes: how.consent.yes,
    };
    target
        .report(attempt.send(&target.client, Client::configure).await)
        .map(drop)
}

pub(super) async fn drop_previous(
    client: &Client,
    output: Output,
    name: &str,
    how: &Discard,
) -> anyhow::Result<()> {
    let fate = if how.force {
        "It is not kept."
    } else {
        "It is kept only if it has writes that the present state lacks."
    };
    let name = shown(name.as_bytes());
    ask_on_terminal(
        &format!("Delete the rollback state of {name}? {fate}"),
        how.yes,
    )?;
    let done = client.drop_previous_with(how.force).await?;
    Ok(report::discarded(output, &done)?)
}

pub(super) async fn remove(
    client: &Client,
    output: Output,
    name: &str,
    how: &Discard,
) -> anyhow::Result<()> {
    let fate = if how.force {
        "Its state is deleted for good."
    } else {
        "Its state is kept for a week."
    };
    let shown_name = shown(name.as_bytes());
    let question = format!("Remove the state machine {shown_name}? {fate}");
    ask_on_terminal(&question, how.yes)?;
    let done = client.remove_machine_with(name, how.force).await?;
    Ok(report::discarded(output, &done)?)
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
    lines.extend(effects.iter().map(|effect| format!("  {effect}")));
    lines.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    lines
}
