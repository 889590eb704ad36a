//! Commands, queries and events of any machine, independent of the client's protocol.
//!
//! The messages are opaque bytes here. Every call goes through a [`Grant`], so none can skip the check of rights. `kv`
//! builds on [`read`] and [`wait_for_module`], and checks key permissions instead.

mod calls;
mod error;
mod grant;
mod live;
mod reads;

pub(crate) use calls::Service;
pub(crate) use error::Error;
pub(crate) use grant::Grant;
pub(crate) use live::{MAX_LIVE_ARGUMENTS_BYTES, Results, Watched, expiry};
pub(crate) use reads::{Consistency, read, refresh_clocks, wait_for_module};
