//! Finds out which node opened a TLS connection, since the encrypted handshake does not reveal
//! that.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// The length of both addresses in a line of `/proc/net/tcp`.
const ADDRESSES: usize = "0100007F:1F90 0100007F:1F91".len();

/// The state that follows the addresses for an established connection.
const ESTABLISHED: &str = " 01 ";

/// The index of the socket's inode among the words after the state.
const INODE: usize = 5;

/// The connections of all nodes.
struct Survey {
    begun: Instant,
    /// Node ids by both addresses, as the kernel writes them.
    openers: BTreeMap<String, u64>,
}

/// The latest survey, which connections that wait at the same time share. Clients leave tens of
/// thousands of closed sockets in the kernel's list: reading it for each connection to a new leader
/// takes so long that handshakes time out.
static LAST: Mutex<Option<Survey>> = Mutex::new(None);

/// The id of the node whose process has a socket between these addresses.
pub(super) fn opener(own: SocketAddr, other: SocketAddr) -> Option<u64> {
    let asked = Instant::now();
    let addresses = format!("{} {}", kernel_form(own)?, kernel_form(other)?);
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if last.as_ref().is_none_or(|survey| survey.begun < asked) {
        *last = survey();
    }
    last.as_ref()?.openers.get(&addresses).copied()
}

fn survey() -> Option<Survey> {
    let begun = Instant::now();
    let mut owners = BTreeMap::new();
    for process in fs::read_dir("/proc").ok()?.flatten() {
        if let Some(id) = node_id(&process.path())
            && let Ok(files) = fs::read_dir(process.path().join("fd"))
        {
            let files = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
            owners.extend(files.map(|file| (file.display().to_string(), id)));
        }
    }
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    let openers = sockets.lines().filter_map(|line| {
        let (_, socket) = line.split_once(':')?;
        let (addresses, rest) = socket.get(1..)?.split_at_checked(ADDRESSES)?;
        let inode = rest
            .strip_prefix(ESTABLISHED)?
            .split_whitespace()
            .nth(INODE)?;
        Some((
            addresses.to_owned(),
            *owners.get(&format!("socket:[{inode}]"))?,
        ))
    });
    let openers = openers.collect();
    Some(Survey { begun, openers })
}

/// The value of `--id` of the process with this folder in `/proc`.
fn node_id(process: &Path) -> Option<u64> {
    let arguments = fs::read(process.join("cmdline")).ok()?;
    let mut arguments = arguments
        .split(|byte| *byte == 0)
        .skip_while(|argument| *argument != b"--id");
    std::str::from_utf8(arguments.nth(1)?).ok()?.parse().ok()
}

/// An address as the kernel writes it.
fn kernel_form(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else {
        return None;
    };
    let ip = u32::from_ne_bytes(address.ip().octets());
    Some(format!("{ip:08X}:{:04X}", address.port()))
}
