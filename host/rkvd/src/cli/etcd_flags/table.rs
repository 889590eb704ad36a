//! All flags of etcd 3.4 to 3.7, and how rkv treats each.

use super::has;
use super::value::Kind::{self, FeatureGates, Number, OneOf, Retention, Switch, Text, Time};
use Effect::{Differs, Harmless, Honoured, Refused, Tuning};

/// How rkv treats a flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Translated. An invalid value is refused.
    Honoured,
    /// Translated. An invalid value gets only a warning, because nodes of earlier versions start with it.
    Tuning,
    /// Tunes something that rkv does differently, or always does.
    Harmless,
    /// Harmless if off or if each item is in the first text. Otherwise the node starts with the second text as a warning.
    Differs(&'static str, &'static str),
    /// Harmless if off or if each item is in the first text. Otherwise refused, with the second text as advice.
    Refused(&'static str, &'static str),
}

/// Names without the prefix `experimental-`, their type, and their effect.
#[rustfmt::skip]
const TABLE: &[(&str, Kind, Effect)] = &[
    ("config-file name data-dir initial-cluster initial-cluster-token listen-peer-urls initial-advertise-peer-urls \
      listen-client-urls listen-client-http-urls advertise-client-urls listen-metrics-urls cert-file key-file \
      trusted-ca-file peer-cert-file peer-key-file peer-trusted-ca-file peer-cert-allowed-cn peer-cert-allowed-hostname \
      cipher-suites auth-token", Text, Honoured),
    ("client-cert-auth peer-client-cert-auth auto-tls peer-auto-tls debug public-member-list version help h", Switch, Honoured),
    ("heartbeat-interval election-timeout max-request-bytes max-txn-ops auth-token-ttl bcrypt-cost", Number, Honoured),
    ("watch-progress-notify-interval", Time, Honoured),
    ("initial-cluster-state", OneOf("new existing"), Honoured),
    ("tls-min-version tls-max-version", OneOf("TLS1.2 TLS1.3"), Honoured),
    ("log-level", OneOf("debug info warn error dpanic panic fatal"), Honoured),

    ("quota-backend-bytes", Number, Tuning),
    ("auto-compaction-mode", OneOf("periodic revision"), Tuning),
    ("auto-compaction-retention", Retention, Tuning),
    ("log-format", OneOf("json console"), Tuning),

    ("snapshot-count snapshot-catchup-entries max-snapshots max-wals max-learners max-concurrent-streams \
      compaction-batch-limit backend-batch-limit bootstrap-defrag-threshold-megabytes self-signed-cert-validity \
      distributed-tracing-sampling-rate proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout \
      proxy-read-timeout", Number, Harmless),
    ("backend-batch-interval compaction-sleep-interval corrupt-check-time compact-hash-check-time downgrade-check-time \
      grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout raft-read-timeout raft-write-timeout \
      warning-apply-duration warning-unary-request-duration discovery-dial-timeout discovery-request-timeout \
      discovery-keepalive-time discovery-keepalive-timeout", Time, Harmless),
    ("pre-vote strict-reconfig-check initial-corrupt-check compact-hash-check-enabled initial-election-tick-advance \
      enable-grpc-gateway enable-pprof enable-log-rotation enable-lease-checkpoint enable-lease-checkpoint-persist \
      txn-mode-write-with-shared-buffer stop-grpc-service-on-defrag set-member-localaddr socket-reuse-port \
      socket-reuse-address discovery-insecure-transport discovery-insecure-skip-tls-verify", Switch, Harmless),
    // etcd shows `client-cert-file` only to itself, when its gateway calls its gRPC service.
    ("log-rotation-config-json log-package-levels distributed-tracing-address distributed-tracing-service-name \
      distributed-tracing-instance-id discovery-proxy discovery-srv-name discovery-cert discovery-key discovery-cacert \
      discovery-user discovery-password client-cert-file client-key-file", Text, Harmless),
    ("feature-gates", FeatureGates, Harmless),
    ("backend-bbolt-freelist-type", OneOf("array map"), Harmless),
    ("logger", OneOf("zap capnslog"), Harmless),
    ("metrics", OneOf("basic extensive"), Harmless),
    ("discovery-fallback", OneOf("exit proxy"), Harmless),
    ("v2-deprecation", OneOf("not-yet write-only write-only-skip-check write-only-drop-data gone"), Harmless),

    ("enable-v2", Switch, Differs("", NO_V2)),
    ("enable-v2v3", Text, Differs("", NO_V2)),
    ("wal-dir", Text, Differs("", "rkv keeps its log in --data-dir, so put that directory on the fast disk")),
    ("log-outputs log-output", Text, Differs("default stderr stdout systemd/journal",
        "rkv logs only to standard error. For a file, redirect it, for example with StandardError=append:FILE in the unit")),
    ("cors", Text, Differs("*", "rkv refuses requests from pages of all other sites")),
    ("peer-skip-client-san-verification", Switch, Differs("",
        "the certificate of a node that joins must be valid for its address in --initial-cluster")),
    ("memory-mlock", Switch, Differs("", "rkv does not lock its memory. To avoid swapping, set MemorySwapMax=0 in the unit")),
    ("enable-distributed-tracing", Switch, Differs("", "rkv exports no traces")),
    ("unsafe-no-fsync", Switch, Differs("", "rkv always syncs its log")),

    ("force-new-cluster", Switch, Refused("", "remove it, and run `rkvd recover` once instead")),
    ("proxy", OneOf("off on readonly"), Refused("off", "rkv has no proxy mode. Give clients the addresses of the nodes")),
    ("discovery discovery-srv discovery-token discovery-endpoints", Text, Refused("",
        "rkv has no discovery. Remove it, and list all nodes in --initial-cluster")),
    ("client-crl-file", Text, Refused("", "remove it, and append the revocation list to the file of --trusted-ca-file")),
    ("peer-crl-file", Text, Refused("",
        "remove it, and name the certificates that may join with --peer-cert-allowed-cn or --peer-cert-allowed-hostname")),
    ("peer-client-cert-file peer-client-key-file", Text, Refused("",
        "remove it, and give --peer-cert-file a certificate for both servers and clients")),
    ("client-cert-allowed-hostname", Text, Refused("",
        "rkv admits each certificate of --trusted-ca-file. Remove it, and use a CA that signs only for the allowed clients")),
    ("host-whitelist", Text, Refused("*",
        "rkv checks host names only for browsers. Remove it, and list those names in RKV_ALLOWED_HOST")),
];

/// Variables with which Bitnami's image asks its start script for something that a node must not start without.
#[rustfmt::skip]
const OF_SCRIPTS: &[(&str, Kind, Effect)] = &[
    ("root-password root-password-file", Text, Refused("",
        "rkv does not run the script that turns on authentication. Remove it, and run `etcdctl user add root` and \
         `etcdctl auth enable`, unless a restored snapshot has the users")),
    ("start-from-snapshot", Text, Refused("no false", "remove it, and run `rkvd restore` before the first start")),
];

const NO_V2: &str = "rkv does not serve version 2 of etcd's API, so its clients must use version 3";

/// The type and the effect of a flag.
pub(super) fn rule(flag: &str) -> Option<(Kind, Effect)> {
    let mut rows = TABLE.iter().chain(OF_SCRIPTS);
    let (_, kind, effect) = rows.find(|(names, ..)| has(names, flag))?;
    Some((*kind, *effect))
}

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    TABLE
        .iter()
        .flat_map(|(names, ..)| names.split_whitespace())
}

/// The flag that an unknown name is probably a misspelling of.
pub(super) fn similar(name: &str) -> Option<&'static str> {
    crate::cli::spelling::nearest(name, names())
}

/// Whether a name, which may be unknown or misspelt, is about encryption or authentication.
pub(super) fn is_for_security(name: &str) -> bool {
    const PARTS: &str = "auth cert cipher crl passw secur ssl tls trust whitelist";
    let says_so = |name: &str| {
        PARTS.split(' ').any(|part| name.contains(part))
            || name.split(['-', '_']).any(|word| has("ca key", word))
    };
    says_so(&name.to_lowercase()) || similar(name).is_some_and(says_so)
}

/// The end of `rkvd etcd --help`.
pub(in crate::cli) fn help() -> String {
    let list = |title: &str, is_listed: fn(Effect) -> bool| {
        let listed =
            |name: &&str| *name != "h" && rule(name).is_some_and(|(_, effect)| is_listed(effect));
        let flags: Vec<&str> = names().filter(listed).collect();
        let lines: Vec<String> = flags.chunks(3).map(|line| line.join(", --")).collect();
        format!("{title}:\n--{}", lines.join(",\n--"))
    };
    [
        list("Flags of etcd that rkv translates or checks", |effect| {
            matches!(effect, Honoured | Tuning)
        }),
        list("Harmless, and without effect", |effect| effect == Harmless),
        list("Accepted with a warning", |effect| {
            matches!(effect, Differs(..))
        }),
        list("Refused unless off", |effect| matches!(effect, Refused(..))),
    ]
    .join("\n\n")
}
