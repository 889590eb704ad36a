use std::fs;
use std::time::Duration;

use clap::Parser;
use rkv_types::config::{Config, JoinProof, TlsClients};

use super::value::Kind;
use super::*;
use crate::cli::Flags;

const CONFIGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/etcd/configs");

/// `words` has variables and flags, as before and after a command in a shell.
fn translated(words: &str) -> Result<Translation, String> {
    let (mut arguments, mut variables) = (Vec::new(), Vec::new());
    for word in words.split_whitespace() {
        let variable = word.split_once('=').filter(|_| !word.starts_with('-'));
        match variable {
            Some((name, value)) => variables.push((name.to_owned(), value.to_owned())),
            None => arguments.push(word.to_owned()),
        }
    }
    match translate(&arguments, &variables).map_err(|error| error.to_string())? {
        Request::Node(translation) => Ok(translation),
        other => Err(format!("{other:?}")),
    }
}

fn with_file(text: &str, words: &str) -> Result<Translation, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), text).unwrap();
    translated(&format!("--config-file={} {words}", file.path().display()))
}

fn config(translation: &Translation) -> Result<Config, String> {
    let own = translation.flags.iter().map(String::as_str);
    let flags = Flags::try_parse_from(["rkvd"].into_iter().chain(own));
    let flags = flags.map_err(|error| error.to_string())?;
    flags.into_config().map_err(|error| error.to_string())
}

fn published(name: &str) -> Translation {
    let text = fs::read_to_string(format!("{CONFIGS}/{name}")).unwrap();
    let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    let translation = if name.ends_with(".yml") {
        with_file(&text, "")
    } else {
        translated(&lines.join(" "))
    };
    translation.unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Checks that a node starts, and has these flags among others.
#[track_caller]
fn assert_flags(translation: &Translation, expected: &str) {
    config(translation).unwrap();
    for flag in expected.split_whitespace() {
        let is_there = translation.flags.iter().any(|given| given == flag);
        assert!(is_there, "{flag}: {translation:?}");
    }
}

#[test]
fn published_etcd_configurations_translate_to_the_expected_rkvd_flags() {
    #[rustfmt::skip]
    let expected = [
        ("apisix.txt", "--server-addr=0.0.0.0:2379 --etcd-health"),
        ("bitnami.txt", "--initial-cluster=etcd-0=http://etcd-0.etcd-headless.default.svc.cluster.local:2380"),
        ("debian.txt", "--initial-cluster=bookworm=http://localhost:2380 --data-dir=/var/lib/etcd/default"),
        ("etcd-sample.yml", "--data-dir=default.etcd --keep-history=1h --tls-max-version=TLS1.3"),
        ("k3s.yml", "--raft-addr=10.0.0.1:2380 --extra-server-addr=127.0.0.1:2382 --watch-progress-ms=5000"),
        ("kubeadm-old.txt", "--watch-progress-ms=5000"),
        ("kubeadm.txt", "--server-advertise-addr=10.0.0.1:2379 --metrics-addr=127.0.0.1:2381"),
        ("kubeasz.txt", "--plain-server-addr=127.0.0.1:2379 --max-request-bytes=10485760 --tls-clients=certified"),
        ("kubespray.txt", "--keep-history=8h --heartbeat-ms=250 --election-timeout-min-ms=5000"),
        ("milvus.txt", "--keep-history=1000 --quota-bytes=4294967296"),
        ("pigsty.yml", "--keep-history=86400000ms --quota-bytes=17179869184 --join-ca=/pki/ca.crt"),
    ];
    assert_eq!(fs::read_dir(CONFIGS).unwrap().count(), expected.len());
    for (name, flags) in expected {
        assert_flags(&published(name), flags);
    }
}

#[test]
fn the_flags_of_kubeadm_give_tls_without_warnings() {
    let translation = published("kubeadm.txt");
    assert_eq!(translation.ignored, ["--feature-gates", "--snapshot-count"]);
    assert!(translation.warnings.is_empty(), "{translation:?}");
    let config = config(&translation).unwrap();
    assert_eq!(config.tls.clients, TlsClients::Certified);
    assert!(!config.secure);
    assert!(matches!(
        config.join_proof,
        Some(JoinProof::Certificate { .. })
    ));
}

#[test]
fn environment_variables_apply_unless_overridden_by_a_flag_or_injected_by_kubernetes() {
    let words = "ETCD_NAME=a ETCD_ELECTION_TIMEOUT=3000 ETCD_HEARTBEAT_INTERVAL=x ETCD_TLS_SERVICE_HOST=10.0.0.9
        -name b --pre-vote --enable-v2=false --heartbeat-interval 50";
    let config = config(&translated(words).unwrap()).unwrap();
    assert_eq!(config.data_dir.to_str(), Some("b.etcd"));
    assert_eq!(config.timing.election_timeout_min, Duration::from_secs(3));
}

#[test]
fn etcd_settings_translate_to_the_expected_rkvd_flags() {
    #[rustfmt::skip]
    let cases = [
        ("--listen-peer-urls=http://0.0.0.0:7 --initial-advertise-peer-urls=http://0.0.0.0:7
          --initial-cluster=default=http://0.0.0.0:7", "--initial-cluster=default=http://127.0.0.1:7"),
        ("--initial-advertise-peer-urls=http://[::]:7", "--initial-cluster=default=http://[::1]:7"),
        ("--advertise-client-urls=http://localhost:1,http://0.0.0.0:1,http://a:1", "--server-advertise-addr=a:1"),
        ("--initial-advertise-peer-urls=http://localhost:2,http://a:2
          --initial-cluster=default=http://localhost:2,b=http://b:2,default=http://a:2",
         "--raft-advertise-addr=a:2 --initial-cluster=b=http://b:2,default=http://a:2"),
        ("--listen-client-urls=https://a:1,http://a:1 --auto-tls", "--tls-self-signed --tls-clients=optional"),
        ("--listen-peer-urls=https://localhost:2 --peer-auto-tls", "--join-self-signed"),
        ("--listen-peer-urls=https://localhost:2 --peer-auto-tls --peer-cert-file=c --peer-key-file=k
          --peer-trusted-ca-file=t --peer-cert-allowed-cn=a,b", "--join-cert=c --join-allowed-cn=a,b"),
        ("--listen-peer-urls=http://127.0.0.9:7", "--initial-cluster=default=http://127.0.0.9:7"),
        ("--listen-peer-urls=http://0.0.0.0:7", "--initial-cluster=default=http://localhost:7"),
        ("ETCD_SSL_DIR=/ssl ETCD_CA_FILE=t ETCD_TRUSTED_CA_FILE=t", "--name=default"),
        ("--auto-compaction-retention=0", "--keep-history=all"),
        ("--public-member-list --debug", "--public-member-list --log=info,rkv=debug,openraft=error"),
    ];
    for (words, flags) in cases {
        assert_flags(&translated(words).unwrap(), flags);
    }
    let with_secret =
        "RKV_CLUSTER_SECRET_FILE=f --listen-client-urls=https://a:1 --listen-peer-urls=https://a:2";
    assert!(translated(with_secret).is_ok());
}

#[test]
fn an_unsupported_setting_is_refused_with_its_name() {
    for words in [
        "--force-new-cluster",
        "--discovery-srv=example.com",
        "--peer-cert-allowed-cn=a",
        "--peer-client-cert-auth --peer-auto-tls --listen-peer-urls=https://localhost:1",
        "--client-crl-file=a",
        "--host-whitelist=a",
        "--auth-token=jwt,pub-key=a",
        "--auth-token=jwt,priv-key=a,ttl=1m",
        "--auth-token-ttl=60",
        "--bcrypt-cost=14",
        "--tls-min-version=TLS1.1",
        "--listen-client-urls=unix://a:1",
        "--listen-client-urls=https://a:1",
        "--listen-peer-urls=https://localhost:1",
        "--initial-cluster= --listen-peer-urls=http://a:1 --initial-advertise-peer-urls=http://a:1 --initial-cluster-token=t",
        "--client-cert-auth=yes",
        "--nmae=a",
        "--name",
        "ETCD_ROOT_PASSWORD=hidden",
        "ETCD_CLIENT_CRET_AUTH=hidden",
        "ETCD_CA_FILE=hidden",
        "ETCD_START_FROM_SNAPSHOT=yes",
    ] {
        let error = translated(words).unwrap_err();
        let name = words.split(['=', ' ']).next().unwrap();
        assert!(error.contains(name), "{words}: {error}");
        assert!(!error.contains("hidden"), "{error}");
    }
}

#[test]
fn a_setting_that_behaves_differently_than_in_etcd_gets_a_warning() {
    for words in [
        "ETCD_ENABLE_V2=true",
        "ETCD_LISTEN_CLIENT_URL=http://a:1",
        "RKV_SERVER_ADDR=a:1",
        "--wal-dir=/wal",
        "--log-outputs=stderr,/var/log/etcd.log",
        "--max-txn-ops=1024",
        "--auth-token=jwt,priv-key=a",
        "--client-cert-auth",
        "--peer-cert-file=a",
        "--quota-backend-bytes=8GB",
        "--auto-compaction-retention=1h --auto-compaction-mode=revision",
    ] {
        let translation = translated(words).unwrap();
        config(&translation).unwrap();
        let name = words.split('=').next().unwrap();
        let warnings = translation.warnings.join("\n");
        assert!(warnings.starts_with(name), "{words}: {warnings}");
    }
}

#[test]
fn each_flag_is_listed_once_and_an_invalid_value_reports_the_valid_values() {
    for name in table::names() {
        assert_eq!(
            table::names().filter(|other| *other == name).count(),
            1,
            "{name}"
        );
        let (kind, _) = table::rule(name).unwrap();
        if kind != Kind::Text {
            let message = match translated(&format!("--{name}=bananas")) {
                Ok(translation) => translation.warnings.join("\n"),
                Err(error) => error,
            };
            assert!(message.contains(&kind.valid()), "{name}: {message}");
        }
    }
}

#[test]
fn a_config_file_overrides_flags_and_env_vars_but_overriding_security_ones_is_an_error() {
    let words = "ETCD_DATA_DIR=/d --name=b --public-member-list";
    let translation = with_file("name: a", words).unwrap();
    assert_flags(&translation, "--data-dir=a.etcd --public-member-list");
    assert!(translation.warnings[0].ends_with("ETCD_DATA_DIR, --name"));
    for words in ["--client-cert-auth", "ETCD_ROOT_PASSWORD=x"] {
        assert!(with_file("name: a", words).is_err(), "{words}");
    }
}

#[test]
fn a_config_file_may_be_json_or_yaml_with_aliases_and_typed_values() {
    let json =
        "{\n\t\"name\": \"a\",\n\t\"quota-backend-bytes\": 8.589934592e+09,\n\t\"cors\": null\n}";
    assert_flags(
        &with_file(json, "").unwrap(),
        "--name=a --quota-bytes=8589934592",
    );
    let yaml = "
listen-client-urls: https://localhost:1
listen-peer-urls: https://localhost:2
cipher-suites: [
  'TLS_AES_128_GCM_SHA256'
]
client-transport-security: &tls {cert-file: c, key-file: k, trusted-ca-file: t, client-cert-auth: yes}
peer-transport-security:
  <<: *tls
  cert-file: p
  allowed-cn: [a, b]
";
    let flags = "--tls-cert=c --join-cert=p --join-key=k --join-allowed-cn=a,b --tls-cipher-suites=TLS_AES_128_GCM_SHA256";
    assert_flags(&with_file(yaml, "").unwrap(), flags);
}

#[test]
fn an_invalid_config_file_is_refused_with_the_line_or_the_cause() {
    let mut bomb = "a0: &a0 [xxxxxxxx]\n".to_owned();
    for level in 1..40 {
        bomb += &format!("a{level}: &a{level} [*a{0}, *a{0}]\n", level - 1);
    }
    #[rustfmt::skip]
    let cases = [
        ("name: a\nlog-level: loud", ":2)"),
        ("name: a\nclient-transport-security:\n  cert-flie: a", "Did you mean cert-file?"),
        ("client-transport-securty:\n  cert-file: a", "for security"),
        ("cert-file: a\nclient-transport-security:\n  cert-file: b", "another value"),
        ("name: a\nb: 'c", "not YAML"),
        ("ETCD_NAME=a", ":1: write each setting"),
        ("name: a\n---\nname: b", "second document"),
        ("a: &a [*a]", "alias"),
        ("a: [[[[[[[[b]]]]]]]]", "nested"),
        (bomb.as_str(), "too many"),
    ];
    for (text, expected) in cases {
        let error = with_file(text, "").unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
    let large = with_file(&"#".repeat(2 << 20), "").unwrap_err();
    assert!(large.contains("larger than"), "{large}");
}

#[test]
fn random_settings_translate_identically_from_flags_variables_and_a_config_file() {
    const VALUES: &str = "true false 7 400 90s 1.5h x é , new revision debug TLS1.3 simple http://a:1 http://0.0.0.0:1 \
        https://a:2,http://localhost:2 default=http://a:1 =";
    let values: Vec<&str> = VALUES.split_whitespace().collect();
    let is_setting = |name: &&str| !has("config-file version help h socket-reuse-port", name);
    let names: Vec<&str> = table::names().filter(is_setting).collect();
    let mut started = 0;
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut settings = std::collections::BTreeMap::new();
        for _ in 0..random.usize(1..5) {
            let name = names[random.usize(..names.len())];
            let (kind, _) = table::rule(name).unwrap();
            let valid = values.iter().copied().filter(|value| kind.accepts(value));
            let valid: Vec<&str> = valid.collect();
            settings.insert(name, random.choice(valid).unwrap_or("x"));
        }
        let (mut flags, mut variables, mut file) = (String::new(), String::new(), String::new());
        for (name, value) in settings {
            flags += &format!("--{name}={value} ");
            variables += &format!("ETCD_{}={value} ", name.to_uppercase().replace('-', "_"));
            file += &format!("{name}: '{value}'\n");
        }
        let meaning =
            |result: Result<Translation, String>| result.ok().map(|translation| translation.flags);
        let expected = meaning(translated(&flags));
        assert_eq!(meaning(translated(&variables)), expected, "seed {seed}");
        assert_eq!(meaning(with_file(&file, "")), expected, "seed {seed}");
        started += usize::from(expected.is_some());
    }
    assert!((100..300).contains(&started), "{started}");
}

#[test]
fn a_corrupted_config_file_parses_or_fails_with_a_plausible_line_number() {
    const MARKS: &[u8] = b"[]{}:,&*!|>'\"#-? \t\n<a";
    let sample = fs::read(format!("{CONFIGS}/pigsty.yml")).unwrap();
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut bytes = sample.clone();
        for _ in 0..random.usize(1..6) {
            bytes[random.usize(..sample.len())] = MARKS[random.usize(..MARKS.len())];
        }
        let text = String::from_utf8(bytes).unwrap();
        match yaml::entries(&text) {
            Ok(entries) => assert!(
                entries.iter().all(|entry| !entry.keys.is_empty()),
                "seed {seed}"
            ),
            Err((line, _)) => assert!(line <= text.lines().count() + 2, "seed {seed}"),
        }
    }
}

#[test]
fn an_rkv_environment_variable_overrides_an_etcd_default() {
    let defaults = ["--keep-history=all", "--tls-clients=optional"];
    assert_flags(&translated("").unwrap(), &defaults.join(" "));
    let own = translated("RKV_KEEP_HISTORY=8h RKV_TLS_CLIENTS=certified").unwrap();
    assert!(
        !own.flags
            .iter()
            .any(|flag| defaults.contains(&flag.as_str()))
    );
}

#[test]
fn a_native_rkvd_flag_is_refused_with_a_hint_to_set_its_environment_variable() {
    let error = translated("--cluster-secret-file=s").unwrap_err();
    assert!(error.contains("set RKV_CLUSTER_SECRET_FILE"), "{error}");
}

#[test]
fn a_key_in_peer_transport_security_is_accepted_with_a_peer_prefix() {
    let file = "peer-transport-security: {peer-client-cert-auth: true}";
    let warnings = with_file(file, "").unwrap().warnings;
    assert!(warnings[0].contains("http:// peer URL"), "{warnings:?}");
}
