//! `/backup`: the whole cluster in one file.

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::access::Needs;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::machines::Consistency;
use crate::request::Problem;
use rkv_raft::BackupFile;

pub(crate) async fn backup(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    let is_stale = parameters.consistency()? == Consistency::Stale;
    let download = match parameters.text("kept")? {
        Some(name) => api.admin.offer(kept(&api, name).await?).await?,
        None => api.admin.backup(is_stale).await?,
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
    let body = Body::from_stream(api.admin.pieces(download));
    Ok((headers, body).into_response())
}

async fn kept(api: &Api, name: String) -> Result<BackupFile, Problem> {
    // Messages name the file with its folder.
    let name = name.trim_start_matches("kept/").to_owned();
    let found = api.consensus.backups.kept(name).await;
    let found = found.map_err(crate::admin::Error::from)?;
    found.ok_or_else(|| {
        let detail = "this node keeps no backup of that name: GET /stats?scope=cluster lists the `kept_backups` of each node";
        Problem::new(StatusCode::NOT_FOUND, "no_such_backup", "No such backup", detail)
    })
}

/// Names the file after the cluster and the last log index, so that a cluster's backups sort by age.
fn file_name(backup: &BackupFile) -> String {
    let cluster = backup.cluster().to_string();
    let index = backup.index().unwrap_or(0);
    format!("rkv-{cluster}-{index:012}.rkv")
}
