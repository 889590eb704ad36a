//! Translates the timeouts, limits and log settings of etcd, and checks its settings for tokens.

use rkv_kv_api::Refusal;
use rkv_types::config::milliseconds;

use super::given::Given;
use super::{EtcdFlagError, Translation};

/// How long the token of a login is valid after its last use. Also the default of etcd.
const TOKEN_SECONDS: u64 = 300;

/// The default of etcd, which is no stronger than rkv's hash.
const BCRYPT_COST: u64 = 10;

pub(super) fn translate(given: &Given, out: &mut Translation) -> Result<(), EtcdFlagError> {
    add_timeouts(given, out);
    add_limits(given, out);
    add_history(given, out);
    add_logging(given, out);
    check_authentication(given, out)
}

fn add_timeouts(given: &Given, out: &mut Translation) {
    let heartbeat = given.number("heartbeat-interval");
    if let Some(ms) = heartbeat {
        out.add("heartbeat-ms", ms);
    }
    let election = given.number("election-timeout");
    if let Some(ms) = election.or(heartbeat.map(|_| 1_000)) {
        out.add("election-timeout-min-ms", ms);
        out.add("election-timeout-max-ms", ms.saturating_mul(2));
    }
    let progress = given.get("watch-progress-notify-interval");
    if let Some(ms @ 1..) = progress.and_then(milliseconds) {
        out.add("watch-progress-ms", ms);
    }
}

/// 0 stands for the default.
fn add_limits(given: &Given, out: &mut Translation) {
    if let Some(bytes @ 1..) = given.number("quota-backend-bytes") {
        out.add("quota-bytes", bytes);
    }
    if let Some(bytes @ 1..) = given.number("max-request-bytes") {
        out.add("max-request-bytes", bytes);
    }
    // The store checks this limit when it applies a command, so the limit must be the same on all nodes.
    let most = Refusal::MAX_TXN_OPS as u64;
    if given
        .number("max-txn-ops")
        .is_some_and(|limit| limit != most)
    {
        let warning = format!("rkv has a fixed limit of {most} operations in a transaction");
        given.warn("max-txn-ops", &warning, out);
    }
}

fn add_history(given: &Given, out: &mut Translation) {
    const RETENTION: &str = "auto-compaction-retention";
    // Without a retention, etcd leaves compaction to its clients. Kubernetes relies on that.
    let text = given.get(RETENTION).unwrap_or("0");
    let counts_revisions = given.get("auto-compaction-mode") == Some("revision");
    match (given.number(RETENTION), milliseconds(text)) {
        (Some(0), _) | (_, Some(0)) => out.add("keep-history", "all"),
        (Some(revisions), _) if counts_revisions => out.add("keep-history", revisions),
        (Some(hours), _) => out.add("keep-history", format!("{hours}h")),
        (None, Some(ms)) if !counts_revisions => out.add("keep-history", format!("{ms}ms")),
        (None, _) => {
            let warning = "ignored. Use a number of revisions, or --auto-compaction-mode=periodic";
            given.warn(RETENTION, warning, out);
        }
    }
}

fn add_logging(given: &Given, out: &mut Translation) {
    match given.get("log-format") {
        Some("console") => out.add("log-format", "human"),
        Some(format) => out.add("log-format", format),
        None => {}
    }
    let debug = given.get("debug").map(|_| "debug");
    let level = match debug.or(given.get("log-level")) {
        None | Some("info") => return,
        Some("debug") => "info,rkv=debug",
        Some("warn") => "warn",
        Some(_) => "error",
    };
    out.add("log", format!("{level},openraft=error"));
}

/// rkv has its own tokens and hashes. Refuses the settings that ask for more than those give.
fn check_authentication(given: &Given, out: &mut Translation) -> Result<(), EtcdFlagError> {
    const TOKEN: &str = "auth-token";
    const TTL: &str = "auth-token-ttl";
    let lifetime = format!(
        "rkv has its own tokens, which are valid on all nodes until {TOKEN_SECONDS} s after their last use"
    );
    let too_short = format!("{lifetime}. Remove the shorter time");
    match given.number(TTL) {
        None | Some(0 | TOKEN_SECONDS) => {}
        Some(seconds) if seconds < TOKEN_SECONDS => return given.refuse(TTL, &too_short),
        Some(_) => given.warn(TTL, &lifetime, out),
    }
    if given.number("bcrypt-cost") > Some(BCRYPT_COST) {
        let reason = "rkv hashes passwords with argon2 at a fixed cost. Remove it";
        return given.refuse("bcrypt-cost", reason);
    }
    let token = given.get(TOKEN).unwrap_or("simple");
    let option = |name: &str| {
        token
            .split(',')
            .find_map(|option| option.strip_prefix(name))
    };
    let ttl = option("ttl=").and_then(milliseconds);
    match token.split(',').next() {
        Some("simple") => Ok(()),
        Some("jwt") if option("priv-key=").is_none() => given.refuse(
            TOKEN,
            "rkv cannot verify tokens that another program signs. Use simple, and let clients log in",
        ),
        Some("jwt") if ttl.is_some_and(|ms| ms < TOKEN_SECONDS * 1_000) => {
            given.refuse(TOKEN, &too_short)
        }
        Some("jwt") => {
            given.warn(TOKEN, &format!("no JWT is issued: {lifetime}"), out);
            Ok(())
        }
        _ => given.refuse(TOKEN, "use simple, or jwt with its options"),
    }
}
