//! `/livez` and `/readyz`: whether to restart a node, and whether to send it requests.
//!
//! Responses are plain text, as in etcd and Kubernetes, instead of problem documents.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::etcd_health;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::request::Problem;
use rkv_status::Check;

pub(crate) async fn live(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    if api.admin.has_etcd_health {
        return etcd_health::probe(&api, etcd_health::LIVE, &parameters).await;
    }
    let probe = Probe::parse(Check::LIVE, &parameters)?;
    Ok(probe.answer("livez", |check| api.admin.status.check(check)))
}

pub(crate) async fn ready(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    if api.admin.has_etcd_health {
        return etcd_health::probe(&api, etcd_health::READY, &parameters).await;
    }
    let mut probe = Probe::parse(Check::READY, &parameters)?;
    probe.warnings = api.admin.warnings();
    if probe.verbose {
        probe.warnings.extend(api.admin.status.stalls());
        probe.warnings.extend(api.report.warnings());
    }
    Ok(probe.answer("readyz", |check| api.admin.status.check(check)))
}

pub(crate) async fn live_check(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    if let Some(group) = etcd_health::named(&api, etcd_health::LIVE, &name) {
        return etcd_health::probe(&api, &[group], &parameters).await;
    }
    let probe = Probe::one(Check::LIVE, &name)?;
    Ok(probe.answer("livez", |check| api.admin.status.check(check)))
}

pub(crate) async fn ready_check(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    if let Some(group) = etcd_health::named(&api, etcd_health::READY, &name) {
        return etcd_health::probe(&api, &[group], &parameters).await;
    }
    let probe = Probe::one(Check::READY, &name)?;
    Ok(probe.answer("readyz", |check| api.admin.status.check(check)))
}

/// The checks that a client asks for.
#[derive(Debug)]
pub(crate) struct Probe {
    checks: &'static [Check],
    excluded: Vec<Check>,
    verbose: bool,
    /// Problems that do not stop the node from serving.
    warnings: Vec<String>,
}

impl Probe {
    pub(crate) fn parse(
        checks: &'static [Check],
        parameters: &Parameters,
    ) -> Result<Self, Problem> {
        // Unknown names are ignored, as etcd and Kubernetes do: the checks differ between versions.
        let excluded = parameters.texts("exclude")?;
        let is_excluded = |check: &Check| excluded.iter().any(|name| name == check.name());
        Ok(Self {
            checks,
            excluded: checks.iter().copied().filter(is_excluded).collect(),
            verbose: parameters.bytes("verbose").is_some(),
            warnings: Vec::new(),
        })
    }

    /// The check that the path names.
    fn one(checks: &'static [Check], name: &str) -> Result<Self, Problem> {
        let found = checks.iter().position(|check| check.name() == name);
        let Some(position) = found else {
            let names: Vec<&str> = checks.iter().map(|check| check.name()).collect();
            let detail = format!("there is no check `{name}` here, only {}", names.join(", "));
            let (status, title) = (StatusCode::NOT_FOUND, "No such check");
            return Err(Problem::new(status, "no_such_check", title, detail));
        };
        Ok(Self {
            checks: &checks[position..=position],
            excluded: Vec::new(),
            verbose: true,
            warnings: Vec::new(),
        })
    }

    /// Lists the failed checks, and with `verbose` the passed ones too.
    fn answer(&self, probe: &str, check: impl Fn(Check) -> Result<(), String>) -> Response {
        let (mut lines, mut has_failed) = (String::new(), false);
        for &one in self.checks {
            let name = one.name();
            match (!self.excluded.contains(&one)).then(|| check(one)) {
                Some(Err(reason)) => {
                    has_failed = true;
                    lines += &format!("[-]{name} failed: {reason}\n");
                }
                _ if !self.verbose => {}
                Some(Ok(())) => lines += &format!("[+]{name} ok\n"),
                None => lines += &format!("[+]{name} excluded: ok\n"),
            }
        }
        for warning in &self.warnings {
            lines += &format!("[!]{warning}\n");
        }
        if has_failed {
            let text = format!("{lines}{probe} check failed\n");
            return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
        }
        format!("{lines}ok\n").into_response()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use futures::FutureExt;
    use http_body_util::BodyExt;

    use super::*;

    fn ask(query: &str, failing: Check) -> (StatusCode, String) {
        let probe = Probe::parse(Check::READY, &Parameters::new(Some(query))).unwrap();
        let check = |check| match check {
            check if check == failing => Err("why".to_owned()),
            _ => Ok(()),
        };
        let response: Response<Body> = probe.answer("readyz", check);
        let status = response.status();
        let body = response.into_body().collect().now_or_never();
        let body = body.unwrap().unwrap().to_bytes();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    #[test]
    fn a_failed_check_gives_503_with_its_name() {
        let (status, text) = ask("", Check::Quorum);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(text, "[-]quorum failed: why\nreadyz check failed\n");
        let (_, text) = ask("verbose", Check::Quorum);
        assert!(text.starts_with("[+]running ok\n"), "{text}");
        assert!(text.contains("\n[-]quorum failed: why\n"), "{text}");
        assert_eq!(text.lines().count(), Check::READY.len() + 1);
    }

    #[test]
    fn a_ready_node_returns_200_and_lists_its_warnings() {
        let mut probe = Probe::parse(Check::READY, &Parameters::new(None)).unwrap();
        probe.warnings.push("timers: why".to_owned());
        let response = probe.answer("readyz", |_| Ok(()));
        assert_eq!(response.status(), StatusCode::OK);
        let body = response.into_body().collect().now_or_never();
        assert_eq!(body.unwrap().unwrap().to_bytes(), "[!]timers: why\nok\n");
    }

    #[test]
    fn an_excluded_check_does_not_fail_the_probe() {
        let excluded = "exclude=leader&exclude=quorum";
        let answer = (StatusCode::OK, "ok\n".to_owned());
        assert_eq!(ask(excluded, Check::Quorum), answer);
        let (status, _) = ask(excluded, Check::Disk);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        let (_, text) = ask("exclude=quorum&verbose", Check::Quorum);
        assert!(text.contains("[+]quorum excluded: ok\n"), "{text}");
    }

    #[test]
    fn unknown_check_names_in_exclude_are_ignored() {
        let (status, _) = ask("exclude=auth&exclude=", Check::Disk);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(
            ask("exclude=auth&exclude=disk", Check::Disk).0,
            StatusCode::OK
        );
    }

    #[test]
    fn a_check_name_in_the_path_selects_only_that_check() {
        let probe = Probe::one(Check::READY, "disk").unwrap();
        assert_eq!(probe.checks, [Check::Disk]);
        assert!(Probe::one(Check::LIVE, "disk").is_err());
    }
}
