//! A child process of a test.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Resource, Rlimit, Signal, WaitId, WaitIdOptions, getrlimit, kill_process, setrlimit,
    waitid,
};

use crate::wait;

/// Prefix of the line with which the daemon reports why it did not start.
const ERROR_PREFIX: &str = "rkvd: error: ";

/// A process whose output goes to a file. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
    /// Position in the file at which the output of this process begins.
    log_start: usize,
}

/// How a process ended.
#[derive(Debug)]
pub struct Exit {
    /// The exit code or signal.
    pub status: ExitStatus,
    /// The complete output.
    pub log: String,
}

impl Process {
    /// Starts `command` and appends stdout and stderr to the file `log`.
    ///
    /// # Errors
    ///
    /// If the file cannot be opened or the program not be started.
    pub fn spawn(command: Command, log: &Path) -> io::Result<Self> {
        Self::start(command, Stdio::null(), log)
    }

    /// As [`Self::spawn`], with a pipe to its standard input.
    ///
    /// # Errors
    ///
    /// As [`Self::spawn`].
    pub fn spawn_with_input(command: Command, log: &Path) -> io::Result<(Self, ChildStdin)> {
        let mut process = Self::start(command, Stdio::piped(), log)?;
        let input = process
            .child
            .stdin
            .take()
            .ok_or(io::ErrorKind::BrokenPipe)?;
        Ok((process, input))
    }

    fn start(mut command: Command, input: Stdio, log: &Path) -> io::Result<Self> {
        let output = OpenOptions::new().create(true).append(true).open(log)?;
        let log_start = usize::try_from(output.metadata()?.len()).unwrap_or(usize::MAX);
        let child = command
            .stdin(input)
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        Ok(Self {
            child,
            log: log.to_owned(),
            log_start,
        })
    }

    /// Sends SIGKILL without waiting, so that several processes can be killed at the same time.
    pub fn start_kill(&mut self) {
        // Fails only if the process has already ended.
        let _ = self.child.kill();
    }

    /// Sends SIGKILL and waits for the end, after which ports and locks are free.
    pub fn kill9(&mut self) {
        self.start_kill();
        // Fails only if the process has already ended.
        let _ = self.child.wait();
    }

    /// Sends SIGTERM without waiting.
    ///
    /// # Panics
    ///
    /// If the process has already ended.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGSTOP and waits until the process has stopped. The signal reaches one thread after
    /// the other, and until then the rest may still answer.
    ///
    /// # Panics
    ///
    /// If the process has already ended.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        // Return also if the process has exited, and leave its exit status for `is_running`.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let pid = Pid::from_child(&self.child);
        retry_on_intr(|| waitid(WaitId::Pid(pid), options)).expect("a child of this process");
    }

    /// Sends SIGCONT.
    ///
    /// # Panics
    ///
    /// If the process has already ended.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends a signal without waiting.
    ///
    /// # Panics
    ///
    /// If the process has already ended.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal)
            .unwrap_or_else(|error| panic!("{signal:?} to process {}: {error}", self.child.id()));
    }

    /// The value of a line in `/proc/PID/status`, such as `VmRSS`, in the unit of that line.
    ///
    /// # Panics
    ///
    /// If there is no such line, or the process has ended.
    pub fn status_field(&self, name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()));
        let status = status.unwrap_or_else(|error| panic!("process {}: {error}", self.child.id()));
        let mut lines = status.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let number = value.and_then(|value| value.split_whitespace().next()?.parse().ok());
        number.unwrap_or_else(|| panic!("no {name} in\n{status}"))
    }

    /// The number of open files and sockets.
    ///
    /// # Panics
    ///
    /// If the process has ended.
    pub fn open_files(&self) -> usize {
        let folder = format!("/proc/{}/fd", self.child.id());
        let files = fs::read_dir(&folder).unwrap_or_else(|error| panic!("{folder}: {error}"));
        files.count()
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Whether the process runs.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Waits until the process exits.
    ///
    /// # Panics
    ///
    /// If it still runs after `within`.
    pub async fn exit(&mut self, within: Duration) -> Exit {
        let id = self.child.id();
        let status = wait::until(
            &format!("process {id} has ended"),
            within,
            async || match self.child.try_wait() {
                Ok(Some(status)) => Ok(status),
                Ok(None) => Err("it runs".to_owned()),
                Err(error) => Err(error.to_string()),
            },
        )
        .await;
        Exit {
            status,
            log: self.log(),
        }
    }

    /// Sends SIGTERM and waits until the process exits, at most for [`wait::TIMEOUT`].
    pub async fn stop(&mut self) -> Exit {
        self.terminate();
        self.exit(wait::TIMEOUT).await
    }

    /// Waits until the output contains `text`, and panics if that takes longer than `within`.
    pub async fn wait_for_log(&self, text: &str, within: Duration) {
        wait::until(&format!("the log has {text:?}"), within, async || {
            let log = self.log();
            wait::check(log.contains(text), || log)
        })
        .await;
    }

    /// The output so far.
    pub fn log(&self) -> String {
        let all = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(all.get(self.log_start..).unwrap_or_default()).into_owned()
    }
}

/// Raises the limit of open files of the test process to the maximum, and returns it.
pub fn raise_open_files() -> usize {
    let limits = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limits.maximum,
        maximum: limits.maximum,
    };
    let limit = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limits.maximum,
        Err(_) => limits.current,
    };
    limit.map_or(usize::MAX, |limit| {
        usize::try_from(limit).unwrap_or(usize::MAX)
    })
}

/// Checks the exit code of a process, and that its output contains each of `words`.
///
/// # Panics
///
/// If one of these does not hold.
#[track_caller]
pub fn assert_exit(exit: &Exit, code: i32, words: &[&str]) {
    assert_eq!(exit.status.code(), Some(code), "{}", exit.log);
    for word in words {
        assert!(exit.log.contains(word), "no '{word}' in:\n{}", exit.log);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill9();
    }
}

impl Exit {
    /// The reason why a daemon did not start. Checks that it is exactly one line, without a panic,
    /// and that the exit code is not 0.
    ///
    /// # Panics
    ///
    /// If one of these does not hold.
    pub fn refusal(&self) -> &str {
        let code = self.status.code();
        assert!(
            code.is_some_and(|code| code != 0),
            "{}\n{}",
            self.status,
            self.log
        );
        assert!(
            !self.log.contains("panicked at"),
            "it panicked:\n{}",
            self.log
        );
        let mut lines = self
            .log
            .lines()
            .filter_map(|line| line.strip_prefix(ERROR_PREFIX));
        match (lines.next(), lines.next()) {
            (Some(line), None) if !line.trim().is_empty() => line,
            _ => panic!("not exactly one line '{ERROR_PREFIX}...':\n{}", self.log),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, log: &Path) -> Process {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Process::spawn(command, log).expect("a shell")
    }

    fn log_file() -> tempfile::TempPath {
        tempfile::NamedTempFile::new()
            .expect("a file")
            .into_temp_path()
    }

    #[tokio::test]
    async fn a_process_that_ends_reports_its_status_and_only_its_own_output() {
        let log = log_file();
        shell("echo first", &log).exit(wait::TIMEOUT).await;
        let exit = shell("echo out; echo err >&2; exit 3", &log)
            .exit(wait::TIMEOUT)
            .await;
        assert_eq!(exit.status.code(), Some(3));
        assert_eq!(exit.log, "out\nerr\n");
    }

    #[tokio::test]
    async fn a_terminated_process_can_run_its_signal_handler() {
        let log = log_file();
        let mut process = shell(
            "trap 'echo bye; exit 0' TERM; echo ready; while :; do sleep 0.01; done",
            &log,
        );
        process.wait_for_log("ready", wait::TIMEOUT).await;
        let exit = process.stop().await;
        assert_eq!(
            (exit.status.code(), exit.log.as_str()),
            (Some(0), "ready\nbye\n")
        );
    }

    #[tokio::test]
    async fn a_killed_process_is_gone_when_the_call_returns() {
        let log = log_file();
        let mut process = shell("trap '' TERM; exec sleep 600", &log);
        assert!(process.is_running());
        process.kill9();
        assert!(!process.is_running());
    }

    #[tokio::test]
    #[should_panic(expected = "has ended; last seen: it runs")]
    async fn a_process_that_does_not_end_fails_the_wait() {
        let log = log_file();
        shell("exec sleep 600", &log)
            .exit(Duration::from_millis(50))
            .await;
    }

    #[tokio::test]
    async fn the_refusal_helper_returns_the_error_message_of_a_process_that_failed_to_start() {
        let log = log_file();
        let exit = shell("echo noise; echo 'rkvd: error: no disk' >&2; exit 1", &log)
            .exit(wait::TIMEOUT)
            .await;
        assert_eq!(exit.refusal(), "no disk");
    }

    #[tokio::test]
    #[should_panic(expected = "not exactly one line")]
    async fn the_refusal_helper_panics_if_the_failed_process_printed_no_error_message() {
        let log = log_file();
        shell("echo oops; exit 1", &log)
            .exit(wait::TIMEOUT)
            .await
            .refusal();
    }
}
