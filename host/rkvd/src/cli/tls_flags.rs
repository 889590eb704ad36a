//! The flags that adjust TLS: versions, cipher suites, a certificate without a CA, and addresses without TLS.

use clap::{Args, ValueEnum};
use rkv_types::config::{TlsProtocols, TlsVersion, cipher_suite};

use super::arg::ArgExt;

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Args)]
pub(super) struct TlsFlags {
    /// Further address to listen on for clients, always without TLS and client certificates. Can be repeated
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub(super) plain_server_addr: Vec<String>,

    /// Without --tls-cert, serve clients with a certificate that the node makes itself. That encrypts connections, but
    /// clients cannot verify the node
    #[arg(long, switch())]
    pub(super) tls_self_signed: bool,

    /// Cipher suites to allow with TLS 1.2, by the names of IANA or Go, separated by commas. TLS 1.3 is not restricted
    /// [default: all that rkv has]
    #[arg(long, value_name = "SUITE", value_delimiter = ',', value_parser = cipher_suite)]
    tls_cipher_suites: Vec<String>,

    /// Oldest version of TLS, for clients and between nodes
    #[arg(long, value_name = "VERSION", value_enum, default_value = "TLS1.2")]
    tls_min_version: Version,

    /// Newest version of TLS, for clients and between nodes
    #[arg(long, value_name = "VERSION", value_enum, default_value = "TLS1.3")]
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
