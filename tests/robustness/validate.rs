//! Checks the history of a key-value store.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::{Call, Event, check};
use crate::history::{Action, Operation};

/// Checks one epoch: every key is linearizable, additions take effect once, and the keys of a batch or
/// transaction become visible together.
pub(crate) fn validate(operations: &[Operation]) -> Result<(), String> {
    validate_keys(operations)?;
    let mut counters: BTreeMap<u32, Vec<Event>> = BTreeMap::new();
    for operation in operations {
        match operation.action {
            Action::Kept {
                expected, present, ..
            } if expected == present => {
                return Err(format!("not replaced without a reason: {operation:?}"));
            }
            Action::Count {
                counter,
                added,
                sum,
            } => {
                let events = counters.entry(counter).or_default();
                events.push(event(operation, counting(added, sum)));
            }
            Action::Total(total) if total != 0 => {
                return Err(format!(
                    "the total of all accounts is {total}, not 0: {operation:?}"
                ));
            }
            _ => {}
        }
    }
    for (counter, events) in &counters {
        check(format_args!("counter {counter}"), events)?;
    }
    Ok(())
}

/// Checks the registers and buckets. Their history is complete even if the run was stopped, when a client gives up an
/// addition without recording it.
pub(crate) fn validate_keys(operations: &[Operation]) -> Result<(), String> {
    let mut registers: BTreeMap<u32, Vec<Event>> = BTreeMap::new();
    let mut buckets: BTreeMap<u32, Bucket> = BTreeMap::new();
    for operation in operations {
        let event = |call| event(operation, call);
        let mut on_register = |register, call| {
            registers.entry(register).or_default().push(event(call));
        };
        match &operation.action {
            Action::Put { register, value } => on_register(*register, Call::Put(*value)),
            Action::Swap {
                register,
                expected,
                value,
            } => {
                let (expected, value) = (*expected, *value);
                on_register(*register, Call::Swap { expected, value });
            }
            Action::Delete { register } => on_register(*register, Call::Delete),
            Action::Get { register, seen } => on_register(*register, Call::Get(*seen)),
            Action::Add { bucket, members } => {
                let bucket = buckets.entry(*bucket).or_default();
                for &member in members {
                    let put = event(Call::Put(u64::from(member)));
                    bucket.writes.entry(member).or_default().push(put);
                }
                bucket.batches.push(members.iter().copied().collect());
            }
            Action::Remove { bucket, member } => {
                let bucket = buckets.entry(*bucket).or_default();
                let delete = event(Call::Delete);
                bucket.writes.entry(*member).or_default().push(delete);
            }
            Action::List { bucket, seen } => {
                let bucket = buckets.entry(*bucket).or_default();
                let seen = seen.iter().copied().collect();
                bucket.listings.push((event(Call::Get(None)), seen));
            }
            Action::Kept { .. } | Action::Count { .. } | Action::Total(_) => {}
        }
    }
    for (register, events) in &registers {
        check(format_args!("register {register}"), events)?;
    }
    for (number, bucket) in &buckets {
        bucket
            .validate()
            .map_err(|found| format!("bucket {number}: {found}"))?;
    }
    Ok(())
}

fn event(operation: &Operation, call: Call) -> Event {
    Event {
        invoked: operation.invoked,
        returned: operation.returned,
        call,
    }
}

/// An addition replaces the previous sum with its own. A counter has no value before the first one.
fn counting(added: i64, sum: i64) -> Call {
    let stored = |sum: i64| (sum != 0).then_some(sum.cast_unsigned());
    if added == 0 {
        Call::Get(stored(sum))
    } else {
        Call::Swap {
            expected: stored(sum - added),
            value: sum.cast_unsigned(),
        }
    }
}

/// Keys that are listed together. Each is written once and deleted at most once.
#[derive(Debug, Default)]
struct Bucket {
    writes: BTreeMap<u32, Vec<Event>>,
    batches: Vec<BTreeSet<u32>>,
    listings: Vec<(Event, BTreeSet<u32>)>,
}

impl Bucket {
    fn validate(&self) -> Result<(), String> {
        for (listing, seen) in &self.listings {
            if let Some(unexpected) = seen.iter().find(|key| !self.writes.contains_key(key)) {
                return Err(format!(
                    "a listing shows key {unexpected}, whose write was refused or never sent: \
                     {listing:?}"
                ));
            }
            for batch in &self.batches {
                let visible = batch.intersection(seen).count();
                // Only keys that were written alone are deleted.
                if visible != 0 && visible != batch.len() {
                    return Err(format!(
                        "a listing shows {visible} of the keys {batch:?}, which were written \
                         in one batch: {listing:?}"
                    ));
                }
            }
        }
        for (member, writes) in &self.writes {
            let sightings = self.listings.iter().map(|(listing, seen)| Event {
                call: Call::Get(seen.contains(member).then_some(u64::from(*member))),
                ..*listing
            });
            let events: Vec<_> = writes.iter().copied().chain(sightings).collect();
            check(format_args!("key {member}"), &events)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(invoked: u64, action: Action) -> Operation {
        Operation {
            invoked,
            returned: Some(invoked + 1),
            action,
        }
    }

    fn add(members: &[u32]) -> Action {
        Action::Add {
            bucket: 1,
            members: members.to_vec(),
        }
    }

    fn list(seen: &[u32]) -> Action {
        Action::List {
            bucket: 1,
            seen: seen.to_vec(),
        }
    }

    fn found(operations: &[Operation]) -> String {
        validate(operations).expect_err("a violation")
    }

    #[test]
    fn a_listing_that_contains_a_deleted_key_is_detected() {
        let remove = Action::Remove {
            bucket: 1,
            member: 1,
        };
        let history = [
            done(0, add(&[1])),
            done(2, add(&[2, 3])),
            done(4, list(&[1, 2, 3])),
            done(6, remove),
            done(8, list(&[2, 3])),
        ];
        assert_eq!(validate(&history), Ok(()));
        assert!(found(&[&history[..4], &[done(8, list(&[1, 2, 3]))]].concat()).contains("key 1"));
    }

    #[test]
    fn a_batch_of_unknown_outcome_is_never_partly_visible() {
        let batch = Operation {
            returned: None,
            ..done(0, add(&[1, 2]))
        };
        for seen in [&[][..], &[1, 2]] {
            assert_eq!(validate(&[batch.clone(), done(2, list(seen))]), Ok(()));
        }
        assert!(found(&[batch, done(2, list(&[2]))]).contains("in one batch"));
    }

    #[test]
    fn a_key_whose_write_was_refused_must_not_appear() {
        assert!(found(&[done(2, list(&[9]))]).contains("refused"));
    }

    #[test]
    fn a_compare_and_swap_that_failed_although_the_value_matched_is_detected() {
        let kept = |present| Action::Kept {
            register: 1,
            expected: 5,
            present,
        };
        assert_eq!(validate(&[done(0, kept(6))]), Ok(()));
        assert!(found(&[done(0, kept(5))]).contains("without a reason"));
    }

    #[test]
    fn a_repeated_or_lost_counter_increment_is_detected() {
        let count = |at, added, sum| {
            done(
                at,
                Action::Count {
                    counter: 1,
                    added,
                    sum,
                },
            )
        };
        let history = [count(0, 0, 0), count(2, 3, 7), count(2, 4, 4)];
        let followed_by = |added, sum| [&history[..], &[count(9, added, sum)]].concat();
        assert_eq!(validate(&followed_by(0, 7)), Ok(()));
        // An addition was repeated, was lost, or got the answer to another one.
        for (added, sum) in [(0, 10), (1, 11), (0, 4), (5, 7)] {
            assert!(found(&followed_by(added, sum)).contains("rejects counter 1"));
        }
    }

    #[test]
    fn a_partially_applied_transfer_is_detected() {
        assert_eq!(validate(&[done(0, Action::Total(0))]), Ok(()));
        assert!(found(&[done(0, Action::Total(-5))]).contains("the total of all accounts is -5"));
    }

    #[test]
    fn a_lost_write_is_detected_by_a_single_key_read_and_by_a_listing() {
        let register = [
            done(
                0,
                Action::Put {
                    register: 1,
                    value: 5,
                },
            ),
            done(
                2,
                Action::Get {
                    register: 1,
                    seen: None,
                },
            ),
        ];
        assert!(found(&register).contains("register 1"));
        assert!(found(&[done(0, add(&[7])), done(2, list(&[]))]).contains("key 7"));
    }
}
