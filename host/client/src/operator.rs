//! The data of a service, for root: selecting, changing, checking, exporting and importing rows.
//!
//! An import is a sequence of calls: [`check_rows`](Client::check_rows) for all batches,
//! [`begin_import`](Client::begin_import), [`import_counter`](Client::import_counter), [`put_rows`](Client::put_rows) for
//! all batches, and [`end_import`](Client::end_import). It can be repeated after an interruption.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use rkv_api::services::Rows;
pub use rkv_api::services::{CallTotals, Checked, Fault, Verified};
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::answer::Answer;
use crate::call::Repeat;
use crate::keys::encoded;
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
    let all = tables
        .iter()
        .map(|table| format!("table={}", encoded(table)));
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
        let (mut count, mut bytes, mut after) = (0, 0, Some(String::new()));
        while let Some(position) = after {
            let Selection(target) = rows.clone().with("after", &position);
            let target = self.route(&format!("{target}count=true"));
            let part: Rows<IgnoredAny> = self.get_json(&target).await?;
            count += part.count.unwrap_or_default();
            bytes += part.bytes.unwrap_or_default();
            after = part.next;
        }
        Ok((count, bytes))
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
            .filter_map(|(name, value)| Some(format!("{name}={}", encoded(value?))))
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

    /// The schema, the rows and the counters of the service at one moment, or those of one table. For another stored machine: its raw pairs.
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
