//! Finds and saves jobs, and counts them by queue.

use rkv_tables::prelude::*;
use serde_json::value::RawValue;

use crate::job::{Job, Payload};
use crate::{Counts, QueueEvent, State, Status, failure};

/// A queue that has jobs.
#[table(queues)]
#[derive(Default)]
pub(crate) struct Queue {
    #[key]
    pub(crate) name: String,
    pub(crate) counts: Counts,
    /// No ready job comes before this rank and number. A search from the beginning would pass over
    /// the entries of all jobs that were just taken.
    first: (i64, u64),
}

impl Queue {
    fn count(&mut self, state: State) -> Option<&mut usize> {
        match state {
            State::Ready => Some(&mut self.counts.ready),
            State::Delayed => Some(&mut self.counts.delayed),
            State::Taken => Some(&mut self.counts.taken),
            State::Dead => Some(&mut self.counts.dead),
            State::Done | State::Deleted => None,
        }
    }
}

pub(crate) fn by_id(db: &Db, id: &str) -> Result<Option<Job>> {
    Ok(db.find(Job::BY_ID, id)?.next())
}

/// The job that is next in its queue.
pub(crate) fn next_ready(db: &Db, name: &str) -> Result<Option<Job>> {
    let queue = db.get::<Queue>(name).filter(|it| it.counts.ready > 0);
    let Some((rank, number)) = queue.map(|it| it.first) else {
        return Ok(None);
    };
    let same = db.find(Job::BY_PLACE, (name, State::Ready, rank))?;
    let lower = db.find(Job::BY_PLACE, (name, State::Ready))?;
    Ok(same.range(number..).chain(lower.range(rank + 1..)).next())
}

/// A job that is taken with this token.
pub(crate) fn taken(db: &Db, id: &str, token: u64) -> Result<Job> {
    match by_id(db, id)? {
        Some(job) if job.state == State::Taken && job.token == token => Ok(job),
        _ => refuse(
            failure::LOST,
            format!("job {id:?} is not taken with token {token}, or no longer"),
        ),
    }
}

/// A job in one of these states.
pub(crate) fn in_state(db: &Db, id: &str, states: &[State]) -> Result<Job> {
    match by_id(db, id)? {
        Some(job) if states.contains(&job.state) => Ok(job),
        Some(job) => refuse(
            failure::WRONG_STATE,
            format!("job {id:?} is {}", job.state.name()),
        ),
        None => refuse(failure::NO_JOB, format!("there is no job {id:?}")),
    }
}

/// Saves a job's new state, and emits the events for it. For a new job, the old state is `Deleted`.
pub(crate) fn change(
    tx: &mut Tx,
    job: &mut Job,
    edit: impl FnOnce(&mut Job, Steady),
) -> Result<Status> {
    let (before, place) = (job.state, (job.rank, job.number));
    edit(job, tx.now());
    let mut queue = tx.get(&job.queue).unwrap_or_else(|| Queue {
        name: job.queue.clone(),
        ..Queue::default()
    });
    // Workers wait for events only while no job is ready, so only the first ready job needs one.
    let is_first = job.state == State::Ready && queue.counts.ready == 0;
    match (before, job.state) {
        (_, State::Ready) if is_first => queue.first = (job.rank, job.number),
        (_, State::Ready) => queue.first = queue.first.min((job.rank, job.number)),
        (State::Ready, State::Taken) => queue.first = place,
        _ => {}
    }
    queue.count(before).into_iter().for_each(|it| *it -= 1);
    queue.count(job.state).into_iter().for_each(|it| *it += 1);
    match queue.counts == Counts::default() {
        true => tx.delete(&queue)?,
        false => tx.put(&queue)?,
    }
    if is_first || job.state == State::Dead {
        let data = QueueEvent {
            event: job.state,
            queue: job.queue.clone(),
            id: job.id.clone(),
            error: job.error.clone(),
        };
        tx.emit_json(format!("{}/{}", job.queue, job.state.name()), &data);
    }
    store(tx, job)?;
    Ok(job.status(tx.now()))
}

fn store(tx: &mut Tx, job: &Job) -> Result<()> {
    if matches!(job.state, State::Done | State::Deleted) {
        let json = RawValue::NULL.to_owned();
        tx.delete(&Payload {
            job: job.number,
            json,
        })?;
    }
    match job.state {
        State::Deleted => tx.delete(job),
        // Clients cannot choose ids that start with `#`, so such an id need not be remembered to detect duplicates.
        State::Done if job.id.starts_with('#') => tx.delete(job),
        _ => tx.put(job),
    }
}
