//! The load generator for etcd's gRPC API. Each client has its own connection, and one request at a time.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use rkv_etcd_api::server::kv_client::KvClient;
use rkv_etcd_api::store::{PutRequest, RangeRequest};
use tonic::transport::{Channel, Endpoint};

use super::wrk::{Load, Operation, Outcome};
use crate::load::VALUE;
use crate::samples::Samples;
use crate::store::key;

/// Sends requests to `target`. Returns an error if one of them failed.
pub(super) async fn run(load: &Load, target: SocketAddr) -> Result<Outcome> {
    let clients = (0..load.connections).map(|_| Client::connect(target));
    let clients = try_join_all(clients).await?;
    let begin = Instant::now();
    let clients = clients.into_iter().zip(0..);
    let clients = clients.map(|(client, number)| request(load, client, number, begin));
    let mut samples = Samples::default();
    for of_client in try_join_all(clients).await? {
        samples.append(of_client);
    }
    let elapsed = begin.elapsed();
    ensure!(samples.len() > 0, "no request was answered");
    Ok(Outcome {
        requests: samples.len() as u64,
        per_second: samples.len() as f64 / elapsed.as_secs_f64(),
        p50: samples.median(),
        p99: samples.percentile(99),
    })
}

async fn request(load: &Load, mut client: Client, number: u64, begin: Instant) -> Result<Samples> {
    let mut random = fastrand::Rng::with_seed(load.seed << 32 | number);
    let mut samples = Samples::default();
    while begin.elapsed() < load.duration {
        let key = key(random.u64(..load.keys));
        let sent = Instant::now();
        match load.operation {
            Operation::Put => client.put(&key, VALUE).await?,
            operation => client.get(&key, operation == Operation::Stale).await?,
        }
        samples.push(sent.elapsed());
    }
    Ok(samples)
}

struct Client(KvClient<Channel>);

impl Client {
    async fn connect(target: SocketAddr) -> Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{target}"))?;
        Ok(Self(KvClient::new(endpoint.connect().await?)))
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        let put = PutRequest {
            key: key.into(),
            value: value.to_vec(),
            ..PutRequest::default()
        };
        self.0.put(put).await?;
        Ok(())
    }

    /// Reads a key, which must exist. `is_stale` permits an earlier value.
    async fn get(&mut self, key: &str, is_stale: bool) -> Result<()> {
        let range = RangeRequest {
            key: key.into(),
            serializable: is_stale,
            ..RangeRequest::default()
        };
        let found = self.0.range(range).await?.into_inner();
        ensure!(found.count == 1, "a key is missing");
        Ok(())
    }
}
