//! Rules on keys: small modules that may refuse the changes below a prefix.

use std::collections::BTreeMap;

use http::Method;
pub use rkv_api::rules::{Rule, RuleOutcome, Violation, Violations};

use crate::call::Repeat;
use crate::keys::encoded;
use crate::transport::Call;
use crate::{Client, Error};

/// The parts of a rule that a request gives.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RuleChange {
    /// The name of a ready rule, or the id of an [uploaded](Client::upload) module.
    pub module: Option<String>,
    /// The settings. `None` removes one.
    pub settings: BTreeMap<String, Option<String>>,
    /// Whether the rule only counts and logs instead of refusing.
    pub warn: Option<bool>,
    /// A text that stays with this version, such as a commit.
    pub message: Option<String>,
    /// Skips the dry run on existing keys.
    pub untried: bool,
}

fn path_of(name: &str) -> String {
    format!("/rules/{}", encoded(name))
}

impl Client {
    /// The rules that the caller has the right for, in the order in which they run.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn rules(&self) -> Result<Vec<Rule>, Error> {
        self.get_json("/rules").await
    }

    /// Describes a rule.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_such_rule` if there is none.
    pub async fn rule(&self, name: &str) -> Result<Rule, Error> {
        self.get_json(&path_of(name)).await
    }

    /// Adds a rule for the keys below `prefix`, or replaces the whole rule of this name. `rule` needs a module. Safe to repeat.
    ///
    /// # Errors
    /// See [`Error`]. The code is `invalid_rule` if the module refuses its settings.
    pub async fn put_rule(
        &self,
        name: &str,
        prefix: &str,
        rule: &RuleChange,
    ) -> Result<RuleOutcome, Error> {
        self.send_rule(Method::PUT, name, Some(prefix), rule).await
    }

    /// Changes the given parts of a rule. Safe to repeat.
    ///
    /// # Errors
    /// As [`put_rule`](Self::put_rule).
    pub async fn change_rule(&self, name: &str, change: &RuleChange) -> Result<RuleOutcome, Error> {
        self.send_rule(Method::PATCH, name, None, change).await
    }

    /// Returns a rule to its previous version, also after its removal. Safe to repeat.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn roll_back_rule(&self, name: &str) -> Result<RuleOutcome, Error> {
        self.switch_rule(Call::new(Method::POST, path_of(name) + "/rollback"))
            .await
    }

    /// Removes a rule. Safe to repeat.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_rule(&self, name: &str) -> Result<RuleOutcome, Error> {
        self.switch_rule(Call::new(Method::DELETE, path_of(name)))
            .await
    }

    /// The existing keys that a rule would refuse, of which at most `limit` are listed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn violations(&self, name: &str, limit: u32) -> Result<Violations, Error> {
        let call = Call::get(format!("{}/violations?limit={limit}", path_of(name)));
        self.call(call.slow(self.timeout).compiling(), Repeat::Read)
            .await?
            .json()
    }

    async fn send_rule(
        &self,
        method: Method,
        name: &str,
        prefix: Option<&str>,
        rule: &RuleChange,
    ) -> Result<RuleOutcome, Error> {
        let parameters = [
            ("module", rule.module.as_deref()),
            ("prefix", prefix),
            (
                "warn",
                rule.warn.map(|warn| if warn { "true" } else { "false" }),
            ),
            ("message", rule.message.as_deref()),
            ("check", rule.untried.then_some("false")),
        ];
        let query = parameters
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", encoded(value?))));
        let target = format!("{}?{}", path_of(name), query.collect::<Vec<_>>().join("&"));
        let body = serde_json::json!(rule.settings).to_string();
        self.switch_rule(Call {
            method,
            ..Call::post(target, body)
        })
        .await
    }

    async fn switch_rule(&self, call: Call) -> Result<RuleOutcome, Error> {
        self.call(call.slow(self.timeout).compiling(), Repeat::Safe)
            .await?
            .json()
    }
}
