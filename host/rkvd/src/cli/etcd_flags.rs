//! `rkvd etcd`: translates the flags and environment variables of etcd to the flags of a node.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use rkv_types::config::is_loopback;

/// Flags with a value that [`Given::into_flags`] translates or checks.
const HONOURED: &str = "name data-dir listen-client-urls advertise-client-urls listen-peer-urls \
    initial-advertise-peer-urls initial-cluster initial-cluster-state listen-metrics-urls cert-file key-file \
    trusted-ca-file peer-cert-file peer-key-file peer-trusted-ca-file heartbeat-interval election-timeout \
    watch-progress-notify-interval max-request-bytes log-level";
const HONOURED_SWITCHES: &str = "client-cert-auth peer-client-cert-auth";

/// Flags that tune what rkv does differently, or always does.
const HARMLESS: &str = "snapshot-count snapshot-catchup-entries max-snapshots max-wals initial-cluster-token \
    quota-backend-bytes auto-compaction-mode auto-compaction-retention compaction-batch-limit backend-batch-interval \
    backend-batch-limit backend-bbolt-freelist-type logger log-format metrics grpc-keepalive-min-time \
    grpc-keepalive-interval grpc-keepalive-timeout max-concurrent-streams corrupt-check-time warning-apply-duration";
const HARMLESS_SWITCHES: &str = "pre-vote strict-reconfig-check initial-corrupt-check compact-hash-check-enabled \
    initial-election-tick-advance enable-grpc-gateway enable-pprof";

/// Flags that are harmless if each item of their value is one of these, and the advice for other values.
const LIMITED: [(&str, &str, &str); 7] = [
    ("proxy", "off", "rkv has no proxy mode"),
    ("discovery-fallback", "exit proxy", "rkv has no discovery"),
    ("max-txn-ops", "128", "that limit is fixed"),
    (
        "log-outputs",
        "default stderr stdout",
        "rkv logs to standard error",
    ),
    ("tls-min-version", "TLS1.2", "rkv accepts TLS 1.2 and 1.3"),
    (
        "auth-token",
        "simple",
        "rkv has its own tokens, which are valid on all nodes",
    ),
    (
        "feature-gates",
        "InitialCorruptCheck=true InitialCorruptCheck=false CompactHashCheck=true CompactHashCheck=false",
        "rkv has no such feature",
    ),
];

/// Switches that must be off, and the advice if they are on.
const REFUSED_SWITCHES: [(&str, &str); 6] = [
    ("debug", "use --log-level=debug"),
    (
        "auto-tls",
        "give --cert-file, or set RKV_CLUSTER_SECRET_FILE",
    ),
    (
        "peer-auto-tls",
        "give --peer-cert-file, or set RKV_CLUSTER_SECRET_FILE",
    ),
    ("force-new-cluster", "run `rkvd recover` instead"),
    ("enable-v2", "rkv has only version 3 of etcd's API"),
    ("unsafe-no-fsync", "rkv always syncs its log"),
];

/// The largest request that rkv's gRPC API accepts.
const MAX_REQUEST_BYTES: u64 = 2 << 20;

/// Why a flag of etcd cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot honour --{flag} of etcd: {reason}")]
pub struct EtcdFlagError {
    flag: String,
    reason: String,
}

fn refuse<T>(flag: &str, reason: impl ToString) -> Result<T, EtcdFlagError> {
    Err(EtcdFlagError {
        flag: flag.escape_debug().to_string(),
        reason: reason.to_string(),
    })
}

fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|it| it == word)
}

fn is_switch(flag: &str) -> bool {
    has(HONOURED_SWITCHES, flag)
        || has(HARMLESS_SWITCHES, flag)
        || REFUSED_SWITCHES.iter().any(|(it, _)| *it == flag)
}

/// A flag has the same meaning with and without this prefix, which later versions of etcd drop.
fn stable(flag: &str) -> &str {
    flag.strip_prefix("experimental-").unwrap_or(flag)
}

/// The flag that an environment variable sets.
fn flag_of(variable: &str) -> Option<String> {
    let rest = variable.strip_prefix("ETCD_")?;
    // Kubernetes sets such variables for each service whose name begins with "etcd".
    let is_service = rest.ends_with("SERVICE_HOST") || rest.split('_').any(|word| word == "PORT");
    (!is_service && !has("VERSION UNSUPPORTED_ARCH", rest))
        .then(|| rest.to_lowercase().replace('_', "-"))
}

/// Returns the flags of `rkvd`, and the names of the given flags that have no effect.
pub(super) fn translate(
    arguments: &[String],
    variables: impl Iterator<Item = (String, String)>,
) -> Result<(Vec<String>, Vec<String>), EtcdFlagError> {
    let mut given = Given::default();
    for (variable, value) in variables.filter(|(_, value)| !value.is_empty()) {
        given.has_secret |= variable == "RKV_CLUSTER_SECRET_FILE";
        if let Some(flag) = flag_of(&variable) {
            given.set(&flag, value).map_err(|error| EtcdFlagError {
                reason: format!(
                    "{} (it is set by {})",
                    error.reason,
                    variable.escape_debug()
                ),
                ..error
            })?;
        }
    }
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let Some(flag) = argument.strip_prefix("--").or(argument.strip_prefix('-')) else {
            return refuse(
                argument,
                "it does not begin with a dash. Write switches as --FLAG=true",
            );
        };
        match flag.split_once('=') {
            Some((flag, value)) => given.set(flag, value.to_owned())?,
            None if is_switch(stable(flag)) => given.set(flag, "true".to_owned())?,
            None => match arguments.next() {
                Some(value) => given.set(flag, value.clone())?,
                None => return refuse(flag, "it is unknown, or its value is missing"),
            },
        }
    }
    let ignored = std::mem::take(&mut given.ignored);
    Ok((given.into_flags()?, ignored))
}

#[derive(Debug, Default)]
struct Given {
    values: BTreeMap<String, String>,
    ignored: Vec<String>,
    /// Whether the cluster issues the certificates that are not given.
    has_secret: bool,
}

/// The addresses in a list of URLs.
struct Urls {
    addrs: Vec<String>,
    has_tls: bool,
}

impl Given {
    fn set(&mut self, name: &str, mut value: String) -> Result<(), EtcdFlagError> {
        let flag = stable(name);
        if is_switch(flag) {
            if has("0 f F false False FALSE", &value) {
                value.clear();
            } else if !has("1 t T true True TRUE", &value) {
                return refuse(name, "its value must be true or false");
            }
        }
        if has(HONOURED, flag) || has(HONOURED_SWITCHES, flag) {
            self.values.insert(flag.to_owned(), value);
            return Ok(());
        }
        let switches = REFUSED_SWITCHES
            .iter()
            .map(|(flag, advice)| (*flag, "", *advice));
        match LIMITED
            .into_iter()
            .chain(switches)
            .find(|(it, ..)| *it == flag)
        {
            Some((_, allowed, advice)) => {
                if !value.split_terminator(',').all(|item| has(allowed, item)) {
                    return refuse(name, advice);
                }
            }
            None if has(HARMLESS, flag) || has(HARMLESS_SWITCHES, flag) => {}
            None => {
                return refuse(
                    name,
                    "rkv has no such setting. Remove it; `rkvd --help` lists those of rkv",
                );
            }
        }
        self.ignored.push(format!("--{name}"));
        Ok(())
    }

    /// The value of a flag, unless it is empty or off.
    fn get(&self, flag: &str) -> Option<&str> {
        self.values
            .get(flag)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    fn number(&self, flag: &str) -> Result<Option<u64>, EtcdFlagError> {
        let parsed = self.get(flag).map(str::parse::<u32>).transpose();
        parsed
            .map(|it| it.map(u64::from))
            .or_else(|error| refuse(flag, error))
    }

    fn urls(&self, flag: &str, default: &str) -> Result<Urls, EtcdFlagError> {
        let list = self.get(flag).unwrap_or(default);
        let has_tls = list.trim_start().starts_with("https://");
        let scheme = if has_tls { "https://" } else { "http://" };
        let addrs = list
            .split_terminator(',')
            .map(|url| match url.trim().strip_prefix(scheme) {
                Some(addr) => Ok(addr.trim_end_matches('/').to_owned()),
                None => refuse(
                    flag,
                    "all its URLs must begin with http://, or all with https://",
                ),
            });
        let addrs = addrs.collect::<Result<_, _>>()?;
        Ok(Urls { addrs, has_tls })
    }

    /// Adds flags that only have another name in rkv, and that `url_flag` needs.
    fn require(
        &self,
        flags: &mut Vec<String>,
        url_flag: &str,
        names: &[(&str, &str)],
    ) -> Result<(), EtcdFlagError> {
        for (of_etcd, own) in names {
            match self.get(of_etcd) {
                Some(value) => flags.push(format!("--{own}={value}")),
                None => return refuse(url_flag, format!("https:// needs --{of_etcd}")),
            }
        }
        Ok(())
    }

    fn into_flags(self) -> Result<Vec<String>, EtcdFlagError> {
        let name = self.get("name").unwrap_or("default");
        let data_dir = self
            .get("data-dir")
            .map_or(format!("{name}.etcd"), str::to_owned);
        let mut flags = vec![format!("--name={name}"), format!("--data-dir={data_dir}")];
        let peers_have_tls = self.add_peers(&mut flags, name)?;
        self.add_clients(&mut flags, peers_have_tls)?;
        self.add_tuning(&mut flags)?;
        Ok(flags)
    }

    /// Returns whether peers use TLS.
    fn add_peers(&self, flags: &mut Vec<String>, name: &str) -> Result<bool, EtcdFlagError> {
        const DEFAULT: &str = "http://localhost:2380";
        const ADVERTISE: &str = "initial-advertise-peer-urls";
        let (listen, advertise) = (
            self.urls("listen-peer-urls", DEFAULT)?,
            self.urls(ADVERTISE, "")?,
        );
        let [addr] = &listen.addrs[..] else {
            return refuse("listen-peer-urls", "a node has one peer URL");
        };
        flags.push(format!("--raft-addr={addr}"));
        match &advertise.addrs[..] {
            [] => {}
            [addr] => flags.push(format!("--raft-advertise-addr={addr}")),
            _ => return refuse(ADVERTISE, "a node has one peer URL"),
        }
        // etcd needs the list only at its first start, so a member of a larger cluster may lack it.
        if self.get("initial-cluster").is_none() && !is_loopback(addr) {
            return refuse(
                "initial-cluster",
                "it is missing. List all nodes, or an empty node would found a cluster of its own",
            );
        }
        let alone = || format!("{name}={}", self.get(ADVERTISE).unwrap_or(DEFAULT));
        let list = self
            .get("initial-cluster")
            .map_or_else(alone, str::to_owned);
        flags.push(format!("--initial-cluster={list}"));
        flags.extend(
            self.get("initial-cluster-state")
                .map(|it| format!("--initial-cluster-state={it}")),
        );
        if listen.has_tls && !self.has_secret {
            let names = [
                ("peer-cert-file", "join-cert"),
                ("peer-key-file", "join-key"),
                ("peer-trusted-ca-file", "join-ca"),
            ];
            self.require(flags, "listen-peer-urls", &names)?;
        }
        Ok(listen.has_tls)
    }

    fn add_clients(
        &self,
        flags: &mut Vec<String>,
        peers_have_tls: bool,
    ) -> Result<(), EtcdFlagError> {
        const LISTEN: &str = "listen-client-urls";
        let listen = self.urls(LISTEN, "http://localhost:2379")?;
        for (position, addr) in listen.addrs.iter().enumerate() {
            let extra = if position == 0 { "" } else { "extra-" };
            flags.push(format!("--{extra}server-addr={addr}"));
        }
        let advertised = self.urls("advertise-client-urls", "")?.addrs;
        // The membership has one address for clients, which should be one that other hosts can reach.
        let advertised = advertised.iter().min_by_key(|addr| is_loopback(addr));
        flags.extend(advertised.map(|addr| format!("--server-advertise-addr={addr}")));
        let metrics = self.urls("listen-metrics-urls", "")?;
        if metrics.has_tls {
            return refuse("listen-metrics-urls", "use http://, or scrape a client URL");
        }
        flags.extend(
            metrics
                .addrs
                .iter()
                .map(|addr| format!("--metrics-addr={addr}")),
        );
        if listen.has_tls {
            if !self.has_secret || self.get("cert-file").is_some() {
                self.require(
                    flags,
                    LISTEN,
                    &[("cert-file", "tls-cert"), ("key-file", "tls-key")],
                )?;
            }
            // etcd requires a client certificate if either flag is given.
            if self
                .get("client-cert-auth")
                .or(self.get("trusted-ca-file"))
                .is_some()
            {
                self.require(flags, "client-cert-auth", &[("trusted-ca-file", "tls-ca")])?;
                flags.push("--tls-clients=certified".to_owned());
            }
        } else if peers_have_tls {
            flags.push("--tls-clients=optional".to_owned());
        }
        Ok(())
    }

    fn add_tuning(&self, flags: &mut Vec<String>) -> Result<(), EtcdFlagError> {
        let heartbeat = self.number("heartbeat-interval")?;
        let election = self
            .number("election-timeout")?
            .or(heartbeat.map(|_| 1_000));
        flags.extend(heartbeat.map(|ms| format!("--heartbeat-ms={ms}")));
        flags.extend(election.map(|ms| format!("--election-timeout-min-ms={ms}")));
        flags.extend(election.map(|ms| format!("--election-timeout-max-ms={}", 2 * ms)));
        match self.number("max-request-bytes")? {
            Some(bytes @ ..=MAX_REQUEST_BYTES) => flags.push(format!("--max-value-bytes={bytes}")),
            Some(_) => {
                return refuse(
                    "max-request-bytes",
                    format!("the maximum is {MAX_REQUEST_BYTES}"),
                );
            }
            None => {}
        }
        const PROGRESS: &str = "watch-progress-notify-interval";
        match self.get(PROGRESS).map(milliseconds) {
            Some(None) => return refuse(PROGRESS, "write a time such as 5s or 1m30s"),
            Some(Some(ms @ 1..)) => flags.push(format!("--watch-progress-ms={ms}")),
            _ => {}
        }
        let level = match self.get("log-level") {
            None | Some("info") => return Ok(()),
            Some("debug") => "info,rkv=debug",
            Some("warn") => "warn",
            Some("error" | "panic" | "fatal") => "error",
            Some(_) => return refuse("log-level", "use debug, info, warn or error"),
        };
        flags.push(format!("--log={level},openraft=error"));
        Ok(())
    }
}

/// Reads a duration as Go writes it, such as `1m30s`.
fn milliseconds(mut text: &str) -> Option<u64> {
    let mut sum = 0.0;
    while !text.is_empty() && text != "0" {
        let (number, rest) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic())?);
        let units = [("ms", 1.0), ("s", 1e3), ("m", 60e3), ("h", 3_600e3)];
        let (unit, factor) = units.into_iter().find(|(unit, _)| rest.starts_with(unit))?;
        sum += number.parse::<f64>().ok().filter(|it| *it >= 0.0)? * factor;
        text = &rest[unit.len()..];
    }
    Some(sum as u64)
}
