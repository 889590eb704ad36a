//! Arguments of `rkv machine relay`.

use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, clap::Args)]
pub(crate) struct Relay {
    /// The name of the outbox
    pub(crate) outbox: String,
    /// The receiver, with http:// or https://. HTTPS_PROXY, HTTP_PROXY, ALL_PROXY and NO_PROXY apply
    #[arg(long, env = "RKV_RELAY_URL", hide_env_values = true)]
    pub(crate) url: String,
    /// A file with the secret that signs the requests, as Standard Webhooks specifies
    #[arg(long, env = "RKV_RELAY_SECRET_FILE", value_name = "FILE")]
    pub(crate) secret_file: Option<PathBuf>,
    /// A file with further headers of each request, such as Authorization: one `Name: value` on each line
    #[arg(long, env = "RKV_RELAY_HEADER_FILE", value_name = "FILE")]
    pub(crate) header_file: Option<PathBuf>,
    /// A file with the receiver's CA or its self-signed certificate, in PEM format [default: the system's CAs]
    #[arg(long, env = "RKV_RELAY_RECEIVER_CACERT", value_name = "FILE")]
    pub(crate) receiver_cacert: Option<PathBuf>,
    /// How long the receiver may take for one request, up to 10m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = super::duration)]
    pub(crate) request_timeout: Duration,
    /// The most requests at a time
    #[arg(long, value_name = "NUMBER", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub(crate) concurrency: u16,
}
