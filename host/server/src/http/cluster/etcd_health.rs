//! `/health`, `/livez` and `/readyz` as etcd answers them, for `--etcd-health`.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rkv_api::cluster::Health;

use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::request::Problem;
use rkv_status::Check;

/// A check of etcd, and the checks of rkv that it stands for.
pub(crate) type Group = (&'static str, &'static [Check]);

const LINEARIZABLE_READ: &str = "linearizable_read";

pub(crate) const LIVE: &[Group] = &[("serializable_read", Check::LIVE)];

pub(crate) const READY: &[Group] = &[
    ("data_corruption", &[Check::Digest]),
    (
        "serializable_read",
        &[
            Check::Running,
            Check::MachineThread,
            Check::LogWriter,
            Check::Module,
        ],
    ),
    (
        LINEARIZABLE_READ,
        &[Check::Leader, Check::Quorum, Check::Applied, Check::Disk],
    ),
    ("non_learner", &[Check::Voter]),
];

pub(crate) async fn health(api: &Api, parameters: &Parameters) -> Result<Response, Problem> {
    let is_serializable = parameters.text("serializable")?.as_deref() == Some("true");
    let excluded = parameters.texts("exclude")?;
    let health = match api.admin.status.condition().expect_no_alarm(&excluded) {
        Ok(()) => expect_reads(api, is_serializable).await,
        alarm => alarm,
    };
    Ok(match health {
        Ok(()) => Json(Health::new(true, Some(String::new()))).into_response(),
        Err(reason) => unhealthy(reason),
    })
}

/// The verdict of etcd's `/health`, apart from alarms.
pub(crate) async fn expect_reads(api: &Api, is_serializable: bool) -> Result<(), String> {
    api.admin.status.condition().expect_reads(is_serializable)?;
    if is_serializable {
        return Ok(());
    }
    let read = api.admin.try_read(api.limits.request_timeout).await;
    read.map_err(|reason| format!("RANGE ERROR:{reason}"))
}

pub(crate) fn unhealthy(reason: String) -> Response {
    let body = Health::new(false, Some(reason));
    (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
}

/// The check of etcd that a path names, if this node has etcd's checks.
pub(crate) fn named(api: &Api, groups: &[Group], name: &str) -> Option<Group> {
    let found = groups.iter().find(|group| group.0 == name);
    found.copied().filter(|_| api.admin.has_etcd_health)
}

/// Runs the checks of a probe. `exclude=` takes the names of etcd's checks and of rkv's.
pub(crate) async fn probe(
    api: &Api,
    groups: &[Group],
    parameters: &Parameters,
) -> Result<Response, Problem> {
    let excluded = parameters.texts("exclude")?;
    let counts = |name: &str| excluded.iter().all(|other| other != name);
    let condition = api.admin.status.condition();
    let (mut lines, mut has_failed) = (String::new(), false);
    for &(name, checks) in groups {
        if !counts(name) {
            continue;
        }
        let mut checks = checks.to_vec();
        checks.retain(|check| counts(check.name()));
        let mut result = condition.expect(&checks);
        if result.is_ok() && name == LINEARIZABLE_READ && checks.contains(&Check::Quorum) {
            result = api.admin.try_read(api.limits.request_timeout).await;
        }
        has_failed |= result.is_err();
        lines.push_str(&match result {
            Ok(()) => format!("[+]{name} ok\n"),
            Err(reason) => format!("[-]{name} failed: {reason}\n"),
        });
    }
    if has_failed {
        return Ok((StatusCode::SERVICE_UNAVAILABLE, lines).into_response());
    }
    if parameters.bytes("verbose").is_none() {
        lines.clear();
    } else if groups == READY {
        for warning in api.report.certificate_warnings() {
            lines.push_str(&format!("[!]{warning}\n"));
        }
    }
    Ok(format!("{lines}ok\n").into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rkv_health_check_maps_to_exactly_one_etcd_check() {
        for (groups, checks) in [(LIVE, Check::LIVE), (READY, Check::READY)] {
            for check in checks {
                let owners = groups.iter().filter(|group| group.1.contains(check));
                assert_eq!(owners.count(), 1, "{check:?}");
            }
        }
    }
}
