//! Decodes a value and encodes it again, for generated code that does not know whether a type has `Serialize`.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::parse;
use super::round_trip::encode;
use crate::{Result, Tx};

/// Returns the JSON of the value that a type reads.
pub type Rewrite = fn(&[u8]) -> Result<Vec<u8>, String>;

pub(super) fn rewrite<T: Serialize + DeserializeOwned>(json: &[u8]) -> Result<Vec<u8>, String> {
    encode(&parse::<T>(json)?)
}

/// Provides the [`Rewrite`] of `T`. Rust takes the items from [`WithoutSerialize`] if `T` does not meet the bounds here.
#[derive(Debug)]
pub struct Rewriter<T>(PhantomData<T>);

impl<T> Rewriter<T> {
    /// For the reply that a function takes, whose type the generated code cannot name.
    pub fn of_reply<Data>(_: fn(&mut Tx<'_>, Data, T) -> Result<()>) -> Self {
        Self(PhantomData)
    }
}

impl<T: Serialize + DeserializeOwned> Rewriter<T> {
    /// The function for `T`.
    pub const FUNCTION: Option<Rewrite> = Some(rewrite::<T>);

    /// Returns [`Self::FUNCTION`].
    #[must_use]
    pub fn function(&self) -> Option<Rewrite> {
        Self::FUNCTION
    }
}

/// The fallback of [`Rewriter`].
pub trait WithoutSerialize {
    /// There is no function.
    const FUNCTION: Option<Rewrite> = None;

    /// Returns [`Self::FUNCTION`].
    fn function(&self) -> Option<Rewrite> {
        Self::FUNCTION
    }
}

impl<T> WithoutSerialize for Rewriter<T> {}
