//! The order of tuples, their compatibility with FoundationDB, and the parsers of values.

use foundationdb_tuple::TuplePack;
use rkv_tuple::{Kind, elements, end_of, time, to_json};

fn packed(kind: Kind, text: &str) -> Vec<u8> {
    let mut tuple = Vec::new();
    kind.parse(text).expect(text).pack(&mut tuple);
    tuple
}

#[test]
fn packed_bytes_match_the_foundationdb_tuple_encoding() {
    let mut random = fastrand::Rng::with_seed(1);
    let edges = [(0, 0), (u64::MAX, i64::MIN), (255, -255), (256, -256)];
    let others = (0..64).map(|shift| (random.u64(..) >> shift, random.i64(..) >> shift));
    for (unsigned, signed) in edges.into_iter().chain(others) {
        assert_eq!(
            packed(Kind::Integer, &unsigned.to_string()),
            unsigned.pack_to_vec()
        );
        assert_eq!(
            packed(Kind::Integer, &signed.to_string()),
            signed.pack_to_vec()
        );
    }
    for text in ["", "\0", "a\0\0é\0"] {
        assert_eq!(packed(Kind::Text, text), text.pack_to_vec());
    }
    assert_eq!(packed(Kind::Bool, "true"), true.pack_to_vec());
    assert_eq!(packed(Kind::Bool, "false"), false.pack_to_vec());
}

#[test]
fn packed_values_sort_in_value_order_and_round_trip() {
    let wide = [
        i128::MIN,
        -1 << 64,
        -1 << 63,
        -1,
        0,
        1 << 63,
        1 << 64,
        i128::MAX,
    ];
    let wide = wide.map(|it| it.to_string());
    let decimals =
        "-100 -99.5 -1.25 -1.2 -1 -0.5 -0.001 0 0.001 0.01 0.5 1 1.2 1.25 99.5 100 100.01";
    let times = "0000-01-01T00:00:00.000Z 1969-12-31T23:59:59.999Z 2028-02-29T08:00:00.001Z 9999-12-31T23:59:59.999Z";
    for (kind, ascending) in [
        (Kind::Integer, &*wide.join(" ")),
        (Kind::Decimal, decimals),
        (Kind::Timestamp, times),
        (Kind::Bytes, " AA== AAA= AP8= AQ== /w=="),
    ] {
        let keys: Vec<Vec<u8>> = ascending.split(' ').map(|it| packed(kind, it)).collect();
        assert!(
            keys.is_sorted_by(|one, next| end_of(one) <= *next),
            "{kind:?}"
        );
        let read: Vec<String> = elements(&keys.concat()).map(|it| it.to_text()).collect();
        assert_eq!(read.join(" "), ascending);
    }
}

#[test]
fn different_spellings_of_a_value_pack_to_the_same_key() {
    for (kind, one, other) in [
        (Kind::Decimal, "1.50", "01.5"),
        (Kind::Decimal, "-0.0", "0"),
        (Kind::Integer, "-0", "0"),
        (
            Kind::Timestamp,
            "2027-01-01",
            "2026-12-31t19:00:00.0009-05:00",
        ),
        (
            Kind::Timestamp,
            "2027-01-01T00:00:00.5Z",
            "2027-01-01 01:30:00.500+01:30",
        ),
        (
            Kind::Uuid,
            "ABCDEF01-0000-4000-8000-00000000000A",
            "abcdef01-0000-4000-8000-00000000000a",
        ),
    ] {
        assert_eq!(packed(kind, one), packed(kind, other), "{one}");
    }
}

#[test]
fn malformed_values_are_refused() {
    let times = "2027-02-29|2027-1-01|2027-01-01T00:00:00|2027-01-01T24:00:00Z|2027-01-01T00:00:00.Z|0000-01-01T00:00:00+01:00";
    for (kind, texts) in [
        (Kind::Integer, "|-|+1|-+1|1.0|1e3"),
        (Kind::Decimal, "|.5|5.|1e3|1,5|--1"),
        (Kind::Timestamp, times),
        (Kind::Uuid, "|+bcdef01-0000-4000-8000-00000000000a"),
    ] {
        for text in texts.split('|') {
            assert_eq!(kind.parse(text), None, "{text}");
        }
    }
}

#[test]
fn dates_round_trip_through_milliseconds_over_the_whole_range() {
    assert_eq!(time::from_date(1970, 1, 1), Some(0));
    assert_eq!(time::parse("2001-09-09T01:46:40Z"), Some(1_000_000_000_000));
    for ms in time::RANGE.step_by(29 * time::DAY_MS as usize) {
        let (year, month, day) = time::to_date(ms);
        assert_eq!(time::from_date(year, month, day), Some(ms));
    }
}

#[test]
fn damaged_input_never_panics() {
    let mut random = fastrand::Rng::with_seed(2);
    let samples = [
        (Kind::Timestamp, "2027-01-01T00:00:00.25+01:00"),
        (Kind::Decimal, "-120.0340"),
        (Kind::Integer, "-170141183460469231731687303715884105728"),
        (Kind::Uuid, "abcdef01-0000-4000-8000-00000000000a"),
    ];
    for (kind, sample) in samples.into_iter().cycle().take(20_000) {
        let (mut text, mut tuple) = (sample.to_owned(), packed(kind, sample));
        let at = random.usize(..text.len());
        text.replace_range(at..=at, ["", "é", "-", "9", ":", "."][random.usize(..6)]);
        if let Some(element) = kind.parse(&text) {
            let mut again = Vec::new();
            element.pack(&mut again);
            assert_eq!(elements(&again).count(), 1, "{text}");
        }
        let at = random.usize(..tuple.len());
        tuple[at] = random.u8(..);
        assert!(to_json(&tuple).starts_with('['));
    }
}
