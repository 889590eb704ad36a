//! The meaning of `Retry-After`, for one message and for the whole relay.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderName, StatusCode, header};
use httpdate::parse_http_date;

const MIN_WAIT: Duration = Duration::from_secs(1);
const MAX_WAIT: Duration = Duration::from_secs(3_600);

/// An outbox pauses this long after the first attempt, and doubles the pause up to [`MAX_BACKOFF`].
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// The time that a response asks for. A date counts from the response's `Date`, because the two clocks can differ.
pub(super) fn wait(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let asked = text(header::RETRY_AFTER)?.trim();
    let wait = match asked.parse::<f64>() {
        Ok(seconds) if seconds >= 0.0 => Duration::try_from_secs_f64(seconds).unwrap_or(MAX_WAIT),
        _ => {
            let sent = text(header::DATE).and_then(|date| parse_http_date(date).ok());
            let until = parse_http_date(asked).ok()?;
            until
                .duration_since(sent.unwrap_or(now))
                .unwrap_or_default()
        }
    };
    Some(wait.clamp(MIN_WAIT, MAX_WAIT))
}

/// The `after_ms` of a failed attempt. `None` leaves the outbox's own pause: a shorter one would use up the attempts early.
pub(super) fn after_ms(wait: Duration, attempt: u32) -> Option<u32> {
    let backoff = FIRST_BACKOFF.saturating_mul(2_u32.saturating_pow(attempt.saturating_sub(1)));
    (wait > backoff.min(MAX_BACKOFF)).then_some(wait.as_millis() as u32)
}

/// How long the whole relay pauses after a response.
pub(super) fn pause(status: StatusCode, wait: Option<Duration>) -> Option<Duration> {
    match status {
        StatusCode::TOO_MANY_REQUESTS => Some(wait.unwrap_or(MIN_WAIT)),
        StatusCode::SERVICE_UNAVAILABLE => wait,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_parsed_as_seconds_or_a_date_and_clamped() {
        let now = parse_http_date("Sun, 06 Nov 1994 08:49:00 GMT").unwrap();
        let mut headers = HeaderMap::new();
        for (text, seconds) in [
            ("7", Some(7)),
            ("0", Some(1)),
            ("99999999999999999999999", Some(3_600)),
            ("-1", None),
            ("soon", None),
            ("Sun, 06 Nov 1994 08:00:00 GMT", Some(1)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(37)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(37)),
        ] {
            headers.insert(header::RETRY_AFTER, text.parse().unwrap());
            assert_eq!(
                wait(&headers, now),
                seconds.map(Duration::from_secs),
                "{text}"
            );
        }
        headers.insert(
            header::DATE,
            "Sun, 06 Nov 1994 08:49:30 GMT".parse().unwrap(),
        );
        assert_eq!(wait(&headers, now), Some(Duration::from_secs(7)));
    }

    #[test]
    fn retry_after_applies_only_if_longer_than_the_normal_backoff() {
        let after = |(seconds, attempt)| after_ms(Duration::from_secs(seconds), attempt);
        assert_eq!(
            [(1, 1), (5, 3), (5, 4), (300, 99), (301, 99)].map(after),
            [None, Some(5_000), None, None, Some(301_000)]
        );
    }

    #[test]
    fn only_429_or_503_with_retry_after_pauses_the_relay() {
        let of = |(status, wait)| pause(StatusCode::from_u16(status).unwrap(), wait);
        let hour = Some(MAX_WAIT);
        assert_eq!(
            [
                (429, hour),
                (429, None),
                (503, hour),
                (503, None),
                (500, hour)
            ]
            .map(of),
            [hour, Some(MIN_WAIT), hour, None, None]
        );
    }
}
