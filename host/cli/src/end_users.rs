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
            output.print(&client.add_issuer(&new.name, &settings).await?, line)?;
        }
        Issuer::Rm { name } => client.remove_issuer(&name).await?,
    }
    Ok(Outcome::Done)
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
