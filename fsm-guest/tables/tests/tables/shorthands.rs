//! The steps and assertions that most tests have.

use std::fmt::{Debug, Display};
use std::time::Duration;

use rkv_tables::{Outbox, Prefix, Result, Service, Table, Test};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// A service of the macro `version!`.
pub(crate) trait Version: Service + Sized {
    type Item: Table;

    /// The service, after one command has put these rows.
    #[track_caller]
    fn with_rows(rows: impl IntoIterator<Item = Self::Item>) -> Test<Self> {
        let mut test = Test::new();
        test.store_all(rows);
        test
    }

    /// As [`with_rows`](Self::with_rows), for rows that plain serde reads from JSON.
    #[track_caller]
    fn with_json(rows: impl IntoIterator<Item = Value>) -> Test<Self> {
        let parse = |row| serde_json::from_value(row).unwrap();
        Self::with_rows(rows.into_iter().map(parse))
    }
}

pub(crate) trait TestExt {
    /// Puts a row, in a command that must succeed.
    fn store(&mut self, row: &impl Table);
    /// Puts rows, in one command that must succeed.
    fn store_all(&mut self, rows: impl IntoIterator<Item: Table>);
    /// A row that must exist.
    fn row<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> T;
    /// Runs an operator's command. One that is given as text keeps the order and the repetitions of its members.
    fn operate(&mut self, command: impl Display) -> Result<()>;
    /// Puts rows as an operator.
    fn put(&mut self, table: &str, rows: Value) -> Result<()>;
    /// Deletes a row as an operator. `key` is its tuple in hexadecimal digits.
    fn delete(&mut self, table: &str, key: &str) -> Result<()>;
    /// The result of an operator's dry run of [`put`](Self::put).
    fn check_put(&mut self, table: &str, rows: Value) -> Value;
    /// Begins an import that replaces the rows of these tables, or that merges them.
    fn begin_import(&mut self, tables: &[&str], replace: bool) -> Result<()>;
    /// Writes the rows of the first import, and ends it.
    fn finish_import(&mut self, table: &str, rows: Value) -> Result<()>;
    fn used_bytes(&self) -> u64;
    /// Sends a message, in a command that must succeed.
    fn send<T: Serialize + DeserializeOwned + JsonSchema>(&mut self, outbox: Outbox<T>, data: &T);
    /// Calls a command or query of an outbox.
    fn call(&mut self, name: &str, arguments: Value) -> Result<Value>;
    /// Runs a client's command. One that is given as text keeps the order of its members.
    fn apply(&mut self, command: impl Display) -> Result<Vec<u8>>;
    /// The faults that `verify` finds in the rows of a table, on all pages.
    fn faults(&mut self, table: &str) -> Vec<Value>;
    /// The state of the first job, after all jobs have had time to end.
    fn job_state(&mut self) -> Value;
    /// The warnings of the last activation, as one text.
    fn warnings(&self) -> String;
}

impl<S: Service> TestExt for Test<S> {
    #[track_caller]
    fn store(&mut self, row: &impl Table) {
        self.run(|tx| tx.put(row)).unwrap();
    }

    #[track_caller]
    fn store_all(&mut self, rows: impl IntoIterator<Item: Table>) {
        let stored = self.run(|tx| rows.into_iter().try_for_each(|row| tx.put(&row)));
        stored.unwrap();
    }

    #[track_caller]
    fn row<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> T {
        self.read(|db| db.get(key)).unwrap()
    }

    fn operate(&mut self, command: impl Display) -> Result<()> {
        let (now, message) = (crate::of_operator(self), format!("\0{command}"));
        self.host().apply(now, message).response.map(drop)
    }

    fn put(&mut self, table: &str, rows: Value) -> Result<()> {
        self.operate(json!({"put": {"table": table, "rows": rows}}))
    }

    fn delete(&mut self, table: &str, key: &str) -> Result<()> {
        self.operate(json!({"delete": {"table": table, "key": key}}))
    }

    fn check_put(&mut self, table: &str, rows: Value) -> Value {
        crate::inquire(self, json!({"check": {"table": table, "rows": rows}}))
    }

    fn begin_import(&mut self, tables: &[&str], replace: bool) -> Result<()> {
        self.operate(json!({"begin_import": {"tables": tables, "replace": replace}}))
    }

    fn finish_import(&mut self, table: &str, rows: Value) -> Result<()> {
        self.operate(json!({"put": {"table": table, "import": 1, "rows": rows}}))?;
        self.operate(json!({"end_import": {"import": 1}}))
    }

    fn used_bytes(&self) -> u64 {
        self.read(|db| db.usage().used_bytes)
    }

    #[track_caller]
    fn send<T: Serialize + DeserializeOwned + JsonSchema>(&mut self, outbox: Outbox<T>, data: &T) {
        self.run(|tx| tx.send(outbox, data)).unwrap();
    }

    fn call(&mut self, name: &str, arguments: Value) -> Result<Value> {
        self.run(|_| Ok(())).unwrap();
        let now = self.read(|db| db.context().clone());
        let message = json!({ name: arguments }).to_string();
        let response = if name.ends_with("_backlog") || name.ends_with("_dead") {
            self.host().query(&now, message)
        } else {
            self.apply(message)
        };
        Ok(serde_json::from_slice(&response?).unwrap())
    }

    fn apply(&mut self, command: impl Display) -> Result<Vec<u8>> {
        let now = self.read(|db| db.context().clone());
        self.host().apply(now, command.to_string()).response
    }

    fn faults(&mut self, table: &str) -> Vec<Value> {
        let (mut faults, mut query) = (Vec::new(), json!({"verify": {"table": table}}));
        loop {
            let mut page = crate::inquire(self, query.clone());
            faults.append(page["faults"].as_array_mut().unwrap());
            if page["after"].is_null() {
                return faults;
            }
            query["verify"]["after"] = page["after"].take();
        }
    }

    fn job_state(&mut self) -> Value {
        self.advance(Duration::from_secs(10));
        crate::own_value(self, "catalog")["jobs"][0]["state"].clone()
    }

    fn warnings(&self) -> String {
        self.schema()["warnings"].to_string()
    }
}

pub(crate) trait TextExt {
    fn text(&self) -> &str;

    #[track_caller]
    fn assert_contains(&self, part: &str) {
        let text = self.text();
        assert!(text.contains(part), "{text:?} lacks {part:?}");
    }

    #[track_caller]
    fn assert_starts_with(&self, start: &str) {
        let text = self.text();
        assert!(text.starts_with(start), "{text:?} lacks {start:?}");
    }
}

impl TextExt for str {
    fn text(&self) -> &str {
        self
    }
}

impl TextExt for Value {
    #[track_caller]
    fn text(&self) -> &str {
        self.as_str().expect("a string")
    }
}

pub(crate) trait ResultExt {
    /// Fails unless this is an error whose message contains `part`.
    fn assert_refused(self, part: &str);
    /// Fails unless this is an error with this code, whose message contains `part`.
    fn assert_refused_with(self, code: u32, part: &str);
}

impl<T: Debug> ResultExt for Result<T> {
    #[track_caller]
    fn assert_refused(self, part: &str) {
        self.unwrap_err().message.assert_contains(part);
    }

    #[track_caller]
    fn assert_refused_with(self, code: u32, part: &str) {
        let failure = self.unwrap_err();
        assert_eq!(failure.code, code, "{}", failure.message);
        failure.message.assert_contains(part);
    }
}
