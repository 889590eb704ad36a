//! Random histories, compared with a model that looks at all jobs for each command.

use std::collections::BTreeMap;

use rkv_example_queue::{
    Add, Command, Counts, Done, Extend, Fail, Page, Queues, State, Take, failure,
};
use rkv_tables::Machine;
use rkv_tables::rkv_fsm::stored::testing::Host;
use rkv_tables::rkv_fsm::testing::{Random, context};
use rkv_tables::rkv_fsm::{Context, Entry};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

#[derive(Debug)]
struct Job {
    number: u64,
    id: String,
    is_named: bool,
    queue: String,
    priority: i32,
    tries: u32,
    tried: u32,
    state: State,
    /// When the state ends by itself.
    end: Option<u64>,
    token: u64,
}

#[derive(Default)]
struct Model {
    jobs: Vec<Job>,
    /// Since the beginning of the entry.
    events: Vec<String>,
}

impl Model {
    /// Changes the state of a job, and removes the job if it is over.
    fn set(&mut self, at: usize, state: State, end: Option<u64>) {
        let queue = self.jobs[at].queue.clone();
        let mut others = self.jobs.iter();
        let is_first = !others.any(|job| job.queue == queue && job.state == State::Ready);
        let job = &mut self.jobs[at];
        (job.state, job.end) = (state, end);
        match state {
            State::Ready if is_first => self.events.push(format!("{queue}/ready")),
            State::Dead => self.events.push(format!("{queue}/dead")),
            State::Deleted => drop(self.jobs.remove(at)),
            State::Done if !job.is_named => drop(self.jobs.remove(at)),
            _ => {}
        }
    }

    fn wait(&mut self, at: usize, now: &Context, delay_ms: u64) {
        match delay_ms {
            0 => self.set(at, State::Ready, None),
            _ => self.set(at, State::Delayed, Some(now.steady_ms + delay_ms)),
        }
    }

    fn end_what_is_due(&mut self, now: &Context) {
        let due = |job: &Job| Some((job.end.filter(|end| *end <= now.steady_ms)?, job.number));
        while let Some(next) = self.jobs.iter().filter_map(due).min() {
            let at = self.jobs.iter().position(|job| due(job) == Some(next));
            let at = at.expect("the job that was found");
            match &self.jobs[at] {
                job if job.state == State::Done => self.set(at, State::Deleted, None),
                job if job.state == State::Taken && job.tried == job.tries => {
                    self.set(at, State::Dead, None);
                }
                _ => self.set(at, State::Ready, None),
            }
        }
    }

    fn find(&self, id: &str) -> Option<usize> {
        self.jobs.iter().position(|job| job.id == id)
    }

    fn taken(&self, id: &str, token: u64) -> Result<usize, u32> {
        let at = self.find(id).filter(|at| {
            let job = &self.jobs[*at];
            job.state == State::Taken && job.token == token
        });
        at.ok_or(failure::LOST)
    }

    /// The reply to a command, without times and payloads.
    fn apply(&mut self, now: &Context, command: Command) -> Result<Value, u32> {
        let (id, state) = match command {
            Command::Add(add) => {
                let id = add.id.clone().unwrap_or(format!("#{}", now.index));
                if let Some(at) = self.find(&id) {
                    return Ok(json!({"added": false, "id": id, "state": self.jobs[at].state}));
                }
                self.jobs.push(Job {
                    number: now.index,
                    id: id.clone(),
                    is_named: add.id.is_some(),
                    queue: add.queue,
                    priority: add.priority,
                    tries: add.tries,
                    tried: 0,
                    state: State::Deleted,
                    end: None,
                    token: 0,
                });
                let at = self.jobs.len() - 1;
                self.wait(at, now, add.delay_ms);
                return Ok(json!({"added": true, "id": id, "state": self.jobs[at].state}));
            }
            Command::Take(take) => {
                let mut taken = Vec::new();
                for _ in 0..take.n {
                    let jobs = self.jobs.iter().enumerate();
                    let ready = jobs
                        .filter(|(_, job)| job.queue == take.queue && job.state == State::Ready);
                    let next = ready.min_by_key(|(_, job)| (-job.priority, job.number));
                    let Some((at, _)) = next else { break };
                    self.set(
                        at,
                        State::Taken,
                        Some(now.steady_ms + take.visible_after_ms),
                    );
                    let job = &mut self.jobs[at];
                    (job.token, job.tried) = (now.index, job.tried + 1);
                    taken.push(json!([job.id, job.token, job.tried]));
                }
                return Ok(json!(taken));
            }
            Command::Extend(Extend {
                id,
                token,
                visible_after_ms,
            }) => {
                let at = self.taken(&id, token)?;
                self.jobs[at].end = Some(now.steady_ms + visible_after_ms);
                (id, State::Taken)
            }
            Command::Done(Done { id, token }) => {
                let at = self.taken(&id, token)?;
                self.set(at, State::Done, Some(now.steady_ms + 600_000));
                (id, State::Done)
            }
            Command::Fail(fail) => {
                let at = self.taken(&fail.id, fail.token)?;
                match self.jobs[at].tried == self.jobs[at].tries {
                    true => self.set(at, State::Dead, None),
                    false => self.wait(at, now, fail.delay_ms.expect("a delay")),
                }
                (fail.id, self.jobs[at].state)
            }
            Command::Requeue { id } => {
                let at = self.find(&id).ok_or(failure::NO_JOB)?;
                if self.jobs[at].state != State::Dead {
                    return Err(failure::WRONG_STATE);
                }
                self.jobs[at].tried = 0;
                self.set(at, State::Ready, None);
                (id, State::Ready)
            }
            Command::Delete { id } => {
                let at = self.find(&id).ok_or(failure::NO_JOB)?;
                if matches!(self.jobs[at].state, State::Taken | State::Done) {
                    return Err(failure::WRONG_STATE);
                }
                self.set(at, State::Deleted, None);
                (id, State::Deleted)
            }
        };
        Ok(json!({"id": id, "state": state}))
    }

    fn counts(&self) -> BTreeMap<String, Counts> {
        let mut queues: BTreeMap<_, Counts> = BTreeMap::new();
        for job in self.jobs.iter().filter(|job| job.state != State::Done) {
            let counts = queues.entry(job.queue.clone()).or_default();
            match job.state {
                State::Ready => counts.ready += 1,
                State::Delayed => counts.delayed += 1,
                State::Taken => counts.taken += 1,
                _ => counts.dead += 1,
            }
        }
        queues
    }
}

/// A command that often names a job in a state that it needs.
fn random_command(random: &mut Random, model: &Model) -> Command {
    let queue = (*random.pick(&["x", "y"])).to_owned();
    let wanted = *random.pick(&[State::Taken, State::Taken, State::Dead, State::Ready]);
    let jobs = model.jobs.iter().filter(|job| job.state == wanted);
    let jobs: Vec<_> = jobs.map(|job| (job.id.clone(), job.token)).collect();
    let (id, token) = match jobs[..] {
        [] => ("#1".to_owned(), 1),
        _ => random.pick(&jobs).clone(),
    };
    // Sometimes a stale one.
    let token = token.saturating_sub(random.below(6) / 5);
    match random.below(14) {
        0..5 => Command::Add(Add {
            payload: to_raw_value(&random.below(1000)).expect("JSON"),
            queue,
            id: (random.below(3) == 0).then(|| format!("job {}", random.below(30))),
            priority: random.below(3) as i32 - 1,
            delay_ms: random.below(2) * random.below(200),
            tries: 1 + random.below(3) as u32,
        }),
        5..8 => Command::Take(Take {
            queue,
            worker: "w".to_owned(),
            n: 1 + random.below(4),
            visible_after_ms: 1 + random.below(300),
        }),
        8 => Command::Extend(Extend {
            id,
            token,
            visible_after_ms: 1 + random.below(300),
        }),
        9..11 => Command::Done(Done { id, token }),
        11 => Command::Fail(Fail {
            id,
            token,
            error: "x".to_owned(),
            delay_ms: Some(random.below(2) * random.below(200)),
        }),
        12 => Command::Requeue { id },
        _ => Command::Delete { id },
    }
}

/// A reply as the model gives it.
fn reply(bytes: &[u8]) -> Value {
    let mut reply: Value = serde_json::from_slice(bytes).expect("JSON");
    if let Ok(taken) = serde_json::from_slice::<Page>(bytes) {
        let jobs = taken.jobs.iter();
        return jobs
            .map(|job| json!([job.id, job.token, job.tried]))
            .collect();
    }
    if let Some(fields) = reply.as_object_mut() {
        fields.remove("ready_after_ms");
    }
    reply
}

#[test]
fn random_histories_match_the_model() {
    let mut accepted: BTreeMap<String, usize> = BTreeMap::new();
    let mut refused: BTreeMap<u32, usize> = BTreeMap::new();
    for seed in 0..6 {
        let mut random = Random::new(seed);
        let mut model = Model::default();
        let (mut history, mut expected) = (Vec::new(), Vec::new());
        let (mut index, mut steady_ms) = (0, 0);
        for _ in 0..1000 {
            index += 1 + random.below(3);
            steady_ms += match random.below(100) {
                0 => random.below(700_000),
                _ => random.below(3) * random.below(30),
            };
            let context = Context {
                steady_ms,
                ..context(index)
            };
            model.end_what_is_due(&context);
            let command = match random.below(10) {
                0 => None,
                _ => Some(random_command(&mut random, &model)),
            };
            let bytes = command.as_ref().map(serde_json::to_vec);
            let response = command.map(|command| model.apply(&context, command));
            expected.push((response, std::mem::take(&mut model.events)));
            history.push(Entry {
                context,
                command: bytes.map_or(vec![], |bytes| bytes.expect("JSON")),
            });
        }

        let mut queues = Host::<Machine<Queues>>::new();
        for (entry, (response, events)) in history.iter().zip(&expected) {
            let outcome = queues.apply(entry.context.clone(), entry.command.clone());
            let command = String::from_utf8_lossy(&entry.command);
            let place = format!("seed {seed}, index {}: {command}", entry.context.index);
            let keys = outcome.events.iter().map(|event| &event.key[..]);
            let keys: Vec<_> = keys.map(String::from_utf8_lossy).collect();
            assert_eq!(&keys, events, "{place}");
            let Some(response) = response else { continue };
            let actual = outcome.response.as_ref();
            let actual = actual.map_or_else(|failure| Err(failure.code), |bytes| Ok(reply(bytes)));
            assert_eq!(&actual, response, "{place}");
            let name = command.split('"').nth(1).unwrap_or_default().to_owned();
            match actual {
                Ok(_) => *accepted.entry(name).or_default() += 1,
                Err(code) => *refused.entry(code).or_default() += 1,
            }
        }
        let last = &history[history.len() - 1].context;
        let counts = queues.query(last, r#"{"queues":{}}"#);
        let counts: BTreeMap<String, Counts> =
            serde_json::from_slice(&counts.expect("an answer")).expect("counts");
        assert_eq!(counts, model.counts(), "seed {seed}");
    }
    // All seven commands, and the three refusals that depend on the state.
    let counts: Vec<_> = accepted.values().chain(refused.values()).collect();
    assert!(
        counts.len() == 10 && counts.iter().all(|count| **count > 30),
        "{accepted:?} {refused:?}"
    );
}
