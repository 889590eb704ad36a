//! `rkvd health`: the health check for containers and orchestrators.

use std::net::SocketAddr;
use std::time::Duration;

use rkv_client::{Client, HealthCheck};
use rkv_types::config;

/// A health check of one node.
#[derive(Debug, clap::Args)]
pub(crate) struct Probe {
    /// HTTP address of the node. 0.0.0.0 stands for this machine
    #[arg(long, env = "RKV_SERVER_ADDR", value_name = "HOST:PORT", default_value = config::SERVER_ADDR)]
    pub(crate) server_addr: String,

    /// Check only for failures that a restart may repair (/livez, not /readyz)
    #[arg(long)]
    pub(crate) live: bool,

    /// Timeout of the check
    #[arg(long, value_name = "MS", default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) timeout_ms: u64,
}

impl Probe {
    /// Runs the check. Returns a line that says that the node is healthy.
    ///
    /// # Errors
    /// If the node is not healthy or does not answer in time.
    pub(crate) async fn run(&self) -> Result<String, rkv_client::Error> {
        let addr = instead_of_wildcard(&self.server_addr).unwrap_or(self.server_addr.clone());
        let (check, state) = if self.live {
            (HealthCheck::Live, "alive")
        } else {
            (HealthCheck::Ready, "ready")
        };
        let client = Client::new([&addr], Duration::from_millis(self.timeout_ms))?;
        client.check_health(check).await?;
        Ok(format!("{addr} is {state}"))
    }
}

/// The address that a program reaches if it connects to `addr`, if that is 0.0.0.0 or `[::]`.
pub(crate) fn instead_of_wildcard(addr: &str) -> Option<String> {
    let addr = addr.parse::<SocketAddr>().ok()?;
    let host = if addr.is_ipv4() { "127.0.0.1" } else { "[::1]" };
    addr.ip()
        .is_unspecified()
        .then(|| format!("{host}:{}", addr.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_address_is_probed_on_loopback() {
        for (given, dialled) in [
            ("0.0.0.0:10002", Some("127.0.0.1:10002")),
            ("[::]:10002", Some("[::1]:10002")),
            ("10.0.0.7:10002", None),
            ("node-1:10002", None),
        ] {
            assert_eq!(instead_of_wildcard(given).as_deref(), dialled);
        }
    }
}
