//! Uploaded modules and their ids.

use std::path::Path;

use anyhow::anyhow;
use rkv_client::machine::Module;
use rkv_client::{Client, Error};

use crate::common::input::read_module;
use crate::common::progress::during;

/// A module's id is its sha256 in hex.
const ID_DIGITS: usize = 64;

/// The shortest accepted abbreviation of an id.
const MIN_DIGITS: usize = 6;

pub(crate) fn describe(module: &Module) -> String {
    let description = module.description.clone().unwrap_or_default();
    format!(
        "{}\t{} {}\t{} bytes",
        module.module, description.name, description.version, module.size
    )
}

/// A module that is in the cluster.
pub(crate) struct Uploaded {
    pub(crate) id: String,
    /// Whether this command added the module to the cluster.
    pub(crate) is_new: bool,
}

/// Uploads a component. Also returns whether the module is new.
pub(crate) async fn send(client: &Client, file: &Path) -> anyhow::Result<(Module, bool)> {
    let request = client.upload_if_missing(read_module(file)?);
    let sent = during("uploading and compiling", request).await;
    sent.map_err(advise_repeating)
}

/// Awaits a request that may have to compile a module, and shows a long wait.
pub(crate) async fn noting_delay<T>(request: impl Future<Output = T>) -> T {
    during(
        "waiting for the nodes to compile and try the module",
        request,
    )
    .await
}

/// Names the way out of an unknown outcome, for a request that is idempotent.
pub(crate) fn advise_repeating(error: Error) -> anyhow::Error {
    match error {
        Error::Unknown { .. } => anyhow::Error::from(error).context(
            "it is safe to repeat this command (if the nodes compile slowly, with --timeout 10m)",
        ),
        error => error.into(),
    }
}

pub(crate) fn is_unknown(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Error::Unknown { .. }))
}

/// Uploads a component before a switch, and reports that on standard error.
pub(crate) async fn upload(client: &Client, file: &Path) -> anyhow::Result<Uploaded> {
    let (module, is_new) = send(client, file).await.map_err(|error| {
        if !is_unknown(&error) {
            return error;
        }
        // The switch was not sent, so the outcome of the command is known.
        anyhow!("no machine was changed, because the upload was not confirmed. The leader compiles one upload at a time, and may be busy \
            with another module: {error:#}")
    })?;
    eprintln!("uploaded {}", describe(&module).replace('\t', " "));
    Ok(Uploaded {
        id: module.module,
        is_new,
    })
}

/// Removes a module that this command has uploaded and the cluster has then refused.
pub(crate) async fn undo_upload(client: &Client, module: &Uploaded) {
    if !module.is_new {
        return;
    }
    let id = &module.id;
    match client.single_round().remove_module(id).await {
        Ok(()) => eprintln!("removed {id} again"),
        Err(error) => eprintln!(
            "warning: the module stays uploaded until you run `rkv module rm {id}`: {error}"
        ),
    }
}

fn is_id(text: &str) -> bool {
    (MIN_DIGITS..=ID_DIGITS).contains(&text.len())
        && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Returns the argument if it is a module id. An existing path wins over an abbreviated id: `facade` is valid hex.
pub(crate) fn id_in(module: &Path) -> Option<&str> {
    let text = module.to_str().filter(|text| is_id(text))?;
    (text.len() == ID_DIGITS || !module.exists()).then_some(text)
}
