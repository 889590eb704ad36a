//! Runs the load generator `wrk` with one thread.

use std::io::Read;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::Protocol;
use crate::process::Running;
use crate::wait;

/// The operation to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Operation {
    /// A write
    Put,
    /// A linearizable read
    Get,
    /// A read of the node's local state
    Stale,
    /// Renews a lease of rkv. The leases have the numbers from 1 on in place of keys.
    #[value(skip)]
    Renew,
}

impl Operation {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Stale => "stale",
            Self::Renew => "renew",
        }
    }
}

/// One run of the load generator.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Load {
    pub(crate) protocol: Protocol,
    /// Whose form the requests have.
    pub(crate) system: &'static str,
    pub(crate) operation: Operation,
    pub(crate) connections: u32,
    pub(crate) keys: u64,
    pub(crate) duration: Duration,
    pub(crate) seed: u64,
}

/// The result of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outcome {
    pub(crate) requests: u64,
    pub(crate) per_second: f64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// The CPU time of the load generator for a request, in microseconds.
    pub(crate) cpu: f64,
}

/// The last line of the output of `load.lua`. Times are in microseconds.
#[derive(Debug, Deserialize)]
struct Line {
    requests: u64,
    micros: u64,
    p50: u64,
    p99: u64,
    cpu: u64,
    failed: u64,
}

impl Load {
    /// Sends requests to `target`. Returns an error if one of them failed.
    pub(crate) async fn run(&self, target: SocketAddr) -> Result<Outcome> {
        let mut command = self.wrk(target);
        let spawned = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut running = Running(spawned.context("cannot start wrk: run hack/setup.sh --bench")?);
        let limit = self.duration + Duration::from_secs(30);
        let status = wait::until("wrk ends", limit, async || Ok(running.0.try_wait()?)).await?;
        let mut output = String::new();
        let mut stdout = running.0.stdout.take().context("there is no output")?;
        stdout.read_to_string(&mut output)?;
        ensure!(status.success(), "wrk: {status}: {output}");
        parse(&output)
    }

    fn wrk(&self, target: SocketAddr) -> Command {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/load.lua");
        let mut command = Command::new("wrk");
        command
            .args(["--threads", "1", "--timeout", "10s", "--script", script])
            .args(["--connections", &self.connections.to_string()])
            .args(["--duration", &format!("{}s", self.duration.as_secs())])
            .arg(format!("http://{target}"))
            .args(["--", self.system, self.operation.name()])
            .args([self.keys.to_string(), self.seed.to_string()]);
        command
    }
}

fn parse(output: &str) -> Result<Outcome> {
    let last = output.lines().last().unwrap_or_default();
    let line: Line = serde_json::from_str(last)
        .with_context(|| format!("unexpected output of the load generator: {output}"))?;
    ensure!(
        line.failed == 0,
        "{} requests failed: {output}",
        line.failed
    );
    ensure!(line.requests > 0, "no request was answered: {output}");
    Ok(Outcome {
        requests: line.requests,
        per_second: line.requests as f64 * 1e6 / line.micros as f64,
        p50: Duration::from_micros(line.p50),
        p99: Duration::from_micros(line.p99),
        cpu: line.cpu as f64 / line.requests as f64,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_is_read_and_a_failed_request_fails_the_run() {
        let line = |failed| {
            format!(
                "Running 1s test\n{{\"requests\":500,\"micros\":2000000,\"p50\":90,\"p99\":1200,\
                 \"cpu\":4000,\"failed\":{failed}}}\n"
            )
        };
        let outcome = parse(&line(0)).unwrap();
        assert_eq!((outcome.requests, outcome.p50.as_micros()), (500, 90));
        assert!((outcome.per_second - 250.0).abs() < 1e-9);
        assert!((outcome.cpu - 8.0).abs() < 1e-9);
        assert!(parse(&line(1)).is_err());
        assert!(parse("unable to connect").is_err());
    }
}
