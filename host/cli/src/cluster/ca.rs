//! The rotation of the cluster's certificate authorities.

use std::io::{self, Write};
use std::path::Path;

use anyhow::ensure;
use rkv_api::access::CaRotation;
use rkv_client::Client;
use x509_parser::certificate::X509Certificate;

use crate::Outcome;
use crate::args::Ca;
use crate::common::certificate::{of_each, of_file};
use crate::common::output::{Output, ask_on_terminal, shown};

pub(crate) async fn run(
    client: &Client,
    output: Output,
    step: Option<Ca>,
    certificate: Option<&Path>,
) -> anyhow::Result<Outcome> {
    let (method, target) = match step {
        None => ("GET", "/ca"),
        Some(Ca::Export) => {
            io::stdout().write_all(&client.authority().await?)?;
            return Ok(Outcome::Done);
        }
        Some(Ca::Prepare) => ("POST", "/ca/prepare"),
        Some(Ca::Switch { yes }) => {
            ask_on_terminal("Do all clients trust what `rkv ca export` prints?", yes)?;
            ("POST", "/ca/switch")
        }
        Some(Ca::Finish { yes }) => {
            if let Some(path) = certificate {
                ensure!(
                    !is_of_old_ca(path, &client.get_json("/ca").await?),
                    "the old CA has signed {}, so this step would shut you out: `rkv user certify` makes a new one",
                    path.display()
                );
            }
            ask_on_terminal(
                "Do all users have certificates that were made after `rkv ca switch`?",
                yes,
            )?;
            ("POST", "/ca/finish")
        }
    };
    let answer = client.api(method, target, Vec::new()).await?;
    output.print(&serde_json::from_slice(&answer.body)?, describe)?;
    Ok(Outcome::Done)
}

fn is_of_old_ca(certificate: &Path, rotation: &CaRotation) -> bool {
    // A CA is its own issuer.
    let issuer = |parsed: &X509Certificate<'_>| parsed.issuer().as_raw().to_vec();
    let old = of_each(&rotation.certificates, issuer).into_iter().nth(1);
    rotation.stage == "switched" && old.is_some() && of_file(certificate, issuer) == old
}

fn describe(rotation: &CaRotation) -> String {
    let next = match &rotation.stage[..] {
        "prepared" => "give all clients what `rkv ca export` prints, then run `rkv ca switch`",
        "switched" => {
            "give all users new certificates with `rkv user certify`, then run `rkv ca finish`"
        }
        _ => "nothing. `rkv ca prepare` begins a rotation",
    };
    let stage = shown(rotation.stage.as_bytes());
    let fingerprint = rotation.fingerprint.as_deref().unwrap_or_default();
    let fingerprint = shown(fingerprint.as_bytes());
    let behind = match &rotation.behind[..] {
        [] => String::new(),
        nodes => format!("behind  nodes {nodes:?} are not at this stage yet, or do not answer\n"),
    };
    format!("stage   {stage}\nsigns   sha256 {fingerprint}\n{behind}next    {next}")
}
