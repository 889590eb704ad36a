//! Switches of the rules on keys. They take the same steps as those of a module: plan, try, commit. What a switch replaces stays
//! as the rule's previous version.

mod plan;

use std::time::{Duration, Instant};

use rkv_api::rules::{Rule as RuleInfo, RuleOutcome, Violations};
use rkv_machine::RuleProgress;
use rkv_trial::{Survey, start_rule};
use rkv_types::settings::Edits;
use rkv_types::{ModuleId, clock};
use rkv_wire::versions::RULES_LOG;
use rkv_wire::{Proposal, Rule, StateSource};

use crate::plan::Aim;
use crate::switches::{ATTEMPTS, Target};
use crate::{Conflict, SwitchError, Switches};

/// How far the dry run of a rule goes.
const TRIAL_KEYS: u64 = 1_000;
const TRIAL_TIME: Duration = Duration::from_millis(500);
const TRIAL_LISTED: usize = 10;

/// How long a response waits for a new rule to read the existing keys, and how often it looks.
const START_TIME: Duration = Duration::from_millis(300);
const START_POLL: Duration = Duration::from_millis(20);

/// The time for listing violations. `rkv` waits for two minutes.
const SURVEY_TIME: Duration = Duration::from_secs(100);

/// The requested code of a rule.
#[derive(Debug, Clone)]
pub struct RuleModule {
    /// The uploaded module.
    pub id: ModuleId,
    /// The name of the ready rule that it is.
    pub ready: Option<String>,
}

/// A change of a rule.
#[derive(Debug, Clone)]
pub enum RuleSwitch {
    /// Adds a rule, or replaces all of its definition.
    Put {
        /// The prefix, which a rule keeps for life.
        prefix: String,
        /// The module.
        module: RuleModule,
        /// All settings.
        settings: Edits,
        /// Whether the rule only warns.
        warns: bool,
    },
    /// Changes the given parts of a rule.
    Patch {
        /// Another module.
        module: Option<RuleModule>,
        /// The settings that change.
        settings: Edits,
        /// Whether the rule only warns.
        warns: Option<bool>,
    },
    /// Returns to the previous version, also after a removal.
    RollBack,
    /// Removes the rule.
    Remove,
}

/// A request for a change of a rule.
#[derive(Debug, Clone)]
pub struct RuleRequest {
    /// The name of the rule.
    pub name: String,
    /// The change.
    pub switch: RuleSwitch,
    /// Whether the rule is first run on some existing keys.
    pub is_tried: bool,
    /// The message of the new version.
    pub message: Option<String>,
    /// The user who sent the request.
    pub user: Option<String>,
    /// The rights of that user.
    pub grants: Grants,
}

/// The prefixes for which a caller has the right `rules`. The empty prefix covers all keys.
#[derive(Debug, Clone)]
pub struct Grants(pub Vec<String>);

impl Grants {
    /// The widest granted prefix that covers `prefix`.
    fn covering(&self, prefix: &str) -> Option<&String> {
        let covering = self
            .0
            .iter()
            .filter(|granted| prefix.starts_with(granted.as_str()));
        covering.min_by_key(|granted| granted.len())
    }

    /// Whether the caller has the right for all keys with this prefix.
    pub fn cover(&self, prefix: &str) -> bool {
        self.covering(prefix).is_some()
    }
}

/// Why a rule cannot be changed or shown.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum RuleError {
    #[error(
        "the name of a rule has 1 to 64 letters, digits, `-`, `_` and `.`, and begins with a letter or digit"
    )]
    Name,
    #[error("the prefix is too long: a prefix has at most {0} bytes")]
    LongPrefix(usize),
    #[error(
        "a prefix has no wildcards, so a rule for `{0}` would miss the keys that you mean: leave out the `*`, and add one rule for each prefix"
    )]
    Star(String),
    #[error(
        "nothing was changed, because the holders of the right `rules` for `{scope}` own the rule `{name}`, and could change it: choose another name, or remove that rule first"
    )]
    OtherOwner { name: String, scope: String },
    #[error("there is no rule `{0}`: `rkv rule ls` and GET /rules list the rules")]
    NoSuchRule(String),
    #[error("the caller has no right `rules` for the prefix `{0}`")]
    ForeignPrefix(String),
    #[error(
        "the rule `{0}` belongs to someone with other or wider rights: choose another name, or ask its owner"
    )]
    ForeignRule(String),
    #[error(
        "nothing was changed, because the rule `{name}` exists for the prefix `{prefix}`: choose another name, or remove that rule"
    )]
    OtherPrefix { name: String, prefix: String },
    #[error("the rule `{0}` has no previous version. `rkv rule rm` removes it")]
    NoPrevious(String),
    #[error("nothing was changed, because {whose} at most {count} rules, with {} MiB of settings: remove a rule", .bytes >> 20)]
    TooMany {
        whose: &'static str,
        count: usize,
        bytes: usize,
    },
    #[error(
        "nothing was changed, because the module of `main` cannot run beside rules. For the bundled store, run `rkv upgrade store`. \
         Build a store of your own again with the SDK of `rkv module new --store`, and ship it"
    )]
    OldStore,
    #[error("module {0} is a state machine, not a rule: a script needs `export default rule(..)`")]
    NoRule(ModuleId),
    #[error("nothing was changed, because the rule failed to initialize: {0}")]
    DoesNotStart(String),
    #[error(
        "nothing was changed, because the rule fails on the existing keys, {0}. Correct the rule, or skip this trial with --untried (check=false)"
    )]
    Traps(String),
    #[error(
        "this node is already listing the violations of {0} rules, which is the limit: try again later, or ask another node"
    )]
    Busy(usize),
}

/// The most lists of violations that a node computes at once. Each keeps a core busy.
pub(crate) const MAX_SURVEYS: usize = 2;

impl Switches {
    /// Changes a rule, on every node at the same log index.
    pub async fn switch_rule(&self, request: &RuleRequest) -> Result<RuleOutcome, SwitchError> {
        let target = self.target(&self.consensus.main);
        for _ in 0..ATTEMPTS {
            if let Some(outcome) = target.switch_rule(request).await? {
                return Ok(outcome);
            }
        }
        Err(Conflict::Overtaken(target.handle.name().clone()).into())
    }

    /// The rules whose prefixes the caller has the right for, in the order in which they run.
    pub async fn rules(&self, grants: &Grants) -> Result<Vec<RuleInfo>, SwitchError> {
        let handle = &self.consensus.main.handle;
        let (view, progress) = (handle.view(), handle.rule_progress().await?);
        let visible = view.key_rules().filter(|rule| grants.cover(&rule.prefix));
        Ok(visible
            .filter_map(|rule| info(rule, progress.get(&rule.name), grants))
            .collect())
    }

    /// Describes one of [`Self::rules`].
    pub async fn rule(&self, name: &str, grants: &Grants) -> Result<RuleInfo, SwitchError> {
        let found = self
            .rules(grants)
            .await?
            .into_iter()
            .find(|rule| rule.name == name);
        Ok(found.ok_or_else(|| RuleError::NoSuchRule(name.to_owned()))?)
    }

    /// The existing keys that a rule would refuse, of which at most `limit` are listed. Runs on this node, and changes nothing.
    pub async fn violations(
        &self,
        name: &str,
        grants: &Grants,
        limit: usize,
    ) -> Result<Violations, SwitchError> {
        let handle = &self.consensus.main.handle;
        let rule = handle
            .view()
            .key_rules()
            .find(|rule| rule.name == name && grants.cover(&rule.prefix))
            .cloned();
        let rule = rule.ok_or_else(|| RuleError::NoSuchRule(name.to_owned()))?;
        if !may_see_findings(&rule, grants) {
            return Err(RuleError::ForeignRule(rule.name).into());
        }
        let _permit = self
            .surveys
            .try_acquire()
            .map_err(|_| RuleError::Busy(MAX_SURVEYS))?;
        let survey = Survey {
            max_keys: u64::MAX,
            deadline: Instant::now() + SURVEY_TIME,
            max_listed: limit,
            ends_at_exception: false,
        };
        Ok(survey.run(handle, rule).await?)
    }
}

impl Target<'_> {
    /// `None` if another change of the rule has come in between.
    async fn switch_rule(&self, request: &RuleRequest) -> Result<Option<RuleOutcome>, SwitchError> {
        self.node.expect_leader()?;
        self.node.expect_log_version(RULES_LOG)?;
        let term = self.node.term();
        self.node.wait_for_machine(self.handle).await?;
        let old = self.handle.view().rules.get(&request.name).cloned();
        let progress = self.handle.rule_progress().await?.remove(&request.name);
        let has_failed = progress.is_some_and(|progress| progress.failure.is_some());
        let Some(mut new) = plan::next(old.as_ref(), request, has_failed)? else {
            return Ok(Some(self.rule_outcome(request, false, None).await));
        };
        self.expect_room_for(&new)?;
        let dry_run = self.try_rule(&mut new, old.as_ref(), request).await?;

        let turn = self.turn().await;
        self.node.wait_for_machine(self.handle).await?;
        if self.handle.view().rules.get(&request.name) != old.as_ref() {
            return Ok(None);
        }
        self.expect_room_for(&new)?;
        let progress = self.handle.rule_progress().await?.remove(&request.name);
        (new.outgoing, new.outgoing_since) = old
            .zip(progress)
            .and_then(|(old, progress)| plan::outgoing(old, &progress, &new))
            .unwrap_or_default();
        let uploaded = self.switches.modules.removals.read().await;
        new.time_ms = clock::now_ms();
        self.propose(Proposal::SetRule(Box::new(new)), term).await?;
        drop((uploaded, turn));
        Ok(Some(self.rule_outcome(request, true, dry_run).await))
    }

    /// Fails unless the store can run `rule` beside its other rules.
    fn expect_room_for(&self, rule: &Rule) -> Result<(), SwitchError> {
        if rule.current.is_none() {
            return Ok(());
        }
        let view = self.handle.view();
        if let Some(quarantine) = view.quarantine() {
            return Err(rkv_raft::ProposeError::Quarantined(quarantine.reason.clone()).into());
        }
        let active = view
            .active
            .as_ref()
            .ok_or(rkv_raft::ProposeError::NoModule)?;
        if !self.handle.registry().takes_rules(active.module) {
            return Err(RuleError::OldStore.into());
        }
        Ok(plan::expect_within_limits(rule, view.key_rules())?)
    }

    /// Starts the new version, adds its promises to `new`, and runs it on the first existing keys.
    async fn try_rule(
        &self,
        new: &mut Rule,
        old: Option<&Rule>,
        request: &RuleRequest,
    ) -> Result<Option<Violations>, SwitchError> {
        let Some(module) = new.module() else {
            return Ok(None);
        };
        self.switches.modules.expect_uploaded(module)?;
        self.voters_ready_for(&Aim::new(module, StateSource::Migrate), false)
            .await?;
        if !self
            .handle
            .registry()
            .description(module)
            .is_some_and(|description| description.is_rule())
        {
            return Err(RuleError::NoRule(module).into());
        }
        let traits = start_rule(self.handle, new.clone())
            .await?
            .map_err(RuleError::DoesNotStart)?;
        if let Some(version) = &mut new.current {
            version.ignores_values = traits.ignores_values;
            let had_same_pairs = |old: &&Rule| {
                let before = old.current.as_ref();
                before.is_some_and(|before| {
                    before.module == version.module
                        && (traits.keeps_pairs || before.settings == version.settings)
                })
            };
            new.pairs_since = old.filter(had_same_pairs).map_or(0, |old| old.pairs_since);
        }
        if !request.is_tried || matches!(request.switch, RuleSwitch::RollBack) {
            return Ok(None);
        }
        let survey = Survey {
            max_keys: TRIAL_KEYS,
            deadline: Instant::now() + TRIAL_TIME,
            max_listed: TRIAL_LISTED,
            ends_at_exception: true,
        };
        let found = survey.run(self.handle, new.clone()).await?;
        match found.failure {
            Some(failure) => Err(RuleError::Traps(failure).into()),
            None => Ok(Some(found)),
        }
    }

    async fn rule_outcome(
        &self,
        request: &RuleRequest,
        changed: bool,
        dry_run: Option<Violations>,
    ) -> RuleOutcome {
        let deadline = Instant::now() + START_TIME;
        loop {
            let rule = self
                .switches
                .rule(&request.name, &request.grants)
                .await
                .ok();
            if rule.as_ref().is_none_or(|rule| rule.state != STARTING) || Instant::now() >= deadline
            {
                return RuleOutcome {
                    changed,
                    rule,
                    dry_run,
                };
            }
            tokio::time::sleep(START_POLL).await;
        }
    }
}

const STARTING: &str = "starting";

/// A rule's messages can quote all keys that it may read. A ready rule reads none.
fn may_see_findings(rule: &Rule, grants: &Grants) -> bool {
    grants.cover(&rule.scope)
        || rule
            .current
            .as_ref()
            .is_some_and(|version| version.ready.is_some())
}

fn info(rule: &Rule, progress: Option<&RuleProgress>, grants: &Grants) -> Option<RuleInfo> {
    let version = rule.current.clone()?;
    let state = match progress {
        Some(progress) if progress.failure.is_some() => "failed",
        Some(progress) if progress.is_active() => "active",
        _ => STARTING,
    };
    let progress = progress.cloned().unwrap_or_default();
    Some(RuleInfo {
        name: rule.name.clone(),
        prefix: rule.prefix.clone(),
        scope: rule.scope.clone(),
        module: version.module_id().to_string(),
        ready: version.ready,
        settings: version.settings,
        warn: version.warns,
        state: state.to_owned(),
        failure: progress.failure,
        refusals: progress.refusals,
        last_refusal: progress
            .last_refusal
            .filter(|_| may_see_findings(rule, grants)),
        pair_bytes: progress.used_bytes,
        has_previous: rule.previous.is_some(),
        since: rule.since,
        time_ms: rule.time_ms,
        user: rule.user.clone().filter(|_| grants.cover(&rule.scope)),
        message: version.message,
    })
}
