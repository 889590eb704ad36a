//! Arguments of the command for the cluster's certificate authorities.

use clap::Subcommand;

#[derive(Debug, Clone, Copy, Subcommand)]
pub(crate) enum Ca {
    /// Print the CA certificates that clients have to trust
    Export,
    /// Step 1: create new CAs, which the nodes trust in addition to the old ones
    Prepare,
    /// Step 2: sign with the new CAs. Clients that do not trust them yet can no longer connect
    Switch {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Step 3: revoke the old CAs, and all certificates that they have signed
    Finish {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}
