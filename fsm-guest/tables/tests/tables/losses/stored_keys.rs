//! An activation or a conversion cannot merge two keys of a map.

use super::map_keys::{Drinks, orders, usual};
use super::*;

version!(without { #[key] pub id: u32 });

#[test]
fn a_conversion_that_drops_the_values_of_a_map_needs_confirmation() {
    version!(cups { #[key] pub id: u32, pub drinks: Drinks });
    version!(counted (version = 2, from = Old) { #[key] pub id: u32, pub kinds: usize }
        #[data] pub struct Old { id: u32, #[serde(skip_serializing)] drinks: Drinks }
        conversion!(|Old { id, drinks }| Self { id, kinds: drinks.len() });
    );
    let drinks = usual();
    let test = cups::V::with_rows([cups::Item { id: 1, drinks }]);
    objection::<counted::V>(&test).assert_contains(LOST);
}

#[test]
fn colliding_map_keys_are_refused_even_if_the_conversion_copies_the_map() {
    version!(copied (version = 2, from = Old) { #[key] pub id: u32, pub given: BTreeMap<Email, u8>, pub left: BTreeMap<Email, u8> }
        #[data] pub struct Old { id: u32, given: BTreeMap<Email, u8> }
        conversion!(|Old { id, given }| Self { id, left: given.clone(), given });
    );
    let mut test = importing(Test::<copied::V>::new());
    let row = |last| format!(r#"{{"$v":1,"id":1,"given":{{"A@b":1,"C@d":3,"{last}":2}}}}"#);
    import(&mut test, row("e@f")).unwrap();
    import(&mut test, row("a@b")).assert_refused(LOST);
}

#[test]
#[ignore = "needs much time"]
fn colliding_map_keys_are_refused_in_an_imported_row_of_the_previous_version() {
    macro_rules! summed {
        ($name:ident, #[$derive:meta]) => {
            version!($name (version = 2, from = Old) { #[key] pub id: u32, pub cups: usize }
                #[$derive] pub struct Old { id: u32, #[serde(default)] drinks: Drinks, #[serde(default)] more: BTreeMap<String, u8> }
                conversion!(|Old { id, drinks, more }| Self { id, cups: drinks.values().chain(more.values()).copied().map(usize::from).sum() });
            );
        };
    }
    summed!(bare, #[derive(serde::Deserialize, schemars::JsonSchema)]);
    summed!(full, #[data]);
    let mut bare = importing(Test::<bare::V>::new());
    let mut full = importing(Test::<full::V>::new());
    for (map, is_merged) in orders() {
        let row = format!(r#"{{"$v":1,"id":1,"drinks":{map}}}"#);
        import(&mut bare, &row).assert_refused("put `#[data]` above");
        match import(&mut full, &row) {
            Ok(()) => assert!(!is_merged, "{row}"),
            Err(failure) => assert!(
                is_merged && failure.message.contains(LOST),
                "{row}: {failure:?}"
            ),
        }
    }
}

#[test]
fn an_activation_detects_colliding_keys_imported_while_their_field_was_undeclared() {
    version!(with { #[key] pub id: u32, #[serde(default)] pub drinks: Drinks, #[serde(default)] pub any: Value });
    let mut test = importing(Test::<with::V>::new().activate::<without::V>().unwrap());
    for field in [
        r#""drinks":{"Chai":1,"Tea":2}"#,
        r#""drinks":{},"any":{"a":1,"a":2}"#,
    ] {
        import(&mut test, format!(r#"{{"id":1,{field}}}"#)).unwrap();
        let mut ended = test.activate::<without::V>().unwrap();
        ended.operate(json!({"resume": {}})).unwrap();
        objection::<with::V>(&ended).assert_contains(LOST);
    }
    let row = r#"{"id":1,"drinks":{"Chai":1,"Water":2},"any":{"b":1,"a":2}}"#;
    import(&mut test, row).unwrap();
    test.operate(json!({"resume": {}})).unwrap();
    test.activate::<with::V>().unwrap();
}

#[test]
#[ignore = "needs much time"]
fn a_new_map_key_type_that_would_merge_stored_keys_is_reported_as_a_loss() {
    version!(text { #[key] pub id: u32, pub owed: BTreeMap<String, u8> });
    version!(typed { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> });
    version!(converted (version = 2, from = Old) { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> }
        #[data] pub struct Old { id: u32, owed: BTreeMap<Email, u8> }
        conversion!(|Old { id, owed }| Self { id, owed });
    );
    version!(built (version = 2, from = Old) { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> }
        #[data] pub struct Old { id: u32, owed: BTreeMap<String, u8> }
        conversion!(|Old { id, owed }| Self { id, owed: owed.into_iter().map(|(email, sum)| (Email(email), sum)).collect() });
    );
    let with_last = |last: u32| {
        let row = |id| {
            let other = if id == last { "A@b" } else { "C@d" };
            let owed = [("a@b".to_owned(), 1), (other.to_owned(), 2)].into();
            text::Item { id, owed }
        };
        text::V::with_rows((0..=last).map(row))
    };
    let reason = objection::<typed::V>(&with_last(1));
    reason.assert_starts_with(
        "in the row [1] of items, and possibly in others, `owed.A@b` would be lost",
    );
    objection::<converted::V>(&with_last(1)).assert_contains(LOST);
    objection::<built::V>(&with_last(1)).assert_contains(LOST);
    let mut test = with_last(10_000).activate::<converted::V>().unwrap();
    assert_eq!(test.job_state(), "failed");

    let mut test = with_last(10_000).activate::<typed::V>().unwrap();
    let faults = test.faults("items");
    assert_eq!(faults.len(), 1);
    assert!(faults[0].to_string().contains(LOST), "{faults:?}");
}

#[test]
fn an_activation_detects_colliding_keys_when_the_key_type_changes_behind_a_type_alias() {
    version!(text { #[key] pub id: u32, pub owed: Owed } type Owed = BTreeMap<String, u8>;);
    version!(typed { #[key] pub id: u32, pub owed: Owed } type Owed = BTreeMap<Email, u8>;);
    let mut test = importing(Test::<text::V>::new());
    import(&mut test, r#"{"id":1,"owed":{"A@b":1,"a@b":2}}"#).unwrap();
    test.operate(json!({"resume": {}})).unwrap();
    objection::<typed::V>(&test).assert_contains(LOST);
}

#[test]
fn a_conversion_that_stores_raw_json_as_a_string_is_accepted() {
    version!(text (version = 2, from = Old) { #[key] pub id: u32, pub text: String }
        #[data] pub struct Old { id: u32, raw: Box<RawValue> }
        conversion!(|Old { id, raw }| Self { id, text: raw.to_string() });
    );
    let mut test = importing(Test::<text::V>::new());
    import(&mut test, r#"{"$v":1,"id":1,"raw":{"a":1,"b":2}}"#).unwrap();
}

#[test]
fn a_conversion_sees_the_members_of_raw_json_in_their_original_order() {
    version!(first (version = 2, from = Old) { #[key] pub id: u32, pub first: String }
        #[data] pub struct Old { id: u32, steps: Box<RawValue> }
        conversion!(|Old { id, steps }| Self { id, first: steps.get().split('"').nth(1).unwrap().to_owned() });
    );
    let mut test = importing(Test::<first::V>::new());
    import(&mut test, r#"{"$v":1,"id":1,"steps":{"b":1,"a":2}}"#).unwrap();
    assert_eq!(test.row::<first::Item>(1).first, "b");
}
