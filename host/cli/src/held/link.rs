//! What `rkv` and its guard tell each other: lines of JSON on a socket, whose end means that the other one is gone.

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

/// The time since the machine was started. Unlike an `Instant`, it is the same for all processes, and goes on while the
/// machine is suspended.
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
        // In this order, a delay between the two readings makes the result earlier.
        let now = Self::now();
        Self(now.0 + instant.saturating_duration_since(Instant::now()))
    }
}

/// The first message to the guard.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) program: Vec<String>,
    pub(super) token: i64,
    /// When the program has to be gone.
    pub(super) until: Moment,
    /// How long before that it is asked to end.
    pub(super) notice: Duration,
    /// How long it may take for that at most.
    pub(super) grace: Duration,
}

/// Further messages to the guard.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Replaces [`Start::until`].
    Until(Moment),
    /// End the program.
    End,
}

/// The one message of the guard, when the program and all that it has started are gone.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// It has exited with this code.
    Exited(i32),
    /// It has died of this signal, which the guard has not sent.
    Killed(i32),
    /// The guard was asked to end it.
    Ended,
    /// Its time was up.
    Lapsed,
    /// Why it could not be started.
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
        // This very program, even if an upgrade has replaced its file.
        let mut guard = Command::new("/proc/self/exe");
        guard.arg0(GUARD).arg(theirs.as_raw_fd().to_string());
        // `Tree::kill` collects it.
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

    /// Sends an order unless that would block. `rkv` ends the program itself if a guard does not listen.
    pub(super) fn offer(&self, order: &Order) {
        let _ = self.writer.try_write(&line(order));
    }

    /// The next message. `None` if the other one is gone. Nothing is lost if the caller stops waiting.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.lines.next_line().await.ok()??).ok()
    }
}

fn line(message: &impl Serialize) -> Vec<u8> {
    // Strings and numbers: this cannot fail.
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}
