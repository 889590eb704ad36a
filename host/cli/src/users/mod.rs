//! Users and their tokens.

pub(crate) mod end_users;
pub(crate) mod roles;

use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};
use rkv_client::Client;
use rkv_client::keys::encoded;
use rkv_client::status::Me;
use serde::{Deserialize, Serialize};

use crate::args::{NewUser, Switch, Token, User};
use crate::common::connection::Connection;
use crate::common::output::{Output, ask_on_terminal, shown};
use crate::common::password;
use crate::common::secret::SecretFile;
use crate::{Misuse, Outcome};

pub(crate) async fn send(
    client: &Client,
    method: &str,
    path: &str,
    body: &str,
) -> anyhow::Result<()> {
    // Names are percent-encoded, so every slash in the path is a separator.
    ensure!(
        !path.ends_with('/') && !path.contains("//"),
        "a name is empty"
    );
    client.api(method, path, body.to_owned()).await?;
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Status {
    enabled: bool,
    revision: u64,
    permanent: bool,
}

pub(crate) async fn auth(
    client: &Client,
    output: Output,
    switch: Option<Switch>,
) -> anyhow::Result<Outcome> {
    if let Some(switch) = switch {
        let enabled = matches!(switch, Switch::On);
        send(client, "PUT", &format!("/auth?enabled={enabled}"), "").await?;
    }
    let status: Status = client.get_json("/auth").await?;
    output.print(&status, |status| {
        match status.enabled {
            true => "on: requests need a user, as in `rkv --user root`",
            false => "off: everybody who reaches a node may do everything",
        }
        .to_owned()
    })?;
    Ok(Outcome::Done)
}

#[derive(Serialize, Deserialize)]
struct NewToken {
    token: String,
    expires_in: Option<u64>,
}

pub(crate) async fn log_in(
    connection: &Connection,
    output: Output,
    user: Option<String>,
) -> anyhow::Result<Outcome> {
    let client = connection.anonymous()?;
    let given = connection.settings.user();
    let user = user.as_deref().or(given.map(|(name, _)| name));
    let user = user.context("whose token? rkv login USER")?;
    let password = match given {
        Some((name, Some(password))) if name == user => password.to_owned(),
        _ => password::present(user)?,
    };
    let login = serde_json::json!({ "user": user, "password": password });
    let answer = client.api("POST", "/login", login.to_string()).await?;
    let token: NewToken = serde_json::from_slice(&answer.body)?;
    output.print(&token, |token| token.token.clone())?;
    Ok(Outcome::Done)
}

pub(crate) async fn whoami(client: &Client, output: Output) -> anyhow::Result<Outcome> {
    let json: serde_json::Value = client.get_json("/whoami").await?;
    let me = Me::deserialize(&json)?;
    let mut lines = vec![match &me.user {
        Some(user) => shown(user.as_bytes()),
        None => "nobody: authentication is off".to_owned(),
    }];
    lines.extend(
        me.roles
            .iter()
            .map(|role| format!("role\t{}", shown(role.as_bytes()))),
    );
    if me.root {
        lines.push("may do everything".to_owned());
    } else {
        lines.extend(me.keys.iter().map(|key| {
            format!(
                "{}\t{}",
                key.access,
                roles::keys_of(&key.key, &key.range_end)
            )
        }));
        lines.extend(me.rights.iter().map(|right| shown(right.as_bytes())));
        lines.extend(
            me.machines
                .iter()
                .chain(&me.commands)
                .map(|machine| format!("call\t{}", shown(machine.as_bytes()))),
        );
        lines.extend(
            me.outboxes
                .iter()
                .map(|machine| format!("outbox\t{}", shown(machine.as_bytes()))),
        );
        lines.extend(me.acts.iter().map(|(machine, prefix)| {
            let (machine, prefix) = (shown(machine.as_bytes()), shown(prefix.as_bytes()));
            format!("act\t{machine}\t{prefix}")
        }));
    }
    output.print(&json, |_| lines.join("\n"))?;
    Ok(Outcome::Done)
}

#[derive(Serialize, Deserialize)]
struct UserView {
    name: String,
    roles: Vec<String>,
    has_password: bool,
}

fn path(name: &str) -> String {
    format!("/users/{}", encoded(name))
}

fn role_of(name: &str, role: &str) -> String {
    format!("{}/roles/{}", path(name), encoded(role))
}

pub(crate) async fn user(client: &Client, output: Output, user: User) -> anyhow::Result<Outcome> {
    match user {
        User::Ls => {
            let users: Vec<UserView> = client.get_json("/users").await?;
            for user in users {
                output.print(&user, |user| {
                    let roles = user.roles.join(",");
                    format!(
                        "{}\t{}",
                        shown(user.name.as_bytes()),
                        shown(roles.as_bytes())
                    )
                })?;
            }
        }
        User::Add(user) => add(client, user).await?,
        User::Certify { name, yes } => certify(client, &name, yes).await?,
        User::Uncertify { name } => {
            send(
                client,
                "DELETE",
                &format!("{}/certificate", path(&name)),
                "",
            )
            .await?;
        }
        User::Passwd { name } => {
            let password = password::new(&name)?;
            send(client, "PUT", &path(&name), &password).await?;
        }
        User::Rm { name } => send(client, "DELETE", &path(&name), "").await?,
        User::Grant { name, role } => send(client, "PUT", &role_of(&name, &role), "").await?,
        User::Revoke { name, role } => send(client, "DELETE", &role_of(&name, &role), "").await?,
    }
    Ok(Outcome::Done)
}

async fn add(client: &Client, user: NewUser) -> anyhow::Result<()> {
    roles::expect(client, &user.role).await?;
    let (name, password) = match user.name.split_once(':').filter(|_| !user.whole_name) {
        // Names in certificates often contain a colon, such as `system:node`.
        Some(_) if user.no_password => {
            eprintln!("rkv: the `:` is part of the name, and the user has no password");
            (user.name.as_str(), String::new())
        }
        None if user.no_password => (user.name.as_str(), String::new()),
        None => (user.name.as_str(), password::new(&user.name)?),
        Some(_) if password::is_new_supplied()? => bail!(Misuse(
            "there are two passwords: after the `:`, and in RKV_NEW_PASSWORD or on standard input. \
             With --whole-name, the `:` is part of the name"
        )),
        Some((_, "")) => bail!(Misuse("there is no password after the `:`")),
        Some((name, password)) => (name, password.to_owned()),
    };
    send(client, "POST", &path(name), &password).await?;
    for role in &user.role {
        let granted = send(client, "PUT", &role_of(name, role), "").await;
        granted
            .with_context(|| format!("{name} was added, but granting the role {role} failed"))?;
    }
    Ok(())
}

async fn certify(client: &Client, name: &str, yes: bool) -> anyhow::Result<()> {
    #[derive(Deserialize)]
    struct Certified {
        certificate: String,
        key: String,
    }
    let shown_name = shown(name.as_bytes());
    if name.contains('/') || name.starts_with('.') {
        bail!("{shown_name} is no name for a file");
    }
    let [certificate, key] = ["crt", "key"].map(|end| PathBuf::from(format!("{name}.{end}")));
    if certificate.exists() || key.exists() {
        ask_on_terminal(
            &format!("Replace {shown_name}.crt and {shown_name}.key?"),
            yes,
        )?;
    }
    let target = format!("{}/certificate", path(name));
    let answer = client.api("POST", &target, Vec::new()).await?;
    let certified: Certified = serde_json::from_slice(&answer.body)?;
    // Write both files before publishing either, because the certificate and the key only work as a pair.
    let certificate = SecretFile::with(&certificate, certified.certificate)?;
    SecretFile::with(&key, certified.key)?.publish()?;
    certificate.publish()
}

#[derive(Serialize, Deserialize)]
struct TokenView {
    user: String,
    name: String,
    expires_in: Option<u64>,
}

pub(crate) async fn token(
    client: &Client,
    output: Output,
    token: Token,
) -> anyhow::Result<Outcome> {
    let of =
        |user: &str, name: &str| format!("/tokens?user={}&name={}", encoded(user), encoded(name));
    match token {
        Token::Ls => {
            let tokens: Vec<TokenView> = client.get_json("/tokens").await?;
            for token in tokens {
                output.print(&token, |token| {
                    let (user, name) = (shown(token.user.as_bytes()), shown(token.name.as_bytes()));
                    let ends = token.expires_in.map_or("never ends".to_owned(), |seconds| {
                        format!("ends in {seconds} s")
                    });
                    format!("{user}\t{name}\t{ends}")
                })?;
            }
        }
        Token::Add {
            user,
            name,
            ttl,
            force,
        } => {
            let tokens: Vec<TokenView> = client.get_json("/tokens").await?;
            if !force
                && tokens
                    .iter()
                    .any(|token| token.user == user && token.name == name)
            {
                bail!(
                    "the user has a token of that name: choose another name, or end that token with --force"
                );
            }
            let wanted = ttl.map_or(u64::MAX, |ttl| ttl.as_secs());
            let ttl = ttl.map_or(String::new(), |ttl| format!("&ttl={}ms", ttl.as_millis()));
            let path = format!("{}{ttl}", of(&user, &name));
            let answer = client.api("POST", &path, "").await?;
            let token: NewToken = serde_json::from_slice(&answer.body)?;
            if let Some(seconds) = token.expires_in.filter(|seconds| *seconds < wanted) {
                eprintln!(
                    "warning: the token ends in {seconds} s, with the token that has created it"
                );
            }
            output.print(&token, |token| token.token.clone())?;
        }
        Token::Rm { user, name } => send(client, "DELETE", &of(&user, &name), "").await?,
    }
    Ok(Outcome::Done)
}
