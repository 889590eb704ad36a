//! `/backup`: the whole cluster in one file.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use super::Api;
use super::parameters::Parameters;
use crate::access::Needs;
use crate::machines::Consistency;
use crate::request::Problem;
use rkv_raft::BackupFile;

pub(super) async fn backup(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    let is_stale = parameters.consistency()? == Consistency::Stale;
    let download = api.admin.backup(is_stale).await?;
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

/// Names the file after the cluster and the last log index, so that a cluster's backups sort by age.
fn file_name(backup: &BackupFile) -> String {
    let cluster = backup.cluster().to_string();
    let index = backup.index().unwrap_or(0);
    format!("rkv-{cluster}-{index:012}.rkv")
}
