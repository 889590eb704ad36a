//! Users and their tokens.

pub(crate) mod end_users;
pub(crate) mod roles;

use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};
use rkv_api::access::{self, AuthStatus, Login, Me, NewToken, UserCertificate};
use rkv_client::Client;
use rkv_client::keys::encoded;
use serde::Deserialize as _;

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

pub(crate) async fn auth(
    client: &Client,
    output: Output,
    switch: Option<Switch>,
) -> anyhow::Result<Outcome> {
    if let Some(switch) = switch {
        let enabled = matches!(switch, Switch::On);
        send(client, "PUT", &format!("/auth?enabled={enabled}"), "").await?;
    }
    let status: AuthStatus = client.get_json("/auth").await?;
    let text = if status.enabled {
        "on: requests need a user, as in `rkv --user root`"
    } else {
        "off: everybody who reaches a node may do everything"
    };
    output.print(&status, |_| text.to_owned())?;
    Ok(Outcome::Done)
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
    let user = user.to_owned();
    let login = serde_json::to_string(&Login { user, password })?;
    let answer = client.api("POST", "/login", login).await?;
    let token: NewToken = serde_json::from_slice(&answer.body)?;
    output.print(&token, |token| token.token.clone())?;
    Ok(Outcome::Done)
}

pub(crate) async fn whoami(client: &Client, output: Output) -> anyhow::Result<Outcome> {
    let json: serde_json::Value = client.get_json("/whoami").await?;
    let me = Me::deserialize(&json)?;
    output.print(&json, |_| describe(&me))?;
    Ok(Outcome::Done)
}

/// The user, and a line for each of its roles and rights.
fn describe(me: &Me) -> String {
    let safe = |text: &String| shown(text.as_bytes());
    let user = me.user.as_ref().map(safe);
    let mut text = user.unwrap_or_else(|| "nobody: authentication is off".to_owned());
    for role in &me.roles {
        text += &format!("\nrole\t{}", safe(role));
    }
    if me.root {
        return text + "\nmay do everything";
    }
    for range in &me.keys {
        let keys = roles::keys_of(&range.key, &range.range_end);
        text += &format!("\n{}\t{keys}", range.access);
    }
    for right in &me.rights {
        text += &format!("\n{}", safe(right));
    }
    for callee in me.machines.iter().chain(&me.commands) {
        text += &format!("\ncall\t{}", safe(callee));
    }
    for (right, limits) in [
        ("outbox", &me.outboxes),
        ("modules", &me.deploys),
        ("rules", &me.rule_prefixes),
    ] {
        text.extend(
            limits
                .iter()
                .map(|limit| format!("\n{right}\t{}", safe(limit))),
        );
    }
    for (machine, prefix) in &me.acts {
        text += &format!("\nact\t{}\t{}", safe(machine), safe(prefix));
    }
    text
}

fn path(name: &str) -> String {
    format!("/users/{}", encoded(name))
}

fn certificate_of(name: &str) -> String {
    format!("{}/certificate", path(name))
}

fn role_of(name: &str, role: &str) -> String {
    format!("{}/roles/{}", path(name), encoded(role))
}

pub(crate) async fn user(client: &Client, output: Output, user: User) -> anyhow::Result<Outcome> {
    match user {
        User::Ls => {
            let users: Vec<access::User> = client.get_json("/users").await?;
            for user in users {
                let name = shown(user.name.as_bytes());
                let roles = shown(user.roles.join(",").as_bytes());
                output.print(&user, |_| format!("{name}\t{roles}"))?;
            }
        }
        User::Add(user) => add(client, user).await?,
        User::Certify { name, yes } => certify(client, &name, yes).await?,
        User::Uncertify { name } => {
            send(client, "DELETE", &certificate_of(&name), "").await?;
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
    let shown_name = shown(name.as_bytes());
    if name.contains('/') || name.starts_with('.') {
        bail!(
            "the user name {shown_name} cannot be used as the name of the certificate file, because the name contains `/` or begins with `.`"
        );
    }
    let [certificate, key] = ["crt", "key"].map(|end| PathBuf::from(format!("{name}.{end}")));
    if certificate.exists() || key.exists() {
        ask_on_terminal(
            &format!("Replace {shown_name}.crt and {shown_name}.key?"),
            yes,
        )?;
    }
    let answer = client.api("POST", &certificate_of(name), "").await?;
    let certified: UserCertificate = serde_json::from_slice(&answer.body)?;
    // Write both files before publishing either, because the certificate and the key only work as a pair.
    let certificate = SecretFile::with(&certificate, certified.certificate)?;
    SecretFile::with(&key, certified.key)?.publish()?;
    certificate.publish()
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
            let tokens: Vec<access::Token> = client.get_json("/tokens").await?;
            for mut token in tokens {
                // The output has only the fields that nodes of all versions send.
                token.id = None;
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
            let tokens: Vec<access::Token> = client.get_json("/tokens").await?;
            let is_same = |token: &access::Token| token.user == user && token.name == name;
            if !force && tokens.iter().any(is_same) {
                bail!(
                    "the user has a token of that name: choose another name, or pass --force to replace that token"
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
