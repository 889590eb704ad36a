//! The command line: settings of a node from flags, environment variables and a file, and the
//! offline tools.
//!
//! [`Flags`] mirrors the flags. [`Config`](rkv_types::config::Config), which is validated, is what
//! a node gets.

mod config_file;
mod etcd_flags;
mod etcd_switches;
mod flags;
mod invocation;
mod name_flags;
mod settings;
mod spelling;
mod store_flags;
mod tls_flags;

pub use config_file::FileError;
pub use etcd_flags::EtcdFlagError;
pub use flags::Flags;
pub use invocation::{FsmTool, Invocation, Tool, UsageError, write_manual};
pub use settings::{Settings, SettingsError};
