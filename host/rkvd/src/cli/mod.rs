//! The command line: settings of a node from flags, environment variables and a file, and the
//! offline tools.
//!
//! [`Flags`] mirrors the flags. [`Config`](rkv_types::config::Config), which is validated, is what
//! a node gets.

mod arg;
mod config_file;
mod etcd_flags;
mod flags;
mod invocation;
mod name_flags;
mod settings;
mod spelling;
mod store_flags;
mod tls_flags;

pub(crate) use flags::Flags;
#[cfg(test)]
pub(crate) use flags::tests::config_of;
pub(crate) use invocation::{FsmTool, Invocation, Tool, UsageError, write_manual};
pub(crate) use settings::Settings;
