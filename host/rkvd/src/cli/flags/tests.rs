use clap::CommandFactory;
use rkv_types::config::{Config, ConfigError, TlsClients};

use super::*;

fn config(flags: &[&str]) -> Result<Config, ConfigError> {
    Flags::parse_from(["rkvd", "--id", "1"].iter().chain(flags)).into_config()
}

#[test]
fn the_id_alone_is_enough() {
    let config = config(&[]).unwrap();
    assert_eq!(config.data_dir, PathBuf::from("rkv-data/1"));
    assert_eq!(config.server_addr, "127.0.0.1:10002");
    assert_eq!(config.limits.max_value_bytes, 3 << 19);
}

#[test]
fn contradictions_are_refused_with_both_numbers() {
    let refused = |flags: &[&str]| config(flags).unwrap_err().to_string();
    let heartbeat = refused(&["--heartbeat-ms", "400"]);
    assert!(
        heartbeat.contains("400") && heartbeat.contains("700"),
        "{heartbeat}"
    );
    let value = refused(&["--max-body-bytes", "5"]);
    assert!(value.contains("1572864") && value.contains('5'), "{value}");
    assert!(refused(&["--raft-addr", "localhost"]).contains("HOST:PORT"));
    assert!(refused(&["--max-in-flight", "0"]).contains("at least 1"));
    assert!(refused(&["--election-timeout-max-ms", "700"]).contains("together"));
}

#[test]
fn a_certificate_needs_its_key() {
    let tls = |flags: &[&str]| {
        config(flags).map(|config| config.has_certificate().then_some(config.tls.clients))
    };
    assert_eq!(tls(&[]), Ok(None));
    assert_eq!(tls(&["--tls-cert", "a"]), Err(ConfigError::HalfCertificate));
    assert_eq!(tls(&["--tls-key", "a"]), Err(ConfigError::HalfCertificate));
    let both = [
        "--tls-cert",
        "a",
        "--tls-key",
        "b",
        "--tls-clients",
        "optional",
    ];
    assert_eq!(tls(&both), Ok(Some(TlsClients::Optional)));
    assert_eq!(tls(&both[..4]), Ok(Some(TlsClients::Required)));
    assert_eq!(tls(&["--secure"]), Ok(Some(TlsClients::Required)));
    let certified = [&both[..4], &["--tls-clients", "certified"]].concat();
    assert_eq!(tls(&certified), Err(ConfigError::NoClientCa));
    assert!(config(&["--join", "https://node-1:7"]).is_ok());
    assert!(config(&["--join", "https://node-1"]).is_err());
}

#[test]
fn an_invitation_leads_to_a_cluster_with_certificates() {
    let hash = "0f".repeat(32);
    let invited = config(&["--join", &format!("node-1:7/{hash}/{hash}")]).unwrap();
    assert_eq!(
        invited.invitation.as_ref().map(|it| &it.addr[..]),
        Some("node-1:7")
    );
    assert!(invited.joins() && invited.secure && invited.has_certificate());
    let by_url = config(&["--join", "http://node-1:7"]).unwrap();
    assert_eq!(by_url.join, ["node-1:7"]);
    for wrong in ["node-1:7/0f/0f", "node-1/a/b"] {
        let error = config(&["--join", wrong]).unwrap_err().to_string();
        assert!(error.contains("--join"), "{error}");
    }
}

#[test]
fn an_allowed_host_is_a_name_without_a_port() {
    let hosts = config(&["--allowed-host", "a.example,b.example"]).unwrap();
    let expected = ["127.0.0.1", "a.example", "b.example"];
    assert_eq!(hosts.browser_hosts(), expected);
    for wrong in ["a.example:80", "http://a.example", ""] {
        let refused = config(&["--allowed-host", wrong]).unwrap_err();
        assert!(refused.to_string().contains("--allowed-host"), "{refused}");
    }
}

#[test]
fn an_unreachable_address_is_not_advertised() {
    let refused = |flags: &[&str]| config(flags).unwrap_err().to_string();
    for (flag, advertise) in [
        ("--raft-addr", "--raft-advertise-addr"),
        ("--server-addr", "--server-advertise-addr"),
    ] {
        for wildcard in ["0.0.0.0:7", "[::]:7"] {
            let alone = refused(&[flag, wildcard]);
            assert!(
                alone.starts_with(flag) && alone.contains(advertise),
                "{alone}"
            );
            assert!(refused(&[advertise, wildcard]).starts_with(advertise));
            assert!(config(&[flag, wildcard, advertise, "node-1:7"]).is_ok());
        }
        assert!(refused(&[advertise, "node-1:0"]).contains("any port"));
        assert!(refused(&[advertise, "node-1"]).contains("HOST:PORT"));
        assert!(config(&[flag, "127.0.0.1:0"]).is_ok());
    }
}

fn named(flags: &[&str]) -> Result<Config, ConfigError> {
    let common = [
        "rkvd",
        "--name",
        "b",
        "--initial-cluster",
        "a=one:7,b=http://two:7",
    ];
    Flags::parse_from(common.iter().chain(flags)).into_config()
}

#[test]
fn a_node_with_a_name_takes_its_addresses_from_the_list() {
    let config = named(&["--server-addr", "0.0.0.0:8"]).unwrap();
    assert_eq!((config.id, &*config.raft_addr), (None, "two:7"));
    assert_eq!(config.data_dir, PathBuf::from("rkv-data/b"));
    assert_eq!(config.server_advertise_addr.as_deref(), Some("two:8"));
    let config = named(&["--raft-addr", "[::]:9", "--cluster-secret-file", "s"]).unwrap();
    assert_eq!(config.raft_advertise_addr.as_deref(), Some("two:7"));
    assert!(config.secure);
}

#[test]
fn flags_that_would_be_ignored_with_or_without_a_name_are_refused() {
    for (refused, cause) in [
        (named(&["--id", "1"]), "cannot be combined with --id"),
        (
            named(&["--join", "one:8"]),
            "cannot be combined with --join",
        ),
        (named(&["--secure"]), "needs --cluster-secret-file"),
        (
            named(&["--initial-cluster", "c=https://three:7"]),
            "https://",
        ),
        (named(&["--join-cert", "c"]), "the other two"),
        (named(&["--root-password-file", "p"]), "needs --secure"),
        (config(&["--initial-cluster", "a=one:7"]), "needs --name"),
        (config(&["--cluster-secret-file", "s"]), "needs --name"),
    ] {
        let error = refused.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn every_flag_has_an_environment_variable() {
    let mut without = Vec::new();
    for argument in Flags::command().get_arguments() {
        if argument.get_env().is_none()
            && !["help", "version"].contains(&argument.get_id().as_str())
        {
            without.push(argument.get_id().to_string());
        }
    }
    assert!(without.is_empty(), "{without:?}");
}
