//! Parses the exports of rkv, etcd and Consul, either whole or split into records by jq.

use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use serde_json::value::RawValue;

use super::fields::{self, Fields, Place, Text};
use super::{Life, Record};
use crate::args::duration;

/// The longest lease of the store.
const MAX_TTL: Duration = Duration::from_secs(9_000_000_000);

pub(super) fn parse(bytes: &[u8]) -> anyhow::Result<Vec<Record>> {
    let text = Text::decode(bytes)?;
    let mut reader = Reader::default();
    if text.values().next().is_none() {
        bail!("line 1: the file is empty, so its export has probably failed");
    }
    for value in text.values() {
        let value = value?;
        let line = text.line(value.get());
        let place = Place { line, item: None };
        let items = reader.outer(value, place).context(place)?;
        for (number, item) in (1..).zip(items) {
            let place = Place {
                line: text.line(item.get()),
                item: Some(number),
            };
            let read = fields::parse(item).and_then(|fields| reader.record(fields, place));
            read.context(place)?;
        }
    }
    reader.finish()
}

#[derive(Default)]
struct Reader {
    records: Vec<Record>,
    /// The last page, if it says that more keys follow.
    unfinished: Option<Place>,
    /// For the current etcd list: the first record without a value, and whether any record has a value.
    etcd_without_value: Option<Place>,
    etcd_has_values: bool,
    /// The first record of the first etcd list that has no values at all.
    keys_only: Option<Place>,
    /// The first line of an `rkv export` whose last line has not come yet.
    open_export: Option<Place>,
    /// The first record that looks like one of etcd without its revisions, and whether another record is clearly text.
    like_base64: Option<Place>,
    has_text: bool,
}

impl Reader {
    /// Reads a top-level value. A single record is consumed; for a list, its records are returned.
    fn outer<'a>(
        &mut self,
        value: &'a RawValue,
        place: Place,
    ) -> anyhow::Result<Vec<&'a RawValue>> {
        if value.get().starts_with('[') {
            return fields::parse(value);
        }
        let mut fields: Fields<'a> = fields::parse(value)?;
        let (list, ignored) = if fields.has("header") || fields.has("kvs") {
            // `etcdctl get -w json`
            ("kvs", &["header", "count"][..])
        } else if fields.has("items") {
            // `GET /keys?values=true`
            ("items", &["revision"][..])
        } else if fields.take("complete")? == Some(true) {
            // The last line of the same, as NDJSON.
            return fields.finish(&["revision"]).map(|()| Vec::new());
        } else {
            return self.record(fields, place).map(|()| Vec::new());
        };
        self.end_list();
        let items = fields.take(list)?.unwrap_or_default();
        self.unfinished = (fields.take("more")? == Some(true)).then_some(place);
        fields.finish(ignored)?;
        Ok(items)
    }

    /// Reads one record. All three formats have `key` and `value`, and only the other fields tell whether these are
    /// text or base64.
    fn record(&mut self, mut fields: Fields<'_>, place: Place) -> anyhow::Result<()> {
        let fields = &mut fields;
        let mut has_flags = false;
        let (key, value, life) = if fields.has("mod_revision") {
            let (key, value) = (base64(fields, "key")?, base64(fields, "value")?);
            let life = lease(fields)?;
            fields.finish(&["mod_revision", "create_revision", "version"])?;
            match value {
                Some(_) => self.etcd_has_values = true,
                None => self.etcd_without_value = self.etcd_without_value.or(Some(place)),
            }
            // etcd leaves out an empty value.
            (key, value.or(Some(Vec::new())), life)
        } else if fields.has("flags") {
            let key = fields.take::<String>("key")?.map(String::into_bytes);
            let value = base64(fields, "value")?;
            has_flags = fields
                .take::<f64>("flags")?
                .is_some_and(|flags| flags != 0.0);
            for name in ["namespace", "partition"] {
                if fields
                    .take::<String>(name)?
                    .is_some_and(|value| value != "default")
                {
                    bail!(
                        "rkv has no {name}s: put the value of this field into the key, or remove the field"
                    );
                }
            }
            fields.finish(&[])?;
            (key, value, Life::Permanent)
        } else {
            let is_of_rkv = ["revision", "key_base64", "value_base64"]
                .iter()
                .any(|name| fields.has(name));
            let key = text_or_base64(fields, "key")?;
            let value = text_or_base64(fields, "value")?;
            if !is_of_rkv && looks_like_base64(key.as_deref(), value.as_deref()) {
                self.like_base64.get_or_insert(place);
            } else {
                self.has_text = true;
            }
            if fields.take("first")? == Some(true) {
                self.expect_whole_export()?;
                self.open_export = Some(place);
            }
            if fields.take("last")? == Some(true) {
                self.open_export = None;
            }
            let life = lease(fields)?;
            let life = ttl(fields)?.map_or(life, Life::For);
            fields.finish(&["revision", "create_revision", "version"])?;
            (key, value, life)
        };
        let key = key.filter(|key| !key.is_empty());
        self.records.push(Record {
            key: key.context("`key` is missing, null or empty")?,
            value: value.context("`value` is missing or null. An empty one is \"\"")?,
            life,
            has_flags,
            place: Some(place),
        });
        Ok(())
    }

    fn expect_whole_export(&self) -> anyhow::Result<()> {
        if let Some(place) = self.open_export {
            bail!(
                "{place}: the export that begins here is cut off, because no line has `last`. Export again. If you have filtered \
                 the lines, remove the field `first`"
            );
        }
        Ok(())
    }

    fn end_list(&mut self) {
        let has_values = std::mem::take(&mut self.etcd_has_values);
        let first = self.etcd_without_value.take().filter(|_| !has_values);
        self.keys_only = self.keys_only.or(first);
    }

    fn finish(mut self) -> anyhow::Result<Vec<Record>> {
        self.end_list();
        self.expect_whole_export()?;
        if let Some(place) = self.like_base64.filter(|_| !self.has_text) {
            bail!(
                "{place}: all keys and values look like etcd's base64. If they are, name the fields `key_base64` and \
                 `value_base64`. If they are text, add \"revision\":0 to one record"
            );
        }
        if let Some(place) = self.unfinished {
            bail!(
                "{place}: the input is incomplete, because its field `more` says that more keys follow. Export all keys, \
                 or remove the field `more`"
            );
        }
        if let Some(place) = self.keys_only {
            bail!(
                "{place}: no key has a value, as after `etcdctl get --keys-only`. If all values really are empty, add \"value\":\"\" to one record"
            );
        }
        Ok(self.records)
    }
}

fn base64(fields: &mut Fields<'_>, name: &str) -> anyhow::Result<Option<Vec<u8>>> {
    let text = fields.take::<String>(name)?;
    let bytes = text.map(|text| BASE64_STANDARD.decode(text)).transpose();
    bytes.with_context(|| format!("`{name}` is not base64"))
}

/// Whether the key is the base64 of readable text, and the value is base64 too.
fn looks_like_base64(key: Option<&[u8]>, value: Option<&[u8]>) -> bool {
    let decode = |text: Option<&[u8]>| BASE64_STANDARD.decode(text?).ok();
    let key = decode(key).and_then(|bytes| String::from_utf8(bytes).ok());
    key.is_some_and(|key| !key.contains(char::is_control)) && decode(value).is_some()
}

fn text_or_base64(fields: &mut Fields<'_>, name: &str) -> anyhow::Result<Option<Vec<u8>>> {
    let (text, base64) = (fields.take(name)?, fields.take(&format!("{name}_base64"))?);
    rkv_api::text::decode_input(name, text, base64).map_err(anyhow::Error::msg)
}

/// A field that is text in some files and a number in others.
fn number(fields: &mut Fields<'_>, name: &str) -> anyhow::Result<Option<String>> {
    Ok(fields.take(name)?.map(|value| match value {
        Value::String(text) => text,
        value => value.to_string(),
    }))
}

fn lease(fields: &mut Fields<'_>) -> anyhow::Result<Life> {
    // jq rounds the ids, and may write them with an exponent.
    match number(fields, "lease")?.map(|id| id.parse::<f64>()) {
        None | Some(Ok(0.0)) => Ok(Life::Permanent),
        Some(Ok(_)) => Ok(Life::Unknown),
        Some(Err(_)) => bail!("`lease` is not the id of a lease: expected a number"),
    }
}

fn ttl(fields: &mut Fields<'_>) -> anyhow::Result<Option<Duration>> {
    let ttl = number(fields, "ttl")?.map(|text| duration(&text));
    match ttl.transpose().map_err(|why| anyhow!("`ttl`: {why}"))? {
        Some(ttl) if ttl > MAX_TTL => {
            bail!("`ttl`: the time to live is out of range, the maximum is 9000000000 seconds")
        }
        ttl => Ok(ttl),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The same three keys in each format.
    const RKV: [&str; 3] = [
        r#"{"key":"a","value":"1","revision":2,"create_revision":2,"version":1}"#,
        r#"{"key":"empty","value":""}"#,
        r#"{"key_base64":"w7w=","value_base64":"/wA="}"#,
    ];
    const ETCD: [&str; 3] = [
        r#"{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}"#,
        r#"{"key":"ZW1wdHk=","create_revision":3,"mod_revision":3,"version":1}"#,
        r#"{"key":"w7w=","create_revision":"4","mod_revision":"4","version":"1","value":"/wA="}"#,
    ];
    const CONSUL: [&str; 3] = [
        r#"{"key":"a","flags":0,"value":"MQ=="}"#,
        r#"{"key":"empty","flags":0,"value":"","namespace":"default"}"#,
        r#"{"key":"ü","flags":0,"value":"/wA="}"#,
    ];

    fn files() -> Vec<String> {
        let page = |items: &[&str], more| {
            let items = items.join(",");
            format!(r#"{{"revision":4,"items":[{items}],"more":{more}}}"#)
        };
        let kvs = ETCD.join(",");
        vec![
            RKV.join("\n"),
            RKV.join("\n") + "\n{\"complete\":true,\"revision\":4}\n",
            page(&RKV, false),
            page(&RKV[..1], true) + "\n" + &page(&RKV[1..], false),
            ETCD.join("\n"),
            format!(r#"{{"header":{{"revision":4}},"kvs":[{kvs}],"count":3}}"#),
            CONSUL.join("\n"),
            format!("[\n\t{}\n]\n", CONSUL.join(",\n\t")),
        ]
    }

    fn refusal(file: impl AsRef<[u8]>) -> String {
        format!("{:#}", parse(file.as_ref()).expect_err("it is refused"))
    }

    #[test]
    fn each_format_is_parsed_regardless_of_encoding_bom_and_line_endings() {
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| {
            let marked = format!("\u{feff}{text}");
            marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
        };
        for file in files() {
            for saved in [
                file.clone().into_bytes(),
                format!("\u{feff}{}", file.replace('\n', "\r\n")).into_bytes(),
                format!("\n{}\n \n", file.replace('\n', "\n\n")).into_bytes(),
                file.replace("\n{", "\n\u{feff}{").into_bytes(),
                file.replace(",\"", ",\n  \"").into_bytes(),
                utf16(&file, u16::to_le_bytes),
                utf16(&file, u16::to_be_bytes),
            ] {
                let records = parse(&saved).expect(&file);
                let pairs = records
                    .iter()
                    .map(|record| (&record.key[..], &record.value[..]));
                let expected: [(&[u8], &[u8]); 3] =
                    [(b"a", b"1"), (b"empty", b""), ("ü".as_bytes(), b"\xff\0")];
                assert_eq!(pairs.collect::<Vec<_>>(), expected, "{file}");
                assert!(records.iter().all(|record| record.life == Life::Permanent));
            }
        }
        for nothing in [r#"{"complete":true}"#, "[]", r#"{"header":{"revision":1}}"#] {
            assert_eq!(parse(nothing.as_bytes()).expect(nothing), []);
        }
    }

    #[test]
    fn an_imported_key_with_a_lease_is_never_parsed_as_non_expiring() {
        let minute = Life::For(Duration::from_secs(60));
        for (fields, life) in [
            (r#""lease":"7","ttl":60"#, minute),
            (r#""ttl":"1m""#, minute),
            (r#""lease":"7""#, Life::Unknown),
            (r#""lease":"0""#, Life::Permanent),
            (
                r#""mod_revision":2,"lease":7587869470120000000"#,
                Life::Unknown,
            ),
            (r#""mod_revision":2,"lease":7.5e+18"#, Life::Unknown),
        ] {
            let line = format!(r#"{{"key":"/w==","value":"",{fields}}}"#);
            assert_eq!(parse(line.as_bytes()).expect(&line)[0].life, life, "{line}");
        }
    }

    #[test]
    fn an_invalid_record_is_refused_with_its_line_number() {
        for (line, reason) in [
            (r#"{"key":"t","val":"1"}"#, "`val` is unknown"),
            (r#"{"key":"t"}"#, "`value` is missing"),
            (r#"{"key":"t","value":null}"#, "`value` is missing"),
            (r#"{"key":"t","value":1}"#, "`value`: invalid type"),
            (r#"{"key":"t","value":"1","value":"2"}"#, "twice"),
            (r#"{"key":"t","value":"1","value_base64":"Mg=="}"#, "both"),
            (r#"{"key":"t","value_base64":"?"}"#, "not base64"),
            (r#"{"key":"t","value":"\ud800"}"#, "`value`"),
            (r#"{"value":"1"}"#, "`key` is missing"),
            (r#"{"key":"","value":"1"}"#, "empty"),
            (r#"{"key":"t","value":"1","ttl":0}"#, "`ttl`"),
            (r#"{"key":"t","value":"1","ttl":9000000001}"#, "`ttl`"),
            (r#"{"key":"t","value":"1","lease":"x"}"#, "`lease`"),
            (r#"{"key":"t","flags":0}"#, "`value` is missing"),
            (r#"{"key":"t","flags":0,"value":"a b"}"#, "not base64"),
            (
                r#"{"key":"t","flags":0,"value":"","namespace":"x"}"#,
                "namespaces",
            ),
            (r#"{"key":"YQ==","mod_revision":2}"#, "--keys-only"),
            (r#"{"header":{},"kvs":[],"more":true}"#, "more keys follow"),
            (r#"{"header":{},"members":[]}"#, "`members` is unknown"),
            (r#"{"complete":false}"#, "`key` is missing"),
            (r#"["a","b"]"#, "(item 1)"),
            (r#"{"key":"t","value":"1""#, "in line 4"),
            ("null", "expected an object"),
            ("t=1", "not JSON"),
        ] {
            let told = refusal(format!("{}\r\n\r\n{line}\r\n{}", RKV[0], RKV[1]));
            assert!(
                told.starts_with("line 3") && told.contains(reason),
                "{told}"
            );
        }
        assert_eq!(refusal(b"\n\"\xfc\""), "line 2: the input is not UTF-8");
        let told = refusal(format!("[\n{},\n{{}}\n]", CONSUL[0]));
        assert!(told.starts_with("line 3 (item 2): "), "{told}");
    }

    #[test]
    fn a_file_that_has_lost_lines_or_fields_is_refused() {
        let (first, last) = (
            r#"{"key":"a","value":"","first":true}"#,
            r#"{"key":"b","value":"","last":true}"#,
        );
        assert_eq!(parse([first, last].concat().as_bytes()).unwrap().len(), 2);
        for (file, reason) in [
            (first, "is cut off"),
            (&[first, first, last].concat(), "is cut off"),
            ("\u{feff}\r\n", "is empty"),
            (r#"{"key":"YS9i","value":"MQ=="}"#, "key_base64"),
        ] {
            assert!(refusal(file).contains(reason), "{file}");
        }
    }

    #[test]
    fn a_keys_only_listing_is_refused_even_beside_a_listing_with_values() {
        let full = r#"{"header":{},"kvs":[{"key":"YQ==","value":"MQ==","mod_revision":2}]}"#;
        let bare = r#"{"header":{},"kvs":[{"key":"YQ==","mod_revision":2}]}"#;
        for (file, line) in [([full, bare], "line 2"), ([bare, full], "line 1")] {
            let told = refusal(file.join("\n"));
            assert!(
                told.starts_with(line) && told.contains("--keys-only"),
                "{told}"
            );
        }
    }

    #[test]
    fn a_corrupted_file_is_parsed_or_refused_with_a_valid_line_number() {
        let (mut random, files) = (fastrand::Rng::with_seed(1), files());
        for _ in 0..10_000 {
            let mut file = files[random.usize(..files.len())].clone().into_bytes();
            for _ in 0..random.usize(1..4) {
                let at = random.usize(..file.len());
                match random.u8(..3) {
                    0 => file[at] = random.u8(..),
                    1 => file.insert(at, random.choice(*b"{}[]\",:\\\n 0").expect("a byte")),
                    _ => drop(file.drain(at..file.len().min(at + random.usize(..20)))),
                }
            }
            match parse(&file) {
                Ok(records) => assert!(records.iter().all(|record| !record.key.is_empty())),
                Err(error) => {
                    let told = error.to_string();
                    let line = told.split([' ', ':']).nth(1).expect(&told);
                    let lines = file.split(|byte| *byte == b'\n').count();
                    assert!(
                        (1..=lines).contains(&line.parse::<usize>().expect(&told)),
                        "{told}"
                    );
                }
            }
        }
    }
}
