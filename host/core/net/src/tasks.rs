//! Groups of background tasks.

use std::future::Future;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A group of tasks that end together. Clones share the group.
#[derive(Debug, Clone, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Tasks {
    /// Runs `task` until it ends or the group is stopped, whichever is first.
    pub fn spawn<F>(&self, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        // Otherwise the task would contain the future twice, and tokio would copy it several times.
        let (stop, task) = (self.stop.clone(), Box::pin(task));
        self.tracker.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => tracing::trace!(name, "stopped"),
                () = task => tracing::trace!(name, "ended"),
            }
        });
    }

    /// Runs `work` in the group and waits for its result. The work continues if the caller stops waiting.
    /// `None`: the group was stopped first.
    pub async fn run<F>(&self, name: &'static str, work: F) -> Option<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send,
    {
        let (result, finished) = oneshot::channel();
        self.spawn(name, async move {
            // The caller may have stopped waiting.
            let _ = result.send(work.await);
        });
        finished.await.ok()
    }

    /// Stops the group and waits for its tasks, for at most `deadline`. Returns how many were still running.
    pub async fn stop(&self, deadline: Duration) -> usize {
        self.stop.cancel();
        self.tracker.close();
        match tokio::time::timeout(deadline, self.tracker.wait()).await {
            Ok(()) => 0,
            Err(_) => self.tracker.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_continues_when_the_caller_stops_waiting() {
        let (tasks, (done, finished)) = (Tasks::default(), oneshot::channel());
        let work = async move { done.send(7) };
        drop(tokio::time::timeout(Duration::ZERO, tasks.run("work", work)).await);
        assert_eq!(finished.await, Ok(7));
    }

    #[tokio::test]
    async fn stop_ends_tasks_that_would_run_forever() {
        let tasks = Tasks::default();
        tasks.spawn("forever", std::future::pending());
        assert_eq!(tasks.stop(Duration::from_secs(10)).await, 0);
    }
}
