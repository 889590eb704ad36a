//! The commands and queries.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use rkv_tables::{Db, Result, Tx, refuse, service};

use crate::job::{Job, Payload};
use crate::jobs::{self, Queue, change};
use crate::limits::{
    DELAYS_MS, MAX_PAGE_JOBS, MAX_PAGE_QUEUES, REMEMBERED_MS, SILENCES_MS, backoff_ms, check,
    check_name, check_payload, check_room, check_time, shortened,
};
use crate::message::default_queue;
use crate::{Add, Added, Counts, Done, Extend, Fail, JobView, Page, State, Status, Take, failure};

/// All queues.
#[derive(Debug)]
pub struct Queues;

#[service(name = "queue", protocols("rkv:queue@1"), tables(Job, Payload, Queue))]
impl Queues {
    /// Adds a job.
    pub fn add(tx: &mut Tx, #[arguments] add: Add) -> Result<Added> {
        check_name("queue", &add.queue)?;
        check_time("delay_ms", add.delay_ms, DELAYS_MS)?;
        check(failure::BAD_NUMBER, "tries", add.tries.into(), 1..=1000)?;
        check_payload(&add.payload)?;
        if let Some(id) = &add.id {
            check_name("id", id)?;
            if id.starts_with('#') {
                let message = format!("{id:?} begins with #, as only ids of the queue's own do");
                return refuse(failure::BAD_NAME, message);
            }
            if let Some(job) = jobs::by_id(tx, id)? {
                let job = job.status(tx.now());
                return Ok(Added { added: false, job });
            }
        }
        check_room(tx)?;
        // Jobs that were imported from another cluster can have higher numbers than this log.
        let last = tx.range::<Job>(..).backwards().next();
        let number = last.map_or(0, |it| it.number + 1).max(tx.context().index);
        tx.put(&Payload {
            job: number,
            json: add.payload,
        })?;
        let mut job = Job {
            number,
            id: add.id.unwrap_or_else(|| format!("#{number}")),
            queue: add.queue,
            state: State::Deleted,
            rank: 0,
            until: None,
            token: 0,
            worker: String::new(),
            priority: add.priority,
            tried: 0,
            tries: add.tries,
            error: String::new(),
        };
        let job = change(tx, &mut job, |job, now| job.wait(now, add.delay_ms))?;
        Ok(Added { added: true, job })
    }

    /// Takes the next jobs of a queue.
    pub fn take(tx: &mut Tx, #[arguments] take: Take) -> Result<Page> {
        check_name("queue", &take.queue)?;
        check_name("worker", &take.worker)?;
        check(failure::BAD_NUMBER, "n", take.n, 1..=MAX_PAGE_JOBS as u64)?;
        check_time("visible_after_ms", take.visible_after_ms, SILENCES_MS)?;
        let mut page = Page::default();
        while !page.is_full(take.n as usize)
            && let Some(mut job) = jobs::next_ready(tx, &take.queue)?
        {
            job.token = tx.context().index.max(job.token + 1);
            job.worker.clone_from(&take.worker);
            job.tried += 1;
            change(tx, &mut job, |job, now| {
                job.set_for(State::Taken, now, take.visible_after_ms)
            })?;
            page.jobs.push(job.view(tx));
        }
        Ok(page)
    }

    /// Keeps a job for longer.
    pub fn extend(tx: &mut Tx, #[arguments] extend: Extend) -> Result<Status> {
        check_time("visible_after_ms", extend.visible_after_ms, SILENCES_MS)?;
        let mut job = jobs::taken(tx, &extend.id, extend.token)?;
        change(tx, &mut job, |job, now| {
            job.set_for(State::Taken, now, extend.visible_after_ms)
        })
    }

    /// Ends a job.
    pub fn done(tx: &mut Tx, #[arguments] done: Done) -> Result<Status> {
        let mut job = jobs::taken(tx, &done.id, done.token)?;
        change(tx, &mut job, |job, now| {
            job.set_for(State::Done, now, REMEMBERED_MS)
        })
    }

    /// Gives a job back.
    pub fn fail(tx: &mut Tx, #[arguments] fail: Fail) -> Result<Status> {
        check_time("delay_ms", fail.delay_ms.unwrap_or(0), DELAYS_MS)?;
        let mut job = jobs::taken(tx, &fail.id, fail.token)?;
        let delay_ms = fail.delay_ms.unwrap_or_else(|| backoff_ms(job.tried));
        change(tx, &mut job, |job, now| {
            job.give_back(now, delay_ms, shortened(fail.error))
        })
    }

    /// Makes a dead letter ready again, with all its tries.
    pub fn requeue(tx: &mut Tx, id: String) -> Result<Status> {
        let mut job = jobs::in_state(tx, &id, &[State::Dead])?;
        job.tried = 0;
        change(tx, &mut job, |job, now| job.wait(now, 0))
    }

    /// Deletes a job that no worker has, such as a dead letter.
    pub fn delete(tx: &mut Tx, id: String) -> Result<Status> {
        let mut job = jobs::in_state(tx, &id, &[State::Ready, State::Delayed, State::Dead])?;
        change(tx, &mut job, |job, _| job.set(State::Deleted, None))
    }

    /// The numbers of jobs of up to 1000 queues whose names are greater than `after`.
    pub fn queues(db: &Db, #[serde(default)] after: String) -> Result<BTreeMap<String, Counts>> {
        let queues = db
            .range::<Queue>((Excluded(after), Unbounded))
            .take(MAX_PAGE_QUEUES);
        Ok(queues.map(|queue| (queue.name, queue.counts)).collect())
    }

    /// A job, if there is one with this id.
    pub fn job(db: &Db, id: String) -> Result<Option<JobView>> {
        Ok(jobs::by_id(db, &id)?.map(|job| job.view(db)))
    }

    /// The dead letters of a queue. `after` is the `next` of the page before.
    pub fn dead(
        db: &Db,
        #[serde(default = "default_queue")] queue: String,
        #[serde(default)] after: u64,
    ) -> Result<Page> {
        let (mut page, mut last) = (Page::default(), after);
        let dead = db.find(Job::BY_PLACE, (queue, State::Dead, 0))?;
        for job in dead.range((Excluded(after), Unbounded)) {
            if page.is_full(MAX_PAGE_JOBS) {
                page.next = Some(last);
                break;
            }
            page.jobs.push(job.view(db));
            last = job.number;
        }
        Ok(page)
    }

    /// The timer of a job. Until the timer has run, a job that has timed out still belongs to its worker, who can mark
    /// it done: no other worker can have taken it yet.
    pub(crate) fn end_state(tx: &mut Tx, mut job: Job) -> Result<()> {
        let ended = change(tx, &mut job, |job, now| match job.state {
            // Its id was remembered for long enough.
            State::Done => job.set(State::Deleted, None),
            State::Taken => {
                let error = format!("{:?} was silent for too long", job.worker);
                job.give_back(now, 0, error);
            }
            _ => job.wait(now, 0),
        });
        ended.map(drop)
    }
}
