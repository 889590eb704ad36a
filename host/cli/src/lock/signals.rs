//! The signals on which `rkv` stops the program and releases the lock. Any other fatal signal kills `rkv`, and then the
//! guard terminates the program.

use std::future::poll_fn;
use std::task::Poll;
use std::{fs, io};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

const ALWAYS: [Signal; 2] = [Signal::INT, Signal::TERM];

/// These signals are handled only if they are not ignored already, as SIGHUP is under `nohup`.
const UNLESS_IGNORED: [Signal; 5] = [
    Signal::HUP,
    Signal::QUIT,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
];

pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(super) fn listen() -> io::Result<Self> {
        let status = fs::read_to_string("/proc/self/status")?;
        let is_heeded = |signal: &Signal| !is_ignored(&status, *signal);
        let signals = UNLESS_IGNORED.into_iter().filter(is_heeded).chain(ALWAYS);
        let listen = |it: Signal| Ok((it, unix::signal(SignalKind::from_raw(it.as_raw()))?));
        signals.map(listen).collect::<io::Result<_>>().map(Self)
    }

    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut all = self.0.iter_mut();
            let came =
                all.find_map(|(it, stream)| stream.poll_recv(context).is_ready().then_some(*it));
            came.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Whether a process ignores a signal. `status` is the content of its `/proc/PID/status`.
pub(crate) fn is_ignored(status: &str, signal: Signal) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal.as_raw() - 1)) != 0)
}
