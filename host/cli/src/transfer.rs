//! Keys as lines of JSON, for another cluster or an editor.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use anyhow::Context;
use rkv_client::keys::{Step, Txn, encoded};
use rkv_client::{Client, Error, KeyValue};
use serde_json::json;

use crate::Outcome;
use crate::keys::read;
use crate::output::{Output, applied};

/// Keys in one transaction, and the most bytes of it.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 1 << 20;

/// Names of keys that another cluster is asked for at a time.
const PAGE: usize = 1_000;

pub(crate) async fn export(client: &Client, prefix: &str) -> anyhow::Result<Outcome> {
    let mut listing = client.listing(prefix).await?;
    let mut stdout = io::BufWriter::new(io::stdout());
    while let Some(kv) = listing.next().await? {
        serde_json::to_writer(&mut stdout, &kv)?;
        stdout.write_all(b"\n")?;
    }
    stdout.flush()?;
    Ok(Outcome::Done)
}

pub(crate) async fn import(
    client: &Client,
    output: Output,
    file: &Path,
) -> anyhow::Result<Outcome> {
    let text = read(file)?;
    let lines = text.split(|byte| *byte == b'\n').enumerate();
    let lines = lines.filter(|(_, line)| !line.trim_ascii().is_empty());
    // All of it is read before anything is written.
    let items = lines.map(|(number, line)| {
        let item = serde_json::from_slice::<KeyValue>(line);
        item.with_context(|| format!("line {} is not a key", number + 1))
    });
    let items = items.collect::<anyhow::Result<Vec<KeyValue>>>()?;
    let mut writer = Writer::new(client);
    for item in items {
        writer.put(&item.key, &item.value).await?;
    }
    writer.finish(output).await
}

/// Copies all keys of another cluster, with the routes that each version of rkv has.
///
/// The first ones list all names at once, in any order, and ignore parameters that they do not know.
pub(crate) async fn copy(client: &Client, output: Output, from: &str) -> anyhow::Result<Outcome> {
    let source = Client::connect(from)?;
    let mut writer = Writer::new(client);
    let mut copied = BTreeSet::<String>::new();
    loop {
        let mut target = format!("/keys?limit={PAGE}");
        if let Some(last) = copied.last() {
            target += &format!("&after={}", encoded(last));
        }
        let names = source.get_json::<BTreeSet<String>>(&target).await;
        let mut names = names.with_context(|| format!("cannot list the keys of {from}"))?;
        names.retain(|name| !copied.contains(name));
        if names.is_empty() {
            return writer.finish(output).await;
        }
        for name in &names {
            let target = format!("/keys/{}", encoded(name));
            match source.api("GET", &target, "").await {
                Ok(value) => writer.put(name.as_bytes(), &value.body).await?,
                // Deleted meanwhile.
                Err(Error::Refused { problem, .. }) if problem.status == 404 => {}
                Err(error) => return Err(error.into()),
            }
        }
        copied.append(&mut names);
    }
}

/// Writes keys in transactions.
struct Writer<'a> {
    client: &'a Client,
    steps: Vec<Step>,
    bytes: usize,
    written: usize,
}

impl<'a> Writer<'a> {
    fn new(client: &'a Client) -> Self {
        Self {
            client,
            steps: Vec::new(),
            bytes: 0,
            written: 0,
        }
    }

    async fn put(&mut self, key: &[u8], value: &[u8]) -> anyhow::Result<()> {
        self.bytes += key.len() + value.len();
        self.steps.push(Step::put(key, value));
        if self.steps.len() == BATCH_KEYS || self.bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        let txn = Txn {
            then: std::mem::take(&mut self.steps),
            ..Txn::default()
        };
        let done = applied(self.client.txn(&txn).await);
        done.with_context(|| format!("after {} keys", self.written))?;
        self.written += txn.then.len();
        self.bytes = 0;
        Ok(())
    }

    async fn finish(mut self, output: Output) -> anyhow::Result<Outcome> {
        if !self.steps.is_empty() {
            self.flush().await?;
        }
        let count = self.written;
        output.print(&json!({ "keys": count }), |_| format!("{count} keys"))?;
        Ok(Outcome::Done)
    }
}
