//! Compares the effects of one call in two versions of a service.

use std::collections::{BTreeMap, BTreeSet};

use rkv_api::switch::{Difference, Differing};
use rkv_map::Changes;
use rkv_schema::{EXCEPTION, FIRST_OWN_CODE, Mismatch, Versions, reply_exception};
use rkv_state::{Call, Effects, Failed, Response};
use rkv_wasm::Event;

use crate::excerpt::excerpt;

pub(super) struct Verdict {
    /// The function that was called, or the timers that have run, each with its number of calls.
    pub(super) functions: BTreeMap<String, u64>,
    /// The first difference, with its function.
    pub(super) difference: Option<(String, Difference)>,
    pub(super) warnings: BTreeSet<String>,
}

/// `None` if the writes are unknown.
pub(super) fn of(
    versions: &Versions,
    call: &Call,
    old: &Effects,
    new: &Effects,
) -> Option<Verdict> {
    let writes = [old.changes.as_ref()?, new.changes.as_ref()?];
    let failed_timer = versions.newly_failed(writes[0], writes[1]);
    // A command draws random ids. Only timers and replies run again after a rollback, and must repeat their ids.
    let can_run_again = call.kind.is_none() || call.function().ends_with("_ack");
    let found = match &failed_timer {
        Some(timer) => {
            let (what, text) = refusal(timer.code, &timer.message);
            let mismatch = Mismatch::of("accepted".to_owned(), text);
            Some((what, mismatch.within(timer.row())))
        }
        None => responses(versions, &old.response, &new.response)
            .or_else(|| rows(versions, writes, can_run_again))
            .or_else(|| {
                Some((
                    Differing::Events,
                    events(versions, &old.events, &new.events)?,
                ))
            }),
    };
    let mut functions = BTreeMap::new();
    match call.kind {
        Some(_) => functions.extend([(call.function().to_owned(), 1)]),
        None => functions.extend(
            writes
                .iter()
                .flat_map(|changes| versions.timers_run(changes, call.context.time)),
        ),
    }
    let difference = found.map(|(what, mismatch)| {
        // Of several timers in one call, the likeliest is that of the table which differs.
        let table = format!("{}.", mismatch.place.split(' ').next().unwrap_or_default());
        let likeliest = functions.keys().find(|name| name.starts_with(&table));
        let name = (failed_timer.map(|timer| timer.name()))
            .or_else(|| likeliest.or(functions.keys().next()).cloned())
            .unwrap_or_else(|| call.function().to_owned());
        let is_fault = match what {
            Differing::Exception => true,
            Differing::Trap => matches!(new.response, Err(Failed::Trapped(_))),
            _ => false,
        };
        let difference = Difference {
            index: call.context.index,
            what,
            is_failure: is_fault && old.response.is_ok(),
            call: excerpt(&call.message),
            place: excerpt(mismatch.place.as_bytes()),
            old: excerpt(mismatch.old.as_bytes()),
            new: excerpt(mismatch.new.as_bytes()),
        };
        (name, difference)
    });
    let mut warnings: BTreeSet<String> = versions.timer_warnings(writes[1]).collect();
    if let Some((name, difference)) = &difference {
        functions.entry(name.clone()).or_insert(1);
        if can_run_again && difference.what == Differing::Messages {
            warnings.insert(format!(
                "{name} sends other messages than before. If their number, order or chosen ids have changed, a run after \
                 `rollback --previous` does not repeat their ids: stop the relays before you go back"
            ));
        }
    }
    Some(Verdict {
        functions,
        difference,
        warnings,
    })
}

fn refusal(code: u32, message: &str) -> (Differing, String) {
    match code {
        EXCEPTION => (Differing::Exception, message.to_owned()),
        _ => (
            Differing::Answer,
            format!("refused: {message} (code {code})"),
        ),
    }
}

fn responses(versions: &Versions, old: &Response, new: &Response) -> Option<(Differing, Mismatch)> {
    let described = |response: &Response| match response {
        Ok(answer) if answer.is_empty() || answer == b"null" => {
            (Differing::Answer, "accepted".to_owned())
        }
        Ok(answer) => (
            Differing::Answer,
            String::from_utf8_lossy(answer).into_owned(),
        ),
        Err(Failed::Refused(failure)) => refusal(failure.code, &failure.message),
        Err(Failed::Trapped(kind)) => (Differing::Trap, kind.to_string()),
    };
    match (old, new) {
        (Ok(old), Ok(new)) => match (reply_exception(old), reply_exception(new)) {
            (None, Some(thrown)) => Some((
                Differing::Exception,
                Mismatch::of("accepted".to_owned(), thrown),
            )),
            _ => Some((Differing::Answer, versions.compare_json(old, new)?)),
        },
        // The library's own messages name tables, fields and lines, which may change.
        (Err(Failed::Refused(old)), Err(Failed::Refused(new)))
            if old == new || old.code == new.code && old.code < FIRST_OWN_CODE =>
        {
            None
        }
        (Err(Failed::Trapped(_)), Err(Failed::Trapped(_))) => None,
        _ => {
            let ((_, old), (what, new)) = (described(old), described(new));
            Some((what, Mismatch::of(old, new)))
        }
    }
}

fn rows(
    versions: &Versions,
    [old, new]: [&Changes; 2],
    with_ids: bool,
) -> Option<(Differing, Mismatch)> {
    Some(match versions.compare_rows(old, new, with_ids)? {
        (mismatch, true) => (Differing::Messages, mismatch),
        (mismatch, false) => (Differing::Rows, mismatch),
    })
}

fn events(versions: &Versions, old: &[Event], new: &[Event]) -> Option<Mismatch> {
    let key = |event: Option<&Event>| match event {
        Some(event) => String::from_utf8_lossy(&event.key).into_owned(),
        None => "no event".to_owned(),
    };
    (0..old.len().max(new.len())).find_map(|at| match (old.get(at), new.get(at)) {
        (Some(old), Some(new)) if versions.is_same_event(&old.key, &new.key) => Some(
            versions
                .compare_json(&old.data, &new.data)?
                .within(key(Some(new))),
        ),
        (old, new) => Some(Mismatch::of(key(old), key(new))),
    })
}
