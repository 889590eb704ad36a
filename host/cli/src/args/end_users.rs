//! Arguments of `rkv issuer` and `rkv machine origins`.

use std::path::PathBuf;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Issuer {
    /// List the issuers with their URLs, audiences, machines, claims and keys
    // A refusal of the log names `list`, and such a text can never change.
    #[command(alias = "list")]
    Ls,
    /// Accept the tokens of a login provider
    ///
    /// Its end users can call only the functions with `allow`. Needs authentication to be on. Repeat the command with
    /// the same name to change settings. Those that you leave out stay as they are.
    Add(Box<NewIssuer>),
    /// Remove an issuer. Its tokens and their live queries end
    Rm {
        /// The name of the issuer
        name: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct NewIssuer {
    /// A name for the issuer. A service sees its end users as NAME:SUBJECT
    pub(crate) name: String,
    /// The `iss` of the tokens. The nodes fetch the keys from there by OIDC discovery
    #[arg(long, value_name = "URL")]
    pub(crate) issuer: Option<String>,
    /// The `aud` or `azp` of the tokens. Can be repeated, such as for the client ids of a page and an app
    #[arg(long, value_name = "TEXT")]
    pub(crate) audience: Vec<String>,
    /// Accept the tokens that have no `aud`, for a provider that sets none
    #[arg(long, conflicts_with = "audience")]
    pub(crate) no_audience: bool,
    /// The machines that the end users may call, separated by commas. Can be repeated
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(crate) machine: Vec<String>,
    /// The claims that a service sees, separated by commas. Can be repeated. `--claims ''` removes all
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(crate) claims: Vec<String>,
    /// The claim that identifies an end user, instead of `sub`. It cannot be changed later
    #[arg(long, value_name = "NAME")]
    pub(crate) subject_claim: Option<String>,
    /// The URL of a JWK set that the nodes fetch and refresh, instead of discovery
    #[arg(long, value_name = "URL", conflicts_with = "jwks")]
    pub(crate) jwks_url: Option<String>,
    /// A file with the public keys as a JWK set, instead of discovery. `-` is standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) jwks: Option<PathBuf>,
    /// Return from --jwks or --jwks-url to discovery
    #[arg(long, conflicts_with_all = ["jwks", "jwks_url"])]
    pub(crate) discovery: bool,
    /// Take the name of a removed issuer of another provider. End users with equal subjects get the earlier ones' rows
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Origins {
    /// The new origins, each as SCHEME://HOST or SCHEME://HOST:PORT. They replace the present ones
    #[arg(value_name = "ORIGIN")]
    pub(crate) origins: Vec<String>,
    /// Remove all origins
    #[arg(long, conflicts_with = "origins")]
    pub(crate) clear: bool,
}
