//! Shows what a switch does to the rows of a service, and asks before data is deleted or overdue timers run.

use anyhow::bail;
use rkv_client::machine::Trial;
use rkv_client::remedy::Action;

use super::dry_run;
use super::switch::Target;
use crate::common::output::{confirm, shown};

impl Target {
    /// Prints the plan for activating `module` on the present rows. Returns whether the user has confirmed anything.
    pub(super) async fn review_plan(&self, module: &str, yes: bool) -> anyhow::Result<bool> {
        if self.client.service().await?.is_none() {
            return Ok(false);
        }
        let tried = match self.client.trial(module, Some(0)).await {
            Ok(tried) => tried,
            Err(error) => return confirm_without_plan(&error.to_string(), yes),
        };
        for line in tried.tables.iter().flat_map(dry_run::outlook) {
            eprintln!("{line}");
        }
        self.confirm_plan(&tried, yes).await
    }

    /// Fails unless the user accepts the effects that need confirmation. Returns whether there are any.
    pub(super) async fn confirm_plan(&self, tried: &Trial, yes: bool) -> anyhow::Result<bool> {
        let mut actions = tried.remedy.iter().flat_map(|it| &it.actions);
        let has_hit_limit = actions.any(|it| {
            matches!(
                it,
                Action::RaiseFuel | Action::RaiseMemory | Action::RaiseQuota
            )
        });
        if has_hit_limit && self.client.service().await?.is_some() {
            return confirm_without_plan(tried.dry_run.reason.as_deref().unwrap_or_default(), yes);
        }
        let effects = tried.tables.iter().flat_map(|it| &it.effects);
        let hazards: Vec<&str> = effects
            .filter(|it| it.needs_confirmation)
            .map(|it| &*it.text)
            .collect();
        if hazards.is_empty() {
            return Ok(false);
        }
        expect_confirmation(&hazards.join("; "), yes).map(|()| true)
    }
}

/// A dry run can fail where an activation works, for example under higher limits. Nobody then knows what it deletes.
fn confirm_without_plan(reason: &str, yes: bool) -> anyhow::Result<bool> {
    let hazard = format!("there is no plan, because the dry run has failed: {reason}");
    expect_confirmation(&hazard, yes).map(|()| true)
}

fn expect_confirmation(hazards: &str, yes: bool) -> anyhow::Result<()> {
    if !yes && !confirm(&format!("{}. Go on?", shown(hazards.as_bytes())))? {
        bail!("nothing was changed, because this needs confirmation (--yes): {hazards}");
    }
    Ok(())
}
