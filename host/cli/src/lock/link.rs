//! The protocol between `rkv` and its guard: lines of JSON on a socket. End of file means that the other process is
//! gone.

use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::io::{FdFlags, fcntl_setfd};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// The name under which `rkv` starts itself as a guard. `pkill rkv` does not match it.
pub(super) const GUARD: &str = "lock-guard";

/// The time since boot. Unlike an `Instant`, it can be sent to another process, and it advances while the host is
/// suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Moment(pub(super) Duration);

impl Moment {
    pub(super) fn now() -> Self {
        let mut time = libc::timespec::default();
        #[allow(unsafe_code, reason = "the standard library has no such clock")]
        // SAFETY: the call writes one `timespec`, and `time` is one.
        let result = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
        assert_eq!(result, 0, "Linux has this clock");
        Self(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }

    pub(super) fn of(instant: Instant) -> Self {
        // Read this clock first, so that a delay between the two readings makes the result earlier, which is safe.
        let now = Self::now();
        Self(now.0 + instant.saturating_duration_since(Instant::now()))
    }
}

/// The first message to the guard.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) program: Vec<String>,
    pub(super) token: i64,
    /// The deadline by which the program must be gone.
    pub(super) until: Moment,
    /// How long before the deadline the program gets SIGTERM.
    pub(super) notice: Duration,
    /// The longest time between SIGTERM and SIGKILL.
    pub(super) grace: Duration,
}

/// Further messages to the guard.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Replaces [`Start::until`].
    Until(Moment),
    /// Terminate the program.
    End,
}

/// The guard's only message, sent when the program and all its descendants are gone.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// The program exited with this code.
    Exited(i32),
    /// The program was killed by this signal, which the guard did not send.
    Killed(i32),
    /// The guard terminated the program on [`Order::End`].
    Ended,
    /// The lock's deadline passed.
    Lapsed,
    /// The program could not be started, for this reason.
    Failed(String),
}

/// One end of the socket.
pub(super) struct Link {
    lines: Lines<BufReader<OwnedReadHalf>>,
    writer: OwnedWriteHalf,
}

impl Link {
    pub(super) fn new(socket: net::UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let (reader, writer) = UnixStream::from_std(socket)?.into_split();
        let lines = BufReader::new(reader).lines();
        Ok(Self { lines, writer })
    }

    /// Starts a guard, which starts the program.
    pub(super) async fn to_new_guard(start: &Start) -> io::Result<Self> {
        let (ours, theirs) = net::UnixStream::pair()?;
        fcntl_setfd(&theirs, FdFlags::empty())?;
        // Runs the same binary, even if an upgrade has replaced its file.
        let mut guard = Command::new("/proc/self/exe");
        guard.arg0(GUARD).arg(theirs.as_raw_fd().to_string());
        // `Tree::kill` reaps the guard.
        guard.spawn()?;
        drop(theirs);
        let mut link = Self::new(ours)?;
        link.send(start).await?;
        Ok(link)
    }

    /// The socket that the guard has inherited. Call it before anything else is opened.
    pub(super) fn inherited(descriptor: RawFd) -> io::Result<net::UnixStream> {
        let target = fs::read_link(format!("/proc/self/fd/{descriptor}"))?;
        if descriptor <= 2 || !target.to_string_lossy().starts_with("socket:") {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        #[allow(unsafe_code, reason = "an inherited descriptor is only a number")]
        // SAFETY: it is open, as `/proc` has shown. Nothing else owns it: it is none of the standard streams, and this
        // process has not opened a socket yet.
        let socket = unsafe { net::UnixStream::from_raw_fd(descriptor) };
        fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
        Ok(socket)
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.writer.write_all(&line(message)).await
    }

    /// Sends an order unless that would block. If the guard does not react, `rkv` terminates the program itself.
    pub(super) fn offer(&self, order: &Order) {
        let _ = self.writer.try_write(&line(order));
    }

    /// Receives the next message, or `None` if the other process is gone. Cancel-safe.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.lines.next_line().await.ok()??).ok()
    }
}

fn line(message: &impl Serialize) -> Vec<u8> {
    // Serializing strings and numbers cannot fail.
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}
