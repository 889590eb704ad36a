//! `/backup`: the whole cluster in one file. `/log`: the committed entries after it.

use std::sync::atomic::Ordering;
use std::time::Instant;

use crate::admin::{self, Download};
use crate::http::machines::kept::find_state;
use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::access::Needs;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::machines::Consistency;
use crate::request::Problem;
use rkv_backup::{BackupFile, Backups, PageError, Position};
use rkv_types::clock;

pub(crate) async fn backup(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    let is_stale = parameters.consistency()? == Consistency::Stale;
    let write = move |backups: Backups| async move { backups.write(is_stale).await };
    let download = match parameters.text("kept")? {
        Some(name) => kept(&api, &name).await?,
        None => api.admin.download(write).await?,
    };
    let backup = &download.file;
    // The backup caught up with the log, which may have revealed a revocation from before the request.
    api.caller().expect(&api.access.auth(), Needs::Root)?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, backup.size().to_string()),
        (
            header::CONTENT_DISPOSITION,
            format!("attachment; filename=\"{}\"", file_name(backup)),
        ),
    ];
    let position = (api.admin.backups).position(backup.index().unwrap_or_default())?;
    let body = Body::from_stream(api.admin.pieces(download));
    Ok((headers, headers_of(&position), body).into_response())
}

pub(crate) async fn log(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    let number = |name: &str| {
        let number = parameters.number(name)?.map(u64::try_from).transpose();
        number.map_err(|_| Problem::bad_request(format!("`{name}` must not be negative")))
    };
    let (after, archived_ms) = (number("after")?, number("archived")?);
    let backups = &api.admin.backups;
    let page = backups.log_after(after, archived_ms.is_some()).await;
    // Catching up may have revealed a revocation from before the request.
    api.caller().expect(&api.access.auth(), Needs::Root)?;
    let archived_ms = archived_ms.unwrap_or_default().min(clock::now_ms());
    (api.admin.archived_ms).fetch_max(archived_ms, Ordering::Relaxed);
    if let Some(faults) = number("faults")? {
        *api.admin.archive_faults.lock() = Some((faults, Instant::now()));
    }
    let page = page.map_err(|error| {
        let (status, code, title) = match error {
            PageError::Read(error) => return error.into(),
            PageError::Purged(_) => (StatusCode::GONE, "log_purged", "The entries are gone"),
            PageError::Shorter(_) => (StatusCode::CONFLICT, "log_shorter", "The log is shorter"),
        };
        Problem::new(status, code, title, error.to_string())
    })?;
    let before = page.before.map(|digest| format!("{digest:016x}"));
    let headers = [
        ("content-type", "application/octet-stream".to_owned()),
        ("rkv-more", page.has_more.to_string()),
        ("rkv-before", before.unwrap_or_default()),
    ];
    Ok((headers, headers_of(&page.end), page.bytes).into_response())
}

fn headers_of(position: &Position) -> [(&'static str, String); 4] {
    [
        ("rkv-family", format!("{:016x}", position.family)),
        ("rkv-cluster", position.cluster.to_string()),
        ("rkv-index", position.index.to_string()),
        ("rkv-time", position.time_ms.to_string()),
    ]
}

/// A backup that 0.4.0 has kept on this node, or else a new one of the kept state whose id begins `name`.
async fn kept(api: &Api, name: &str) -> Result<Download, Problem> {
    let name = name.trim_start_matches("kept/");
    let found = api.admin.backups.kept(name.to_owned()).await;
    if let Some(file) = found.map_err(admin::Error::from)? {
        return Ok(api.admin.download(|_| async { Ok(file) }).await?);
    }
    let id = name.split_once('-').map_or(name, |(id, _)| id);
    match find_state(api, id).await {
        Ok((_, kept)) if name == id || name == kept.backup => {
            let write = move |backups: Backups| async move { backups.write_of_kept(kept.id).await };
            Ok(api.admin.download(write).await?)
        }
        Err(problem) if problem.is_retryable() => Err(problem),
        _ => {
            let detail = "no kept state has that backup: GET /kept lists the states, and GET /stats?scope=cluster the `kept_backups` of each node";
            let (status, title) = (StatusCode::NOT_FOUND, "No such backup");
            Err(Problem::new(status, "no_such_backup", title, detail))
        }
    }
}

/// Names the file after the cluster and the last log index, so that a cluster's backups sort by age.
fn file_name(backup: &BackupFile) -> String {
    let cluster = backup.cluster().to_string();
    let index = backup.index().unwrap_or(0);
    format!("rkv-{cluster}-{index:012}.rkv")
}
