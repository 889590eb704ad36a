//! The audit log: changes, logins and refused requests, each with its user.
//!
//! The node that received a request logs it, with the details that handlers added through [`note`]. Values, passwords
//! and tokens are never logged.

use std::cell::RefCell;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use rkv_auth::{Access, Need};
use rkv_types::clock;
use serde::Serialize;

use crate::request::Relayed;

/// The maximum number of lines queued for the disk. Further lines are dropped and counted.
const MAX_WAITING: usize = 65_536;

/// The maximum number of key ranges logged for one request. A transaction can have more.
const MAX_RANGES: usize = 100;

tokio::task_local! {
    /// The notes for the request that the current task handles.
    static NOTES: RefCell<Notes>;
}

/// The details of a request that go into its audit line.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Notes {
    #[serde(skip_serializing_if = "String::is_empty")]
    user: String,
    /// How the user authenticated.
    #[serde(skip_serializing_if = "str::is_empty")]
    by: &'static str,
    /// The end user for whom the user acts.
    #[serde(rename = "as", skip_serializing_if = "String::is_empty")]
    acts_as: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    keys: Vec<Range>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
    #[serde(skip)]
    must_be_logged: bool,
    /// The calls of a batch, which are logged instead of their request.
    #[serde(skip)]
    calls: Vec<BatchCall>,
}

#[derive(Debug)]
struct BatchCall {
    name: String,
    notes: Notes,
    status: u16,
}

/// A key range that a request accessed.
#[derive(Debug, Serialize)]
struct Range {
    access: &'static str,
    key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    end: String,
}

impl From<&Need> for Range {
    fn from(need: &Need) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Self {
            access: match need.access {
                Access::Read => "read",
                Access::Write => "write",
            },
            key: text(&need.key),
            end: text(&need.range_end),
        }
    }
}

impl Notes {
    /// Notes who sends the request.
    pub(crate) fn caller(&mut self, user: Option<&str>, by: &'static str) {
        if let Some(user) = user {
            self.user = user.to_owned();
        }
        self.by = by;
    }

    pub(crate) fn acts_as(&mut self, end_user: String) {
        self.acts_as = end_user;
    }

    /// Notes a login attempt, which is logged whether or not it succeeds.
    pub(crate) fn login(&mut self, user: &str) {
        self.user = user.to_owned();
        self.by = "password";
        self.must_be_logged = true;
    }

    /// Marks the request for logging, because it is a write, is privileged, or was refused.
    pub(crate) fn log(&mut self) {
        self.must_be_logged = true;
    }

    /// Marks the request for logging, with the keys that it changes or was denied.
    pub(crate) fn keys<'a>(&mut self, keys: impl IntoIterator<Item = &'a Need>) {
        self.must_be_logged = true;
        self.keys = keys.into_iter().take(MAX_RANGES).map(Range::from).collect();
    }

    /// Adds a line for a call of a batch. Returns the notes of that line.
    pub(crate) fn batch_call(&mut self, name: &str, status: u16) -> &mut Self {
        let notes = Self {
            user: self.user.clone(),
            by: self.by,
            acts_as: self.acts_as.clone(),
            ..Self::default()
        };
        let name = format!("{name:.200}");
        &mut self
            .calls
            .push_mut(BatchCall {
                name,
                notes,
                status,
            })
            .notes
    }

    /// The revision of the store after a change.
    pub(crate) fn revision(&mut self, revision: i64) {
        self.revision = Some(revision);
    }
}

/// Updates the notes of the current task's request. Returns false, and does nothing, if the task has no audited
/// request.
pub(crate) fn note(write: impl FnOnce(&mut Notes)) -> bool {
    NOTES
        .try_with(|notes| write(&mut notes.borrow_mut()))
        .is_ok()
}

/// One line of the log.
#[derive(Serialize)]
struct Line<'a> {
    time_ms: u64,
    #[serde(flatten)]
    notes: &'a Notes,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<SocketAddr>,
    call: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    grpc_status: Option<&'a str>,
}

/// The file of the audit log.
#[derive(Debug)]
pub struct Audit {
    /// `None` only during `drop`.
    lines: Option<SyncSender<String>>,
    writer: Option<JoinHandle<()>>,
    troubles: Arc<Troubles>,
}

#[derive(Debug, Default)]
struct Troubles {
    lost: AtomicU64,
    /// Why the last line was lost. `None` once lines are written again.
    reason: Mutex<Option<String>>,
}

impl Audit {
    /// Appends to the file at `path`. Creates the file if it is missing, also after a log rotation renames it.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        append(&path, "")?;
        let (lines, waiting) = sync_channel(MAX_WAITING);
        let troubles = Arc::<Troubles>::default();
        let noted = Arc::clone(&troubles);
        let writer = std::thread::Builder::new().name("audit".to_owned());
        Ok(Self {
            lines: Some(lines),
            writer: Some(writer.spawn(move || write_all(&path, &waiting, &noted))?),
            troubles,
        })
    }

    /// The number of lines that could not be written.
    pub(crate) fn lost(&self) -> u64 {
        self.troubles.lost.load(Ordering::Relaxed)
    }

    /// Why lines are being lost, if they are.
    pub(crate) fn warning(&self) -> Option<String> {
        let reason = self.troubles.reason.lock();
        let reason = reason.as_ref()?;
        Some(format!("audit: lines cannot be written: {reason}"))
    }

    /// Logs that a watch was denied or lost its right. A watch in a stream has no HTTP response that [`record`] could
    /// log.
    pub(crate) fn refused_watch(&self, user: Option<&str>, needs: &[Need]) {
        let mut notes = Notes::default();
        notes.caller(user, "");
        notes.keys(needs);
        self.write(&Line {
            time_ms: clock::now_ms(),
            notes: &notes,
            from: None,
            call: "watch",
            request_id: None,
            status: Some(StatusCode::FORBIDDEN.as_u16()),
            grpc_status: None,
        });
    }

    fn write(&self, line: &Line<'_>) {
        let Ok(mut text) = serde_json::to_string(line) else {
            return;
        };
        text.push('\n');
        let sent = self.lines.as_ref().map(|lines| lines.try_send(text));
        if !matches!(sent, Some(Ok(()))) {
            self.troubles.note(1, "the disk is too slow");
        }
    }
}

impl Drop for Audit {
    fn drop(&mut self) {
        // Closing the channel makes the thread exit after it has written the remaining lines.
        self.lines = None;
        if let Some(writer) = self.writer.take() {
            let _ = writer.join();
        }
    }
}

impl Troubles {
    fn note(&self, lost: u64, reason: &str) {
        self.lost.fetch_add(lost, Ordering::Relaxed);
        let mut last = self.reason.lock();
        if last.as_deref() != Some(reason) {
            tracing::error!(reason, "lines of the audit log are lost");
            *last = Some(reason.to_owned());
        }
    }
}

/// Appends to a file that only its owner can read. The file is reopened each time, to support log rotation.
#[allow(
    clippy::disallowed_methods,
    reason = "runs at the start, and on the thread of the audit log"
)]
fn append(path: &Path, text: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options.append(true).create(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())
}

fn write_all(path: &Path, waiting: &Receiver<String>, troubles: &Troubles) {
    while let Ok(mut text) = waiting.recv() {
        let mut lines = 1;
        for line in waiting.try_iter() {
            text.push_str(&line);
            lines += 1;
        }
        match append(path, &text) {
            Ok(()) => *troubles.reason.lock() = None,
            Err(error) => troubles.note(lines, &error.to_string()),
        }
    }
}

/// Middleware that logs a request after it is answered, if it is a write, is privileged, or was refused.
pub(crate) async fn record(
    State(audit): State<Arc<Audit>>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    if !path.starts_with("/machines/") || !path.ends_with("/batch") {
        return answer(audit, request, next).await;
    }
    // If the client leaves, the commands that its batch has applied still need their lines.
    #[allow(
        clippy::disallowed_methods,
        reason = "a batch ends within the timeouts of a request"
    )]
    let answered = tokio::spawn(answer(audit, request, next)).await;
    answered.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

async fn answer(audit: Arc<Audit>, request: Request, next: Next) -> Response {
    let extensions = request.extensions();
    if extensions.get::<Relayed>().is_some() {
        // The forwarding node logs the request.
        return next.run(request).await;
    }
    let from = extensions.get::<SocketAddr>().copied();
    let call = describe(&request);
    let answered = async {
        let response = next.run(request).await;
        (response, NOTES.with(RefCell::take))
    };
    let notes = RefCell::new(Notes::default());
    let (response, notes) = NOTES.scope(notes, answered).await;
    let status = response.status();
    let is_refused = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
    let write = |notes: &Notes, call: &str, status: u16| {
        audit.write(&Line {
            time_ms: clock::now_ms(),
            notes,
            from,
            call,
            request_id: text_of(response.headers(), "x-request-id"),
            status: Some(status),
            grpc_status: text_of(response.headers(), "grpc-status"),
        });
    };
    for part in &notes.calls {
        write(&part.notes, &format!("{call} {}", part.name), part.status);
    }
    if notes.calls.is_empty() && (notes.must_be_logged || is_refused) {
        write(&notes, &call, status.as_u16());
    }
    response
}

/// The method, path and query. The query is omitted on key routes, where it can contain a value.
fn describe(request: &Request) -> String {
    let uri = request.uri();
    let query = uri.query().filter(|_| !uri.path().starts_with("/key"));
    let query = query.map_or_else(String::new, |query| format!("?{query}"));
    format!("{} {}{query}", request.method(), uri.path())
}

fn text_of<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn line(user: &str) -> Notes {
        let mut notes = Notes::default();
        notes.login(user);
        notes
    }

    fn write(audit: &Audit, user: &str) {
        audit.write(&Line {
            time_ms: 7,
            notes: &line(user),
            from: None,
            call: "POST /login",
            request_id: None,
            status: Some(200),
            grpc_status: None,
        });
    }

    #[test]
    fn logging_continues_in_a_new_file_after_log_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("audit.log");
        let old = folder.path().join("audit.log.1");
        let audit = Audit::open(path.clone()).unwrap();
        write(&audit, "a\"b\n");
        while fs::read_to_string(&path).unwrap().is_empty() {
            std::thread::yield_now();
        }
        #[allow(
            clippy::disallowed_methods,
            reason = "as a program that rotates logs does"
        )]
        fs::rename(&path, &old).unwrap();
        write(&audit, "c");
        drop(audit);
        let expected =
            r#"{"time_ms":7,"user":"a\"b\n","by":"password","call":"POST /login","status":200}"#;
        assert_eq!(fs::read_to_string(old).unwrap().trim_end(), expected);
        assert!(fs::read_to_string(path).unwrap().contains(r#""user":"c""#));
    }

    #[test]
    fn lost_lines_are_counted_until_the_disk_works_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("logs").join("audit.log");
        assert!(Audit::open(path.clone()).is_err());
        let logs = folder.path().join("logs");
        fs::create_dir(&logs).unwrap();
        let audit = Audit::open(path.clone()).unwrap();
        fs::remove_dir_all(&logs).unwrap();
        write(&audit, "a");
        while audit.warning().is_none() {
            std::thread::yield_now();
        }
        assert_eq!(audit.lost(), 1);
        fs::create_dir(&logs).unwrap();
        write(&audit, "b");
        while audit.warning().is_some() {
            std::thread::yield_now();
        }
        assert_eq!(fs::read_to_string(path).unwrap().lines().count(), 1);
    }
}
