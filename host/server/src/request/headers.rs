//! Looks for headers that most requests do not have.

use axum::http::{HeaderMap, HeaderName, HeaderValue};

/// A request has a few headers, and is asked for about twenty. Comparing a name with each is faster than hashing it.
pub(crate) trait Headers {
    /// Like [`HeaderMap::contains_key`].
    fn has(&self, name: &HeaderName) -> bool;

    /// Like [`HeaderMap::get`].
    fn find(&self, name: &HeaderName) -> Option<&HeaderValue>;
}

impl Headers for HeaderMap {
    #[inline]
    fn has(&self, name: &HeaderName) -> bool {
        self.keys().any(|known| known == name)
    }

    #[inline]
    fn find(&self, name: &HeaderName) -> Option<&HeaderValue> {
        let found = self.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::header;

    use super::*;

    #[test]
    fn the_custom_header_lookups_give_the_same_results_as_those_of_header_map() {
        let mut headers = HeaderMap::new();
        for (name, value) in [("X-Own", "1"), ("Host", "2"), ("x-own", "3"), ("host", "4")] {
            let name = HeaderName::try_from(name).unwrap();
            headers.append(name, HeaderValue::from_static(value));
        }
        let own = ["x-own", "x-owl"].map(HeaderName::from_static);
        for name in own.iter().chain(&[header::HOST, header::ORIGIN]) {
            assert_eq!(headers.find(name), headers.get(name));
            assert_eq!(headers.has(name), headers.contains_key(name));
        }
    }
}
