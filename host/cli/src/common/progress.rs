//! Shows on standard error that a long step is still running.

use std::env;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const REDRAW_INTERVAL: Duration = Duration::from_secs(1);

/// Without a terminal, only a step that takes this long gets a line.
const PLAIN_DELAY: Duration = Duration::from_secs(30);

const ERASE_LINE: &str = "\x1b[K";

/// Shows a step until it is dropped. Uses a thread, because some steps block the runtime.
pub(crate) struct Step(Option<(Sender<()>, JoinHandle<()>)>);

impl Step {
    pub(crate) fn begin(name: impl Display + Send + 'static) -> Self {
        let is_terminal = io::stderr().is_terminal()
            && env::var_os("TERM").is_none_or(|terminal| terminal != "dumb");
        let (running, ended) = mpsc::channel::<()>();
        let began = Instant::now();
        let wait = move |time| {
            (ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout)).then(|| began.elapsed())
        };
        let thread = thread::Builder::new().spawn(move || {
            // The step must not fail because its progress cannot be shown.
            let _ = show(name, is_terminal, wait, &mut io::stderr());
        });
        Self(thread.ok().map(|thread| (running, thread)))
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.0.take() {
            drop(running);
            // The line must be erased before the caller prints its result.
            let _ = thread.join();
        }
    }
}

/// Shows a step while `work` runs.
pub(crate) async fn during<T>(name: &'static str, work: impl Future<Output = T>) -> T {
    let _step = Step::begin(name);
    work.await
}

/// `wait` sleeps and returns the age of the step, or returns `None` as soon as the step has ended.
fn show(
    name: impl Display,
    is_terminal: bool,
    mut wait: impl FnMut(Duration) -> Option<Duration>,
    out: &mut impl Write,
) -> io::Result<()> {
    if !is_terminal {
        return match wait(PLAIN_DELAY) {
            Some(_) => writeln!(out, "still {name}"),
            None => Ok(()),
        };
    }
    let mut erase = "";
    while let Some(age) = wait(REDRAW_INTERVAL) {
        // The cursor returns to the start of the line, so that other output replaces the line.
        out.write_all(format!("{ERASE_LINE}{name}: {} s\r", age.as_secs()).as_bytes())?;
        erase = ERASE_LINE;
    }
    out.write_all(erase.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(is_terminal: bool, millis: u64) -> String {
        let (mut age, mut out) = (Duration::ZERO, Vec::new());
        let wait = |time: Duration| {
            age += time;
            (age < Duration::from_millis(millis)).then_some(age)
        };
        show("checking", is_terminal, wait, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_terminal_shows_the_elapsed_time_of_a_long_step_and_then_clears_the_line() {
        assert_eq!(shown(true, 900), "");
        assert_eq!(
            shown(true, 2_500),
            "\x1b[Kchecking: 1 s\r\x1b[Kchecking: 2 s\r\x1b[K"
        );
    }

    #[test]
    fn without_a_terminal_only_a_very_long_step_prints_one_plain_line() {
        assert_eq!(shown(false, 29_000), "");
        assert_eq!(shown(false, 600_000), "still checking\n");
    }
}
