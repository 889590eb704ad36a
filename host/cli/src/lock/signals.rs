//! The signals on which `rkv` stops the program and releases the lock. Any other fatal signal kills `rkv`, and then the
//! guard terminates the program.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use procfs::process::Process;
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
        let heeded = UNLESS_IGNORED
            .into_iter()
            .filter(|signal| !is_ignored(*signal));
        let mut streams = Vec::new();
        for signal in heeded.chain(ALWAYS) {
            streams.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        }
        Ok(Self(streams))
    }

    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, stream) in &mut self.0 {
                if stream.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Whether this process ignores a signal.
pub(crate) fn is_ignored(signal: Signal) -> bool {
    let stat = Process::myself().and_then(|process| process.stat());
    stat.is_ok_and(|stat| stat.sigignore & (1 << (signal.as_raw() - 1)) != 0)
}
