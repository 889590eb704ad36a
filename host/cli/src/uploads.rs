//! The modules of the cluster, and their ids.

use std::path::Path;

use anyhow::bail;
use rkv_client::Client;
use rkv_client::machine::Module;

use crate::keys::read;

/// Digits of the sha256 that is the id of a module, and the fewest that stand for it.
const ID_DIGITS: usize = 64;
const MIN_DIGITS: usize = 6;

pub(crate) fn describe(module: &Module) -> String {
    let description = module.description.clone().unwrap_or_default();
    format!(
        "{}\t{} {}\t{} bytes",
        module.module, description.name, description.version, module.size
    )
}

/// Gives a component to all nodes.
pub(crate) async fn upload(client: &Client, file: &Path) -> anyhow::Result<Module> {
    let module = client.upload(read(file)?).await?;
    eprintln!("uploaded {}", describe(&module).replace('\t', " "));
    Ok(module)
}

fn is_id(text: &str) -> bool {
    (MIN_DIGITS..=ID_DIGITS).contains(&text.len())
        && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// The id of a module, unless it is the path of one. A folder may be called `facade`.
pub(crate) fn id_in(module: &Path) -> Option<&str> {
    let text = module.to_str().filter(|text| is_id(text))?;
    (text.len() == ID_DIGITS || !module.exists()).then_some(text)
}

/// The whole id for its first digits, since older nodes take no other.
pub(crate) async fn complete(client: &Client, id: &str) -> anyhow::Result<String> {
    if !is_id(id) || id.len() == ID_DIGITS {
        return Ok(id.to_owned());
    }
    let digits = id.to_ascii_lowercase();
    let all = client.modules().await?.into_iter().map(|it| it.module);
    let found: Vec<String> = all.filter(|it| it.starts_with(&digits)).collect();
    match &found[..] {
        // This node may be behind, so the leader decides.
        [] => Ok(digits),
        [module] => Ok(module.clone()),
        _ => bail!("several modules begin with {id}: {}", found.join(", ")),
    }
}
