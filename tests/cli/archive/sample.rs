//! Archives that earlier releases have written. `docs/reference/formats.md` has their format.
//!
//! Format 1 has the keys `a` to `c` and the machine `ledger` (`ledger.ts`). A gap lies between `a` and `b`. After the second base, `c`
//! is written, and 10 go from `ann` to `bob`.

use super::*;

#[tokio::test]
async fn a_format_1_archive_can_still_be_exported_verified_and_restored() {
    let archive = Archive::in_folder();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/recovery/archives/1.tar.gz");
    archive.said(&format!("tar -xzf '{sample}'")).await;
    let status = archive.json("rkv archive status $PLACE").await;
    let spans = status["spans"].as_array().expect("spans");
    let mut states = BTreeMap::new();
    for span in spans {
        let export = format!(
            "rkv export --from $PLACE --at index:{}",
            span["to"]["index"]
        );
        states.insert(span["end"].as_str(), pairs(&archive.said(&export).await));
    }
    assert_eq!(states[&Some("gap")], "a=1");
    assert_eq!(states[&Some("open")], "a=1 b=2 c=3");
    let rows = archive
        .said("rkv machine export ledger --from $PLACE --at latest")
        .await;
    assert_contains!(
        rows,
        r#"{"balance":90,"name":"ann"}"#,
        r#"{"balance":10,"name":"bob"}"#
    );
    let verified = archive.json("rkv archive verify $PLACE").await;
    assert!(
        verified["compared_digests"].as_u64() > Some(0),
        "{verified}"
    );
    archive
        .said("rkv archive backup $PLACE then.rkv; rkvd restore then.rkv --id 1 --data-dir new")
        .await;
}
