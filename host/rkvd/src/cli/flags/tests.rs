use clap::CommandFactory;
use rkv_types::config::{Config, ConfigError, TlsClients};

use super::*;

const NAMED: &str = "--name b --initial-cluster a=one:7,b=http://two:7";
const CERTIFICATE: &str = "--tls-cert a --tls-key b";

/// The configuration for flags that are separated by spaces. A node without a name gets the id 1.
pub(crate) fn config_of(flags: &str) -> Result<Config, String> {
    let id = (!flags.contains("--name")).then_some("--id=1");
    let words = ["rkvd"]
        .into_iter()
        .chain(id)
        .chain(flags.split_whitespace());
    let flags = Flags::try_parse_from(words).map_err(|error| error.to_string())?;
    flags.into_config().map_err(|error| error.to_string())
}

/// Returns the error, which must contain `cause`.
#[track_caller]
fn refused(flags: &str, cause: &str) -> String {
    let error = config_of(flags).unwrap_err();
    assert!(error.contains(cause), "{flags}: {error}");
    error
}

#[test]
fn the_id_flag_alone_gives_a_valid_config_with_defaults() {
    let config = config_of("").unwrap();
    assert_eq!(config.data_dir, PathBuf::from("rkv-data/1"));
    assert_eq!(config.server_addr, "127.0.0.1:10002");
    assert_eq!(config.limits.max_value_bytes, 3 << 19);
}

#[test]
fn invalid_or_conflicting_flag_values_are_refused_with_the_reason() {
    assert!(refused("--heartbeat-ms 400", "400").contains("700"));
    assert!(refused("--max-body-bytes 5", "5").contains("1572864"));
    refused("--raft-addr localhost", "HOST:PORT");
    refused("--max-in-flight 0", "at least 1");
    refused("--election-timeout-max-ms 700", "together");
}

#[test]
fn tls_flags_set_the_client_mode_and_a_certificate_without_its_key_is_refused() {
    for (flags, expected) in [
        ("", None),
        (CERTIFICATE, Some(TlsClients::Required)),
        ("--secure", Some(TlsClients::Required)),
        (
            "--tls-cert a --tls-key b --tls-clients optional",
            Some(TlsClients::Optional),
        ),
    ] {
        let config = config_of(flags).unwrap();
        let clients = config.has_certificate().then_some(config.tls.clients);
        assert_eq!(clients, expected, "{flags}");
    }
    refused("--tls-cert a", &ConfigError::HalfCertificate.to_string());
    refused("--tls-key a", &ConfigError::HalfCertificate.to_string());
    let certified = format!("{CERTIFICATE} --tls-clients certified");
    refused(&certified, &ConfigError::NoClientCa.to_string());
    assert!(config_of("--join https://node-1:7").is_ok());
    assert!(config_of("--join https://node-1").is_err());
}

#[test]
fn joining_with_an_invitation_enables_secure_mode_and_certificates() {
    let hash = "0f".repeat(32);
    let invited = config_of(&format!("--join node-1:7/{hash}/{hash}")).unwrap();
    assert!(invited.joins() && invited.secure && invited.has_certificate());
    assert_eq!(invited.invitation.unwrap().addr, "node-1:7");
    let by_url = config_of("--join http://node-1:7").unwrap();
    assert_eq!(by_url.join, ["node-1:7"]);
    refused("--join node-1:7/0f/0f", "--join");
    refused("--join node-1/a/b", "--join");
}

#[test]
fn an_allowed_host_is_a_name_without_a_port() {
    let hosts = config_of("--allowed-host a.example,b.example").unwrap();
    let expected = ["127.0.0.1", "a.example", "b.example"];
    assert_eq!(hosts.browser_hosts(), expected);
    for wrong in ["a.example:80", "http://a.example", ""] {
        refused(&format!("--allowed-host={wrong}"), "--allowed-host");
    }
}

#[test]
fn advertising_a_wildcard_address_or_port_zero_is_refused() {
    for (flag, advertise) in [
        ("--raft-addr", "--raft-advertise-addr"),
        ("--server-addr", "--server-advertise-addr"),
    ] {
        for wildcard in ["0.0.0.0:7", "[::]:7"] {
            assert!(refused(&format!("{flag} {wildcard}"), advertise).starts_with(flag));
            assert!(refused(&format!("{advertise} {wildcard}"), advertise).starts_with(advertise));
            assert!(config_of(&format!("{flag} {wildcard} {advertise} node-1:7")).is_ok());
        }
        refused(&format!("{advertise} node-1:0"), "any port");
        refused(&format!("{advertise} node-1"), "HOST:PORT");
        assert!(config_of(&format!("{flag} 127.0.0.1:0")).is_ok());
    }
}

#[test]
fn the_advertised_address_is_plaintext_if_the_plaintext_listener_covers_that_address() {
    for (plain, expected) in [("one:8", true), ("0.0.0.0:8", true), ("127.0.0.1:8", false)] {
        let flags = format!("--server-advertise-addr one:8 --plain-server-addr {plain}");
        assert_eq!(config_of(&flags).unwrap().advertises_plain_addr(), expected);
    }
}

#[test]
fn a_named_node_takes_its_addresses_from_the_initial_cluster_list() {
    let config = config_of(&format!("{NAMED} --server-addr 0.0.0.0:8")).unwrap();
    assert_eq!((config.id, &*config.raft_addr), (None, "two:7"));
    assert_eq!(config.data_dir, PathBuf::from("rkv-data/b"));
    assert_eq!(config.server_advertise_addr.as_deref(), Some("two:8"));
    let config = config_of(&format!(
        "{NAMED} --raft-addr [::]:9 --cluster-secret-file s"
    ))
    .unwrap();
    assert_eq!(config.raft_advertise_addr.as_deref(), Some("two:7"));
    assert!(config.secure);
}

#[test]
fn flags_that_conflict_with_the_name_flag_or_lack_a_required_flag_are_refused() {
    for (flags, cause) in [
        ("--id 1", "cannot be combined with --id"),
        ("--join one:8", "cannot be combined with --join"),
        ("--secure", "needs --cluster-secret-file"),
        ("--initial-cluster c=https://three:7", "https://"),
        ("--join-cert c", "the other two"),
        ("--root-password-file p", "needs --secure"),
    ] {
        refused(&format!("{NAMED} {flags}"), cause);
    }
    refused("--initial-cluster a=one:7", "needs --name");
    refused("--cluster-secret-file s", "needs --name");
    refused("--join-self-signed", "needs --name");
}

#[test]
fn only_configured_cipher_suites_that_rkv_supports_are_offered() {
    let offered = |flags: &str| config_of(flags).unwrap().tls.protocols.suites_of_1_2();
    let two = "--tls-cipher-suites TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
    assert_eq!(
        offered(two),
        ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]
    );
    assert!(offered("--tls-cipher-suites TLS_AES_128_GCM_SHA256").is_empty());
    assert!(offered("--tls-min-version TLS1.3").is_empty());
    assert_eq!(offered("--tls-max-version TLS1.2").len(), 6);
}

#[test]
fn unsupported_or_conflicting_tls_settings_are_refused() {
    let rsa = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
    refused("--tls-cipher-suites AES128", rsa);
    refused("--tls-min-version TLS1.1", "TLS1.3");
    refused("--plain-server-addr one", "HOST:PORT");

    let old = |flags: &str| format!("--tls-max-version TLS1.2 {flags}");
    refused(&old("--tls-min-version TLS1.3"), "combined");
    refused(&old("--tls-cipher-suites TLS_RSA_WITH_RC4_128_SHA"), rsa);
    refused(
        &old(&format!("--secure --tls-cipher-suites {rsa}")),
        "ECDSA",
    );

    let named = "--name a --initial-cluster a=https://one:7 --join-self-signed";
    assert!(config_of(named).is_ok());
    refused(&format!("{named} --secure"), "combined");
    refused(&format!("{named} --join-allowed-cn a"), "needs --join-cert");
}

#[test]
fn max_request_bytes_sets_the_size_limits_that_are_not_set_explicitly() {
    // In KiB: the limits of a value, of a body and of a gRPC message.
    for (flags, expected) in [
        ("", [1_536, 8_192, 2_048]),
        ("--max-request-bytes=0", [1_536, 8_192, 2_048]),
        ("--max-request-bytes=1024", [1, 8_192, 2_048]),
        ("--max-request-bytes=9437184", [9_216, 12_800, 9_728]),
        ("--max-request-bytes=33554432", [32_768, 32_768, 33_280]),
        ("--max-request-bytes=999999999", [32_768, 32_768, 33_280]),
        (
            "--max-request-bytes=9437184 --max-value-bytes=2048",
            [2, 12_800, 9_728],
        ),
    ] {
        let limits = config_of(flags).unwrap().limits;
        let (value, body) = (limits.max_value_bytes, limits.max_body_bytes);
        let expected = expected.map(|kib: usize| kib << 10);
        assert_eq!([value, body, limits.max_grpc_bytes()], expected, "{flags}");
    }
}

#[test]
fn every_flag_has_an_environment_variable() {
    for arg in Flags::command().get_arguments() {
        assert!(arg.get_env().is_some(), "{}", arg.get_id());
    }
}
