//! Connecting to a host name with several addresses, some of which may not answer.

use std::io;
use std::time::Duration;

use rkv_net::names::NAMES;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

use super::frame::overdue;

/// How long a dial waits for a lookup before it uses the last known addresses. Less than the time between two heartbeats.
const LOOKUP_PATIENCE: Duration = Duration::from_millis(50);

/// Why there is no TCP connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The lookup has failed, or has taken too long.
    #[error("the name in {addr} does not resolve in DNS: {source}")]
    Resolve {
        /// As `host:port`.
        addr: String,
        /// The error of the lookup.
        source: io::Error,
    },
    /// No address of the host accepts the connection.
    #[error("cannot reach {addr}: {failures}")]
    Unreachable {
        /// As `host:port`.
        addr: String,
        /// The error for each address.
        failures: String,
        /// Whether a host has answered that nothing listens.
        is_refused: bool,
    },
}

/// Connects to `addr`, `host:port`, within `deadline`, name resolution included.
pub async fn connect(addr: &str, deadline: Duration) -> Result<TcpStream, ConnectError> {
    let until = Instant::now() + deadline;
    let found = timeout_at(until, NAMES.resolve(addr, LOOKUP_PATIENCE)).await;
    let late = |_| Err(overdue("no answer", deadline));
    let mut addresses = found.unwrap_or_else(late).map_err(|source| {
        let addr = addr.to_owned();
        ConnectError::Resolve { addr, source }
    })?;
    // Shuffle: a call may time out before the second address is tried, so the next dial should be
    // able to begin with another address.
    fastrand::shuffle(&mut addresses);
    let each = until.saturating_duration_since(Instant::now()) / addresses.len().max(1) as u32;
    let (mut failures, mut is_refused) = (Vec::new(), false);
    for address in addresses {
        let reason = match timeout(each, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => {
                is_refused |= error.kind() == io::ErrorKind::ConnectionRefused;
                error.to_string()
            }
            Err(_) => format!("no answer within {} ms", each.as_millis()),
        };
        failures.push(match address.to_string() {
            at if at == addr => reason,
            at => format!("{at}: {reason}"),
        });
    }
    if NAMES.has_trouble(addr) {
        failures.push("the address may be outdated, because DNS is slow or fails".to_owned());
    }
    Err(ConnectError::Unreachable {
        addr: addr.to_owned(),
        failures: failures.join("; "),
        is_refused,
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn an_error_names_the_address_and_the_reason() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        assert!(connect(&address.to_string(), DEADLINE).await.is_ok());
        drop(listener);
        let error = connect(&address.to_string(), DEADLINE).await.unwrap_err();
        let expected = format!("cannot reach {address}: Connection refused");
        assert!(error.to_string().starts_with(&expected), "{error}");
        let name = format!("localhost:{}", address.port());
        let error = connect(&name, DEADLINE).await.unwrap_err().to_string();
        let each = format!("{address}: Connection refused");
        assert!(error.contains(&each), "{error}");
    }

    #[tokio::test]
    async fn an_address_that_does_not_answer_takes_no_longer_than_the_deadline() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let short = Duration::from_millis(200);
        let mut queue = Vec::new();
        // Until the queue of the listener is full.
        let error = loop {
            match connect(&address.to_string(), short).await {
                Ok(stream) => queue.push(stream),
                Err(error) => break error.to_string(),
            }
        };
        assert!(error.contains(": no answer within "), "{error}");
    }

    #[tokio::test]
    async fn a_name_that_does_not_resolve_has_its_own_error() {
        // Longer than any label, so the resolver refuses it without asking a server.
        let name = format!("{}:7", "x".repeat(70));
        let error = connect(&name, DEADLINE).await.unwrap_err().to_string();
        assert!(error.contains("does not resolve"), "{error}");
    }
}
