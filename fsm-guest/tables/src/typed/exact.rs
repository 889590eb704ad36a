//! Tells at compile time whether a field is always read back as it was written. A row of such fields needs no check.

use std::marker::PhantomData;

use crate::{Bytes, Steady, Timestamp, Uuid};

/// A type whose JSON identifies its value, and is never `null`.
pub trait Scalar {}

macro_rules! scalars {
    ($($type:ty),+) => { $(impl Scalar for $type {})+ };
}
scalars!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);
scalars!(bool, String, Bytes, Steady, Timestamp, Uuid);

/// A scalar, an optional scalar, or a list of scalars. The trait cannot be named outside of this crate.
pub trait Exact {}

impl<T: Scalar> Exact for T {}
impl<T: Scalar> Exact for Option<T> {}
impl<T: Scalar> Exact for Vec<T> {}

/// The type of a field. Rust prefers the inherent `IS_EXACT` where it applies, and otherwise takes that of [`Inexact`].
#[derive(Debug)]
pub struct FieldOf<T>(PhantomData<T>);

impl<T: Exact> FieldOf<T> {
    /// Every value is read back as it was written.
    pub const IS_EXACT: bool = true;
}

/// The fallback for all other types.
pub trait Inexact {
    /// A value may be read back as another.
    const IS_EXACT: bool = false;
}

impl<T> Inexact for FieldOf<T> {}
