//! `--lines` of `rkv machine call` and `rkv machine query`: one call for each line of a file.

use std::fs::File;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::{Context, anyhow, bail};
use bytes::Bytes;
use futures::FutureExt;
use rkv_api::batch::MAX_CALLS;
use rkv_api::text::encode;
use rkv_client::batch::Request;
use rkv_client::{Client, Error};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::data::lines::Lines;
use super::tables::print_json;
use crate::common::daemon::stop_signal;
use crate::common::output::{is_unread, say};
use crate::common::progress::Step;

/// The most input in memory, apart from two long lines.
const BUFFER_BYTES: usize = 4 << 20;

/// The number of lines in the first batch. It doubles while batches are quicker than [`BATCH_TIME`], and otherwise
/// halves, so that slow calls stay within the timeout.
const FIRST_BATCH: usize = 8;
const BATCH_TIME: Duration = Duration::from_millis(500);

/// The call that is made for each line.
#[derive(Clone, Copy)]
pub(super) struct Callee<'a> {
    /// `None` for messages in the module's own encoding.
    pub(super) function: Option<&'a str>,
    pub(super) is_query: bool,
}

impl Callee<'_> {
    fn request(self, line: &Line) -> Request {
        let body = line.text.clone();
        match self.function {
            Some(name) if self.is_query => Request::ask(name, body),
            Some(name) => Request::command(name, body),
            None if self.is_query => Request::query(body),
            None => Request::apply(body),
        }
    }

    /// The fields that follow `outcome` in the output.
    fn fields(self, result: &Result<Bytes, Error>) -> String {
        match result {
            Ok(json) if self.function.is_some() => {
                format!(r#""result":{}"#, String::from_utf8_lossy(json))
            }
            Ok(message) => match encode(message.to_vec()) {
                (Some(text), _) => format!(r#""text":{}"#, json!(text)),
                (None, base64) => format!(r#""base64":{}"#, json!(base64)),
            },
            Err(error) => {
                let (text, code) = (json!(error.to_string()), json!(error.code()));
                let data = error.data().map(|data| format!(r#","data":{data}"#));
                format!(
                    r#""error":{text},"code":{code}{}"#,
                    data.unwrap_or_default()
                )
            }
        }
    }
}

struct Line {
    number: u64,
    text: Bytes,
    _memory: OwnedSemaphorePermit,
}

/// Reads on a thread, so that a batch can leave while a pipe has no further line. An error is the last item.
fn read(path: &Path) -> mpsc::Receiver<anyhow::Result<Line>> {
    let (sender, receiver) = mpsc::channel(MAX_CALLS);
    let (path, runtime) = (path.to_owned(), Handle::current());
    thread::spawn(move || {
        if let Err(error) = send_lines(&path, &sender, &runtime) {
            let error = error.context(format!("cannot read {}", path.display()));
            // The calls may have stopped already.
            let _ = sender.blocking_send(Err(error));
        }
    });
    receiver
}

fn send_lines(
    path: &Path,
    sender: &mpsc::Sender<anyhow::Result<Line>>,
    runtime: &Handle,
) -> anyhow::Result<()> {
    let mut lines = if path == Path::new("-") {
        Lines::new(io::stdin())?
    } else {
        Lines::new(File::open(path)?)?
    };
    let (memory, mut last) = (Arc::new(Semaphore::new(BUFFER_BYTES)), 0);
    while let Some(mut text) = lines.next()? {
        lines.expect_text_since(last)?;
        if text.trim().is_empty() {
            continue;
        }
        last = lines.number;
        text.truncate(text.trim_end_matches(['\r', '\n']).len());
        let bytes = text.len().min(BUFFER_BYTES) as u32;
        let line = Line {
            number: last,
            text: text.into(),
            _memory: runtime.block_on(Arc::clone(&memory).acquire_many_owned(bytes))?,
        };
        if sender.blocking_send(Ok(line)).is_err() {
            return Ok(());
        }
    }
    if last == 0 {
        bail!("the input is empty. Check the program that produced the input");
    }
    Ok(())
}

/// The outcomes so far.
#[derive(Default)]
struct Tally {
    done: u64,
    refused: u64,
    unavailable: u64,
    unknown: u64,
    /// The last line that has an outcome.
    last: u64,
    /// The first unknown outcome, which decides the exit code.
    doubt: Option<Error>,
}

impl Tally {
    /// Returns the name of the outcome.
    fn count(&mut self, callee: Callee<'_>, result: &Result<Bytes, Error>) -> &'static str {
        let (count, name) = match result.as_ref().err().filter(|error| !error.is_applied()) {
            None if callee.is_query => (&mut self.done, "answered"),
            None => (&mut self.done, "applied"),
            Some(Error::Refused { .. }) => (&mut self.refused, "refused"),
            Some(error @ Error::Unknown { .. }) => {
                self.doubt.get_or_insert_with(|| error.clone());
                (&mut self.unknown, "unknown")
            }
            Some(_) => (&mut self.unavailable, "unavailable"),
        };
        *count += 1;
        name
    }

    fn summary(&self) -> String {
        format!(
            "{} succeeded, {} refused, {} unavailable, {} unknown",
            self.done, self.refused, self.unavailable, self.unknown
        )
    }
}

/// The last line that has an outcome, for the terminal.
#[derive(Clone, Default)]
struct Progress(Arc<AtomicU64>);

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "calling, at line {}", self.0.load(Ordering::Relaxed))
    }
}

pub(super) async fn run(client: &Client, callee: Callee<'_>, path: &Path) -> anyhow::Result<()> {
    let mut tally = Tally::default();
    let Err(error) = call_all(client, callee, path, &mut tally).await else {
        if tally.refused > 0 {
            bail!(
                "{}: the output has the reasons why calls were refused",
                tally.summary()
            );
        }
        return Ok(());
    };
    let summary = match tally.last {
        0 => "no line was sent".to_owned(),
        last => format!("{}, and no line after {last} was sent", tally.summary()),
    };
    if let Some(doubt) = tally.doubt {
        let advice = "Check the unknown lines before you send them again";
        return Err(anyhow!(doubt).context(format!("{summary}. {advice}")));
    }
    if is_unread(&error) {
        say(&summary);
    }
    Err(error).context(summary)
}

/// Fails if it stops before the end of the input.
async fn call_all(
    client: &Client,
    callee: Callee<'_>,
    path: &Path,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let (mut input, mut size, progress) = (read(path), FIRST_BATCH, Progress::default());
    let _step = Step::begin(progress.clone());
    let mut signal = pin!(stop_signal().fuse());
    loop {
        let mut items = Vec::new();
        tokio::select! {
            biased;
            _ = &mut signal => bail!("interrupted"),
            count = input.recv_many(&mut items, size) => if count == 0 { return Ok(()) },
        }
        let mut stop = items.pop_if(|item| item.is_err()).and_then(Result::err);
        let lines: Vec<Line> = items.into_iter().flatten().collect();
        let requests = lines.iter().map(|line| callee.request(line)).collect();
        let began = Instant::now();
        let second_signal = async {
            let _ = signal.as_mut().await;
            stop = Some(anyhow!("interrupted"));
            say(
                "waiting for the calls in progress. Interrupt again to leave their outcome unknown",
            );
            let _ = stop_signal().await;
        };
        let results = tokio::select! {
            results = client.batch(requests) => results,
            () = second_signal => vec![Err(interrupted()); lines.len()],
        };
        size = if began.elapsed() < BATCH_TIME {
            size.max(2 * lines.len()).min(MAX_CALLS)
        } else {
            size.div_ceil(2)
        };
        report(callee, &lines, &results, tally)?;
        progress.0.store(tally.last, Ordering::Relaxed);
        // Later lines could overtake one of these.
        if tally.unavailable + tally.unknown > 0 {
            bail!(
                "once the cluster is available, send the lines reported as unavailable again, followed by the lines that were not sent"
            );
        }
        if let Some(error) = stop {
            return Err(error);
        }
    }
}

fn interrupted() -> Error {
    Error::Unknown {
        node: "the cluster".to_owned(),
        reason: "rkv was interrupted".to_owned(),
    }
}

/// Counts all results, even if the output fails.
fn report(
    callee: Callee<'_>,
    lines: &[Line],
    results: &[Result<Bytes, Error>],
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let mut printed = Ok(());
    for (Line { number, .. }, result) in lines.iter().zip(results) {
        let (outcome, fields) = (tally.count(callee, result), callee.fields(result));
        tally.last = *number;
        let json = format!(r#"{{"line":{number},"outcome":"{outcome}",{fields}}}"#);
        printed = printed.and_then(|()| print_json(&json));
    }
    printed
}
