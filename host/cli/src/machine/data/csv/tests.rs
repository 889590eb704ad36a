use serde_json::json;

use super::*;

pub(super) fn column(name: &str, kind: &str, nullable: bool) -> Column {
    let column = json!({ "name": name, "type": kind, "nullable": nullable, "required": !nullable });
    serde_json::from_value(column).unwrap()
}

fn columns() -> [Column; 3] {
    [
        column("seat_id", "integer", false),
        column("note", "string", true),
        column("paid", "boolean", true),
    ]
}

fn read(file: impl Into<Vec<u8>>) -> Result<Vec<Value>, String> {
    let file = file.into();
    let has_extra = file.windows(5).any(|pair| pair == b"Extra");
    let ignored = Vec::from_iter(has_extra.then(|| "extra".to_owned()));
    let rows = || {
        let mut lines = Lines::new(std::io::Cursor::new(file))?;
        let mut reader = Reader::new(&mut lines, &columns(), &["seat_id".to_owned()], &ignored)?;
        let rows = std::iter::from_fn(|| reader.next(&mut lines).transpose());
        rows.map(|row| Ok(serde_json::from_str(&row?.1)?))
            .collect::<anyhow::Result<_>>()
    };
    rows().map_err(|error| error.to_string())
}

#[test]
fn a_file_gives_the_same_rows_regardless_of_encoding_delimiter_and_line_endings() {
    let clean = "seat_id,note,paid\n1,\"é, \"\"b\"\"\",true\n2,,\n";
    let expected = [
        json!({"seat_id": 1, "note": "é, \"b\"", "paid": true}),
        json!({"seat_id": 2, "note": null, "paid": null}),
    ];
    let utf16 = |unit: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{clean}")
            .encode_utf16()
            .flat_map(unit)
            .collect::<Vec<u8>>()
    };
    let texts = [
        clean.to_owned(),
        format!("\u{feff}{}", clean.replace('\n', "\r\n")),
        clean.trim().replace('\n', "\r"),
        format!("Seats of \"May\n,,\n\n{clean},,\n \n"),
        "sep=;\nPaid;Seat ID;Extra;NOTE;\nTRUE;01;x;\"é, \"\"b\"\"\";\n\"\";\"2\";\"\";\n"
            .to_owned(),
        "seat_id\tnote\tpaid\n1\té, \"b\"\ttrue\n2\t\t\n".to_owned(),
        "seat_id, note, paid\n1, \"é, \"\"b\"\"\" , true\n2, , \n".to_owned(),
    ];
    for file in texts
        .map(String::into_bytes)
        .into_iter()
        .chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)])
    {
        assert_eq!(
            read(file.clone()).unwrap(),
            expected,
            "{}",
            file.escape_ascii()
        );
    }
}

#[test]
fn an_error_names_the_line_and_the_cause() {
    for (file, reason) in [
        (
            &b"1,a,true\n"[..],
            "is a header with the columns of the key: seat_id",
        ),
        (b"1,a\nseat_id,note\n2,b\n", "line 1 looks like a row"),
        (
            b"Seats\n1,\"a\nb\"\nseat_id,note\n",
            "line 2 looks like a row",
        ),
        (b"1,\nseat_id,note\n2,b\n", "line 1 looks like a row"),
        (b"Extra\nseat_id,note\n", "no column `extra` for --ignore"),
        (b"seat_id,nite\n", "line 1: the column `nite` is not one of"),
        (
            b"seat_id,note,Note\n",
            "line 1: the column `Note` occurs twice",
        ),
        (
            b"seat_id,note\n1,\"a\nb\"\n\"1,000\",c\n",
            "line 4: seat_id: expected a whole number",
        ),
        (b"seat_id,note\n,a\n", "line 2: seat_id: the cell is empty"),
        (
            b"seat_id,note\n1,\"a\n2,b\n",
            "line 2: a quote is not closed",
        ),
        (
            b"seat_id,note\n1,\"a\"b\n",
            "line 2: text follows a closing quote",
        ),
        (
            b"seat_id,note\n1,a,b\n",
            "line 2: the header has no name for cell 3",
        ),
        (
            b"seat_id,note\n1\n",
            "line 2: the line ends before the column `note`",
        ),
        (
            b"seat_id,note\nseat_id,note\n",
            "line 2: the header is repeated",
        ),
        (b"seat_id,note\n1,\xe9\n", "line 2 is not UTF-8"),
        (b"PK\x03\x04", "a workbook"),
    ] {
        let error = read(file).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn random_text_round_trips_through_csv_and_is_never_exported_as_a_formula() {
    let (mut random, columns) = (fastrand::Rng::with_seed(1), columns());
    let alphabet = Vec::from_iter("'=-@\"\r\n\t ,;aé".chars());
    for _ in 0..3_000 {
        let length = random.usize(..5);
        let text: String = (0..length)
            .map(|_| random.choice(&alphabet).unwrap())
            .collect();
        let note = cell(&json!(text).to_string(), &columns[1], false);
        let key = cell(&json!(text).to_string(), &columns[1], true);
        let key = Cell {
            text: key,
            is_quoted: false,
        };
        let json = json_of(&key, &columns[1], true, false, &mut Vec::new());
        assert!(!key.is_blank() && json == Ok(Some(json!(text).to_string())));
        assert!(!note.starts_with(['=', '-', '@', '\t', '\r']), "{note:?}");
        let line = record(["1".to_owned(), note].into_iter());
        assert_eq!(
            read(format!("seat_id,note\n{line}\n")).unwrap(),
            [json!({"seat_id": 1, "note": text})]
        );
        // Any text in place of a row gives rows or an error.
        assert!(
            read(format!("seat_id,note\n{text}")).is_ok_and(|rows| rows.is_empty())
                || !text.trim().is_empty()
        );
    }
}
