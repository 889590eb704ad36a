//! The commands with which root reads, changes, exports and imports rows.

use std::process::Stdio;

use rkv_tests::assert_contains;
use rkv_tests::command_line::{addresses, command as rkv, said, warned};
use rkv_tests::wait::{TIMEOUT, check, eventually, until};

use super::*;

/// Runs `rkv machine VERB seats ARGUMENTS`, and returns its output, or its errors if `code` is not 0.
async fn machine(cluster: &Cluster, words: &[&str], code: i32) -> String {
    let nodes = addresses(cluster);
    let all = [&["machine", words[0], "seats"], &words[1..]].concat();
    match code {
        0 => said(&nodes, &all, code).await,
        _ => warned(&nodes, &all, code).await,
    }
}

#[tokio::test]
async fn rows_are_put_filtered_and_deleted_with_their_indexes_and_timers() {
    let (cluster, client) = start(1, &[]).await;
    hold(&client, 2, ["A1"]).await;
    for row in [
        r#"{"show":1,"seat":"A1","customer":"ann","ticket":"T"}"#,
        r#"{"show":1,"seat":"A2","customer":"anna"}"#,
        r#"{"show":3,"seat":"A1","customer":"late","until":0}"#,
    ] {
        machine(&cluster, &["put", "bookings", row], 0).await;
    }
    eventually("the timer has run", async || {
        check(rows(&client).await.len() == 3, String::new)
    })
    .await;
    let count = [
        "rows", "bookings", "--index", "customer", "--where", "show=1", "--count",
    ];
    assert_eq!(machine(&cluster, &count, 0).await, "2\n");
    let found = machine(
        &cluster,
        &[
            "rows",
            "bookings",
            "--where",
            "customer^=an",
            "--where",
            "ticket=null",
        ],
        0,
    )
    .await;
    assert_eq!(
        found,
        "{\"customer\":\"anna\",\"seat\":\"A2\",\"show\":1,\"ticket\":null,\"until\":null}\n"
    );

    for (row, reason) in [
        (
            r#"{"show":4,"seat":"A1","customer":"","ticket":"T"}"#,
            "another row of bookings has the ticket",
        ),
        (
            r#"{"show":-4,"seat":"A1","customer":""}"#,
            "show: invalid value",
        ),
    ] {
        let told = machine(&cluster, &["put", "bookings", row], 1).await;
        assert_contains!(told, reason);
    }
    let smuggled = client
        .post(
            &format!("{SEATS}/apply"),
            r#"{"begin_import":{"tables":["bookings"],"replace":true}}"#,
        )
        .await;
    assert_contains!(smuggled.problem(422).detail, "there is no command");
    for code in [0, 3] {
        machine(&cluster, &["delete", "bookings", r#"[1,"A1"]"#], code).await;
    }
    assert_eq!(machine(&cluster, &count, 0).await, "1\n");
    let told = warned(&cluster, "machine verify seats", 0).await;
    assert_eq!(told, "2 rows checked, 0 faults\n");
}

#[tokio::test]
async fn a_put_or_delete_with_an_outdated_row_version_tag_is_rejected() {
    let (cluster, client) = start(1, &[]).await;
    hold(&client, 1, ["A1"]).await;
    let read = async || -> Value {
        let line = machine(&cluster, &["rows", "bookings", "--tags"], 0).await;
        serde_json::from_str(&line).expect("a row")
    };
    let mut row = read().await;
    for (customer, code) in [("ann", 0), ("bob", 4)] {
        row["customer"] = customer.into();
        machine(&cluster, &["put", "bookings", &row.to_string()], code).await;
    }
    let present = read().await;
    assert_eq!(present["customer"], "ann");
    for (row, code) in [(row, 4), (present, 0)] {
        let tag = row["$tag"].as_str().expect("a tag");
        machine(
            &cluster,
            &["delete", "bookings", r#"[1,"A1"]"#, "--tag", tag],
            code,
        )
        .await;
    }
}

#[tokio::test]
async fn one_service_is_restored_from_a_backup() {
    let (cluster, client) = start(1, &[]).await;
    hold(&client, 1, 0..700).await;
    machine(&cluster, &["counter", "41"], 0).await;
    let before = machine(&cluster, &["export"], 0).await;
    let backup = cluster.save_backup(1, "backup.rkv").await;
    hold(&client, 2, ["later"]).await;
    client.put("other", "stays").await;

    let exported = machine(&cluster, &["export", "--from", &backup], 0).await;
    assert_eq!(exported, before);
    let cut = cluster.write_file("cut.ndjson", exported.replace("{\"end\":true}\n", ""));
    assert_contains!(machine(&cluster, &["import", &cut], 1).await, "cut short");
    let whole = cluster.write_file("whole.ndjson", exported);
    assert_contains!(
        machine(&cluster, &["import", &whole, "--replace"], 1).await,
        "--yes"
    );
    assert_eq!(
        machine(&cluster, &["import", &whole, "--replace", "--yes"], 0).await,
        "700 rows imported\n"
    );
    assert_eq!(machine(&cluster, &["export"], 0).await, before);
    client.assert_value("other", "stays").await;
}

#[tokio::test]
async fn an_import_finds_a_table_that_was_renamed_or_hidden_in_the_export() {
    let (cluster, client) = start(1, &[]).await;
    for (header, table) in [
        (
            r#""tables":{"tickets":{"version":1,"stored":"bookings"}}"#,
            "tickets",
        ),
        (r#""tables":{},"hidden":["bookings"]"#, "bookings"),
    ] {
        hold(&client, 1, ["replaced"]).await;
        let row =
            json!({"table": table, "row": {"$v": 1, "show": 2, "seat": table, "customer": ""}});
        let export =
            format!("{{\"rkv_export\":1,{header},\"columns\":{{}}}}\n{row}\n{{\"end\":true}}\n");
        let path = cluster.write_file("export.ndjson", export);
        machine(&cluster, &["import", &path, "--replace", "--yes"], 0).await;
        let rows = rows(&client).await;
        assert!(rows.len() == 1 && rows[0]["seat"] == table, "{rows:?}");
    }
}

#[tokio::test]
async fn an_import_warns_of_defaulted_fields_and_monotonic_clock_values() {
    let (cluster, _) = start(1, &[]).await;
    let path = cluster.write_file(
        "rows.ndjson",
        r#"{"show":1,"seat":"A1","customer":"","until":900000}"#,
    );
    let words = ["machine", "import", "seats", &path, "--table", "bookings"];
    let told = warned(&cluster, &words, 0).await;
    assert_contains!(
        told,
        "rows that lack bookings.ticket get",
        "bookings.until has readings"
    );
}

#[tokio::test]
async fn an_invalid_csv_imports_nothing_and_a_valid_csv_round_trips() {
    let (cluster, client) = start(1, &[]).await;
    let good = "\u{feff}Bookings\r\nShow;Seat;Customer;Ticket;Until\r\n1;A1;=1+1;T;\r\n;;;;\r\n1;\"A;2\";\"a\"\"b\";;\r\n";
    let import = async |content: String, code| {
        let path = cluster.write_file("rows.csv", content);
        machine(
            &cluster,
            &["import", &path, "--table", "bookings", "--batch", "1"],
            code,
        )
        .await
    };
    for (last, reason) in [
        ("5000000000;A3;;;", "line 6: show: invalid value"),
        (
            "1;A1;;;",
            "line 6: the key of bookings is the same as in line 3",
        ),
        (
            "2;A1;;T;",
            "line 6: the ticket of bookings is the same as in line 3",
        ),
    ] {
        let told = import(format!("{good}{last}"), 1).await;
        assert_contains!(told, &format!("nothing was imported: {reason}"));
    }
    assert_eq!(rows(&client).await.len(), 0);
    import(good.to_owned(), 0).await;
    let before = rows(&client).await;
    let csv = machine(
        &cluster,
        &["export", "--table", "bookings", "--format", "csv"],
        0,
    )
    .await;
    assert_eq!(
        csv,
        "show,seat,customer,ticket,until\n1,A1,'=1+1,T,\n1,\"A;2\",\"a\"\"b\",,\n"
    );
    import(csv, 0).await;
    assert_eq!(rows(&client).await, before);
}

#[tokio::test]
async fn a_csv_import_keeps_omitted_columns_and_needs_the_lossy_flag_for_mangled_values() {
    let (cluster, client) = start(1, &[]).await;
    let import = async |content: &str, flags: &[&str], code| {
        let path = cluster.write_file("rows.csv", content);
        let words = [&["import", &path, "--table", "bookings"], flags].concat();
        machine(&cluster, &words, code).await
    };
    import("show,seat,customer,ticket\n1,A1,ann,T1\n", &[], 0).await;
    import("show,seat,customer\n1,A1,bob\n1,A2,cat\n", &[], 0).await;
    let merged = rows(&client).await;
    assert_eq!(merged[0]["customer"], "bob");
    assert_eq!(merged[0]["ticket"], "T1");
    for lossy in [
        "show,seat,customer\n1.23457E+06,A1,ann\n",
        "show,seat,ticket\n1,A1,4.11111E+15\n",
        "show,seat,customer,ticket\n1,A1,ann,\\N\n",
    ] {
        assert_contains!(import(lossy, &[], 1).await, "--lossy");
        assert_eq!(rows(&client).await, merged);
    }
    import("show,seat,customer\n1.23457E+06,A1,ann\n", &["--lossy"], 0).await;
    assert_eq!(rows(&client).await.len(), 3);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn an_import_that_is_killed_is_reported_and_can_be_repeated() {
    const ROWS: usize = 1_500;
    let (mut cluster, client) = start(1, &[]).await;
    let row = |seat| {
        format!("{{\"show\":1,\"seat\":\"{seat}\",\"customer\":\"\",\"ticket\":\"{seat}\"}}\n")
    };
    let path = cluster.write_file("rows.ndjson", (0..ROWS).map(row).collect::<String>());
    let words = ["import", &path, "--table", "bookings", "--replace", "--yes"];
    let slowly = [
        &["machine", "import", "seats"],
        &words[1..],
        &["--batch", "2"],
    ]
    .concat();
    let mut import = rkv(&cluster, &slowly)
        .stdout(Stdio::null())
        .spawn()
        .expect("it starts");
    until("the first rows are written", 4 * TIMEOUT, async || {
        check(
            get(&client, "tables/bookings?count=true").await["count"] != 0,
            String::new,
        )
    })
    .await;
    cluster.node_mut(1).kill9();
    import.kill().and_then(|()| import.wait()).expect("it ends");
    cluster.restart(1).await;
    assert!(rows(&client).await.len() < ROWS);
    assert_contains!(
        machine(&cluster, &["call", "mine"], 1).await,
        "an import is replacing the rows"
    );
    assert_contains!(
        client.get("/readyz").await.text(),
        "machine seats: import: "
    );

    let told = warned(&cluster, "machine export seats", 0).await;
    assert_contains!(told, "an import had not ended");
    let merged = machine(&cluster, &words[..4], 1).await;
    assert_contains!(merged, "nothing was imported", "another import has emptied");

    machine(&cluster, &words, 0).await;
    assert_eq!(rows(&client).await.len(), ROWS);
    machine(&cluster, &["verify"], 0).await;
    machine(&cluster, &["call", "mine"], 0).await;
    assert!(!client.get("/readyz").await.text().contains("import: "));
}
