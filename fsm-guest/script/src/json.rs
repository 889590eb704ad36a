//! Reads JSON as [`Data`].

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::data::{Data, Fault, MAX_DEPTH, Magnitude, Members};

impl Data {
    /// Reads JSON without a type. An integer beyond [`MAX_SAFE`] is [`Self::Big`].
    pub(crate) fn parse(json: &[u8]) -> Result<Self, Fault> {
        Self::parse_in_one_pass(json).map_or_else(|| Self::parse_exactly(json), Ok)
    }

    /// `None` if the JSON has a fault, or a number that serde_json may have rounded.
    fn parse_in_one_pass(json: &[u8]) -> Option<Self> {
        let mut from = serde_json::Deserializer::from_str(str::from_utf8(json).ok()?);
        let data = AtDepth(0).deserialize(&mut from).ok()?;
        from.end().ok().map(|()| data)
    }

    fn parse_exactly(json: &[u8]) -> Result<Self, Fault> {
        Self::of_raw(serde_json::from_slice(json).map_err(malformed)?, 0)
    }

    /// Descends through raw values, because serde_json would round an integer of more than 64 bits.
    fn of_raw(raw: &RawValue, depth: usize) -> Result<Self, Fault> {
        let json = raw.get();
        Ok(match json.as_bytes()[0] {
            b'[' | b'{' if depth >= MAX_DEPTH => return Err(Fault::too_deep()),
            b'[' => {
                let items: Vec<&RawValue> = serde_json::from_str(json).map_err(malformed)?;
                let item =
                    |(at, raw)| Self::of_raw(raw, depth + 1).map_err(|error| error.within(at));
                Self::List(
                    items
                        .into_iter()
                        .enumerate()
                        .map(item)
                        .collect::<Result<_, _>>()?,
                )
            }
            b'{' => {
                let members = serde_json::Deserializer::from_str(json).deserialize_map(RawMembers);
                let member = |(name, raw): (String, _)| match Self::of_raw(raw, depth + 1) {
                    Ok(value) => Ok((name.into(), value)),
                    Err(fault) => Err(fault.within(name)),
                };
                Self::Object(
                    members
                        .map_err(malformed)?
                        .into_iter()
                        .map(member)
                        .collect::<Result<_, _>>()?,
                )
            }
            b'"' => Self::Text(serde_json::from_str(json).map_err(malformed)?),
            b'n' => Self::Null,
            first @ (b't' | b'f') => Self::Bool(first == b't'),
            _ => match Self::big(json) {
                Some(big) => big.small().map_or(big, Self::Int),
                None if !json.contains(['.', 'e', 'E']) => return Err(Fault::too_large()),
                None => Self::Float(serde_json::from_str(json).map_err(malformed)?),
            },
        })
    }
}

fn malformed(error: serde_json::Error) -> Fault {
    let message = error.to_string();
    Fault::new(
        message
            .rsplit_once(" at line ")
            .map_or(&*message, |it| it.0),
    )
}

/// Reads the members of an object in their order, including duplicates.
struct RawMembers;

impl<'a> Visitor<'a> for RawMembers {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

/// Reads a value that is nested in so many others. Its errors have no message, because the exact reader then runs.
#[derive(Clone, Copy)]
struct AtDepth(usize);

impl AtDepth {
    fn deeper<E: Error>(self) -> Result<Self, E> {
        match self.0 < MAX_DEPTH {
            true => Ok(Self(self.0 + 1)),
            false => Err(E::custom("")),
        }
    }
}

impl<'a> DeserializeSeed<'a> for AtDepth {
    type Value = Data;

    fn deserialize<D: Deserializer<'a>>(self, from: D) -> Result<Data, D::Error> {
        from.deserialize_any(self)
    }
}

fn integer(is_negative: bool, magnitude: u64) -> Data {
    let big = Data::Big(is_negative, Magnitude(magnitude.into()));
    big.small().map_or(big, Data::Int)
}

impl<'a> Visitor<'a> for AtDepth {
    type Value = Data;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Data, E> {
        Ok(Data::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Data, E> {
        Ok(Data::Bool(value))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Data, E> {
        Ok(integer(false, number))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Data, E> {
        Ok(integer(number < 0, number.unsigned_abs()))
    }

    /// serde_json also passes `-0`, and each integer of more than 64 bits, as a float.
    fn visit_f64<E: Error>(self, number: f64) -> Result<Data, E> {
        match number.abs() < i64::MAX as f64 && number.to_bits() != (-0.0_f64).to_bits() {
            true => Ok(Data::Float(number)),
            false => Err(E::custom("")),
        }
    }

    fn visit_str<E>(self, text: &str) -> Result<Data, E> {
        Ok(Data::Text(text.to_owned()))
    }

    fn visit_seq<S: SeqAccess<'a>>(self, mut from: S) -> Result<Data, S::Error> {
        let (inner, mut items) = (self.deeper()?, Vec::new());
        while let Some(item) = from.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(Data::List(items))
    }

    fn visit_map<M: MapAccess<'a>>(self, mut from: M) -> Result<Data, M::Error> {
        let (inner, mut members) = (self.deeper()?, Members::new());
        while let Some(name) = from.next_key::<String>()? {
            members.push((name.into(), from.next_value_seed(inner)?));
        }
        Ok(Data::Object(members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXACT: &str = r#"{"a":[9007199254740993,-170141183460469231731687303715884105728,0.1,-3,null,true],"é\n":{"b":340282366920938463463374607431768211455}}"#;

    #[test]
    fn json_round_trips_byte_for_byte() {
        assert_eq!(
            Data::parse(EXACT.as_bytes()).unwrap().json(),
            EXACT.as_bytes()
        );
    }

    #[test]
    fn corrupted_json_is_refused_or_parses_to_a_value_that_round_trips() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut accepted = 0;
        for _ in 0..20_000 {
            let mut json = EXACT.as_bytes().to_vec();
            for _ in 0..random.usize(1..4) {
                let at = random.usize(..json.len());
                json[at] = *random.choice(b"[]{}\",:-e.09 \\u\xff").unwrap();
            }
            let Ok(data) = Data::parse(&json) else {
                continue;
            };
            assert_eq!(Data::parse(&data.json()).unwrap(), data);
            accepted += 1;
        }
        assert!(accepted > 500, "{accepted}");
        assert!(Data::parse(("[".repeat(10_000) + &"]".repeat(10_000)).as_bytes()).is_err());
    }

    #[test]
    fn the_one_pass_parser_matches_the_exact_parser_or_returns_none() {
        let numbers = "0 -0 -0.0 0.5 1e3 1E-2 -7 9007199254740991 9007199254740992 -9007199254740992 9223372036854775807 \
                       -9223372036854775808 -9223372036854775809 18446744073709551615 18446744073709551616 1e19";
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        let mut all: Vec<String> = numbers.split_whitespace().map(String::from).collect();
        all.extend([MAX_DEPTH, MAX_DEPTH + 1].map(nested));
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let mut json =
                br#"{"a":[12,-0.5,null,true,{}],"a":"\u00e9\n","b":{"c":-10}} "#.to_vec();
            let at = random.usize(..json.len());
            json[at] = *random.choice(b"[]{}\",:-e.09 \\u").unwrap();
            all.push(String::from_utf8(json).unwrap());
        }
        let mut read = 0;
        for json in &all {
            if let Some(data) = Data::parse_in_one_pass(json.as_bytes()) {
                let exact = Data::parse_exactly(json.as_bytes()).unwrap();
                // As text, which tells the two zeros apart.
                assert_eq!(format!("{data:?}"), format!("{exact:?}"), "{json}");
                read += 1;
            }
        }
        assert!(read > 2_000, "{read}");
    }
}
