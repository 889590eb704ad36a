//! Why work ends before its last call. A call in progress is never interrupted, but its fuel bounds it.

use std::cell::OnceCell;
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use rkv_machine::{MachineError, NoEarlier};
use rkv_state::StateError;
use rkv_types::{LogIndex, TrapKind};

/// The time limit for the replay with one module.
const LONGEST: Duration = Duration::from_secs(3);

/// The maximum number of traps in one replay. Each trap causes a rebuild of the state.
pub(crate) const MAX_TRAPS: usize = 10;

thread_local! {
    /// Alive while a future waits for the work of this thread.
    static WAITER: OnceCell<Weak<()>> = const { OnceCell::new() };
}

/// Runs `work` on a new thread with a guest stack. Once the future is dropped, [`is_abandoned`] is true on that thread.
pub(crate) async fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, MachineError> + Send + 'static,
) -> Result<T, MachineError> {
    let waiter = Arc::new(());
    let weak = Arc::downgrade(&waiter);
    let done = tokio::task::spawn_blocking(|| {
        rkv_wasm::with_guest_stack(|| {
            WAITER.with(|cell| drop(cell.set(weak)));
            work()
        })
    });
    let done = done
        .await
        .unwrap_or_else(|panic| Err(io::Error::other(panic)));
    done.map_err(|error| MachineError::Fault(error.to_string()))?
}

/// Whether nobody will read the result of this thread's work, which may therefore be anything.
pub(crate) fn is_abandoned() -> bool {
    WAITER.with(|cell| cell.get().is_some_and(|waiter| waiter.strong_count() == 0))
}

/// Fails if the work [`is_abandoned`].
pub(crate) fn expect_waiter() -> Result<(), StateError> {
    if is_abandoned() {
        return Err(StateError::Disk(io::ErrorKind::Interrupted.into()));
    }
    Ok(())
}

/// Why a replay ended, or did not begin.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Stop {
    #[error("this step of the trial took longer than {} s", .0.as_secs())]
    TooLong(Duration),
    #[error("the module trapped on more than {MAX_TRAPS} commands")]
    TooManyTraps,
    #[error(
        "the module has been active since log index {0}, and this node has no state from then to start the replay from"
    )]
    NoState(LogIndex),
    #[error("the module failed when it was asked for its state: {0}")]
    Unreadable(TrapKind),
    #[error("the module does not accept the earlier state: {0}")]
    Refused(String),
    #[error(transparent)]
    Node(#[from] MachineError),
    #[error(transparent)]
    Tables(#[from] rkv_schema::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<StateError> for Stop {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Unreadable(refusal) => Self::Refused(refusal.failure().message),
            StateError::Unwritable(kind) => Self::Unreadable(kind),
            error => Self::Node(error.into()),
        }
    }
}

impl From<NoEarlier> for Stop {
    fn from(error: NoEarlier) -> Self {
        match error {
            NoEarlier::NoState(since) => Self::NoState(since),
            NoEarlier::Late => Self::TooLong(LONGEST),
            NoEarlier::Node(error) => Self::Node(error),
        }
    }
}

/// When one step has to end. The report then says that the step is incomplete.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    pub(crate) end: Instant,
    length: Duration,
}

impl Deadline {
    /// The deadline of a replay with one module.
    pub(crate) fn start() -> Self {
        Self::after(LONGEST)
    }

    pub(crate) fn after(length: Duration) -> Self {
        let end = Instant::now() + length;
        Self { end, length }
    }

    pub(crate) fn check(self) -> Result<(), Stop> {
        if Instant::now() >= self.end || is_abandoned() {
            return Err(Stop::TooLong(self.length));
        }
        Ok(())
    }

    pub(crate) fn is_half_over(self) -> bool {
        Instant::now() + self.length / 2 > self.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_on_a_background_thread_is_cancelled_when_its_future_is_dropped() {
        let (started, has_started) = tokio::sync::oneshot::channel();
        let (ended, has_ended) = tokio::sync::oneshot::channel();
        let work = on_own_thread(move || {
            let deadline = Deadline::after(Duration::from_secs(60));
            started.send(is_abandoned()).unwrap();
            while deadline.check().is_ok() {
                std::thread::yield_now();
            }
            ended.send(is_abandoned()).unwrap();
            Ok(())
        });
        tokio::select! {
            _ = work => panic!("the work has ended by itself"),
            was_abandoned = has_started => assert_eq!(was_abandoned, Ok(false)),
        }
        assert_eq!(has_ended.await, Ok(true));
    }
}
