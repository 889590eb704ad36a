//! `rkv issuer` and `rkv machine origins`.

use anyhow::Context as _;
use rkv_client::Client;
use rkv_client::end_users::{self, NewIssuer};

use crate::Outcome;
use crate::args::{self, Issuer, Origins};
use crate::common::input::{REQUEST, read_text};
use crate::common::output::{Output, shown};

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
            let name = new.name.clone();
            let added = client.add_issuer(&name, &settings_of(*new)?).await?;
            output.print(&added, line)?;
            warn_of_mistakes(client, &added).await;
        }
        Issuer::Rm { name } => client.remove_issuer(&name).await?,
    }
    Ok(Outcome::Done)
}

fn settings_of(mut new: args::NewIssuer) -> anyhow::Result<NewIssuer> {
    let mut settings = NewIssuer::default()
        .discovery(new.discovery)
        .force(new.force);
    if let Some(url) = new.issuer {
        settings = settings.url(url);
    }
    if new.no_audience || !new.audience.is_empty() {
        settings = settings.audiences(new.audience);
    }
    if !new.machine.is_empty() {
        settings = settings.machines(new.machine);
    }
    if !new.claims.is_empty() {
        new.claims.retain(|claim| !claim.is_empty());
        settings = settings.claims(new.claims);
    }
    if let Some(name) = new.subject_claim {
        settings = settings.subject_claim(name);
    }
    if let Some(url) = new.jwks_url {
        settings = settings.jwks_url(url);
    }
    if let Some(file) = &new.jwks {
        let set = serde_json::from_str(&read_text(file, REQUEST)?)
            .with_context(|| format!("{} is not a JWK set, {{\"keys\": [...]}}", file.display()))?;
        settings = settings.jwks(set);
    }
    Ok(settings)
}

async fn warn_of_mistakes(client: &Client, issuer: &end_users::Issuer) {
    if issuer
        .audiences
        .iter()
        .any(|audience| audience.contains(','))
    {
        eprintln!(
            "warning: --audience takes no list, so tokens need this whole text with its comma. Repeat --audience for each one"
        );
    }
    // The issuer has been added, so a failure here must not fail the command.
    let Ok(machines) = client.machines().await else {
        return;
    };
    for name in &issuer.machines {
        if !machines.iter().any(|machine| machine.machine == *name) {
            let name = shown(name.as_bytes());
            eprintln!("warning: there is no machine {name} yet: `rkv machine ls` lists the names");
        }
    }
}

/// Tells root that `--as` does not name an end user of the machine's issuer. Silent if the caller may not list issuers.
pub(crate) async fn note_prefix(client: &Client, machine: &str, subject: Option<&str>) {
    let Some(subject) = subject else {
        return;
    };
    let client = client.single_round();
    let me = client.whoami().await.ok();
    let me = me.filter(|me| me.root && !me.acts.contains_key(machine));
    let Some(user) = me.and_then(|me| me.user) else {
        return;
    };
    let mut issuers = client.issuers().await.unwrap_or_default();
    issuers.retain(|issuer| issuer.machines.iter().any(|name| name == machine));
    if let Some(end_users::Issuer { name, .. }) = issuers.first()
        && issuers.iter().all(|issuer| issuer.name != "user")
    {
        if let Some(bare) = subject.strip_prefix(&format!("{name}:")) {
            let [whole, bare] = [subject, bare].map(|text| shown(text.as_bytes()));
            return eprintln!(
                "note: this acts as user:{whole}. --as takes only the subject, {bare}"
            );
        }
        let [subject, user, machine] = [subject, &user, machine].map(|text| shown(text.as_bytes()));
        eprintln!(
            "note: this acts as user:{subject}, not as {name}:{subject} of the issuer {name}. For that: `rkv role add support`, \
             `rkv role grant support act --machine {machine} --prefix {name}`, `rkv user grant {user} support`"
        );
    }
}

/// Names the issuers that list a removed machine. Silent if the caller may not list issuers.
pub(crate) async fn warn_of_issuers(client: &Client, machine: &str) {
    for issuer in client.issuers().await.unwrap_or_default() {
        if issuer.machines.iter().any(|name| name == machine) {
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
    let subject = Some(&issuer.subject_claim).filter(|claim| *claim != "sub");
    let unusual = subject.map(|claim| format!(", subject claim: {claim}"));
    let unusual: String = (issuer.jwks_url.iter().map(|url| format!(" from {url}")))
        .chain(unusual)
        .collect();
    let fields = [
        issuer.name.clone(),
        issuer.issuer.clone(),
        issuer.audiences.join(","),
        issuer.machines.join(","),
        issuer.claims.join(","),
        format!("{source} keys: {}{unusual}", issuer.keys.len()),
    ];
    fields.map(|field| shown(field.as_bytes())).join("\t")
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
