//! Tells the host about the changes that its rules want to see.

use rkv_fsm::stored::Map;
use rkv_fsm::stored::bindings::ruled::rkv::stored::changes::{
    Interest, Version, interest_in, report,
};

use super::record::MapRecord;
use crate::change::Change;
use crate::record::Record;

pub(super) fn to_rules(map: &Map, change: &Change<MapRecord>) {
    let key = change.key.as_bytes();
    let interest = interest_in(key);
    if interest == Interest::Nothing {
        return;
    }
    let version = |record: &MapRecord| Version {
        value: if interest == Interest::Values {
            record.value(map).into_owned()
        } else {
            Vec::new()
        },
        size: record.value_len() as u32,
        lease: record.meta().lease,
    };
    let [before, after] =
        [&change.before, &change.after].map(|record| record.as_ref().map(version));
    report(key, before.as_ref(), after.as_ref());
}
