use std::collections::BTreeMap;

use rkv_fsm::json::JsonMachine;
use rkv_fsm::{Context, Description, Events, Failure};
use serde::{Deserialize, Serialize};

/// Open jobs by their number.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Jobs {
    last: u64,
    open: BTreeMap<u64, String>,
    finished: u64,
}

/// The state of schema 1.
#[derive(Serialize, Deserialize)]
struct JobsOf1 {
    last: u64,
    open: BTreeMap<u64, String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    Add { task: String },
    Finish { id: u64 },
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    Open,
    Finished,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Answer {
    Open(BTreeMap<u64, String>),
    Finished(u64),
}

impl JsonMachine for Jobs {
    type Command = Command;
    type Reply = u64;
    type Query = Query;
    type Answer = Answer;

    fn description() -> Description {
        Description {
            name: "jobs".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            schema: 2,
            reads_schemas: vec![1, 2],
            protocols: vec![],
        }
    }

    fn execute(
        &mut self,
        _: &Context,
        command: Command,
        events: &mut Events,
    ) -> Result<u64, Failure> {
        match command {
            Command::Add { task } => {
                self.last += 1;
                events.emit("added", task.clone());
                self.open.insert(self.last, task);
                Ok(self.last)
            }
            // Refuse what is wrong. A panic fails the command, too, but every node then rebuilds its state.
            Command::Finish { id } => match self.open.remove(&id) {
                Some(_) => {
                    self.finished += 1;
                    Ok(id)
                }
                None => Err(Failure {
                    code: 1,
                    message: format!("there is no open job {id}"),
                }),
            },
        }
    }

    fn answer(&self, _: &Context, query: Query) -> Result<Answer, Failure> {
        Ok(match query {
            Query::Open => Answer::Open(self.open.clone()),
            Query::Finished => Answer::Finished(self.finished),
        })
    }

    fn migrate(_: &Description, snapshot: &[u8]) -> Result<Self, Failure> {
        let JobsOf1 { last, open } = rkv_fsm::serde_state::decode(snapshot)?;
        Ok(Self {
            last,
            open,
            finished: 0,
        })
    }
}

rkv_fsm::export!(Jobs);

#[cfg(test)]
mod tests {
    use rkv_fsm::serde_state::Encoded;
    use rkv_fsm::testing::{entries, migrate, read_all, replicate};

    use super::*;

    /// Runs the commands as several nodes would, with restarts in between, and compares their results.
    #[test]
    fn a_job_is_finished_once() {
        let commands = [
            r#"{"add":{"task":"sweep"}}"#,
            r#"{"finish":{"id":1}}"#,
            r#"{"finish":{"id":1}}"#,
        ];
        let history = entries(commands.map(|command| command.as_bytes().to_vec()));
        let done = replicate::<Jobs>(&history, &[b"\"open\"".to_vec()], 1);
        assert!(done.outcomes[1].response.is_ok() && done.outcomes[2].response.is_err());
        assert!(done.machine.open.is_empty());
        assert_eq!(done.machine.finished, 1);
    }

    #[test]
    fn the_state_of_version_1_is_read() {
        let old = JobsOf1 {
            last: 7,
            open: BTreeMap::from([(7, "sweep".to_owned())]),
        };
        let saved = Description {
            schema: 1,
            ..Jobs::description()
        };
        let snapshot = read_all(&mut Encoded::new(&old), 100);
        let jobs: Jobs = migrate(saved, &snapshot, 100).expect("it is readable");
        assert_eq!((jobs.last, jobs.open.len(), jobs.finished), (7, 1, 0));
    }
}
