//! Keeps the addresses of host names across restarts, and listens on a name while no name server answers.

use std::io;
use std::time::{Duration, Instant};

use rkv_net::names::NAMES;
use rkv_storage::{Database, HostAddresses, StorageError};
use tokio::net::TcpListener;

/// How long a start waits for a lookup of its own name before it uses the last known addresses.
const LOOKUP_PATIENCE: Duration = Duration::from_secs(1);

/// Changes are stored at once, because the process may end at any time. But some name servers answer with other addresses
/// each time, so after a burst of writes, each further write waits for a pause.
const STORE_BURST: u32 = 16;
const STORE_PAUSE: Duration = Duration::from_secs(5);

pub(super) fn load(database: &Database) -> Result<(), StorageError> {
    NAMES.remember(database.host_addresses()?.0);
    Ok(())
}

/// Stores the addresses whenever they change. A failed write stops the node, like every failed write of the database.
pub(super) async fn keep(database: Database) -> Result<(), StorageError> {
    let (mut changes, mut stored) = (NAMES.changes(), database.host_addresses()?);
    let mut paid_until = Instant::now();
    loop {
        let known = HostAddresses(NAMES.known());
        if known != stored {
            database.set_host_addresses(&known)?;
            stored = known;
            paid_until = paid_until.max(Instant::now()) + STORE_PAUSE;
            let owed = paid_until.saturating_duration_since(Instant::now());
            tokio::time::sleep(owed.saturating_sub(STORE_PAUSE * STORE_BURST)).await;
        }
        // Cannot fail, because `NAMES` owns the sender.
        let _ = changes.changed().await;
    }
}

pub(super) async fn listen(addr: &str) -> io::Result<TcpListener> {
    let addresses = NAMES.resolve(addr, LOOKUP_PATIENCE).await?;
    match TcpListener::bind(&addresses[..]).await {
        // The host may have a new address, which only the name server knows.
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            TcpListener::bind(addr).await
        }
        bound => bound,
    }
}
