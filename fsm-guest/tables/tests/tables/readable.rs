//! Every acknowledged row can be read back, replaced and deleted.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use rkv_tables::Test;
use rkv_tables::failure::{DUPLICATE, MALFORMED};
use rkv_tables::prelude::*;
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::{refusal, version};

#[data]
#[derive(Debug, Clone, PartialEq)]
#[serde(tag = "kind")]
pub enum Price {
    Tiers { cents: BTreeMap<u32, i64> },
}

/// Is read in lower case, and needs an `@`.
#[data]
#[derive(Debug, Default, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
pub struct Email(pub String);

impl TryFrom<String> for Email {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.contains('@')
            .then(|| Self(text.to_lowercase()))
            .ok_or("not an address")
    }
}

version!(odd { #[key] pub id: u32, pub price: Option<Price>, pub any: Value, pub email: Option<Email> });

#[test]
fn a_row_that_could_not_be_read_back_is_refused() {
    let mut test = Test::<odd::V>::new();
    let mut refuses = |change: fn(&mut odd::Item), reason| {
        let mut row = odd::Item::default();
        change(&mut row);
        let refused = test.run(|tx| tx.put(&row));
        refused.assert_refused_with(MALFORMED, reason);
    };
    let tiers = |row: &mut odd::Item| {
        let cents = [(1, 5)].into();
        row.price = Some(Price::Tiers { cents });
    };
    refuses(tiers, "price: invalid type");
    let deep = |row: &mut odd::Item| row.any = (0..127).fold(json!(1), |inner, _| json!([inner]));
    refuses(deep, "recursion limit");
    let raw = |row: &mut odd::Item| row.any = json!({"$serde_json::private::RawValue": "1"});
    refuses(raw, r#""any":1"#);
    let invalid = |row: &mut odd::Item| row.email = Some(Email("ann".into()));
    refuses(invalid, "email: not an address");
    let upper_case = |row: &mut odd::Item| row.email = Some(Email("A@b".into()));
    refuses(upper_case, r#"email would be read as "a@b""#);
    test.store(&odd::Item::default());
}

version!(loose { #[key] pub id: u32, #[unique] pub email: String });
version!(strict { #[key] pub id: u32, #[unique] pub email: Email });

fn with_last_emails(plain: u32, last: &[&str]) -> Test<loose::V> {
    let valid = (0..plain).map(|id| format!("{id}@x"));
    let emails = valid.chain(last.iter().map(ToString::to_string));
    let row = |(id, email)| loose::Item { id, email };
    loose::V::with_rows((0..).zip(emails).map(row))
}

#[test]
fn a_stricter_field_type_rebuilds_the_index_and_is_refused_if_stored_rows_violate_it() {
    for plain in [0, 10_100] {
        let mut test = with_last_emails(plain, &["Ann@x"])
            .activate::<strict::V>()
            .unwrap();
        let again = strict::Item {
            id: u32::MAX,
            email: Email("ann@x".into()),
        };
        assert!(test.run(|tx| tx.put(&again)).is_err());
        test.advance(Duration::from_secs(5));
        assert_eq!(test.run(|tx| tx.put(&again)).unwrap_err().code, DUPLICATE);
    }
    let reason = refusal::<strict::V>(&with_last_emails(1, &["ann"]));
    assert_eq!(
        reason,
        "the row [1] of items cannot be read: email: not an address"
    );
    refusal::<strict::V>(&with_last_emails(0, &["A@x", "a@x"])).assert_contains("cannot be unique");
}

version!(text_key { #[key] pub email: String });
version!(email_key { #[key] pub email: Email });
version!(wide_map { #[key] pub id: u32, pub counts: BTreeMap<u64, u8> });
version!(narrow_map { #[key] pub id: u32, pub counts: BTreeMap<u8, u8> });

#[test]
fn a_stricter_type_with_the_same_json_schema_is_refused_unless_all_rows_are_verified() {
    let test = text_key::V::with_json([json!({"email": "A@x"})]);
    assert!(refusal::<email_key::V>(&test).ends_with(r#"its key is read as ["a@x"]"#));
    for (rows, reason) in [
        (300, "the row [256] of items cannot be read"),
        (10_001, "too large to try all rows"),
    ] {
        let row = |id: u32| wide_map::Item {
            id,
            counts: [(u64::from(id) * u64::from(rows < 1_000), 1)].into(),
        };
        let test = wide_map::V::with_rows((0..rows).map(row));
        assert!(refusal::<narrow_map::V>(&test).contains(reason));
    }
}

version!(unindexed { #[key] pub id: u32, pub email: String });

#[test]
fn an_index_is_not_built_over_a_value_that_put_would_refuse() {
    let test = unindexed::V::with_json([json!({"id": 7, "email": "x".repeat(5_000)})]);
    assert!(refusal::<loose::V>(&test).ends_with("more than 4096, in the row [7]"));
}

version!(free { #[key] pub id: u32, pub tags: HashSet<u32>, pub meta: BTreeMap<String, Value> });
version!(fixed { #[key] pub id: u32, pub tags: HashSet<u32>, pub meta: Meta }
    #[data] #[derive(Debug, Default, Clone, PartialEq)] pub struct Meta { color: Option<String> }
);

#[test]
fn a_map_field_cannot_become_a_struct() {
    let test = free::V::with_json([json!({"id": 0, "tags": Vec::from_iter(0..50), "meta": {}})]);
    refusal::<fixed::V>(&test).assert_starts_with("items.meta is stored as");
}

macro_rules! nested {
    ($module:ident, $email:ty) => {
        version!($module { #[key] pub id: u32, pub contacts: Vec<Contact> }
            #[data] #[derive(Debug, Clone, PartialEq)] pub struct Contact { pub email: $email }
        );
    };
}
nested!(loose_inside, String);
nested!(strict_inside, Email);

#[test]
fn a_stricter_type_in_a_nested_struct_is_checked_against_stored_rows() {
    let with_last = |last: u32| {
        let email = |id| if id == last { "ann" } else { "a@x" };
        let row = |id| json!({"id": id, "contacts": [{"email": email(id)}]});
        loose_inside::V::with_json((0..=last).map(row))
    };
    refusal::<strict_inside::V>(&with_last(2_000))
        .assert_starts_with("the row [2000] of items cannot be read");
    let mut checked = with_last(10_100).activate::<strict_inside::V>().unwrap();
    assert!(!checked.schema().to_string().contains("x-note"));
    assert_eq!(checked.job_state(), "failed");
}

version!(unchecked { #[key] pub id: u32, pub email: Email }
    #[data] #[derive(Debug, Default, Clone, PartialEq)] pub struct Email(pub String);
);
version!(checked { #[key] pub id: u32, pub email: Email });

#[test]
fn a_newtype_that_gains_validation_is_checked_against_stored_rows() {
    let row = |id| json!({"id": id, "email": if id < 2_000 { "a@x" } else { "ann" }});
    let test = unchecked::V::with_json((0..=2_000).map(row));
    refusal::<checked::V>(&test).assert_starts_with("the row [2000] of items cannot be read");
}

/// Compiles only if the macro's expansion does not recurse for each field.
#[data]
#[allow(dead_code, reason = "it only has to compile")]
#[rustfmt::skip]
struct Wide(
    u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8,
    u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8,
    u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8, u8,
);

version!(ambiguous {
        #[key] pub id: u32, pub maybe: Option<Option<u8>>, pub any: Option<Value>,
        pub names: Vec<Name>, pub place: Option<Place>, pub either: Option<Either<u8, u64>>,
    }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
    pub enum Name { Login(String), Mail(String), Number(u32), Several(Vec<Self>) }
    impl Name {
        #[allow(dead_code, reason = "the macro must leave this name to the author")]
        fn serialize() {}
    }
    #[data] #[derive(Debug, Clone, PartialEq)]
    pub struct Place { #[serde(flatten)] pub kind: Kind }
    #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
    pub enum Kind { Home { street: String }, Work { street: String } }
    #[data] #[derive(Debug, Clone, PartialEq)]
    pub enum Either<A, B> {
        Neither { #[serde(default)] reasons: Vec<A> },
        #[serde(untagged)] Left(A),
        #[serde(untagged)] Right(B),
    }
);

#[test]
fn writing_a_value_whose_json_would_deserialize_as_another_value_is_refused() {
    use ambiguous::{Either, Item, Kind, Name, Place};
    fn home(is_home: bool) -> Option<Place> {
        let street = String::new();
        let kind = if is_home {
            Kind::Home { street }
        } else {
            Kind::Work { street }
        };
        Some(Place { kind })
    }
    let mut test = Test::<ambiguous::V>::new();
    let good = Item {
        id: 1,
        maybe: Some(Some(1)),
        any: Some(json!([null])),
        names: vec![Name::Number(1), Name::Login("ann".into())],
        place: home(true),
        either: Some(Either::Right(256)),
    };
    test.store(&good);
    let mut refuses = |change: fn(&mut Item), lost: &str| {
        let mut row = good.clone();
        change(&mut row);
        let expected = format!("{lost} has the JSON of another value");
        let refused = test.run(|tx| tx.put(&row));
        refused.assert_refused_with(MALFORMED, &expected);
    };
    let some_null = "a `Some` whose value is null";
    refuses(|row| row.maybe = Some(None), some_null);
    refuses(|row| row.any = Some(Value::Null), some_null);
    let nested = |row: &mut Item| {
        row.names
            .push(Name::Several(vec![Name::Mail(String::new())]))
    };
    refuses(nested, "`Name::Mail`");
    refuses(|row| row.place = home(false), "`Kind::Work`");
    refuses(
        |row| row.either = Some(Either::Right(255)),
        "`Either::Right`",
    );
    assert_eq!(test.read(|db| db.get(1)), Some(good));
}

version!(single { #[key] pub id: u32, pub limit: Option<u8> });
version!(double(version = 2, from = single::Item) { #[key] pub id: u32, pub limit: Option<Option<u8>> }
    impl From<single::Item> for Item {
        fn from(old: single::Item) -> Self {
            Self { id: old.id, limit: Some(old.limit) }
        }
    }
);

#[test]
fn a_conversion_to_a_value_whose_json_would_deserialize_as_another_value_is_refused() {
    let test = single::V::with_rows([single::Item::default()]);
    refusal::<double::V>(&test).assert_contains("has the JSON of another value");
}

macro_rules! colors {
    ($module:ident: $($variants:tt)*) => {
        version!($module { #[key] pub id: u32, pub stock: Option<BTreeMap<Color, u8>>, pub shelf: Option<Shelf> }
            #[data] #[derive(Debug, Clone, PartialEq)]
            pub struct Shelf { teas: BTreeMap<Tea, u8>, #[serde(flatten)] cups: BTreeMap<Color, u8> }
            #[data] #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
            pub enum Tea { Green }
            #[data] #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
            pub enum Color { #[doc = "Like blood."] Red, $($variants)* }
        );
    };
}
colors!(two_colors: Green);
colors!(three_colors: Green, Blue);
colors!(one_color:);

#[test]
fn removing_a_variant_of_a_doc_commented_enum_used_as_a_map_key_is_refused() {
    let row = |id| two_colors::Item {
        id,
        stock: (id == 10_000).then(|| [(two_colors::Color::Green, 1)].into()),
        shelf: None,
    };
    let test = two_colors::V::with_rows((0..=10_000).map(row));
    let reason = refusal::<one_color::V>(&test);
    reason.assert_starts_with("items.stock no longer has the map key `Green`");
    reason.assert_contains("items.shelf no longer has the map key `Green`");
    let schema = test.activate::<three_colors::V>().unwrap().schema();
    assert!(
        schema["warnings"] == json!([]) && !schema.to_string().contains("x-note"),
        "{schema}"
    );
}

/// Compiles only if the macro asks for no schema of a skipped variant's keys.
#[data]
#[allow(dead_code, reason = "it only has to compile")]
enum Cached {
    Empty,
    #[serde(skip)]
    Full(BTreeMap<std::time::Instant, u8>),
}

#[test]
fn a_refusal_says_how_the_types_of_collections_differ() {
    version!(list { #[key] pub id: u32, pub tags: Vec<u8> });
    version!(set { #[key] pub id: u32, pub tags: BTreeSet<u8> });
    version!(map { #[key] pub id: u32, pub tags: BTreeMap<String, u8> });
    let test = list::V::with_json([json!({"id": 1, "tags": [1, 1]})]);
    refusal::<set::V>(&test).assert_contains("`[u8] without duplicates`");
    refusal::<map::V>(&test).assert_contains("`{text keys: u8}`");
}

#[test]
fn a_truncated_refusal_says_how_many_reasons_are_omitted() {
    version!(narrow { #[key] pub id: u32 });
    version!(wide {
        #[key] pub id: u32, pub a: u8, pub b: u8, pub c: u8, pub d: u8, pub e: u8, pub f: u8, pub g: u8, pub h: u8, pub i: u8, pub j: u8,
        pub k: u8, pub l: u8, pub m: u8, pub n: u8, pub o: u8, pub p: u8, pub q: u8, pub r: u8, pub s: u8, pub t: u8,
    });
    let test = narrow::V::with_rows([narrow::Item { id: 1 }]);
    let reason = refusal::<wide::V>(&test);
    // One reason for each field, and the advice to convert the rows.
    let unnamed = 21 - reason.matches("is required").count();
    let end = format!("; and {unnamed} more, which are named when these are fixed");
    assert!(reason.ends_with(&end) && reason.len() <= 1024, "{reason}");
}
