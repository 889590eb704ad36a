//! `rkv lease`.

use rkv_client::Client;
use serde_json::{Value, json};

use crate::Outcome;
use crate::args::Lease;
use crate::common::output::{Output, shown};

pub(crate) async fn run(client: &Client, output: Output, lease: Lease) -> anyhow::Result<Outcome> {
    match lease {
        Lease::Ls { details: true } => {
            let mut page = client.leases(None).await?;
            while let Some(last) = page.last() {
                for lease in &page {
                    let (id, ttl, granted, keys) =
                        (lease.id, lease.ttl, lease.granted_ttl, lease.keys);
                    output.print(lease, |_| format!("{id}\t{ttl} s\t{granted} s\t{keys}"))?;
                }
                page = client.leases(Some(last.id)).await?;
            }
        }
        Lease::Ls { details: false } => {
            for id in client.get_json::<Vec<String>>("/leases").await? {
                output.print(&json!({ "id": id }), |_| id.clone())?;
            }
        }
        Lease::New { ttl } => {
            let id = client.grant_lease(ttl).await?.id.to_string();
            output.print(&json!({ "id": id }), |_| id.clone())?;
        }
        Lease::Show { id } => {
            let lease: Value = client.get_json(&format!("/leases/{id}")).await?;
            output.print(&lease, describe)?;
        }
        Lease::Renew { id } => client.renew_lease(id).await?,
        Lease::End { id } => client.end_lease(id).await?,
    }
    Ok(Outcome::Done)
}

/// The remaining seconds, then one line for each key.
fn describe(lease: &Value) -> String {
    let keys = lease["keys"].as_array().into_iter().flatten();
    let keys = keys.map(|key| match key["key"].as_str() {
        Some(text) => shown(text.as_bytes()),
        None => format!("base64:{}", key["key_base64"].as_str().unwrap_or_default()),
    });
    let mut lines = vec![format!("{} s", lease["ttl"])];
    lines.extend(keys);
    lines.join("\n")
}
