//! Reads the flattened fields of an object. serde reads a flattened `Option` as `None` after any error, whether its fields are absent
//! or wrong. Here the error is returned if the object has a field of that `Option` which no other flattened type has read.

use std::any::type_name;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::iter;

use schemars::JsonSchema;
use serde::de::value::MapDeserializer;
use serde::{Deserialize, Deserializer, de};

use super::watched::{Reading, Watched};
use super::{flattened_names, readers};
use crate::text::brief;

thread_local! {
    /// For each object whose last flattened field is still to be read, the earlier ones. serde passes nothing from one field to the next.
    static UNFINISHED: RefCell<Vec<Vec<Part>>> = const { RefCell::new(Vec::new()) };
    /// The last error about a lost member.
    static LAST_LOSS: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs `read`, which decodes an argument, a reply or the input of an operator as a `T`. Also fails if an untagged enum has hidden the
/// error about a lost member, because that enum may have taken another variant than plain serde would. Stored values do not have this
/// check: it cannot tell whether the variant fails for another cause too.
pub(super) fn read_input<T: JsonSchema>(
    read: impl FnOnce() -> Result<T, String>,
) -> Result<T, String> {
    LAST_LOSS.take();
    let value = flattened_names::within::<T, _>(read);
    let hidden = LAST_LOSS.take();
    value.and_then(|value| hidden.map_or(Ok(value), |it| Err(brief(&it))))
}

/// Whether an error of serde, which is only a text, is the one that [`read_flattened`] has last returned for a lost member.
pub(crate) fn is_loss(error: &serde_json::Error) -> bool {
    LAST_LOSS.with_borrow(|loss| {
        loss.as_ref()
            .is_some_and(|it| error.to_string().contains(it))
    })
}

/// The `deserialize_with` of each flattened field of a `#[data]` type. `T` need not be an `Option`. The constants give the place of
/// the field among those of its type that use this function.
///
/// # Errors
///
/// The errors that serde returns for a flattened `T`. For the last field, also the error of an `Option` whose fields would be lost.
pub fn read_flattened<'de, const IS_FIRST: bool, const IS_LAST: bool, D, T>(
    from: D,
) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    let earlier = (!IS_FIRST).then(|| UNFINISHED.with_borrow_mut(Vec::pop));
    let mut parts = earlier.flatten().unwrap_or_default();
    let (value, part) = Part::read(from)?;
    if part.failure.is_some() {
        // Another flattened enum may declare the members only in a variant that is not read. The check of input knows that variant.
        readers::register(part.type_name, |own| {
            let from = &mut serde_json::Deserializer::from_reader(own.as_bytes());
            Part::read::<_, T>(from).is_ok_and(|it| it.1.failure.is_none())
        });
    }
    parts.push(part);
    if !IS_LAST {
        UNFINISHED.with_borrow_mut(|all| all.push(parts));
    } else if let Some(message) = parts.iter().find_map(|it| it.loss(&parts)) {
        LAST_LOSS.set(Some(message.clone()));
        return Err(de::Error::custom(message));
    }
    Ok(value)
}

/// Frees the memory that readers keep during a call of the service, when it is dropped.
pub(crate) struct Caches;

impl Drop for Caches {
    fn drop(&mut self) {
        // An object stays unfinished if a field with its own deserializer fails.
        UNFINISHED.take();
        LAST_LOSS.take();
        flattened_names::forget();
        readers::forget();
    }
}

/// A flattened field that has been read.
struct Part {
    type_name: &'static str,
    /// The members that its type was given, except those that are null.
    given: BTreeSet<String>,
    /// Whether the type was given only its own members.
    is_selective: bool,
    /// The error for which the field is `None`.
    failure: Option<Failure>,
}

struct Failure {
    error: String,
    /// Whether an empty object gives the same error. Needed only if the names of the type are unknown.
    is_usual: bool,
}

impl Part {
    /// Reads the same value as plain serde.
    fn read<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
        from: D,
    ) -> Result<(T, Self), D::Error> {
        let from_nothing = |none_at| {
            let empty = MapDeserializer::<_, D::Error>::new(iter::empty::<((), ())>());
            T::deserialize(Watched(empty, &Reading::with_none_at(none_at)))
        };
        let (reading, mut failure) = (Reading::default(), None);
        let value = T::deserialize(Watched(from, &reading)).or_else(|error| {
            // If a conversion between two nested `Option`s refuses `None`, serde hides that error in the outer `Option`.
            let mut levels = (1..=reading.failed_at.get().unwrap_or(0)).rev();
            let Some(none) = levels.find_map(|level| from_nothing(Some(level)).ok()) else {
                return Err(error);
            };
            if !reading.given.borrow().is_empty() {
                let error = error.to_string();
                let is_usual = !flattened_names::is_within()
                    && from_nothing(None).is_err_and(|it| it.to_string() == error);
                failure = Some(Failure { error, is_usual });
            }
            Ok(none)
        })?;
        let part = Self {
            type_name: type_name::<T>(),
            given: reading.given.into_inner(),
            is_selective: reading.is_selective.get(),
            failure,
        };
        Ok((value, part))
    }

    /// If this part has failed, describes a member that belongs to it and that none of `all` has read.
    fn loss(&self, all: &[Self]) -> Option<String> {
        let error = &self.failure.as_ref()?.error;
        let is_lost = |name: &&String| {
            let readers = || {
                all.iter()
                    .filter(|it| it.failure.is_none() && it.given.contains(*name))
            };
            // The first test decides the usual case without a schema.
            !readers().any(|it| it.is_selective)
                && self.claims(name)
                && !readers().any(|it| it.claims(name))
        };
        let name = self.given.iter().find(is_lost)?;
        Some(format!("`{}` would be lost: {error}", brief(name)))
    }

    /// Whether the type reads a member that it is given.
    fn claims(&self, name: &str) -> bool {
        if self.is_selective {
            return true;
        }
        match flattened_names::of(self.type_name) {
            Some(names) => names.takes_any || names.fields.contains(name),
            // The type has no schema of its own.
            None if flattened_names::is_within() => true,
            // The service decodes a text by itself, so only the error can show that the type has found one of its members.
            None => self.failure.as_ref().is_none_or(|it| !it.is_usual),
        }
    }
}
