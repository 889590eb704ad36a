//! Changes of tables that are too large for an activation.

use rkv_tables::Test;
use rkv_tables::failure::BUILDING;
use rkv_tables::prelude::*;

use crate::shorthands::*;
use crate::{refusal, version};

const ROWS: u32 = 10_001;
const STEP: Duration = Duration::from_millis(50);
const LONG: Duration = Duration::from_secs(10);

version!(base { #[key] pub id: u32, pub count: u32 });
version!(indexed { #[key] pub id: u32, #[index] pub count: u32 });
version!(unique { #[key] pub id: u32, #[unique] pub count: u32 });

fn large() -> Test<base::V> {
    base::V::with_rows((0..ROWS).map(|id| base::Item { id, count: id }))
}

#[test]
fn an_index_cannot_be_queried_or_made_unique_until_its_background_build_ends() {
    let base = large();
    refusal::<unique::V>(&base).assert_contains("ship it as an `#[index]` first");
    let mut test = base.activate::<indexed::V>().unwrap();
    let count =
        |test: &Test<_>| test.read(|db| db.find(indexed::Item::BY_COUNT, ()).map(Iterator::count));
    test.advance(STEP * 10);
    assert_eq!(count(&test).unwrap_err().code, BUILDING);
    refusal::<unique::V>(&test).assert_contains("wait until that is built");
    test.advance(STEP);
    assert_eq!(count(&test), Ok(ROWS as usize));
    let mut back = test
        .activate::<unique::V>()
        .unwrap()
        .activate::<base::V>()
        .unwrap();
    assert!(back.has_jobs());
    back.advance(LONG);
    assert!(!back.has_jobs() && back.host().wake_ms().is_none());
}

#[test]
fn a_background_index_build_pauses_at_the_storage_quota_and_resumes_when_it_is_raised() {
    let mut test = large().activate::<indexed::V>().unwrap();
    let used = test.used_bytes();
    test.host().set_quota(used * 12 / 10);
    test.advance(LONG);
    assert!(test.has_jobs() && test.used_bytes() < used * 12 / 10);
    test.host().set_quota(used * 3);
    test.advance(LONG);
    assert!(!test.has_jobs());
}

macro_rules! converted {
    ($module:ident, $version:literal, $cursed:expr) => {
        version!($module (version = $version, from = Old) { #[key] pub id: u32, pub text: String }
            #[data] pub struct Old { id: u32, count: u32 }
            conversion!(|Old { id, count }| {
                assert_ne!(id, $cursed);
                Self { id, text: count.to_string() }
            });
        );
    };
}
// The only row that an activation does not try.
converted!(faulty, 2, ROWS - 1);
converted!(mended, 2, ROWS);
converted!(third, 3, ROWS);
version!(hasty (version = 2) { #[key] pub id: u32, pub text: String });

#[test]
fn a_conversion_job_that_traps_pauses_until_a_fixed_module_is_activated() {
    let mut test = large().activate::<faulty::V>().unwrap();
    let last = faulty::Item {
        id: 9_999,
        text: "9999".to_owned(),
    };
    assert_eq!(test.read(|db| db.get(9_999)), Some(last));
    test.advance(LONG);
    assert!(test.has_jobs() && test.host().wake_ms().is_none() && !test.host().is_clock_held());
    refusal::<third::V>(&test).assert_contains("wait for that job");
    refusal::<hasty::V>(&test).assert_contains("keep `from`");
    let mut test = test.activate::<mended::V>().unwrap();
    test.advance(LONG);
    let test = test.activate::<hasty::V>().unwrap();
    let is_right = |(id, row): (u32, hasty::Item)| {
        row == hasty::Item {
            id,
            text: id.to_string(),
        }
    };
    assert!(test.read(|db| (0..).zip(db.range(..)).all(is_right)));
}
