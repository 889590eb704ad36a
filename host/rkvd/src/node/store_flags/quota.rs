//! Applies `--quota-bytes` by activating the store's module again.
//!
//! Such an activation has [`QUOTA_FLAG`] as its user. So the cluster remembers which value it has applied, and can tell a
//! changed flag from a flag that an earlier release ignored, or that `--quota-mb` has overridden.

use rkv_raft::{ActiveModule, Consensus, NodeStatus};
use rkv_switch::Switches;
use rkv_switch::{QUOTA_FLAG, largest_quota, quota_for_memory};
use rkv_switch::{Request, Switch};

use super::Warnings;

/// Both names, because `rkvd etcd` takes only the second.
pub(super) const FLAG: &str = "--quota-bytes (etcd's --quota-backend-bytes)";

/// The quotas that a decision depends on, in bytes.
#[derive(Debug, Clone, Copy)]
struct Quotas {
    present: u64,
    /// The last quota that the flag has set.
    applied: Option<u64>,
    /// The highest flag of the members that answer.
    wanted: u64,
    /// Whether every member answers and has the flag.
    is_from_all: bool,
    /// The most that the disks allow.
    largest: u64,
}

/// The quota to set, if any.
fn decide(quotas: Quotas) -> Option<u64> {
    let Quotas {
        present,
        applied,
        wanted,
        is_from_all,
        largest,
    } = quotas;
    let target = wanted.min(largest);
    let reached = present.max(applied.unwrap_or_default());
    // Some file systems report a size that varies, which must not cause a series of small steps.
    let step = if target < wanted { reached / 16 } else { 0 };
    let is_raised = target > reached.saturating_add(step);
    let is_lowered = is_from_all && applied.is_some_and(|applied| wanted < applied);
    // A higher quota from `--quota-mb` stays.
    let may_replace = applied == Some(present) || target > present;
    (is_raised || (is_lowered && may_replace)).then_some(target)
}

/// The last quota that the flag has set.
fn applied_by_flag(history: &[ActiveModule], active: &ActiveModule) -> Option<u64> {
    let mut activations = history.iter().chain([active]);
    let by_flag = activations.rfind(|activation| activation.user.as_deref() == Some(QUOTA_FLAG));
    by_flag.map(|activation| activation.limits.quota_bytes)
}

/// Fails if the flag is below a quota that the flag has not set, and so would have no effect.
pub(in crate::node) fn expect_reachable_quota(
    consensus: &Consensus,
    wanted: Option<u64>,
) -> Result<(), String> {
    let view = consensus.main.handle.view();
    let Some((wanted, active)) = wanted.zip(view.active.as_deref()) else {
        return Ok(());
    };
    let (module, present) = (active.module, active.limits.quota_bytes);
    let mebibytes = wanted.div_ceil(1 << 20);
    if mebibytes << 20 >= present || applied_by_flag(&view.history, active) == Some(present) {
        return Ok(());
    }
    Err(format!(
        "{FLAG} is {wanted}, but does not lower the quota of {present} bytes, which the flag has not set. Start without the \
         change, and first run `rkv machine activate main {module} --quota-mb {mebibytes}`"
    ))
}

/// Whether the store is about to discard history for lack of room.
pub(super) fn is_tight(used: u64, quota: u64) -> bool {
    used > quota / 10 * 7
}

/// Changes the quota if the flags ask for that. `answers` has the status of each member that answers.
pub(super) async fn apply(
    switches: &Switches,
    answers: Vec<Option<NodeStatus>>,
    warnings: &mut Warnings,
) {
    let consensus = &switches.consensus;
    let count = answers.len();
    let members: Vec<NodeStatus> = answers.into_iter().flatten().collect();
    let flags = members
        .iter()
        .filter_map(|member| member.store_flags?.quota_bytes);
    let flags: Vec<u64> = flags.collect();
    let view = consensus.main.handle.view();
    let (Some(wanted), Some(active)) = (flags.iter().copied().max(), view.active.as_deref()) else {
        return;
    };
    if !view.is_stored() {
        warnings.log(
            "--quota-bytes has no effect, because the machine main keeps its state in memory: for the store, run `rkv upgrade store`"
                .to_owned(),
        );
        return;
    }
    let (module, present) = (active.module, active.limits.quota_bytes);
    let quotas = Quotas {
        present,
        applied: applied_by_flag(&view.history, active),
        wanted,
        is_from_all: flags.len() == count,
        largest: largest_quota(&members),
    };
    if wanted > quotas.largest.max(present) {
        warnings.log(format!(
            "{FLAG} is {wanted}, but the smallest disk allows only {} MiB: enlarge the disk",
            quotas.largest >> 20
        ));
    }
    let Some(target) = decide(quotas) else {
        if quotas.is_from_all && wanted != present && wanted <= quotas.largest.max(present) {
            let advice = if is_tight(view.room().0, wanted) {
                "The data and its history need more than the flag allows: raise the flag".to_owned()
            } else {
                format!(
                    "To change the quota, run `rkv machine activate main {module} --quota-mb {}`",
                    wanted.div_ceil(1 << 20)
                )
            };
            warnings.log(format!(
                "{FLAG} is {wanted}, but the store keeps its quota of {present} bytes, which the flag has not set. {advice}"
            ));
        }
        return;
    };

    let mut request = Request::untried(Switch::Activate(module));
    (request.expect, request.user) = (Some(module), Some(QUOTA_FLAG.to_owned()));
    request.limits.quota_bytes = Some(target);
    if let Err(error) = switches.switch(&consensus.main, &request).await {
        warnings.log(format!("{FLAG} is not applied yet: {error}"));
        return;
    }
    tracing::info!(
        from = present,
        to = target,
        "--quota-bytes has changed the quota"
    );
    let memories = members
        .iter()
        .map(|member| member.fsm.memory_available_bytes);
    let safe = memories.filter_map(quota_for_memory).min();
    if let Some(safe) = safe.filter(|safe| *safe < target) {
        tracing::warn!(
            "a node may run out of memory when the store exceeds {} MiB: give each node 768 MiB",
            safe >> 20
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quota_changes_only_if_the_flag_is_raised_on_one_node_or_lowered_on_all() {
        #[rustfmt::skip]
        let table = [
            // case, present, applied, wanted, is_from_all, expected
            ("unchanged", 200, Some(200), 200, true, None),
            ("raised on one node", 200, Some(200), 400, false, Some(400)),
            ("that node is down", 400, Some(400), 200, false, None),
            ("lowered on all nodes", 400, Some(400), 200, true, Some(200)),
            ("upgrade with a lower flag", 400, None, 200, true, None),
            ("upgrade with a higher flag", 200, None, 400, true, Some(400)),
            ("--quota-mb has raised it", 800, Some(200), 200, true, None),
            ("--quota-mb has lowered it", 100, Some(400), 400, true, None),
            ("then a node is down", 100, Some(400), 200, false, None),
            ("then the flag changes", 100, Some(400), 200, true, Some(200)),
            ("changed below --quota-mb", 800, Some(400), 200, true, None),
            ("above the disks", 200, Some(200), 5_000, true, Some(1_000)),
            ("the disks have grown a little", 990, Some(990), 5_000, true, None),
            ("a smaller disk has joined", 2_000, Some(2_000), 2_000, true, None),
        ];
        for (case, present, applied, wanted, is_from_all, expected) in table {
            let quotas = Quotas {
                present,
                applied,
                wanted,
                is_from_all,
                largest: 1_000,
            };
            assert_eq!(decide(quotas), expected, "{case}");
            if let Some(present) = expected {
                let after = Quotas {
                    present,
                    applied: expected,
                    ..quotas
                };
                assert_eq!(decide(after), None, "{case}, again");
            }
        }
    }
}
