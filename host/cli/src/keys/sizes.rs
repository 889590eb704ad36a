//! `rkv du`.

use std::collections::BTreeMap;

use anyhow::ensure;
use rkv_api::text::Key;
use rkv_client::Client;
use rkv_client::browse::FolderSize;

use crate::Outcome;
use crate::args::Du;
use crate::common::output::{Output, shown};
use crate::common::progress::during;

/// All folders are kept in memory, to be sorted.
const MAX_FOLDERS: usize = 1_000_000;

pub(crate) async fn run(client: &Client, output: Output, args: &Du) -> anyhow::Result<Outcome> {
    let mut sums: Vec<_> = during("reading the keys", sums(client, args))
        .await?
        .into_iter()
        .collect();
    sums.sort_by_key(|(_, (_, bytes))| *bytes);
    let line = |keys: u64, bytes: u64, name: &str| format!("{bytes:>14} {keys:>10}  {name}");
    if !output.json {
        output.print(&(), |()| format!("{:>14} {:>10}  folder", "bytes", "keys"))?;
    }
    for (folder, (keys, bytes)) in &sums {
        let size = FolderSize {
            folder: Key::printable(folder),
            keys: *keys,
            bytes: *bytes,
        };
        let name = if folder == args.prefix.as_bytes() {
            "(in no folder)".to_owned()
        } else {
            shown(folder)
        };
        output.print(&size, |_| line(*keys, *bytes, &name))?;
    }
    if !output.json {
        let (keys, bytes) = sums.iter().fold((0, 0), |total, (_, (keys, bytes))| {
            (total.0 + keys, total.1 + bytes)
        });
        output.print(&(), |()| line(keys, bytes, "(total)"))?;
    }
    Ok(Outcome::Done)
}

/// The keys and the bytes of each folder.
async fn sums(client: &Client, args: &Du) -> anyhow::Result<BTreeMap<Vec<u8>, (u64, u64)>> {
    let (mut sums, mut after) = (BTreeMap::<Vec<u8>, (u64, u64)>::new(), None::<Vec<u8>>);
    loop {
        let page = client
            .sizes(&args.prefix, &args.delimiter, after.as_deref())
            .await?;
        for size in page.folders {
            let sum = sums.entry(size.folder.into()).or_default();
            *sum = (sum.0 + size.keys, sum.1 + size.bytes);
        }
        ensure!(
            sums.len() <= MAX_FOLDERS,
            "the prefix has more than {MAX_FOLDERS} folders: choose a shorter prefix, or another --delimiter"
        );
        after = page.cursor.map(Into::into);
        if after.is_none() {
            return Ok(sums);
        }
    }
}
