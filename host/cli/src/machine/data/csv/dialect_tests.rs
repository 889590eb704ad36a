//! Files in the notations of other programs.

use serde_json::json;

use super::tests::column;
use super::*;

/// The rows and the warnings for a table with the key `id`, and a field of each type that can be null.
fn import(file: &str) -> anyhow::Result<(Vec<Value>, Vec<String>)> {
    let kinds = [
        ("id", "integer"),
        ("n", "integer"),
        ("s", "string"),
        ("b", "boolean"),
        ("t", "date-time"),
        ("d", "decimal"),
        ("y", "base64"),
        ("u", "uuid"),
    ];
    let columns = kinds.map(|(name, kind)| column(name, kind, name != "id"));
    let mut lines = Lines::new(std::io::Cursor::new(file.to_owned()))?;
    let mut reader = Reader::new(&mut lines, &columns, &["id".to_owned()], &[])?;
    let mut rows = Vec::new();
    while let Some((_, row)) = reader.next(&mut lines)? {
        rows.push(serde_json::from_str(&row)?);
    }
    Ok((rows, reader.warnings()))
}

#[track_caller]
fn assert_imports(file: &str, field: &str, value: Value, warnings: &[&str]) {
    let (rows, told) = import(file).unwrap();
    assert_eq!(rows[0].get(field), Some(&value), "{file}");
    assert_eq!(told.len(), warnings.len(), "{file}: {told:?}");
    for (told, warning) in told.iter().zip(warnings) {
        assert!(told.contains(*warning), "{file}: {told}");
    }
}

#[test]
fn cells_in_postgres_sqlite_pandas_and_mysql_notation_are_parsed_without_warnings() {
    let time = "2027-01-31T08:00:00";
    for (field, cell, value) in [
        // PostgreSQL 15
        ("s", "\"\"", json!("")),
        ("s", " a ", json!(" a ")),
        ("b", "t", json!(true)),
        ("b", "f", json!(false)),
        (
            "t",
            "2027-01-31 08:00:00+00",
            json!(format!("{time}+00:00")),
        ),
        (
            "t",
            "2027-01-31 08:00:00.5-03:30",
            json!(format!("{time}.5-03:30")),
        ),
        ("d", "1e-07", json!("0.0000001")),
        ("d", "-1.50", json!("-1.50")),
        ("y", "\\x00ff", json!("AP8=")),
        ("y", "\\x", json!("")),
        // sqlite3
        ("b", "1", json!(true)),
        ("b", "0", json!(false)),
        ("d", "1.0e+20", json!("100000000000000000000")),
        // pandas
        ("n", "-12.0", json!(-12)),
        ("b", "True", json!(true)),
        ("d", "-1.2345E+2", json!("-123.45")),
        ("d", "0E-8", json!("0.00000000")),
        // MySQL and others
        ("n", "\\N", json!(null)),
        ("t", "NULL", json!(null)),
        ("s", "\"NULL\"", json!("NULL")),
        ("t", "2027-01-31 8:00 +0530", json!(format!("{time}+05:30"))),
        ("t", "2027-01-31 08:00:00 UTC", json!(format!("{time}Z"))),
        ("t", "2027-01-31", json!("2027-01-31")),
        (
            "u",
            "000000000000000000000000000000FF",
            json!("00000000-0000-0000-0000-0000000000ff"),
        ),
    ] {
        assert_imports(&format!("id,{field}\n1,{cell}\n"), field, value, &[]);
    }
}

#[test]
fn an_ambiguous_cell_gives_one_warning_with_its_line() {
    for (field, cell, value, warning) in [
        (
            "t",
            "\"2027-01-31 08:00:00\"",
            json!("2027-01-31T08:00:00Z"),
            "t, first in line 2: a time without an offset",
        ),
        (
            "t",
            "2027-01-31 08:00:00.123456+00",
            json!("2027-01-31T08:00:00.123456+00:00"),
            "keeps milliseconds",
        ),
        ("s", "\\N", json!("\\N"), "is read as a value"),
        ("s", "1.2e+19", json!("1.2e+19"), "shortened"),
        ("s", "'=x", json!("=x"), "apostrophe"),
        ("s", "'", json!(""), "apostrophe"),
        (
            "n",
            "1.23457E+11",
            json!(123_457_000_000_u64),
            "lost digits",
        ),
        ("n", "9007199254740992.0", json!(1_u64 << 53), "lost digits"),
        ("y", "00FF", json!("00FF"), "hexadecimal"),
    ] {
        assert_imports(
            &format!("id,{field}\n1,{cell}\n2,{cell}\n"),
            field,
            value,
            &[warning],
        );
    }
}

#[test]
fn ambiguity_warnings_depend_on_the_header_delimiter_and_other_cells() {
    assert_imports(
        ",id,s\n0,1,\n",
        "s",
        json!(null),
        &["pandas", "column 1, first in line 2"],
    );
    assert_imports(
        ",Unnamed: 0,id\n0,0,1\n",
        "id",
        json!(1),
        &["index", "index"],
    );
    assert_imports(
        "\"id\",\"s\"\n\"1\",\"\"\n",
        "s",
        json!(null),
        &["quotes of the header"],
    );
    assert_imports(
        "id,s,n\n1,\"\",\"\"\n",
        "s",
        json!(""),
        &["null in other columns"],
    );
    assert_imports("id,s\n1,\n", "s", json!(null), &["pandas"]);
    assert_imports("id,s\n1,\n2,\"\"\n", "s", json!(null), &[]);
    assert_imports("id\ts\n1\ta\\nb\n", "s", json!("a\\nb"), &["backslash"]);
    assert_imports("id,s\n1,a\\nb\n", "s", json!("a\\nb"), &[]);
}

#[test]
fn an_integer_column_refuses_fractional_ambiguous_and_malformed_numbers() {
    for cell in ["1.5", "1.000", "1e-1", "1e999999999", "e1", "."] {
        let error = import(&format!("id\n{cell}\n")).unwrap_err().to_string();
        assert!(error.contains("expected a whole number"), "{error}");
    }
}

#[test]
fn a_quoted_empty_key_is_read_as_a_row_and_not_skipped_as_a_blank_line() {
    let columns = [column("k", "string", false)];
    let mut lines = Lines::new(&b"k\n\n\"\"\n"[..]).unwrap();
    let mut reader = Reader::new(&mut lines, &columns, &["k".to_owned()], &[]).unwrap();
    assert_eq!(
        reader.next(&mut lines).unwrap(),
        Some((3, r#"{"k":""}"#.to_owned()))
    );
}

#[test]
fn a_line_with_too_many_separators_is_refused_and_the_error_names_the_limit() {
    let commas = ",".repeat(MAX_HEAD_BYTES + 1);
    for (file, reason) in [
        (
            format!("id\n{commas}\n"),
            "line 2: a row has at most 65536 cells",
        ),
        (
            format!("{commas}\nid\n"),
            "line 1: the header must end within the first 1 MiB",
        ),
    ] {
        let error = import(&file).unwrap_err().to_string();
        assert!(error.starts_with(reason), "{error}");
    }
}
