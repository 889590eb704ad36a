//! The rules of earlier log versions, and code that only memory machines need.
//!
//! An entry is always applied by the rules of its log version, so these rules must never change. The rest of the crate
//! does not compare log versions with `versions::HAS_*`: it calls a function of this module that names the rule.
//!
//! Compatibility code that needs the types of a higher folder is in the `compat` module of that folder:
//!
//! | module | content |
//! | --- | --- |
//! | `apply::compat` | activations with `from=snapshot` |
//! | `dispatch::compat` | pinning snapshots for such an activation; removing a module before log version 6 |
//! | `snapshot::compat` | keeping the base of such an activation; the file layout before log version 6 |

mod log_versions;
mod snapshot_pin;
pub(crate) mod v5;

pub(crate) use log_versions::{
    ages_keys_by_cluster_time, discards_abandoned_uploads, expires_keys_at_every_command,
    has_full_history, rules_of, seeds_activations, skips_idle_flushes, spares_rollback_state,
    with_secret,
};
pub(crate) use snapshot_pin::SnapshotPin;
