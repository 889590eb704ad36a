//! The data of a service, for root: selecting, changing, checking, exporting and importing rows.
//!
//! An import is a sequence of calls: [`check_rows`](Client::check_rows) for all batches,
//! [`begin_import`](Client::begin_import), [`import_counter`](Client::import_counter), [`put_rows`](Client::put_rows) for
//! all batches, and [`end_import`](Client::end_import). It can be repeated after an interruption.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::answer::Answer;
use crate::call::Repeat;
use crate::keys::encoded;
use crate::tables::Rows;
use crate::transport::Call;
use crate::{Client, Error};

/// The last line of a complete export.
const END: &[u8] = b"{\"end\":true}";

/// Which rows of a table to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selection(String);

impl Selection {
    /// All rows of a table, in the order of their keys.
    #[must_use]
    pub fn of(table: &str) -> Self {
        Self(format!("tables/{}?", encoded(table)))
    }

    /// In the order of an index.
    #[must_use]
    pub fn index(self, name: &str) -> Self {
        self.with("index", name)
    }

    /// Only rows whose key or index begins with these values: a JSON array, or one value.
    #[must_use]
    pub fn prefix(self, values: &str) -> Self {
        self.with("prefix", values)
    }

    /// Only rows that meet a condition such as `show=1`. The operators are `=`, `!=`, `<`, `<=`, `>`, `>=`, and `^=` for
    /// "begins with".
    #[must_use]
    pub fn filter(self, condition: &str) -> Self {
        self.with("where", condition)
    }

    /// Gives each row the member `$tag`. [`put_rows`](Client::put_rows) writes such a row only if the stored row still has
    /// that tag.
    #[must_use]
    pub fn with_tags(self) -> Self {
        self.with("tags", "true")
    }

    fn with(self, name: &str, value: &str) -> Self {
        Self(format!("{}{name}={}&", self.0, encoded(value)))
    }
}

/// Rows for one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The name of the table.
    pub table: String,
    /// The version of the table that the rows are from. `None` is the present one.
    pub version: Option<u32>,
    /// The number from [`begin_import`](Client::begin_import), if the rows are part of an import.
    pub import: Option<u64>,
    /// One row as a JSON object, or a JSON array of rows.
    pub json: Bytes,
}

impl Batch {
    fn target(&self, action: &str) -> String {
        let version = self
            .version
            .map(|version| format!("version={version}"))
            .unwrap_or_default();
        let import = self
            .import
            .map(|import| format!("&import={import}"))
            .unwrap_or_default();
        format!("tables/{}{action}?{version}{import}", encoded(&self.table))
    }
}

/// The result of checking a batch.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Checked {
    /// For each valid row, its key and its values in unique indexes, such as `key [1,"A1"]` and `ticket ["T-1"]`. No two
    /// rows of an import may share one of these.
    pub claims: Vec<Vec<String>>,
    /// Why the row after those is invalid.
    pub error: Option<String>,
    /// How many more bytes of the quota the valid rows take.
    pub growth: i64,
    /// How many bytes of the quota are available now. Negative if the quota is exceeded.
    pub room: i64,
}

/// The result of one step of a verification.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Verified {
    /// The number of rows or index entries that were checked.
    pub checked: u64,
    /// The faults that were found in these rows or entries.
    pub faults: Vec<Fault>,
    /// Where the next step begins. `None` at the end.
    pub after: Option<String>,
}

/// Something that is wrong with a row or an index entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fault {
    /// A description, with the key of the row.
    pub message: String,
    /// The index, if [rebuilding](Client::rebuild_index) it repairs the fault.
    pub index: Option<String>,
}

/// The totals of one function on one node, since that node has loaded the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallTotals {
    /// All calls.
    pub calls: u64,
    /// The calls that returned an error.
    pub refusals: u64,
    /// The calls that threw an exception. They are part of `refusals`.
    pub exceptions: u64,
    /// The calls that trapped.
    pub traps: u64,
    /// The time of all calls, in microseconds.
    pub time_us: u64,
    /// The fuel of all calls.
    pub fuel: u64,
}

/// The lines of an export, as they arrive.
#[derive(Debug)]
pub struct Export {
    answer: Answer,
    timeout: Duration,
    unread: Bytes,
    is_complete: bool,
}

impl Export {
    /// The next line of JSON, without its line break. `None` after the last one.
    ///
    /// # Errors
    /// If the export is incomplete, or the line does not arrive within the client's timeout.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let mut line = Vec::new();
        while !self.is_complete {
            if let Some(length) = self.unread.iter().position(|byte| *byte == b'\n') {
                line.extend_from_slice(&self.unread.split_to(length + 1)[..length]);
                self.is_complete = line == END;
                return Ok(Some(line));
            }
            line.extend_from_slice(&self.unread);
            let piece = self.answer.piece(self.timeout).await;
            let piece = piece
                .and_then(|piece| piece.ok_or_else(|| "the node's log has the reason".to_owned()));
            self.unread = piece.map_err(|reason| self.answer.broken("the export", &reason))?;
        }
        Ok(None)
    }
}

fn table_parameters(tables: &[String]) -> String {
    let all = tables.iter().map(|it| format!("table={}", encoded(it)));
    all.collect::<Vec<_>>().join("&")
}

impl Client {
    /// Up to `limit` of the selected rows. `after` is the `next` of the page before. A page can be short or empty even if
    /// more rows follow.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn select<Row: DeserializeOwned>(
        &self,
        rows: &Selection,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Rows<Row>, Error> {
        let Selection(target) = rows.clone().with("after", after.unwrap_or_default());
        self.get_json(&self.route(&format!("{target}limit={limit}")))
            .await
    }

    /// The number of selected rows. A large table is counted in parts, so the number is not of one moment.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn count_rows(&self, rows: &Selection) -> Result<u64, Error> {
        Ok(self.measure(rows).await?.0)
    }

    /// The bytes of the quota that the selected rows use, or with an index, their entries. 0 if there is a filter.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn count_bytes(&self, rows: &Selection) -> Result<u64, Error> {
        Ok(self.measure(rows).await?.1)
    }

    async fn measure(&self, rows: &Selection) -> Result<(u64, u64), Error> {
        #[derive(Deserialize)]
        struct Part {
            count: u64,
            /// Absent with a filter, or without rows.
            #[serde(default)]
            bytes: u64,
            next: Option<String>,
        }
        let (mut total, mut after) = ((0, 0), Some(String::new()));
        while let Some(position) = after {
            let Selection(target) = rows.clone().with("after", &position);
            let part: Part = self
                .get_json(&self.route(&format!("{target}count=true")))
                .await?;
            (total, after) = ((total.0 + part.count, total.1 + part.bytes), part.next);
        }
        Ok(total)
    }

    /// Adds or replaces rows in one transaction. A row with `"$tag": null` is only added.
    ///
    /// # Errors
    /// See [`Error`]. The module refuses with code 10 if a [tag](Selection::with_tags) does not match.
    pub async fn put_rows(&self, batch: &Batch) -> Result<(), Error> {
        self.operate(Method::PUT, &batch.target(""), batch.json.clone())
            .await
    }

    /// Checks rows without writing them. With `replace`, the table is assumed to be empty.
    ///
    /// # Errors
    /// See [`Error`]. An invalid row is part of the result.
    pub async fn check_rows(&self, batch: &Batch, replace: bool) -> Result<Checked, Error> {
        let target = format!("{}&replace={replace}", batch.target("/check"));
        let call = Call::post(self.route(&target), batch.json.clone()).slow(self.timeout);
        self.call(call, Repeat::Read).await?.json()
    }

    /// Deletes a row, even one that the module cannot read. `key` is a JSON array, or the only value of the key.
    ///
    /// # Errors
    /// See [`Error`]. The module refuses with code 7 if there is no such row, and with code 10 if the row has another
    /// [`tag`](Selection::with_tags).
    pub async fn delete_row(&self, table: &str, key: &str, tag: Option<&str>) -> Result<(), Error> {
        let tag = tag
            .map(|tag| format!("&tag={}", encoded(tag)))
            .unwrap_or_default();
        let target = format!("tables/{}?key={}{tag}", encoded(table), encoded(key));
        self.operate(Method::DELETE, &target, Bytes::new()).await
    }

    /// Makes the counter of a table, or of the service, continue after `last`.
    ///
    /// # Errors
    /// See [`Error`]. Without `force`, the module refuses to lower a counter.
    pub async fn set_counter(
        &self,
        table: Option<&str>,
        last: u64,
        force: bool,
    ) -> Result<(), Error> {
        self.put_counter(table, &format!("last={last}&force={force}"))
            .await
    }

    /// Like [`set_counter`](Self::set_counter), as part of an import. A higher counter stays as it is.
    ///
    /// # Errors
    /// See [`Error`]. The module refuses with code 8 if the import has ended.
    pub async fn import_counter(
        &self,
        import: u64,
        table: Option<&str>,
        last: u64,
    ) -> Result<(), Error> {
        self.put_counter(table, &format!("last={last}&import={import}"))
            .await
    }

    async fn put_counter(&self, table: Option<&str>, parameters: &str) -> Result<(), Error> {
        let table = table
            .map(|table| format!("&table={}", encoded(table)))
            .unwrap_or_default();
        let target = format!("counter?{parameters}{table}");
        self.operate(Method::PUT, &target, Bytes::new()).await
    }

    /// Pauses the timers until [`end_import`](Self::end_import), for an import into `tables`. With `replace`, it also deletes
    /// their rows, and the service refuses all calls until then. Returns a number for the other calls of the import.
    ///
    /// `source` identifies the rows, for example by their checksum. A repetition must have the same `source`.
    ///
    /// # Errors
    /// See [`Error`]. The module refuses with code 8 while another import has not ended.
    pub async fn begin_import(
        &self,
        tables: &[String],
        replace: bool,
        source: &str,
    ) -> Result<u64, Error> {
        let tables = table_parameters(tables);
        let call = Call::new(
            Method::POST,
            self.route(&format!(
                "import?replace={replace}&source={}&{tables}",
                encoded(source)
            )),
        );
        self.call(call.once(), Repeat::Safe).await?.json()
    }

    /// Checks whether an import may replace `tables` and keep all others. An outbox can tie tables together.
    ///
    /// # Errors
    /// See [`Error`]. The module refuses with code 1 if [`begin_import`](Self::begin_import) would refuse these tables.
    pub async fn check_replacement(&self, tables: &[String]) -> Result<(), Error> {
        let target = format!("import/check?{}", table_parameters(tables));
        self.call(Call::get(self.route(&target)), Repeat::Read)
            .await
            .map(drop)
    }

    /// Ends an import, and runs the timers and jobs that have failed again.
    ///
    /// # Errors
    /// See [`Error`]. The module refuses with code 8 if a later import has begun.
    pub async fn end_import(&self, import: u64) -> Result<(), Error> {
        self.operate(
            Method::DELETE,
            &format!("import?import={import}"),
            Bytes::new(),
        )
        .await
    }

    /// Ends any import, and runs the timers and jobs that have failed again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn retry(&self) -> Result<(), Error> {
        self.operate(Method::POST, "retry", Bytes::new()).await
    }

    /// Checks the next rows of a table against their type and indexes, or the next entries of an index against the rows.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn verify_rows(
        &self,
        table: &str,
        index: Option<&str>,
        after: Option<&str>,
    ) -> Result<Verified, Error> {
        let given = [("index", index), ("after", after)].into_iter();
        let given: Vec<String> = given
            .filter_map(|(name, it)| Some(format!("{name}={}", encoded(it?))))
            .collect();
        self.get_json(&self.route(&format!(
            "tables/{}/verify?{}",
            encoded(table),
            given.join("&")
        )))
        .await
    }

    /// Starts a job that builds an index again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn rebuild_index(&self, table: &str, index: &str) -> Result<(), Error> {
        let target = format!("tables/{}/rebuild?index={}", encoded(table), encoded(index));
        self.operate(Method::POST, &target, Bytes::new()).await
    }

    /// The schema, the rows and the counters of the service at one moment, or those of one table.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn export_rows(&self, table: Option<&str>) -> Result<Export, Error> {
        self.export_of(&self.route("export"), table).await
    }

    /// As [`export_rows`](Self::export_rows), but of the rollback state.
    ///
    /// # Errors
    /// See [`Error`]. The status is 409 without a rollback state.
    pub async fn export_previous_rows(&self, table: Option<&str>) -> Result<Export, Error> {
        self.export_of(&self.route("previous/export"), table).await
    }

    pub(crate) async fn export_of(&self, path: &str, table: Option<&str>) -> Result<Export, Error> {
        let table = table
            .map(|table| format!("?table={}", encoded(table)))
            .unwrap_or_default();
        let call = Call::stream(format!("{path}{table}"));
        Ok(Export {
            answer: self.call(call, Repeat::Read).await?,
            timeout: self.timeout,
            unread: Bytes::new(),
            is_complete: false,
        })
    }

    /// The totals of each function of the service, on the node that answers.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn call_totals(&self) -> Result<BTreeMap<String, CallTotals>, Error> {
        self.get_json(&self.route("stats")).await
    }

    async fn operate(&self, method: Method, target: &str, body: Bytes) -> Result<(), Error> {
        let call = Call {
            body,
            ..Call::new(method, self.route(target))
        };
        self.call(call.once(), Repeat::Safe).await.map(drop)
    }
}
