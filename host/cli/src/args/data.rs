//! Arguments of the `rkv machine` commands for the data of a service.
//!
//! The structs have no doc comments, because clap would show those instead of the description of the command.

use std::path::PathBuf;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    Ndjson,
    Csv,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Rows {
    /// The name of the table
    pub(crate) table: String,
    /// Only rows whose key, or index, begins with these values: a JSON array, or a single value
    #[arg(default_value = "", allow_negative_numbers = true)]
    pub(crate) prefix: String,
    /// Read the rows in the order of this index
    #[arg(long, value_name = "NAME")]
    pub(crate) index: Option<String>,
    /// Only rows that meet this condition: a field, one of `=` `!=` `<` `<=` `>` `>=` `^=`, and a value. Can be repeated
    #[arg(long = "where", value_name = "CONDITION")]
    pub(crate) filters: Vec<String>,
    /// Print only the number of rows
    #[arg(long, conflicts_with = "limit")]
    pub(crate) count: bool,
    /// Print at most this many rows [default: all]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) limit: Option<u64>,
    /// Give each row a `$tag`, with which `put` and `delete` notice that the row has changed
    #[arg(long, conflicts_with = "count")]
    pub(crate) tags: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Put {
    /// The name of the table
    pub(crate) table: String,
    /// The row, as a JSON object. `-` is standard input
    pub(crate) row: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    /// The name of the table
    pub(crate) table: String,
    /// The key of the row: a JSON array, or a single value
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: String,
    /// Only if the row still has this tag, which `rows --tags` has printed
    #[arg(long)]
    pub(crate) tag: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Export {
    /// Only this table
    #[arg(long, value_name = "NAME", required_if_eq("format", "csv"))]
    pub(crate) table: Option<String>,
    /// The format of the output
    #[arg(long, default_value = "ndjson")]
    pub(crate) format: Format,
    #[command(flatten)]
    pub(crate) past: super::Past,
    /// Read the rollback state instead of the present state
    #[arg(long, conflicts_with = "from")]
    pub(crate) previous: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    /// An export, CSV with a header, or one row of JSON on each line. `-` is standard input
    pub(crate) file: PathBuf,
    /// The table for CSV or plain rows. From an export, import only this table
    #[arg(long, value_name = "NAME")]
    pub(crate) table: Option<String>,
    /// The format of the file [default: from its name and content]
    #[arg(long)]
    pub(crate) format: Option<Format>,
    /// First delete all rows of the tables in the file, or all raw pairs. The machine refuses all calls until the import ends
    #[arg(long)]
    pub(crate) replace: bool,
    /// Leave out this column or field. For an export, write TABLE or TABLE.FIELD. Can be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) ignore: Vec<String>,
    /// Accept cells of CSV that lose digits or may mean something else, such as 4.11111E+15 or NULL in a column of text
    #[arg(long)]
    pub(crate) lossy: bool,
    /// Only check the file
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// The most rows in one command. Lower it if the module runs out of fuel
    #[arg(long, value_name = "NUMBER", default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) batch: u16,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// Build the indexes that have faults again
    #[arg(long)]
    pub(crate) repair: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Repair {
    /// An export with the mistake
    pub(crate) wrong: PathBuf,
    /// An export without the mistake
    pub(crate) right: PathBuf,
    /// Only print the differences
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Write raw pairs although others have been changed since. That can leave an index of the module inconsistent
    #[arg(long)]
    pub(crate) partial: bool,
    /// Go on although the counters of the exports differ
    #[arg(long)]
    pub(crate) ignore_counters: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Counter {
    /// The next number will be one higher
    pub(crate) last: u64,
    /// The table's own counter, instead of that of the whole service
    #[arg(long, value_name = "NAME")]
    pub(crate) table: Option<String>,
    /// Also lower the counter, so that numbers are given out again. Otherwise a lower number is refused
    #[arg(long)]
    pub(crate) force: bool,
}
