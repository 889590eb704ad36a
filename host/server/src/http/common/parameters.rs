//! Parses query parameters.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;

use super::json::Values;
use crate::machines::Consistency;
use crate::request::Problem;

/// The query parameters of a request.
#[derive(Debug)]
pub(crate) struct Parameters(String);

impl<S: Sync> FromRequestParts<S> for Parameters {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::new(parts.uri.query()))
    }
}

impl Parameters {
    pub(crate) fn new(query: Option<&str>) -> Self {
        Self(query.unwrap_or_default().to_owned())
    }

    /// All values of a parameter, form-decoded (`%xx`, and `+` for a space). They need not be UTF-8.
    fn values(&self, name: &str) -> impl DoubleEndedIterator<Item = Vec<u8>> {
        let values = pairs(&self.0).filter(move |pair| pair.0 == name);
        values.map(|(_, value)| percent_decode_str(&value.replace('+', " ")).collect())
    }

    /// The last value of a parameter.
    pub(crate) fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        match self.0.is_empty() {
            true => None,
            false => self.values(name).next_back(),
        }
    }

    /// The last value of a parameter, which has to be UTF-8.
    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, Problem> {
        let value = self.bytes(name).map(|value| text(name, value));
        value.transpose()
    }

    /// All values of a parameter, which have to be UTF-8.
    pub(crate) fn texts(&self, name: &str) -> Result<Vec<String>, Problem> {
        self.values(name).map(|value| text(name, value)).collect()
    }

    /// A signed 64-bit integer.
    pub(crate) fn number(&self, name: &str) -> Result<Option<i64>, Problem> {
        let Some(text) = self.text(name)? else {
            return Ok(None);
        };
        let number = text.parse().map_err(|_| {
            Problem::bad_request(format!("{name} is a whole number of 64 bits, not `{text}`"))
        });
        number.map(Some)
    }

    /// A whole number from 0 on.
    pub(crate) fn unsigned(&self, name: &str) -> Result<Option<u64>, Problem> {
        let number = self.text(name)?.map(|text| text.parse()).transpose();
        number.map_err(|_| Problem::bad_request(format!("{name} is a whole number from 0 on")))
    }

    /// A duration such as `500ms`, `30s`, `5m`, `2h`, `7d`, or a number of seconds.
    pub(crate) fn duration(&self, name: &str) -> Result<Option<Duration>, Problem> {
        let Some(text) = self.text(name)? else {
            return Ok(None);
        };
        let duration = parse_duration(&text).ok_or_else(|| {
            let detail =
                format!("{name} is a duration such as 500ms, 30s, 5m, 2h or 7d, not `{text}`");
            Problem::bad_request(detail)
        });
        duration.map(Some)
    }

    /// A time to live in whole seconds, rounded up.
    pub(crate) fn ttl(&self) -> Result<Option<i64>, Problem> {
        let Some(ttl) = self.duration("ttl")? else {
            return Ok(None);
        };
        match whole_seconds(ttl) {
            0 => Err(Problem::bad_request("ttl must be longer than 0")),
            seconds => Ok(Some(seconds)),
        }
    }

    /// Whether a flag is set.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Problem> {
        match self.text(name)?.as_deref() {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => Err(Problem::bad_request(format!(
                "{name} is true or false (the default), not `{other}`"
            ))),
        }
    }

    pub(crate) fn consistency(&self) -> Result<Consistency, Problem> {
        match self.text("consistency")?.as_deref() {
            None | Some("linearizable") => Ok(Consistency::Linearizable),
            Some("stale") => Ok(Consistency::Stale),
            Some(other) => Err(Problem::bad_request(format!(
                "`{other}` is not a consistency: linearizable (the default) or stale"
            ))),
        }
    }

    /// The parameter `limit`, a positive number of entries.
    pub(crate) fn limit(&self) -> Result<Option<u32>, Problem> {
        let Some(text) = self.text("limit")? else {
            return Ok(None);
        };
        match text.parse() {
            Ok(limit) if limit > 0 => Ok(Some(limit)),
            _ => Err(Problem::bad_request(format!(
                "`{text}` is not a limit: a number from 1 on"
            ))),
        }
    }

    /// How much of each value to return, according to `values=` and `preview=`.
    pub(crate) fn values_or(&self, default: Values) -> Result<Values, Problem> {
        let wanted = self
            .bytes("values")
            .map(|_| self.flag("values"))
            .transpose()?;
        match (wanted, self.number("preview")?.map(usize::try_from)) {
            (None, None) => Ok(default),
            (Some(false), None) => Ok(Values::None),
            (Some(true), None) => Ok(Values::Whole),
            (Some(false), Some(_)) => Err(Problem::bad_request(
                "preview cannot be combined with values=false",
            )),
            (_, Some(Ok(bytes))) => Ok(Values::Preview(bytes)),
            (_, Some(Err(_))) => Err(Problem::bad_request(
                "preview must be a number of bytes, 0 or more",
            )),
        }
    }

    /// Fails if the request has any of `names`, which cannot be combined with `chosen`.
    pub(crate) fn exclude(&self, names: &[&str], chosen: &str) -> Result<(), Problem> {
        match names.iter().find(|name| self.bytes(name).is_some()) {
            Some(name) => Err(Problem::bad_request(format!(
                "{name} cannot be combined with {chosen}"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn force(&self) -> Result<bool, Problem> {
        self.flag("force")
    }
}

/// Parses a duration such as `30s` or `1h30m`. A number without a unit is in seconds.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    let seconds = text.parse().map(Duration::from_secs);
    seconds.or_else(|_| humantime::parse_duration(text)).ok()
}

/// A duration in seconds, rounded up.
pub(crate) fn whole_seconds(duration: Duration) -> i64 {
    let rounded = duration
        .as_secs()
        .saturating_add(u64::from(duration.subsec_nanos() > 0));
    i64::try_from(rounded).unwrap_or(i64::MAX)
}

/// The names and values in a query string, still percent-encoded.
pub(crate) fn pairs(query: &str) -> impl DoubleEndedIterator<Item = (&str, &str)> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

fn text(name: &str, value: Vec<u8>) -> Result<String, Problem> {
    String::from_utf8(value)
        .map_err(|_| Problem::bad_request(format!("the parameter {name} is not UTF-8")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_to_bytes() {
        let query = Parameters::new(Some("a=1&val=x%00%ffy+z&empty=&bare"));
        assert_eq!(query.bytes("val").unwrap(), b"x\0\xffy z");
        assert_eq!(query.bytes("empty").unwrap(), b"");
        assert_eq!(query.bytes("bare").unwrap(), b"");
        assert_eq!(query.bytes("absent"), None);
        assert!(query.text("val").is_err());
        assert!(query.texts("val").is_err());
        let several = Parameters::new(Some("x=1&y=2&x=a+b&x&xx=3"));
        assert_eq!(several.texts("x").unwrap(), ["1", "a b", ""]);
        assert_eq!(several.text("x").unwrap().unwrap(), "");
    }

    #[test]
    fn durations_are_parsed_with_units_and_default_to_seconds() {
        let parse = |text| parse_duration(text).map(|duration| duration.as_millis());
        let known = [
            ("500ms", 500),
            ("30s", 30_000),
            ("2", 2_000),
            ("1m", 60_000),
            ("1h30m", 5_400_000),
        ];
        for (text, ms) in known {
            assert_eq!(parse(text), Some(ms), "{text}");
        }
        for bad in [
            "",
            "s",
            "-1s",
            "1x",
            "99999999999999999999",
            "9999999999999999d",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
        assert_eq!(whole_seconds(Duration::from_millis(1_001)), 2);
    }
}
