//! `rkv issuer` and `rkv machine origins`.

use anyhow::Context as _;
use rkv_client::Client;
use rkv_client::end_users::{self, NewIssuer};

use crate::Outcome;
use crate::args::{Issuer, Origins};
use crate::input::{REQUEST, read};
use crate::output::{Output, shown};

pub(crate) async fn issuer(
    client: &Client,
    output: Output,
    command: Issuer,
) -> anyhow::Result<Outcome> {
    match command {
        Issuer::Ls => {
            for issuer in client.issuers().await? {
                output.print(&issuer, line)?;
            }
        }
        Issuer::Add(new) => {
            let mut settings =
                NewIssuer::new(new.issuer, new.audience, new.machine).claims(new.claims);
            if let Some(file) = &new.jwks {
                let set = serde_json::from_slice(&read(file, REQUEST)?).with_context(|| {
                    format!("{} is not a JWK set, {{\"keys\": [...]}}", file.display())
                })?;
                settings = settings.jwks(set);
            }
            let added = client.add_issuer(&new.name, &settings).await?;
            output.print(&added, line)?;
            warn_of_mistakes(client, &added).await;
        }
        Issuer::Rm { name } => client.remove_issuer(&name).await?,
    }
    Ok(Outcome::Done)
}

async fn warn_of_mistakes(client: &Client, issuer: &end_users::Issuer) {
    if issuer.audience.contains(',') {
        eprintln!(
            "warning: --audience takes no list, so tokens need this whole text with its comma. Add one issuer for each audience"
        );
    }
    // The issuer has been added, so a failure here must not fail the command.
    let Ok(machines) = client.machines().await else {
        return;
    };
    for name in &issuer.machines {
        if !machines.iter().any(|it| it.machine == *name) {
            let name = shown(name.as_bytes());
            eprintln!("warning: there is no machine {name} yet: `rkv machine ls` lists the names");
        }
    }
}

/// Names the issuers that list a removed machine. Silent if the caller may not list issuers.
pub(crate) async fn warn_of_issuers(client: &Client, machine: &str) {
    for issuer in client.issuers().await.unwrap_or_default() {
        if issuer.machines.iter().any(|it| it == machine) {
            let (name, machine) = (shown(issuer.name.as_bytes()), shown(machine.as_bytes()));
            eprintln!(
                "warning: the issuer {name} still lists {machine}, so its end users can call a new machine of that name. Repeat `rkv issuer add` without it, or run `rkv issuer rm {name}`"
            );
        }
    }
}

fn line(issuer: &end_users::Issuer) -> String {
    let source = match issuer.discovery {
        true => "discovered",
        false => "fixed",
    };
    let fields = [
        issuer.name.clone(),
        issuer.issuer.clone(),
        issuer.audience.clone(),
        issuer.machines.join(","),
        issuer.claims.join(","),
        format!("{source} keys: {}", issuer.keys.len()),
    ];
    fields.map(|it| shown(it.as_bytes())).join("\t")
}

pub(crate) async fn origins(client: &Client, output: Output, new: &Origins) -> anyhow::Result<()> {
    if new.clear || !new.origins.is_empty() {
        return Ok(client.set_origins(&new.origins).await?);
    }
    for origin in client.origins().await? {
        output.print(&origin, |origin| shown(origin.as_bytes()))?;
    }
    Ok(())
}
