//! A map of texts, with the commands `set` and `delete`.

use std::{cell::RefCell, collections::BTreeMap};

use exports::rkv::fsm::state_machine::{self, Guest, GuestRestore, GuestSnapshot};
use rkv::fsm::types::{Applied, Context, Description, Entry, Failure, Outcome};

wit_bindgen::generate!({ path: "../../../wit", world: "fsm" });
export!(Map);

thread_local!(static MAP: RefCell<BTreeMap<String, String>> = RefCell::default());

fn failure(code: u32, message: &str) -> Failure {
    Failure { code, message: message.into() }
}

fn run(command: &[u8]) -> Result<Vec<u8>, Failure> {
    let command: serde_json::Value = serde_json::from_slice(command).unwrap_or_default();
    match ["op", "key", "value"].map(|field| command[field].as_str()) {
        [Some("set"), Some(key), Some(value)] => MAP.with_borrow_mut(|map| map.insert(key.into(), value.into())),
        [Some("delete"), Some(key), _] => MAP.with_borrow_mut(|map| map.remove(key)),
        _ => return Err(failure(1, "expected set or delete")),
    };
    Ok(b"ok".into())
}

struct Map;

impl Guest for Map {
    type Snapshot = Snapshot;
    type Restore = Restore;

    fn describe() -> Description {
        Description { name: "map".into(), version: "rust".into(), schema: 1, reads_schemas: vec![1], protocols: vec![] }
    }

    fn apply(batch: Vec<Entry>) -> Applied {
        let outcomes = batch.iter().map(|entry| Outcome { response: run(&entry.command), events: vec![] });
        Applied { outcomes: outcomes.collect(), wake_ms: None }
    }

    fn query(_: Context, keys: Vec<Vec<u8>>) -> Vec<Result<Vec<u8>, Failure>> {
        let get = |key| MAP.with_borrow(|map| map.get(&*String::from_utf8_lossy(key)).cloned());
        keys.iter().map(|key| get(key).map(Vec::from).ok_or_else(|| failure(10, "no such key"))).collect()
    }
}

struct Snapshot(RefCell<std::vec::IntoIter<u8>>);

impl GuestSnapshot for Snapshot {
    fn new() -> Self {
        Self(MAP.with_borrow(serde_json::to_vec).expect("texts are JSON").into_iter().into())
    }

    fn read(&self, max_bytes: u32) -> Vec<u8> {
        self.0.borrow_mut().by_ref().take(max_bytes.max(1) as usize).collect()
    }
}

struct Restore(RefCell<Vec<u8>>);

impl GuestRestore for Restore {
    fn new(_saved: Description) -> Self {
        Self(RefCell::default())
    }

    fn write(&self, chunk: Vec<u8>) -> Result<(), Failure> {
        self.0.borrow_mut().extend(chunk);
        Ok(())
    }

    fn finish(this: state_machine::Restore) -> Result<(), Failure> {
        let saved = serde_json::from_slice(&this.get::<Self>().0.borrow());
        saved.map(|map| MAP.set(map)).map_err(|_| failure(4, "not a snapshot of a map"))
    }
}
