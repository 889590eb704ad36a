//! The steps and assertions that most tests have.

use std::fmt::{Debug, Display};

use rkv_tables::{Prefix, Result, Service, Table, Test};
use serde_json::{Value, json};

pub(crate) trait TestExt {
    /// Puts a row, in a command that must succeed.
    fn store(&mut self, row: &impl Table);
    /// A row that must exist.
    fn row<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> T;
    /// Runs an operator's command. One that is given as text keeps the order and the repetitions of its members.
    fn operate(&mut self, command: impl Display) -> Result<()>;
    /// Calls a command or query of an outbox.
    fn call(&mut self, name: &str, arguments: Value) -> Result<Value>;
}

impl<S: Service> TestExt for Test<S> {
    #[track_caller]
    fn store(&mut self, row: &impl Table) {
        self.run(|tx| tx.put(row)).unwrap();
    }

    #[track_caller]
    fn row<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> T {
        self.read(|db| db.get(key)).unwrap()
    }

    fn operate(&mut self, command: impl Display) -> Result<()> {
        let (now, message) = (crate::of_operator(self), format!("\0{command}"));
        self.host().apply(now, message).response.map(drop)
    }

    fn call(&mut self, name: &str, arguments: Value) -> Result<Value> {
        self.run(|_| Ok(())).unwrap();
        let now = self.read(|db| db.context().clone());
        let message = json!({ name: arguments }).to_string();
        let response = match name.ends_with("_backlog") || name.ends_with("_dead") {
            true => self.host().query(&now, message),
            false => self.host().apply(now, message).response,
        };
        Ok(serde_json::from_slice(&response?).unwrap())
    }
}

pub(crate) trait TextExt: AsRef<str> {
    #[track_caller]
    fn assert_contains(&self, part: &str) {
        let text = self.as_ref();
        assert!(text.contains(part), "{text:?} lacks {part:?}");
    }

    #[track_caller]
    fn assert_starts_with(&self, start: &str) {
        let text = self.as_ref();
        assert!(text.starts_with(start), "{text:?} lacks {start:?}");
    }
}

impl TextExt for str {}

pub(crate) trait ResultExt {
    /// Fails unless this is an error whose message contains `part`.
    fn assert_refused(self, part: &str);
}

impl<T: Debug> ResultExt for Result<T> {
    #[track_caller]
    fn assert_refused(self, part: &str) {
        self.unwrap_err().message.assert_contains(part);
    }
}
