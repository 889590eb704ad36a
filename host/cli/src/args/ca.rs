//! Arguments of the command for the cluster's certificate authorities.

use clap::Subcommand;

#[derive(Debug, Clone, Copy, Subcommand)]
pub(crate) enum Ca {
    /// Print the CA certificates that clients have to trust
    Export,
    /// Step 1: make new CAs, which nodes trust beside the old ones
    Prepare,
    /// Step 2: let the new CAs sign. Clients that do not trust them yet are shut out
    Switch {
        /// Do not ask on a terminal
        #[arg(short, long)]
        yes: bool,
    },
    /// Step 3: end the trust in the old CAs, and in all that they have signed
    Finish {
        /// Do not ask on a terminal
        #[arg(short, long)]
        yes: bool,
    },
}
