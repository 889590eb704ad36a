//! `rkv role`.

use anyhow::{Context as _, bail};
use rkv_api::access::{self, RoleKeys};
use rkv_client::Client;
use rkv_client::keys::encoded;
use rkv_client::tables::Schema;

use crate::Outcome;
use crate::args::{Grant, Role};
use crate::common::output::{Output, shown};
use crate::users::send;

/// The built-in role.
const ROOT: &str = "root";

const BOTH: &str = "readwrite";

/// Whether `range` is the one that `keys`, an argument of `rkv role grant`, stands for.
fn is_range(range: &RoleKeys, keys: &str) -> bool {
    let (key, end) = match keys.strip_suffix('*') {
        None => (keys, Vec::new()),
        Some(prefix) => match prefix.as_bytes().split_last() {
            None => ("\0", vec![0]),
            // Cannot overflow: UTF-8 never contains the byte 255.
            Some((last, rest)) => (prefix, [rest, &[last + 1]].concat()),
        },
    };
    range.key == key && range.range_end == String::from_utf8_lossy(&end)
}

fn range_text(range: &RoleKeys) -> String {
    let keys = keys_of(range.key.as_bytes(), range.range_end.as_bytes());
    format!("{} {keys}", range.access)
}

/// Formats a range in the syntax of `rkv role grant`, if it is a single key or a prefix.
pub(crate) fn keys_of(key: &[u8], end: &[u8]) -> String {
    let follows = |(last, rest): (&u8, &[u8])| end == [rest, &[last.wrapping_add(1)]].concat();
    match end {
        [] => shown(key),
        [0] if key == [0] => "*".to_owned(),
        _ if key.split_last().is_some_and(follows) => format!("{}*", shown(key)),
        _ => format!("{}..{}", shown(key), shown(end)),
    }
}

impl Grant {
    /// `write` for `read`, and `read` for `write`.
    fn other_half(&self) -> Option<&'static str> {
        match self.right.as_str() {
            "read" => Some("write"),
            "write" => Some("read"),
            _ => None,
        }
    }

    /// The access that the role has for exactly these keys.
    async fn present(&self, client: &Client) -> anyhow::Result<Option<String>> {
        let keys = self.keys.as_deref().unwrap_or_default();
        let roles = list(client).await?.into_iter();
        let mut ranges = roles
            .filter(|role| role.name == self.role)
            .flat_map(|role| role.keys);
        Ok(ranges
            .find(|range| is_range(range, keys))
            .map(|range| range.access))
    }

    /// Sets the role's access to `now`, and tells the user that the access has changed from `before`.
    async fn change(&self, client: &Client, before: &str, now: &str) -> anyhow::Result<()> {
        send(client, "PUT", &self.path(now)?, "").await?;
        let keys = self.keys.as_deref().unwrap_or_default();
        let text = format!(
            "{} now has {now} for {keys}, in place of {before}",
            self.role
        );
        eprintln!("rkv: {}", shown(text.as_bytes()));
        Ok(())
    }

    /// Grants the right. The cluster stores one access per range, so `read` and `write` have to be merged here.
    async fn give(&self, client: &Client) -> anyhow::Result<()> {
        if let Some(other) = self.other_half() {
            match self.present(client).await?.as_deref() {
                Some(BOTH) => return self.change(client, BOTH, &self.right).await,
                Some(had) if had == other => return self.change(client, had, BOTH).await,
                _ => {}
            }
        }
        send(client, "PUT", &self.path(&self.right)?, "").await?;
        self.warn_of_unknown_names(client).await;
        Ok(())
    }

    /// Only warns, because a right may be granted before its command is shipped.
    async fn warn_of_unknown_names(&self, client: &Client) {
        let (Some(machine), Some(only)) = (&self.machine, &self.only) else {
            return;
        };
        let service = client.machine(machine).single_round();
        let schema: Schema = match service.schema().await {
            Ok(schema) => schema,
            Err(error) if matches!(error.code(), Some("no_such_machine" | "no_schema")) => {
                let machine = shown(machine.as_bytes());
                return eprintln!("warning: there is no service {machine} at present");
            }
            Err(_) => return,
        };
        let known = schema.commands.keys().chain(schema.queries.keys());
        let known: Vec<&str> = known.map(String::as_str).collect();
        for name in only.split(',').filter(|name| !known.contains(name)) {
            let known = known.join(", ");
            let text = format!("{machine} has no `{name}` at present, only {known}");
            eprintln!("warning: {}", shown(text.as_bytes()));
        }
    }

    /// Revokes the right. The cluster removes the whole range whichever access is named, so the other half of
    /// `readwrite` has to be kept here.
    async fn take(&self, client: &Client) -> anyhow::Result<()> {
        if let Some(other) = self.other_half() {
            match self.present(client).await?.as_deref() {
                Some(BOTH) => return self.change(client, BOTH, other).await,
                Some(had) if had == other => {
                    bail!(
                        "nothing was revoked: the role has the right {other} for these keys, not {}",
                        self.right
                    )
                }
                _ => {}
            }
        }
        send(client, "DELETE", &self.path(&self.right)?, "").await
    }

    fn path(&self, right: &str) -> anyhow::Result<String> {
        let role = encoded(&self.role);
        if self.machine.is_some() && !["call", "outbox", "modules", "act"].contains(&right) {
            bail!("--machine applies only to the rights `call`, `outbox`, `modules` and `act`");
        }
        if self.prefix.is_some() && !["rules", "act"].contains(&right) {
            bail!("--prefix applies only to the rights `rules` and `act`");
        }
        if !["read", "write", BOTH].contains(&right) {
            if self.keys.is_some() {
                bail!(
                    "the right `{right}` does not take keys. To limit a right, use `call --machine NAME` for one state machine, or \
                     `rules --prefix PREFIX` for one prefix"
                );
            }
            let parameters = [
                ("machine", &self.machine),
                ("only", &self.only),
                ("prefix", &self.prefix),
            ];
            let query = parameters
                .into_iter()
                .filter_map(|(name, value)| Some(format!("{name}={}", encoded(value.as_ref()?))));
            return Ok(format!(
                "/roles/{role}/rights/{}?{}",
                encoded(right),
                query.collect::<Vec<_>>().join("&")
            ));
        }
        let keys = self.keys.as_ref().context("which keys?")?;
        let range = match keys.strip_suffix('*') {
            Some(prefix) => format!("prefix={}", encoded(prefix)),
            None => format!("key={}", encoded(keys)),
        };
        Ok(format!("/roles/{role}/keys?access={right}&{range}"))
    }
}

async fn list(client: &Client) -> anyhow::Result<Vec<access::Role>> {
    Ok(client.get_json("/roles").await?)
}

/// Fails unless all these roles exist.
pub(crate) async fn expect(client: &Client, names: &[String]) -> anyhow::Result<()> {
    if names.iter().all(|name| name == ROOT) {
        return Ok(());
    }
    let roles = list(client).await?;
    let is_known = |name: &String| name == ROOT || roles.iter().any(|role| role.name == *name);
    match names.iter().find(|name| !is_known(name)) {
        Some(name) => bail!("there is no role `{name}`: `rkv role ls` lists them"),
        None => Ok(()),
    }
}

/// The role, and its rights in the syntax of `rkv role grant`.
fn describe(role: &access::Role) -> String {
    let mut may: Vec<String> = role.keys.iter().map(range_text).collect();
    may.extend_from_slice(&role.rights);
    for callee in role.machines.iter().chain(&role.commands) {
        let callee = callee.replace('/', " --only ");
        may.push(format!("call --machine {callee}"));
    }
    for machine in &role.outboxes {
        may.push(format!("outbox --machine {machine}"));
    }
    may.extend(
        role.deploys
            .iter()
            .map(|machine| format!("modules --machine {machine}")),
    );
    may.extend(
        role.rule_prefixes
            .iter()
            .map(|prefix| format!("rules --prefix {}", shown(prefix.as_bytes()))),
    );
    for (machine, prefix) in &role.acts {
        may.push(format!("act --machine {machine} --prefix {prefix}"));
    }
    format!("{}\t{}", shown(role.name.as_bytes()), may.join(", "))
}

pub(crate) async fn run(client: &Client, output: Output, role: Role) -> anyhow::Result<Outcome> {
    let path = |name: &str| format!("/roles/{}", encoded(name));
    match role {
        Role::Ls => {
            for role in list(client).await? {
                output.print(&role, describe)?;
            }
        }
        Role::Add { name } => send(client, "POST", &path(&name), "").await?,
        Role::Rm { name } => send(client, "DELETE", &path(&name), "").await?,
        Role::Grant(grant) => grant.give(client).await?,
        Role::Revoke(grant) => grant.take(client).await?,
    }
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_granted_range_is_shown_as_a_key_a_prefix_or_an_interval() {
        let range = |key: &str, range_end: &str| RoleKeys {
            access: "read".to_owned(),
            key: key.to_owned(),
            range_end: range_end.to_owned(),
        };
        assert_eq!(range_text(&range("a", "")), "read a");
        assert_eq!(range_text(&range("a/", "a0")), "read a/*");
        assert_eq!(range_text(&range("\0", "\0")), "read *");
        assert_eq!(range_text(&range("a", "c")), "read a..c");
    }
}
