//! The guard: the parent process of a program that runs under a lock. It terminates the program and all its descendants
//! before the lock can expire, even if `rkv` is stopped or killed. It never contacts a node or prints, so it cannot
//! block.

use std::env;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::Context;
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, getppid, set_parent_process_death_signal, setpgid, wait,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::link::{GUARD, Link, Moment, Order, Report, Start};
use super::signals::Signals;
use super::tree::{INTERVAL, Tree};

/// The longest time between two readings of the clock. Timers do not advance while the host is suspended.
const TICK: Duration = Duration::from_millis(100);

/// Runs the guard if this process was started as one. Otherwise returns `None`.
pub(crate) fn main() -> Option<ExitCode> {
    let mut arguments = env::args_os();
    arguments.next().filter(|name| name == GUARD)?;
    let descriptor = arguments.next()?.to_str()?.parse().ok()?;
    let socket = Link::inherited(descriptor).ok()?;
    // Set the process name, or `top` would show `exe`.
    let _ = std::fs::write("/proc/self/comm", GUARD);
    let serve = async {
        let mut link = Link::new(socket)?;
        let report = run(&mut link).await;
        let report = report.unwrap_or_else(|error| Report::Failed(format!("{error:#}")));
        link.send(&report).await
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let served = runtime
        .enable_all()
        .build()
        .and_then(|runtime| runtime.block_on(serve));
    Some(served.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

async fn run(link: &mut Link) -> anyhow::Result<Report> {
    let mut signals = Signals::listen()?;
    let mut children = signal(SignalKind::child())?;
    let tree = Tree::adopt()?;
    let start: Start = link.receive().await.context("rkv has ended")?;
    let mut until = start.until.0;
    if Moment::now().0 + start.notice >= until {
        return Ok(Report::Lapsed);
    }
    let program = spawn(&start)?;
    let (mut is_linked, mut is_asked, mut own_end) = (true, false, None);
    // Why the program is being terminated, and the deadline for its cleanup.
    let mut ending: Option<(Report, Duration)> = None;
    loop {
        let is_anybody_left = collect(program, &mut own_end);
        let now = Moment::now().0;
        if ending.is_none() {
            let cause = match own_end.take() {
                // The deadline has passed, so the program may have done its last work without the lock.
                _ if now >= until => Some(Report::Lapsed),
                Some(report) => Some(report),
                None if is_asked => Some(Report::Ended),
                None => (now + start.notice >= until).then_some(Report::Lapsed),
            };
            if cause.is_some() && is_anybody_left && now < until {
                tree.signal(Signal::TERM);
                // Resume stopped processes, so that they can clean up.
                tree.signal(Signal::CONT);
            }
            ending = cause.map(|cause| (cause, now + start.grace));
        }
        let next = match ending {
            Some((report, _)) if !is_anybody_left => return Ok(report),
            Some((_, end)) => end.min(until),
            None => until.saturating_sub(start.notice),
        };
        if ending.is_some() && now >= next {
            tree.signal(Signal::KILL);
        }
        let pause = next.saturating_sub(Moment::now().0).clamp(INTERVAL, TICK);
        tokio::select! {
            biased;
            order = link.receive(), if is_linked => match order {
                Some(Order::Until(moment)) => until = moment.0,
                Some(Order::End) => is_asked = true,
                None => (is_linked, is_asked) = (false, true),
            },
            _ = signals.next() => is_asked = true,
            _ = children.recv() => {}
            () = sleep(pause) => {}
        }
    }
}

/// Starts the program, and leaves the process group of `rkv`: Ctrl-Z, or a signal to that group, must not reach the guard.
fn spawn(start: &Start) -> anyhow::Result<Pid> {
    let (name, arguments) = start.program.split_first().context("there is no program")?;
    let mut command = Command::new(name);
    command.args(arguments);
    command.env("RKV_FENCING_TOKEN", start.token.to_string());
    // To read from a terminal, the program has to stay in that group.
    if !io::stdin().is_terminal() {
        setpgid(None, None)?;
        command.process_group(0);
    }
    let guard = getpid();
    let die_with_guard = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        match getppid() == Some(guard) {
            true => Ok(()),
            false => Err(io::Error::from(Errno::SRCH)),
        }
    };
    #[allow(unsafe_code, reason = "only the new process can ask for this signal")]
    // SAFETY: between fork and exec, the closure makes two system calls. It neither allocates nor takes a lock.
    unsafe {
        command.pre_exec(die_with_guard);
    }
    let program = Pid::from_child(&command.spawn()?);
    setpgid(None, None)?;
    Ok(program)
}

/// Reaps the children that have exited, and records the program's exit in `end`. Returns whether any child is left.
fn collect(program: Pid, end: &mut Option<Report>) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((child, status))) if child == program => {
                let killed = status.terminating_signal().map(Report::Killed);
                *end = killed.or(status.exit_status().map(Report::Exited));
            }
            Ok(Some(_)) => {}
            Err(Errno::CHILD) => return false,
            Ok(None) | Err(_) => return true,
        }
    }
}
