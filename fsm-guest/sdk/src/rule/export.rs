//! Connects the exports of a component with its rule.

use std::any::Any;
use std::cell::OnceCell;
use std::marker::PhantomData;

use super::{Change, Data, Rule, Settings, Traits};
use crate::Failure;
use crate::stored::bindings::rule::exports::rkv::stored::checks::Guest;

thread_local!(static STARTED: OnceCell<Box<dyn Any>> = const { OnceCell::new() });

/// The exports of a component.
#[derive(Debug)]
pub struct Exports<R>(PhantomData<R>);

impl<R: Rule> Guest for Exports<R> {
    fn start() -> Result<Traits, String> {
        crate::export::log_panics();
        let mut settings = Settings(crate::settings::all().clone());
        let rule = R::start(&mut settings)?;
        if let Some(name) = settings.0.keys().next() {
            return Err(format!("the rule has no setting `{name}`"));
        }
        STARTED.with(|started| drop(started.set(Box::new(rule))));
        Ok(R::traits())
    }

    fn check(change: Change) -> Result<(), Failure> {
        STARTED.with(|started| {
            let rule = started.get().and_then(|rule| rule.downcast_ref::<R>());
            rule.expect("the host calls `start` first")
                .check(&change, &mut Data::default())
        })
    }
}
