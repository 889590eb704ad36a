//! Cron expressions.

use rkv_tuple::cron::Cron;
use rkv_tuple::time;

#[test]
fn next_run_times_follow_crontab_semantics() {
    // This day is a Monday.
    let start = time::parse("2027-01-04T09:00:00Z").unwrap();
    for (text, expected) in [
        ("0 9 * * *", "2027-01-05T09:00 2027-01-06T09:00"),
        ("* * * * *", "2027-01-04T09:01 2027-01-04T09:02"),
        (
            "*/25 9 * * *",
            "2027-01-04T09:25 2027-01-04T09:50 2027-01-05T09:00",
        ),
        (
            "5/30 8-10/2 * * *",
            "2027-01-04T10:05 2027-01-04T10:35 2027-01-05T08:05",
        ),
        ("0 0 * * 7", "2027-01-10T00:00 2027-01-17T00:00"),
        (
            "0 0 * * SAT-sun",
            "2027-01-09T00:00 2027-01-10T00:00 2027-01-16T00:00",
        ),
        (
            "0 0 6,31 jan-Mar *",
            "2027-01-06T00:00 2027-01-31T00:00 2027-02-06T00:00 2027-03-06T00:00",
        ),
        (
            "0 0 6 * fri",
            "2027-01-06T00:00 2027-01-08T00:00 2027-01-15T00:00",
        ),
        ("0 0 */2 * fri", "2027-01-15T00:00 2027-01-29T00:00"),
        ("0 0 29 2 *", "2028-02-29T00:00 2032-02-29T00:00"),
        (" @monthly", "2027-02-01T00:00 2027-03-01T00:00"),
    ] {
        let (cron, mut ms) = (text.parse::<Cron>().unwrap(), start);
        for expected in expected.split(' ') {
            ms = cron.after(ms).unwrap();
            assert_eq!(time::format(ms), format!("{expected}:00.000Z"), "{text}");
        }
    }
    assert_eq!(
        "@daily".parse::<Cron>().unwrap().after(*time::RANGE.end()),
        None
    );
}

#[test]
fn the_error_for_an_invalid_expression_names_the_invalid_field() {
    for (text, expected) in [
        ("", "five fields"),
        ("0 0 9 * * *", "five fields"),
        ("@reboot", "five fields"),
        ("60 * * * *", "`60` is not a valid minute"),
        ("*/90 * * * *", "`*/90` is not a valid minute"),
        ("*/0 * * * *", "`*/0` is not a valid minute"),
        ("1,,2 * * * *", "`` is not a valid minute"),
        ("0 22-2 * * *", "`22-2` is not a valid hour"),
        ("0 0 L * *", "`L` is not a valid day of the month"),
        ("0 0 * 0 *", "`0` is not a valid month"),
        ("0 0 * * ?", "`?` is not a valid day of the week"),
        ("0 0 30 2 *", "never run"),
    ] {
        let error = text.parse::<Cron>().unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_randomly_mutated_cron_expression_is_refused_or_has_a_valid_next_run_time() {
    let (mut random, mut accepted) = (fastrand::Rng::with_seed(1), 0);
    for _ in 0..5_000 {
        let mut text: Vec<char> = "*/5 1-12 29,3 feb *".chars().collect();
        for _ in 0..random.usize(1..4) {
            let at = random.usize(..text.len());
            text[at] = random
                .choice("*/-,0123479 é".chars().collect::<Vec<_>>())
                .unwrap();
        }
        let Ok(cron) = String::from_iter(text).parse::<Cron>() else {
            continue;
        };
        let ms = random.i64(0..4_000_000_000_000);
        let next = cron.after(ms).unwrap();
        assert!(next > ms && next % 60_000 == 0);
        assert_eq!(cron.after(next - 1), Some(next));
        accepted += 1;
    }
    assert!(accepted > 200, "{accepted}");
}
