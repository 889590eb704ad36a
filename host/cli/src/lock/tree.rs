//! All descendants of this process. A process group is not enough: a process can leave its group, and on a terminal the
//! program shares a group with its caller.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use procfs::process::all_processes;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, waitpid,
};

/// How often to check whether killed processes are gone.
pub(super) const INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Tree {
    /// Children that existed earlier, and are excluded. A shell starts the `logger` of `2> >(logger)` as a child of
    /// this process.
    others: Vec<Pid>,
}

impl Tree {
    /// Makes this process a subreaper, so that orphaned descendants become its children.
    pub(super) fn adopt() -> anyhow::Result<Self> {
        let own = getpid();
        // The `/proc` of another PID namespace would show other process ids.
        let is_ours = |link| link == Path::new(&own.to_string());
        ensure!(
            fs::read_link("/proc/self").is_ok_and(is_ours),
            "/proc is not mounted, so the processes of a program cannot be found"
        );
        set_child_subreaper(Some(own)).context("cannot adopt the processes of a program")?;
        let others = children().remove(&own).unwrap_or_default();
        Ok(Self { others })
    }

    /// Sends a signal to all descendants, and returns their ids. Parents get the signal first, or a shell would go on
    /// to its next command.
    pub(super) fn signal(&self, signal: Signal) -> Vec<Pid> {
        let mut children = children();
        let mut all = children.remove(&getpid()).unwrap_or_default();
        all.retain(|child| !self.others.contains(child));
        let mut next = 0;
        while let Some(&process) = all.get(next) {
            // Fails if the process has just exited, or belongs to another user. In the second case the next call finds
            // it again.
            let _ = kill_process(process, signal);
            all.extend(children.remove(&process).unwrap_or_default());
            next += 1;
        }
        all
    }

    /// Kills all descendants, and reaps those that have exited. Returns one that was found. Repeat until the result is
    /// `None`, because they may have started new processes meanwhile.
    pub(super) fn kill(&self) -> Option<Pid> {
        let all = self.signal(Signal::KILL);
        for &process in &all {
            // Fails for the child of another process.
            let _ = waitpid(Some(process), WaitOptions::NOHANG);
        }
        all.last().copied()
    }
}

/// The children of each process.
fn children() -> HashMap<Pid, Vec<Pid>> {
    let mut children = HashMap::<Pid, Vec<Pid>>::new();
    for process in all_processes().into_iter().flatten().flatten() {
        if let Ok(stat) = process.stat()
            && let Some(child) = Pid::from_raw(stat.pid)
            && let Some(parent) = Pid::from_raw(stat.ppid)
        {
            children.entry(parent).or_default().push(child);
        }
    }
    children
}
