//! `rkv ls`, `find`, `history` and `cp`.

use anyhow::{Context, bail};
use rkv_client::browse::{self, Query, Version};
use rkv_client::{Client, KeyValue};
use serde_json::{Value, json};

use crate::args::{Find, List, Within};
use crate::common::output::{Output, shown};
use crate::{Misuse, Outcome};

/// Keys copied per transaction.
const BATCH: u32 = 100;

/// Formats a key as text, with its value if `values` is set.
pub(crate) fn line(kv: &KeyValue, values: bool) -> String {
    match values {
        true => format!("{}\t{}", shown(&kv.key), shown(&kv.value)),
        false => shown(&kv.key),
    }
}

/// Formats a key as JSON. Without `values` the value is omitted, so that it does not look empty.
pub(crate) fn item(kv: &KeyValue, values: bool) -> Value {
    let mut item = json!(kv);
    if let Some(fields) = item.as_object_mut().filter(|_| !values) {
        fields.remove("value");
    }
    item
}

pub(crate) async fn list(client: &Client, output: Output, list: List) -> anyhow::Result<Outcome> {
    if list.count {
        let count = client.count(&list.prefix).await?;
        output.print(&json!({ "count": count }), |_| count.to_string())?;
    } else if list.folders {
        print_all(
            client,
            output,
            Query::folder(&list.prefix, "/"),
            list.values.then_some(usize::MAX),
        )
        .await?;
    } else {
        let mut listing = client.listing(&list.prefix).await?;
        while let Some(kv) = listing.next().await? {
            output.print(&kv, |kv| line(kv, list.values))?;
        }
    }
    Ok(Outcome::Done)
}

pub(crate) async fn find(client: &Client, output: Output, find: Find) -> anyhow::Result<Outcome> {
    let within = match find.within {
        Within::Keys => browse::Within::Keys,
        Within::Values => browse::Within::Values,
        Within::Both => browse::Within::Both,
    };
    let query = Query::search(&find.prefix, &find.text, within);
    let bytes = find.preview.or(find.values.then_some(usize::MAX));
    Ok(match print_all(client, output, query, bytes).await? {
        0 => Outcome::Missing,
        _ => Outcome::Done,
    })
}

/// Prints all folders and keys that a query finds. Returns the number of lines.
async fn print_all(
    client: &Client,
    output: Output,
    query: Query,
    bytes: Option<usize>,
) -> anyhow::Result<usize> {
    let query = match bytes {
        None => query,
        Some(usize::MAX) => query.values(),
        Some(bytes) => query.preview(bytes),
    };
    let (mut cursor, mut printed, values) = (None, 0, bytes.is_some());
    loop {
        let page = client.browse(&query, cursor.as_deref()).await?;
        let folders = page
            .folders
            .iter()
            .map(|folder| (folder, json!({ "folder": shown(folder) }), shown(folder)));
        let keys = page
            .items
            .iter()
            .map(|kv| (&kv.key, item(kv, values), line(kv, values)));
        let mut entries: Vec<_> = folders.chain(keys).collect();
        entries.sort_by_key(|entry| entry.0);
        printed += entries.len();
        for (_, json, text) in entries {
            output.print(&json, |_| text)?;
        }
        cursor = page.cursor;
        if cursor.is_none() {
            return Ok(printed);
        }
    }
}

pub(crate) async fn history(client: &Client, output: Output, key: &str) -> anyhow::Result<Outcome> {
    let mut before = None;
    loop {
        let page = client.history(key, before).await?;
        for version in &page.changes {
            output.print(version, |version| match version {
                Version::Put(kv) => format!("{}\tput\t{}", kv.revision, shown(&kv.value)),
                Version::Delete { revision } => format!("{revision}\tdelete"),
            })?;
            before = Some(version.revision());
        }
        match (page.more, before) {
            (true, _) => {}
            (false, Some(_)) => return Ok(Outcome::Done),
            (false, None) => {
                eprintln!(
                    "rkv: there is no key {}, and the history has none",
                    shown(key.as_bytes())
                );
                return Ok(Outcome::Missing);
            }
        }
    }
}

pub(crate) async fn copy(
    client: &Client,
    output: Output,
    from: &str,
    to: &str,
) -> anyhow::Result<Outcome> {
    if from.starts_with(to) || to.starts_with(from) {
        bail!(Misuse(
            "one prefix begins with the other, so a repetition would copy the copies"
        ));
    }
    let (mut copied, mut skipped) = (0, 0);
    let all = async {
        // Read each page at the latest revision: a fixed revision could be compacted away during a large copy.
        let query = Query::page(from, BATCH);
        let mut cursor = None;
        loop {
            let mut page = client.browse(&query, cursor.as_deref()).await?;
            for kv in &mut page.items {
                kv.key.splice(..from.len(), to.bytes());
            }
            if !page.items.is_empty() {
                let created = client.create_missing(&page.items).await?;
                (copied, skipped) = (copied + created, skipped + page.items.len() - created);
            }
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok::<_, rkv_client::Error>(());
            }
        }
    };
    let done = all.await;
    done.with_context(|| format!("after {copied} keys were copied and {skipped} skipped"))?;
    output.print(&json!({ "copied": copied, "skipped": skipped }), |_| {
        format!("{copied} keys copied, {skipped} skipped because they exist")
    })?;
    Ok(Outcome::Done)
}
