//! Standard error behind a queue. A pipe that nobody reads, or a file on a frozen volume, then costs lines of the log, and
//! does not stop the node.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::Page;

/// The bytes that may wait. Further lines are dropped.
const MAX_WAITING_BYTES: usize = 4 << 20;

/// A write that takes longer than this counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);

/// How long a dropped line is reported.
const REPORTED_FOR: Duration = Duration::from_secs(30);

static STDERR: OnceLock<Arc<Queue>> = OnceLock::new();

/// Starts the thread that writes the queued lines. It calls `on_loss` with the number of dropped lines once it can write again.
///
/// # Errors
/// If the thread cannot be started.
pub fn start(on_loss: fn(u64)) -> io::Result<()> {
    let queue = Queue::start(io::stderr(), on_loss)?;
    STDERR.get_or_init(|| queue);
    Ok(())
}

/// Waits until all lines so far are written, for at most `deadline`.
pub fn flush(deadline: Duration) {
    if let Some(queue) = STDERR.get() {
        queue.flush(deadline);
    }
}

/// Whether standard error is blocked, or has recently lost a line.
pub fn is_losing_lines() -> bool {
    STDERR.get().is_some_and(|queue| {
        let state = queue.state.lock();
        let is_blocked = |since: Instant| since.elapsed() > BLOCKED_AFTER;
        let is_recent = |at: Instant| at.elapsed() < REPORTED_FOR;
        state.writing_since.is_some_and(is_blocked) || state.dropped_at.is_some_and(is_recent)
    })
}

pub(crate) fn write_metrics(page: &mut Page) {
    let dropped = STDERR.get().map_or(0, |queue| queue.state.lock().dropped);
    let help = "Lines of the log that were dropped, because standard error was blocked or failed.";
    page.counter("rkv_stderr_lines_dropped_total", help, dropped as f64);
}

/// Queues each write as a whole, or drops it. Writes directly before [`start`].
#[derive(Debug, Default)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match STDERR.get() {
            Some(queue) => queue.push(line),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    more: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Vec<u8>,
    writing_since: Option<Instant>,
    dropped: u64,
    dropped_at: Option<Instant>,
}

impl State {
    fn drop_lines(&mut self, text: &[u8]) {
        self.dropped += text.split_inclusive(|byte| *byte == b'\n').count() as u64;
        self.dropped_at = Some(Instant::now());
    }
}

impl Queue {
    fn start(
        out: impl Write + Send + 'static,
        on_loss: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::<Self>::default();
        let (thread, served) = (std::thread::Builder::new(), Arc::clone(&queue));
        thread
            .name("rkv-stderr".to_owned())
            .spawn(move || served.serve(out, on_loss))?;
        Ok(queue)
    }

    fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.waiting.len() < MAX_WAITING_BYTES {
            state.waiting.extend_from_slice(line);
        } else {
            state.drop_lines(line);
        }
        self.more.notify_one();
    }

    fn flush(&self, deadline: Duration) {
        let is_busy =
            |state: &mut State| !state.waiting.is_empty() || state.writing_since.is_some();
        let mut state = self.state.lock();
        self.written.wait_while_for(&mut state, is_busy, deadline);
    }

    fn serve(&self, mut out: impl Write, on_loss: impl Fn(u64)) {
        let mut reported = 0;
        loop {
            let text = {
                let mut state = self.state.lock();
                self.more
                    .wait_while(&mut state, |state| state.waiting.is_empty());
                state.writing_since = Some(Instant::now());
                std::mem::take(&mut state.waiting)
            };
            // Line by line, because other processes may share the pipe, which keeps only short writes together.
            let mut has_failed = false;
            for line in text.split_inclusive(|byte| *byte == b'\n') {
                has_failed = out.write_all(line).is_err();
                let mut state = self.state.lock();
                state.writing_since = Some(Instant::now());
                if has_failed {
                    state.drop_lines(line);
                }
            }
            let dropped = self.state.lock().dropped;
            if dropped > reported && !has_failed {
                on_loss(dropped - std::mem::replace(&mut reported, dropped));
            }
            self.state.lock().writing_since = None;
            self.written.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_full_stderr_pipe_drops_whole_lines_and_reports_their_number() {
        let ((reader, writer), (report, reports)) = (io::pipe().unwrap(), channel());
        let queue = Queue::start(writer, move |lost| report.send(lost).unwrap()).unwrap();
        let count = 3 * MAX_WAITING_BYTES as u64 / 1_000;
        for number in 0..count {
            queue.push(format!("{number:0999}\n").as_bytes());
        }
        let dropped = queue.state.lock().dropped;
        assert!(dropped > 0);
        let lines = BufReader::new(reader)
            .lines()
            .take((count - dropped) as usize);
        let lines: Vec<String> = lines.map(Result::unwrap).collect();
        assert!(lines.is_sorted() && lines.iter().all(|line| line.len() == 999));
        queue.flush(Duration::from_secs(60));
        assert_eq!(reports.try_iter().sum::<u64>(), dropped);
    }
}
