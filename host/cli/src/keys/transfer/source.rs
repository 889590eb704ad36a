//! Reads the keys of a cluster, with the remaining time of their leases.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anyhow::Context;
use futures::{StreamExt, TryStreamExt, stream};
use rkv_client::keys::{Listing, encoded};
use rkv_client::{Client, Error, KeyValue};
use serde::Deserialize;
use serde_json::Value;

use super::{Life, Record};
use crate::common::connection::Connection;

/// A page ends after this many keys, or after [`PAGE_BYTES`].
const PAGE: usize = 1_000;
const PAGE_BYTES: usize = 8 << 20;

/// Concurrent lease lookups. Each key with a TTL has its own lease, and a node aborts a listing that is read too
/// slowly.
const LOOKUPS: usize = 16;

/// Nodes of format 1 or later answer this with an object. Earlier nodes answer with an array of names.
const PROBE: &str = "/keys?values=true&limit=1";

/// Keys of one revision.
pub(super) struct Keys<'a> {
    client: &'a Client,
    listing: Listing,
    page: VecDeque<KeyValue>,
    /// The leases of the keys in the current page.
    leases: BTreeMap<i64, Life>,
    /// Whether the keys are those of a kept state, whose listing has the time of each lease.
    is_kept: bool,
}

impl<'a> Keys<'a> {
    /// A key gets the time that its lease has left now.
    pub(super) fn new(client: &'a Client, listing: Listing) -> Self {
        Self {
            client,
            listing,
            page: VecDeque::new(),
            leases: BTreeMap::new(),
            is_kept: false,
        }
    }

    pub(super) fn of_kept(client: &'a Client, listing: Listing) -> Self {
        Self {
            is_kept: true,
            ..Self::new(client, listing)
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<(Life, KeyValue)>, Error> {
        if self.is_kept {
            let next = self.listing.next_with_ttl().await?;
            return Ok(next.map(|(kv, ttl)| (Life::of(&kv, ttl), kv)));
        }
        if self.page.is_empty() {
            let mut bytes = 0;
            while self.page.len() < PAGE
                && bytes < PAGE_BYTES
                && let Some(kv) = self.listing.next().await?
            {
                bytes += kv.value.len();
                self.page.push_back(kv);
            }
            let ids: BTreeSet<i64> = self.page.iter().map(|kv| kv.lease).collect();
            let client = self.client;
            let look_up = async |id| life(client, id).await.map(|life| (id, life));
            let lookups = stream::iter(ids).map(look_up).buffer_unordered(LOOKUPS);
            self.leases = lookups.try_collect().await?;
        }
        Ok(self.page.pop_front().map(|kv| (self.leases[&kv.lease], kv)))
    }
}

async fn life(client: &Client, lease: i64) -> Result<Life, Error> {
    #[derive(Deserialize)]
    struct Lease {
        ttl: u64,
    }
    if lease == 0 {
        return Ok(Life::Permanent);
    }
    match client.get_json(&format!("/leases/{lease}")).await {
        Ok(Lease { ttl }) => Ok(Life::of_seconds(ttl)),
        // The lease has expired meanwhile, or also has keys that this user may not read.
        Err(Error::Refused { problem, .. }) if [403, 404].contains(&problem.status) => {
            Ok(Life::Unknown)
        }
        Err(error) => Err(error),
    }
}

/// All keys of another cluster, of any version.
pub(super) async fn read(connection: &Connection, from: &str) -> anyhow::Result<Vec<Record>> {
    let source = reach(connection, from).await?;
    match source.get_json::<Value>(PROBE).await {
        Ok(page) if page.is_object() => {}
        Ok(_) => return read_by_name(&source).await,
        Err(Error::Refused { problem, .. }) if problem.status == 400 => {
            return read_by_name(&source).await;
        }
        Err(error) if error.code() == Some("unauthenticated") => {
            let advice =
                "it gets no password or token. `rkv export | rkv import` has a user for each side";
            return Err(error).context(advice);
        }
        Err(error) => return Err(error.into()),
    }
    let mut keys = Keys::new(&source, source.listing("").await?);
    let mut records = Vec::new();
    while let Some((life, kv)) = keys.next().await? {
        records.push(record(kv.key, kv.value, life));
    }
    Ok(records)
}

/// Connects to the source. The CA and the client certificate may be meant only for the destination, so they are
/// optional here. The password and the token are never sent.
async fn reach(connection: &Connection, from: &str) -> anyhow::Result<Client> {
    let plain = Client::connect(from)?.with_timeout(connection.timeout());
    let trusting = connection.with_ca(&plain)?;
    let certified = connection.with_certificate(&trusting)?;
    if from.contains("https://") {
        for client in [&certified, &trusting, &plain] {
            if client.single_round().api("GET", PROBE, "").await.is_ok() {
                return Ok(client.clone());
            }
        }
    }
    Ok(certified)
}

/// The first versions list all names at once, in any order, and ignore parameters that they do not know.
async fn read_by_name(source: &Client) -> anyhow::Result<Vec<Record>> {
    let (mut seen, mut records) = (BTreeSet::<String>::new(), Vec::new());
    loop {
        let mut target = format!("/keys?limit={PAGE}");
        if let Some(last) = seen.last() {
            target += &format!("&after={}", encoded(last));
        }
        let mut names: BTreeSet<String> = source.get_json(&target).await?;
        names.retain(|name| !seen.contains(name));
        if names.is_empty() {
            return Ok(records);
        }
        for name in &names {
            let target = format!("/keys/{}", encoded(name));
            match source.api("GET", &target, "").await {
                Ok(value) => {
                    let key = name.clone().into_bytes();
                    records.push(record(key, value.body.into(), Life::Permanent));
                }
                // Deleted meanwhile.
                Err(Error::Refused { problem, .. }) if problem.status == 404 => {}
                Err(error) => return Err(error.into()),
            }
        }
        seen.append(&mut names);
    }
}

fn record(key: Vec<u8>, value: Vec<u8>, life: Life) -> Record {
    Record {
        key,
        value,
        life,
        has_flags: false,
        place: None,
    }
}
