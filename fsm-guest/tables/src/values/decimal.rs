//! Decimal numbers, for money.

use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Div, DivAssign, Mul, MulAssign, Neg, Sub, SubAssign};
use std::str::FromStr;

use rkv_tuple::Kind;
use rust_decimal::RoundingStrategy;

use super::{described, written_as_text};
use crate::KeyPart;

/// A decimal number with up to 28 digits. In JSON it is a string such as `"19.90"`, because many clients would read a
/// JSON number as a float.
///
/// Arithmetic panics on an overflow and on a division by zero. A result with more than 28 digits, such as a third, loses
/// the last digits of its fraction.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Decimal(rust_decimal::Decimal);

described!(Decimal, { "type": "string", "format": "decimal" });
written_as_text!(Decimal);

impl Decimal {
    /// Zero.
    pub const ZERO: Self = Self(rust_decimal::Decimal::ZERO);

    /// The number with `places` of these digits after the point: `Decimal::new(1990, 2)` is 19.90.
    ///
    /// # Panics
    ///
    /// If `places` is above 28.
    #[must_use]
    pub fn new(digits: i64, places: u32) -> Self {
        Self(rust_decimal::Decimal::new(digits, places))
    }

    /// Rounds or pads to exactly so many digits after the point. A half is rounded away from zero.
    #[must_use]
    pub fn round(self, places: u32) -> Self {
        let away = RoundingStrategy::MidpointAwayFromZero;
        let mut rounded = self.0.round_dp_with_strategy(places, away);
        rounded.rescale(places);
        Self(rounded)
    }
}

macro_rules! operators {
    ($($trait:ident $method:ident $assigning:ident $assign:ident),+) => {$(
        impl $trait for Decimal {
            type Output = Self;

            fn $method(self, other: Self) -> Self {
                Self(self.0.$method(other.0))
            }
        }

        impl $assigning for Decimal {
            fn $assign(&mut self, other: Self) {
                *self = self.$method(other);
            }
        }
    )+};
}

operators! {
    Add add AddAssign add_assign, Sub sub SubAssign sub_assign,
    Mul mul MulAssign mul_assign, Div div DivAssign div_assign
}

macro_rules! from_integers {
    ($($integer:ty),+) => {$(
        impl From<$integer> for Decimal {
            fn from(integer: $integer) -> Self {
                Self(integer.into())
            }
        }
    )+};
}

from_integers!(u8, u16, u32, u64, i8, i16, i32, i64);

impl Neg for Decimal {
    type Output = Self;

    fn neg(self) -> Self {
        Self(-self.0)
    }
}

impl Sum for Decimal {
    fn sum<I: Iterator<Item = Self>>(numbers: I) -> Self {
        numbers.fold(Self::ZERO, Add::add)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A negative zero would be read back without its sign.
        match self.0.is_zero() {
            true => self.0.abs().fmt(f),
            false => self.0.fmt(f),
        }
    }
}

impl FromStr for Decimal {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let exact = |_| rust_decimal::Decimal::from_str_exact(text).ok();
        let number = Kind::Decimal.parse(text).and_then(exact);
        number
            .map(Self)
            .ok_or("expected a decimal of at most 28 digits, such as \"19.90\"")
    }
}

impl KeyPart for Decimal {
    fn pack(&self, key: &mut Vec<u8>) {
        rkv_tuple::pack_decimal(&self.to_string(), key);
    }
}
