//! A script whose default export is a rule.

use std::cell::{Cell, RefCell};

use rkv_tables::rkv_fsm::rule::{self, Cause, Change, Traits, Version};
use rkv_tables::{Bytes, Failure};

use crate::data::{Data, Magnitude};
use crate::engine::{self, Arguments, Native, values};
use crate::lend::Access;
use crate::values::{Js, Thrown, mistake};

thread_local! {
    /// The numbers of the callbacks `start` and `check`.
    static CALLBACKS: Cell<[u32; 2]> = const { Cell::new([0; 2]) };
    /// The change that the rule is judging.
    static CHANGE: RefCell<Option<Change>> = const { RefCell::new(None) };
}

pub(crate) const NATIVES: &[(&str, Native)] = &[
    ("changeBytes", change_bytes),
    ("storeGet", |mut arguments| {
        Ok(text_or_null(
            rule::Data::default()
                .get(arguments.text()?.as_bytes())
                .as_deref(),
        ))
    }),
    ("storeKeys", |mut arguments| {
        listed(
            rule::Data::default().keys(arguments.text()?.as_bytes()),
            arguments,
        )
    }),
    ("pairGet", |mut arguments| {
        Ok(text_or_null(
            rule::Data::default()
                .pair(arguments.text()?.as_bytes())
                .as_deref(),
        ))
    }),
    ("pairList", |mut arguments| {
        listed(
            rule::Data::default().pairs(arguments.text()?.as_bytes()),
            arguments,
        )
    }),
    ("pairSet", |mut arguments| {
        rule::Data::default().set_pair(arguments.text()?.as_bytes(), arguments.text()?.as_bytes());
        Ok(Data::Null)
    }),
    ("pairDelete", |mut arguments| {
        rule::Data::default().delete_pair(arguments.text()?.as_bytes());
        Ok(Data::Null)
    }),
];

/// Makes `exported` the rule of this thread. Returns `false` if it is no rule.
pub(crate) fn select(exported: Js) -> bool {
    let callbacks = values()
        .export("ruleOf")
        .and_then(|find| find.call::<_, Option<Vec<u32>>>((exported,)));
    let callbacks = callbacks
        .ok()
        .flatten()
        .and_then(|numbers| numbers.try_into().ok());
    callbacks
        .map(|callbacks| CALLBACKS.set(callbacks))
        .is_some()
}

/// Calls `start` of the rule that this thread has loaded.
///
/// # Errors
///
/// If the rule refuses its settings.
pub fn start_rule() -> Result<Traits, String> {
    let [start, _] = CALLBACKS.get();
    let started = engine::call((start, "start"), Access::None, &Data::Null, |_| {
        Ok(Data::Null)
    });
    started
        .map(|_| Traits::empty())
        .map_err(|failure| failure.message)
}

/// Lets the rule that this thread has loaded judge a change.
///
/// # Errors
///
/// If the rule refuses the change, or throws an exception.
pub fn check_change(change: Change) -> Result<(), Failure> {
    let value = |version: &Option<Version>| {
        text_or_null(version.as_ref().map(|version| &version.value[..]))
    };
    let lease = change
        .after
        .as_ref()
        .map(|after| after.lease)
        .filter(|lease| *lease != 0);
    let cause = match change.cause {
        Cause::Command => "command",
        Cause::Expiry => "expiry",
        Cause::Existing => "existing",
    };
    let parts = Data::List(vec![
        text_or_null(Some(&change.key)),
        value(&change.before),
        value(&change.after),
        lease.map_or(Data::Null, |id| {
            Data::Big(id < 0, Magnitude(id.unsigned_abs().into()))
        }),
        Data::Text(cause.to_owned()),
        change.caller.clone().map_or(Data::Null, Data::Text),
        Data::of_count(change.time_ms),
    ]);
    CHANGE.set(Some(change));
    let [_, check] = CALLBACKS.get();
    let checked = engine::call((check, "the rule"), Access::None, &parts, |_| {
        Ok(Data::Null)
    });
    CHANGE.set(None);
    checked.map(drop)
}

fn text_or_null(bytes: Option<&[u8]>) -> Data {
    bytes.map_or(Data::Null, |bytes| {
        Data::Text(String::from_utf8_lossy(bytes).into_owned())
    })
}

/// The first of `pairs`, up to the limit that is the next argument.
fn listed(
    pairs: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
    mut arguments: Arguments,
) -> Result<Data, Thrown> {
    let pair = |(key, value): (Vec<u8>, Vec<u8>)| {
        Data::List(vec![text_or_null(Some(&key)), text_or_null(Some(&value))])
    };
    Ok(Data::List(
        pairs.take(arguments.number()?).map(pair).collect(),
    ))
}

fn change_bytes(_: Arguments) -> Result<Data, Thrown> {
    let Some(change) = CHANGE.with_borrow(Clone::clone) else {
        return mistake("the change has been judged already");
    };
    let value = |version: Option<Version>| {
        version.map_or(Data::Null, |version| Data::Bytes(Bytes(version.value)))
    };
    Ok(Data::object([
        ("key", Data::Bytes(Bytes(change.key))),
        ("before", value(change.before)),
        ("after", value(change.after)),
    ]))
}
