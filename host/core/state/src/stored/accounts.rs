//! Charges end users and visitors for the fuel of their calls.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use rkv_types::TrapKind;
use rkv_types::outsiders::{fuel_of, is_outsider};

use super::{Calls, calls};
use crate::Failed;

/// The fuel that stands for the new instance after a trap.
const INSTANCE_FUEL: u64 = 20_000_000;

/// The fuel that each end user and visitor has used on this node. It never affects a result.
pub trait Accounts: Debug + Send + Sync {
    /// Called under the lock of the machine, after each call.
    fn charge(&self, caller: &str, function: &str, fuel: u64);

    /// How long the caller must wait before the function runs for it again.
    fn wait(&self, caller: &str, function: &str) -> Duration;
}

impl Calls {
    /// Charges all further calls to `accounts`. The copies of a dry run have their own [`Calls`], and charge nobody.
    pub fn charge_to(&self, accounts: impl FnOnce() -> Arc<dyn Accounts>) {
        self.accounts.get_or_init(accounts);
    }

    /// How long a caller must wait before it sends this message.
    pub fn wait(&self, caller: &str, message: &[u8]) -> Duration {
        let function = calls::function_of(Some(caller), message);
        let accounts = self.accounts.get();
        accounts.map_or(Duration::ZERO, |accounts| accounts.wait(caller, function))
    }

    /// `limit` is the machine's fuel for one call.
    pub(super) fn charge(
        &self,
        caller: Option<&str>,
        function: &str,
        failed: Option<&Failed>,
        burnt: u64,
        limit: u64,
    ) {
        let outsider = caller.filter(|_| is_outsider(caller));
        let Some((caller, accounts)) = outsider.zip(self.accounts.get()) else {
            return;
        };
        let fuel = match failed {
            // Memory grows for little fuel.
            Some(Failed::Trapped(TrapKind::OutOfMemory)) => fuel_of(Some(caller), limit),
            Some(Failed::Trapped(_)) => burnt.saturating_add(INSTANCE_FUEL),
            _ => burnt,
        };
        accounts.charge(caller, function, fuel);
    }
}
