//! Translates the URLs of etcd and its settings for TLS.

use rkv_types::config::{is_host_port, is_loopback};

use super::given::Given;
use super::{EtcdFlagError, Translation};
use crate::probe::instead_of_wildcard;

const LISTEN_PEERS: &str = "listen-peer-urls";
const ADVERTISE_PEERS: &str = "initial-advertise-peer-urls";
const LISTEN_CLIENTS: &str = "listen-client-urls";
const CLUSTER: &str = "initial-cluster";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

const PEER_FILES: &str = "peer-cert-file peer-key-file peer-trusted-ca-file";
const PEER_NAMES: [(&str, &str); 2] = [
    ("peer-cert-allowed-cn", "join-allowed-cn"),
    ("peer-cert-allowed-hostname", "join-allowed-hostname"),
];

#[derive(Debug, Clone, Copy)]
struct Url<'a> {
    addr: &'a str,
    has_tls: bool,
}

/// `has_secret` says whether the cluster issues the certificates that are not given.
pub(super) fn translate(
    given: &Given,
    name: &str,
    has_secret: bool,
    out: &mut Translation,
) -> Result<(), EtcdFlagError> {
    let peers_have_tls = add_peers(given, name, out)?;
    add_peer_tls(given, peers_have_tls, has_secret, out)?;
    add_clients(given, peers_have_tls, has_secret, out)?;
    for url in urls(given, "listen-metrics-urls", "")? {
        if url.has_tls {
            return given.refuse("listen-metrics-urls", "use http://, or scrape a client URL");
        }
        out.add("metrics-addr", url.addr);
    }
    for (of_etcd, own) in [
        ("cipher-suites", "tls-cipher-suites"),
        ("tls-min-version", "tls-min-version"),
        ("tls-max-version", "tls-max-version"),
    ] {
        if let Some(value) = given.get(of_etcd) {
            out.add(own, items(value).collect::<Vec<_>>().join(","));
        }
    }
    Ok(())
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

fn urls<'a>(given: &'a Given, flag: &str, default: &'a str) -> Result<Vec<Url<'a>>, EtcdFlagError> {
    let mut urls = Vec::new();
    for text in items(given.get(flag).unwrap_or(default)) {
        let (scheme, addr) = text.split_once("://").unwrap_or_default();
        let (addr, has_tls) = (addr.trim_end_matches('/'), scheme == "https");
        // An unusable URL may be advertised next to a usable one. The node checks the one that it gets.
        let is_valid = is_host_port(addr) || flag == "advertise-client-urls";
        if !is_valid || !(has_tls || scheme == "http") {
            let reason =
                format!("{text:?} is not valid. Use http://HOST:PORT or https://HOST:PORT");
            return given.refuse(flag, &reason);
        }
        urls.push(Url { addr, has_tls });
    }
    Ok(urls)
}

/// Whether other hosts cannot connect to an address.
fn is_local(addr: &str) -> bool {
    is_loopback(addr) || instead_of_wildcard(addr).is_some()
}

/// The address in an entry of `--initial-cluster`.
fn listed_addr(entry: &str) -> &str {
    let addr = entry.rsplit(['=', '/']).find(|part| !part.is_empty());
    addr.unwrap_or_default()
}

/// Returns whether peers use TLS.
fn add_peers(given: &Given, name: &str, out: &mut Translation) -> Result<bool, EtcdFlagError> {
    let listen = urls(given, LISTEN_PEERS, DEFAULT_PEER_URL)?;
    let advertise = urls(given, ADVERTISE_PEERS, "")?;
    let advertised = advertise.iter().min_by_key(|url| is_local(url.addr));
    let is_advertised =
        |url: &Url| advertised.is_some_and(|advertised| advertised.addr == url.addr);
    let rank = |url: &&Url| (!is_advertised(url), is_loopback(url.addr));
    let Some(bound) = listen.iter().min_by_key(rank) else {
        return given.refuse(LISTEN_PEERS, "it has no URL. Use http://HOST:PORT");
    };
    if listen.iter().any(|url| url.has_tls != bound.has_tls) {
        return given.refuse(LISTEN_PEERS, "use either http:// or https:// for peers");
    }
    if listen.len() > 1 {
        let warning = format!("a node has one peer URL, and listens on {}", bound.addr);
        given.warn(LISTEN_PEERS, &warning, out);
    }
    out.add("raft-addr", bound.addr);
    let wants_tls = bound.has_tls || advertised.is_some_and(|url| url.has_tls);
    let scheme = if wants_tls { "https" } else { "http" };
    if let Some(url) = advertised {
        // Without the flag, a node advertises its entry in the list.
        if instead_of_wildcard(url.addr).is_none() {
            out.add("raft-advertise-addr", url.addr);
        }
        if advertise.len() > 1 {
            let warning = format!("a node has one peer URL, and advertises {}", url.addr);
            given.warn(ADVERTISE_PEERS, &warning, out);
        }
    }
    let on_localhost = format!(
        "localhost:{}",
        bound.addr.rsplit(':').next().unwrap_or_default()
    );
    let own = match advertised {
        Some(url) => url.addr,
        None if instead_of_wildcard(bound.addr).is_some() => &on_localhost,
        None => bound.addr,
    };
    let alone = format!("{name}={scheme}://{own}");
    let mut entries: Vec<&str> = items(given.get(CLUSTER).unwrap_or(&alone)).collect();
    if advertise.len() > 1 {
        // The list has an entry for each URL of each node.
        entries.sort_by_key(|&entry| (entry.split('=').next(), is_local(listed_addr(entry))));
        entries.dedup_by_key(|entry| entry.split('=').next().map(str::to_owned));
    }
    // Nodes that all advertise 0.0.0.0 are on one host.
    let on_one_host = entries.iter().map(|entry| {
        let addr = listed_addr(entry);
        Some(entry.replace(addr, &instead_of_wildcard(addr)?))
    });
    match on_one_host.collect::<Option<Vec<String>>>() {
        Some(local) => out.add(CLUSTER, local.join(",")),
        None => out.add(CLUSTER, entries.join(",")),
    }
    let state = given.get("initial-cluster-state");
    if let Some(state) = state {
        out.add("initial-cluster-state", state);
    }
    let has_token = given.get("initial-cluster-token").is_some();
    if has_token {
        out.ignored.push("--initial-cluster-token".to_owned());
    }
    // etcd needs the list only at its first start, so a member of a larger cluster may lack it.
    if given.get(CLUSTER).is_none() && !is_loopback(bound.addr) && !is_local(own) {
        let advice = "List all nodes, or an empty node founds a cluster of its own";
        if has_token || state == Some("existing") {
            return given.refuse(CLUSTER, &format!("it is missing. {advice}"));
        }
        out.warnings
            .push(format!("--initial-cluster is missing. {advice}"));
    }
    Ok(bound.has_tls)
}

/// Adds flags that only have another name in rkv, and that the flag `cause` needs.
fn require(
    given: &Given,
    cause: &str,
    names: &[(&str, &str)],
    out: &mut Translation,
) -> Result<(), EtcdFlagError> {
    for (of_etcd, own) in names {
        match given.get(of_etcd) {
            Some(value) => out.add(own, value),
            None => return given.refuse(cause, &format!("with https:// it needs --{of_etcd}")),
        }
    }
    Ok(())
}

fn add_peer_tls(
    given: &Given,
    has_tls: bool,
    has_secret: bool,
    out: &mut Translation,
) -> Result<(), EtcdFlagError> {
    let is_set = |flag: &str| given.get(flag).is_some();
    let is_self_signed = is_set("peer-auto-tls") && !is_set("peer-cert-file");
    if has_tls && !has_secret && !is_self_signed {
        let names = [
            ("peer-cert-file", "join-cert"),
            ("peer-key-file", "join-key"),
            ("peer-trusted-ca-file", "join-ca"),
        ];
        require(given, LISTEN_PEERS, &names, out)?;
        for (of_etcd, own) in PEER_NAMES {
            if let Some(value) = given.get(of_etcd) {
                out.add(own, value);
            }
        }
        return Ok(());
    }
    let unchecked = "it needs an https:// peer URL with --peer-cert-file, and no RKV_CLUSTER_SECRET_FILE. \
        Give those, or remove it";
    if let Some((flag, _)) = PEER_NAMES.into_iter().find(|(flag, _)| is_set(flag)) {
        return given.refuse(flag, unchecked);
    }
    if has_secret {
        let warning = "not used, because RKV_CLUSTER_SECRET_FILE authenticates the nodes";
        given.warn(PEER_FILES, warning, out);
    } else if has_tls {
        let mut checks = ["peer-client-cert-auth", "peer-trusted-ca-file"].into_iter();
        if let Some(flag) = checks.find(|flag| is_set(flag)) {
            return given.refuse(flag, unchecked);
        }
        out.switch_on("join-self-signed");
    } else {
        let flags = format!("{PEER_FILES} peer-client-cert-auth peer-auto-tls");
        let warning = "as in etcd, not used with an http:// peer URL. For TLS, write https://";
        given.warn(&flags, warning, out);
    }
    Ok(())
}

fn add_clients(
    given: &Given,
    peers_have_tls: bool,
    has_secret: bool,
    out: &mut Translation,
) -> Result<(), EtcdFlagError> {
    let mut listen = urls(given, LISTEN_CLIENTS, "http://localhost:2379")?;
    // Each address of a node serves both gRPC and HTTP.
    listen.extend(urls(given, "listen-client-http-urls", "")?);
    let has_tls = listen.iter().any(|url| url.has_tls);
    let (mut main, mut plain): (Vec<&str>, Vec<&str>) = (Vec::new(), Vec::new());
    for url in &listen {
        let addrs = if url.has_tls == has_tls {
            &mut main
        } else {
            &mut plain
        };
        if !addrs.contains(&url.addr) {
            addrs.push(url.addr);
        }
    }
    let Some((first, others)) = main.split_first() else {
        return given.refuse(LISTEN_CLIENTS, "it has no URL. Use http://HOST:PORT");
    };
    out.add("server-addr", first);
    for addr in others {
        out.add("extra-server-addr", addr);
    }
    for addr in plain.iter().filter(|addr| !main.contains(addr)) {
        out.add("plain-server-addr", addr);
    }
    let mut advertise = urls(given, "advertise-client-urls", "")?;
    if !plain.is_empty() && advertise.iter().any(|url| !url.has_tls) {
        advertise.retain(|url| url.has_tls);
        let warning = "a node that also listens on https:// advertises only such a URL";
        given.warn("advertise-client-urls", warning, out);
    }
    // The membership has one address for clients, which should be one that other hosts can reach. Without the flag, a node
    // that listens on 0.0.0.0 advertises its host in `--initial-cluster`.
    advertise.retain(|url| instead_of_wildcard(url.addr).is_none());
    let advertised = advertise.iter().map(|url| url.addr);
    let advertised = advertised.min_by_key(|addr| is_loopback(addr));
    if let Some(addr) = advertised {
        out.add("server-advertise-addr", addr);
    }
    if has_tls {
        let has_both = plain.iter().any(|addr| main.contains(addr));
        return add_client_tls(given, has_both, has_secret, out);
    }
    // A cluster whose peers have once used TLS also has certificates for clients.
    if peers_have_tls || !has_secret {
        out.add("tls-clients", "optional");
    }
    let flags = "cert-file key-file trusted-ca-file client-cert-auth auto-tls";
    let warning = "as in etcd, not used with http:// client URLs. For TLS, write https://";
    given.warn(flags, warning, out);
    Ok(())
}

/// `has_both` says whether one address is listed with both schemes.
fn add_client_tls(
    given: &Given,
    has_both: bool,
    has_secret: bool,
    out: &mut Translation,
) -> Result<(), EtcdFlagError> {
    let is_set = |flag: &str| given.get(flag).is_some();
    if is_set("cert-file") || !(has_secret || is_set("auto-tls")) {
        let names = [("cert-file", "tls-cert"), ("key-file", "tls-key")];
        require(given, LISTEN_CLIENTS, &names, out)?;
    } else if !has_secret {
        out.switch_on("tls-self-signed");
    }
    // etcd requires a client certificate if either flag is given.
    let is_certified = is_set("client-cert-auth") || is_set("trusted-ca-file");
    match (is_certified, has_both) {
        (true, true) => {
            let reason = "with client certificates, http:// and https:// need different addresses";
            return given.refuse(LISTEN_CLIENTS, reason);
        }
        (true, false) => {
            let names = [("trusted-ca-file", "tls-ca")];
            require(given, "client-cert-auth", &names, out)?;
            out.add("tls-clients", "certified");
        }
        (false, true) => out.add("tls-clients", "optional"),
        (false, false) => {}
    }
    Ok(())
}
