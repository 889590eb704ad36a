//! Divides the open files and sockets that this process may have.
//!
//! A node that cannot open a file cannot write a snapshot, which stops it. So some descriptors are
//! reserved, and only the rest is for HTTP connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use rkv_types::config::MAX_HTTP_CONNECTIONS;

/// Descriptors for everything but HTTP: log, snapshots, modules, peers, unauthenticated peer
/// connections.
const RESERVED: u64 = 2_048;

/// Raises the limit on open files to the hard limit. Returns the limit on HTTP connections.
pub(super) fn http_connections() -> usize {
    let limit = raise();
    let connections = connections_within(limit);
    if connections < MAX_HTTP_CONNECTIONS {
        let wanted = RESERVED + MAX_HTTP_CONNECTIONS as u64;
        tracing::warn!(
            limit,
            "open files are limited to {limit}, so {connections} HTTP connections are served at \
             once: raise the hard limit (ulimit -Hn, LimitNOFILE=) to {wanted} for \
             {MAX_HTTP_CONNECTIONS}"
        );
    }
    connections
}

/// Raises the soft limit to the hard limit. Returns the new soft limit.
fn raise() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum {
        let current = maximum;
        match setrlimit(Resource::Nofile, Rlimit { current, maximum }) {
            Ok(()) => return maximum.unwrap_or(u64::MAX),
            Err(error) => tracing::warn!(%error, "cannot raise the limit on open files"),
        }
    }
    current.unwrap_or(u64::MAX)
}

fn connections_within(limit: u64) -> usize {
    let left = limit - RESERVED.min(limit / 2);
    usize::try_from(left).map_or(MAX_HTTP_CONNECTIONS, |left| left.min(MAX_HTTP_CONNECTIONS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_http_connection_limit_is_the_file_descriptor_limit_minus_a_reserve_up_to_a_cap() {
        for (limit, connections) in [
            (256, 128),
            (4_096, 2_048),
            (10_000, 10_000 - 2_048),
            (20_000, MAX_HTTP_CONNECTIONS),
            (u64::MAX, MAX_HTTP_CONNECTIONS),
        ] {
            assert_eq!(connections_within(limit), connections, "{limit}");
        }
    }

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        http_connections();
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        assert_eq!(current, maximum);
    }
}
