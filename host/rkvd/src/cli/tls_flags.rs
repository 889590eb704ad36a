//! The flags that adjust TLS: versions, cipher suites, a certificate without a CA, and addresses without TLS.

use clap::{ArgAction, Args, ValueEnum};
use rkv_types::config::{TlsProtocols, TlsVersion, cipher_suite};

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Args)]
pub(super) struct TlsFlags {
    /// Further address to listen on for clients, always without TLS and client certificates. Can be repeated
    #[arg(
        long,
        env = "RKV_PLAIN_SERVER_ADDR",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    pub(super) plain_server_addr: Vec<String>,

    /// Without --tls-cert, serve clients with a certificate that the node makes itself. That encrypts connections, but
    /// clients cannot verify the node
    #[arg(
        long,
        env = "RKV_TLS_SELF_SIGNED",
        value_name = "BOOL",
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_value = "false",
        default_missing_value = "true"
    )]
    pub(super) tls_self_signed: bool,

    /// Cipher suites to allow with TLS 1.2, by the names of IANA or Go, separated by commas. TLS 1.3 is not restricted
    /// [default: all that rkv has]
    #[arg(
        long,
        env = "RKV_TLS_CIPHER_SUITES",
        value_name = "SUITE",
        value_delimiter = ',',
        value_parser = cipher_suite
    )]
    tls_cipher_suites: Vec<String>,

    /// Oldest version of TLS, for clients and between nodes
    #[arg(
        long,
        env = "RKV_TLS_MIN_VERSION",
        value_name = "VERSION",
        value_enum,
        default_value = "TLS1.2"
    )]
    tls_min_version: Version,

    /// Newest version of TLS, for clients and between nodes
    #[arg(
        long,
        env = "RKV_TLS_MAX_VERSION",
        value_name = "VERSION",
        value_enum,
        default_value = "TLS1.3"
    )]
    tls_max_version: Version,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Version {
    #[value(name = "TLS1.2")]
    Tls12,
    #[value(name = "TLS1.3")]
    Tls13,
}

impl TlsFlags {
    pub(super) fn protocols(&self) -> TlsProtocols {
        let version = |given| match given {
            Version::Tls12 => TlsVersion::V1_2,
            Version::Tls13 => TlsVersion::V1_3,
        };
        TlsProtocols {
            min: version(self.tls_min_version),
            max: version(self.tls_max_version),
            suites: self.tls_cipher_suites.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use rkv_types::config::Config;

    use crate::cli::Flags;

    const NAMED: &str = "--name a --initial-cluster a=https://one:7";

    fn config(flags: &str) -> Result<Config, String> {
        let flags = Flags::try_parse_from(["rkvd"].into_iter().chain(flags.split(' ')));
        let flags = flags.map_err(|error| error.to_string())?;
        flags.into_config().map_err(|error| error.to_string())
    }

    #[test]
    fn only_the_listed_suites_that_rkv_has_are_offered() {
        let offered = |flags: &str| {
            let config = config(&format!("--id 1 {flags}")).unwrap();
            config.tls.protocols.suites_of_1_2()
        };
        assert_eq!(
            offered(
                "--tls-cipher-suites TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"
            ),
            ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]
        );
        assert!(offered("--tls-cipher-suites TLS_AES_128_GCM_SHA256").is_empty());
        assert!(offered("--tls-min-version TLS1.3").is_empty());
        assert_eq!(offered("--tls-max-version TLS1.2").len(), 6);
    }

    #[test]
    fn a_setting_that_cannot_be_honoured_is_refused() {
        let old = "--id 1 --tls-max-version TLS1.2";
        let rsa = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        for (flags, cause) in [
            ("--id 1 --tls-cipher-suites AES128".to_owned(), rsa),
            ("--id 1 --tls-min-version TLS1.1".to_owned(), "TLS1.3"),
            ("--id 1 --plain-server-addr one".to_owned(), "HOST:PORT"),
            ("--id 1 --join-self-signed".to_owned(), "needs --name"),
            (format!("{old} --tls-min-version TLS1.3"), "combined"),
            (
                format!("{old} --tls-cipher-suites TLS_RSA_WITH_RC4_128_SHA"),
                rsa,
            ),
            (format!("{old} --secure --tls-cipher-suites {rsa}"), "ECDSA"),
            (format!("{NAMED} --join-self-signed --secure"), "combined"),
            (
                format!("{NAMED} --join-self-signed --join-allowed-cn a"),
                "needs --join-cert",
            ),
        ] {
            let error = config(&flags).unwrap_err();
            assert!(error.contains(cause), "{flags}: {error}");
        }
        assert!(config(&format!("{NAMED} --join-self-signed")).is_ok());
    }

    #[test]
    fn the_advertised_address_can_be_one_without_tls() {
        for (plain, is_advertised) in [("one:8", true), ("0.0.0.0:8", true), ("127.0.0.1:8", false)]
        {
            let flags = format!("--id 1 --server-advertise-addr one:8 --plain-server-addr {plain}");
            assert_eq!(
                config(&flags).unwrap().advertises_plain_addr(),
                is_advertised
            );
        }
    }
}
