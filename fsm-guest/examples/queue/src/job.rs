//! One job.

use rkv_tables::prelude::*;
use serde_json::value::RawValue;

use crate::{JobView, Queues, State, Status};

/// A job, or what is left of one that is done.
#[table(jobs, index(place(queue, state, rank, number)))]
pub(crate) struct Job {
    /// The log index of the command that added it, or more after an import.
    #[key]
    pub(crate) number: u64,
    #[unique]
    pub(crate) id: String,
    pub(crate) queue: String,
    pub(crate) state: State,
    /// The negative priority while it is ready, so that the highest comes first. Otherwise 0.
    pub(crate) rank: i64,
    /// When the state ends by itself.
    #[timer(Queues::end_state)]
    pub(crate) until: Option<Steady>,
    /// The fencing token: the log index of the last `take` of this job. It increases with each
    /// `take`, also after the cluster was restored from a backup or an export.
    pub(crate) token: u64,
    pub(crate) worker: String,
    pub(crate) priority: i32,
    pub(crate) tried: u32,
    pub(crate) tries: u32,
    pub(crate) error: String,
}

/// Apart from its job, which is written at each change.
#[table(payloads)]
pub(crate) struct Payload {
    #[key]
    pub(crate) job: u64,
    pub(crate) json: Box<RawValue>,
}

impl Job {
    pub(crate) fn set(&mut self, state: State, until: Option<Steady>) {
        let is_ready = state == State::Ready;
        self.rank = if is_ready {
            -i64::from(self.priority)
        } else {
            0
        };
        (self.state, self.until) = (state, until);
    }

    pub(crate) fn set_for(&mut self, state: State, now: Steady, duration_ms: u64) {
        self.set(state, Some(now + Duration::from_millis(duration_ms)));
    }

    /// Makes it ready, now or later.
    pub(crate) fn wait(&mut self, now: Steady, delay_ms: u64) {
        match delay_ms {
            0 => self.set(State::Ready, None),
            _ => self.set_for(State::Delayed, now, delay_ms),
        }
    }

    /// Ends a try that failed.
    pub(crate) fn give_back(&mut self, now: Steady, delay_ms: u64, error: String) {
        self.error = error;
        match self.tried < self.tries {
            true => self.wait(now, delay_ms),
            false => self.set(State::Dead, None),
        }
    }

    fn ready_after_ms(&self, now: Steady) -> Option<u64> {
        let until = self.until.filter(|_| self.state != State::Done);
        until.map(|until| until.0.saturating_sub(now.0))
    }

    pub(crate) fn status(&self, now: Steady) -> Status {
        Status {
            id: self.id.clone(),
            state: self.state,
            ready_after_ms: self.ready_after_ms(now),
        }
    }

    pub(crate) fn view(&self, db: &Db) -> JobView {
        let payload = db.get::<Payload>(self.number);
        JobView {
            id: self.id.clone(),
            queue: self.queue.clone(),
            state: self.state,
            ready_after_ms: self.ready_after_ms(db.now()),
            token: self.token,
            worker: self.worker.clone(),
            priority: self.priority,
            tried: self.tried,
            tries: self.tries,
            error: self.error.clone(),
            payload: payload.map_or_else(|| RawValue::NULL.to_owned(), |it| it.json),
        }
    }
}
