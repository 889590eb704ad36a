//! A map keeps one value for two spellings of a key, so a row that has both is refused.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use rkv_tables::prelude::*;
use rkv_tables::{Service, Test, Uuid};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::operator::begin_import;
use crate::readable::Email;
use crate::{inquire, operate, own_value, refusal, version};

const SPELLINGS: &str = "a map has two spellings of one key";

#[data]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drink {
    #[serde(alias = "Chai", alias = "Cha")]
    Tea,
    Water,
}

type Drinks = BTreeMap<Drink, u8>;

#[data]
#[derive(Debug, Clone, PartialEq)]
pub struct Day {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(default, alias = "clerks")]
    staff: BTreeMap<Uuid, u8>,
    #[serde(default = "usual")]
    drinks: Drinks,
    #[serde(default)]
    tables: HashSet<u8>,
    weather: Option<Weather>,
}

fn usual() -> Drinks {
    [(Drink::Tea, 1), (Drink::Water, 1)].into()
}

/// Its schema does not have the alias.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct Weather {
    #[serde(alias = "celsius")]
    degrees: i8,
    rain: bool,
}

version!(days { #[key] pub id: u32, pub sales: BTreeMap<Timestamp, Day> });
version!(without { #[key] pub id: u32 });

fn import(test: &mut Test<impl Service>, row: &str) -> Result<()> {
    let command = format!(r#"{{"put":{{"table":"items","import":1,"rows":[{row}]}}}}"#);
    operate(test, command)
}

fn importing<S: Service>(mut test: Test<S>) -> Test<S> {
    operate(&mut test, begin_import(&["items"], false)).unwrap();
    test
}

#[test]
fn an_operator_cannot_write_two_spellings_of_one_map_key() {
    let mut test = importing(Test::<days::V>::new());
    let mut put = |sales| import(&mut test, &json!({"id": 1, "sales": sales}).to_string());
    let id = "4e33049f-0c67-4e5d-8257-67cbf4e2d36b";
    put(json!({
        "2027-01-31": {"note": null, "clerks": {id.to_uppercase(): 1}, "tables": [1, 2, 3, 4, 5]},
        "2027-02-01": {"drinks": {"Chai": 1, "Water": 2}, "weather": {"celsius": 3, "rain": true}},
    }))
    .unwrap();
    for sales in [
        json!({"2027-01-31": {"drinks": {"Chai": 1, "Tea": 2}}}),
        json!({"2027-01-31": {"drinks": {"Cha": 1, "Chai": 2, "Tea": 1}}}),
        json!({"2027-01-31": {"drinks": {"Chai": 1, "Tea": 2}}, "2027-02-01": {}}),
        json!({"2027-01-31": {}, "2027-01-31T00:00:00Z": {}}),
        json!({"2027-01-31": {"note": "a"}, "2027-01-31T00:00:00Z": {}}),
        json!({"2027-01-31": {"weather": {"degrees": 1, "rain": true}}, "2027-01-31T00:00:00Z": {"weather": {"degrees": 2, "rain": false}}}),
        json!({"2027-01-31": {"staff": {id: 1, id.to_uppercase(): 2}}}),
    ] {
        let reason = put(sales).unwrap_err().message;
        assert!(
            reason.starts_with(&format!("sales: {SPELLINGS}")),
            "{reason}"
        );
    }
}

#[test]
fn values_that_differ_only_in_the_order_of_a_list_are_different() {
    version!(scores { #[key] pub id: u32, pub scores: BTreeMap<Drink, (u8, u8)>, pub tags: HashSet<u8> });
    let mut test = importing(Test::<scores::V>::new());
    let refused = import(
        &mut test,
        r#"{"id":1,"scores":{"Chai":[3,1],"Tea":[1,3]},"tags":[1,2,3]}"#,
    );
    assert!(refused.unwrap_err().message.contains(SPELLINGS));
}

#[test]
fn a_set_in_random_order_is_no_difference() {
    let mut test = importing(Test::<days::V>::new());
    for _ in 0..100 {
        import(
            &mut test,
            r#"{"id":1,"sales":{"2027-01-31":{"tables":[1,2]}}}"#,
        )
        .unwrap();
    }
}

#[test]
fn a_type_that_needs_its_tag_first_is_checked_too() {
    version!(tagged { #[key] pub id: u32, pub order: Option<Order> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind", content = "cups")]
        pub enum Order { Tables(BTreeMap<u32, Drinks>) }
    );
    let mut test = importing(Test::<tagged::V>::new());
    let row = |other| {
        format!(r#"{{"id":1,"order":{{"kind":"Tables","cups":{{"1":{{"Chai":1,"{other}":2}}}}}}}}"#)
    };
    import(&mut test, &row("Water")).unwrap();
    assert!(
        import(&mut test, &row("Tea"))
            .unwrap_err()
            .message
            .contains(SPELLINGS)
    );
}

#[test]
fn a_raw_value_that_needs_its_tag_first_does_not_hide_a_lost_key() {
    version!(tagged { #[key] pub id: u32, pub any: Option<Any>, pub notes: BTreeMap<Drink, Option<String>> }
        #[data] #[derive(Debug, Clone)] #[serde(tag = "kind", content = "data")]
        pub enum Any { Raw(Box<RawValue>) }
        impl PartialEq for Any {
            fn eq(&self, _: &Self) -> bool { true }
        }
    );
    let mut test = importing(Test::<tagged::V>::new());
    let row = |other| {
        format!(
            r#"{{"id":1,"any":{{"kind":"Raw","data":"a"}},"notes":{{"Chai":"x","{other}":null}}}}"#
        )
    };
    import(&mut test, &row("Water")).unwrap();
    assert!(
        import(&mut test, &row("Tea"))
            .unwrap_err()
            .message
            .contains(SPELLINGS)
    );
}

#[cfg(feature = "decimal")]
#[test]
fn a_key_that_keeps_its_spelling_is_checked_too() {
    version!(priced { #[key] pub id: u32, pub counts: BTreeMap<Decimal, u8> });
    let mut test = importing(Test::<priced::V>::new());
    let mut put = |counts| import(&mut test, &format!(r#"{{"id":1,"counts":{counts}}}"#));
    put(r#"{"1.0":2,"2.00":2}"#).unwrap();
    for counts in [r#"{"1.0":2,"1.00":2}"#, r#"{"1.00":1,"1.0":2}"#] {
        assert!(put(counts).unwrap_err().message.contains(SPELLINGS));
    }
}

/// All maps of up to three members, and whether two of their keys are the same drink.
fn orders() -> Vec<(String, bool)> {
    let mut orders = vec![Vec::<(&str, u8)>::new()];
    for at in 0.. {
        let Some(order) = orders.get(at).filter(|it| it.len() < 3).cloned() else {
            break;
        };
        for name in ["Cha", "Chai", "Tea", "Water"] {
            if order.iter().all(|it| it.0 != name) {
                orders.extend([1, 2].map(|cups| [&order[..], &[(name, cups)]].concat()));
            }
        }
    }
    let described = |order: Vec<(&str, u8)>| {
        let members: Vec<_> = order
            .iter()
            .map(|it| format!(r#""{}":{}"#, it.0, it.1))
            .collect();
        let teas = order.iter().filter(|it| it.0 != "Water").count();
        (format!("{{{}}}", members.join(",")), teas > 1)
    };
    orders.into_iter().map(described).collect()
}

#[test]
fn a_map_is_refused_exactly_if_two_keys_merge_wherever_it_is() {
    version!(places { #[key] pub id: u32, pub places: Vec<Place> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind", content = "cups")]
        pub enum Place {
            Plain(Drinks),
            Text(BTreeMap<String, u8>),
            Any(BTreeMap<Name, Value>),
            Tables(BTreeMap<u32, Drinks>),
            Days(BTreeMap<Timestamp, Day>),
            Set(BTreeSet<Drinks>),
            Either(Either),
            Menu(Menu, Drinks),
            Open { #[serde(default, alias = "who")] name: String, #[serde(flatten)] drinks: Drinks },
            Mixed { #[serde(alias = "old")] drinks: Drinks, tables: HashSet<u8> },
            Usual { #[serde(default = "usual", skip_serializing_if = "is_usual")] drinks: Drinks },
        }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
        pub enum Either { Number(u8), Drinks(Drinks) }
        #[data] #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)] #[serde(from = "String")]
        pub struct Name(String);
        impl From<String> for Name {
            fn from(name: String) -> Self { Self(if name == "Water" { name } else { "Tea".into() }) }
        }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(rename_all = "PascalCase")]
        pub struct Menu { chai: u8, tea: u8, water: Option<u8> }
        fn is_usual(drinks: &Drinks) -> bool { *drinks == usual() }
    );
    let mut test = importing(Test::<places::V>::new());
    for (kind, cups) in [
        ("Plain", "MAP"),
        ("Any", "MAP"),
        ("Tables", r#"{"1":MAP,"2":{"Chai":1,"Water":1}}"#),
        (
            "Days",
            r#"{"2027-01-31":{"drinks":MAP},"2027-02-01":{"note":null}}"#,
        ),
        ("Set", r#"[{"Chai":7,"Water":9},MAP,{"Cha":8,"Water":9}]"#),
        ("Either", "MAP"),
        ("Menu", r#"[{"Chai":1,"Tea":2},MAP]"#),
        ("Open", "MAP"),
        ("Open", r#"{"who":"a",MAP"#),
        ("Mixed", r#"{"old":MAP,"tables":[1,2,3]}"#),
        ("Usual", r#"{"drinks":MAP}"#),
    ] {
        for (map, is_merged) in orders().into_iter().skip(1) {
            let cups = cups
                .replace(r#""a",MAP"#, &format!(r#""a",{}"#, &map[1..]))
                .replace("MAP", &map);
            // The same names are distinct in a map of text.
            for twin in [String::new(), format!(r#"{{"kind":"Text","cups":{map}}},"#)] {
                let row =
                    format!(r#"{{"id":1,"places":[{twin}{{"kind":"{kind}","cups":{cups}}}]}}"#);
                match import(&mut test, &row) {
                    Ok(()) => assert!(!is_merged, "{row}"),
                    Err(it) => {
                        assert!(is_merged && it.message.contains(SPELLINGS), "{row}: {it:?}")
                    }
                }
            }
        }
    }
}

#[test]
fn a_default_does_not_hide_a_lost_name() {
    version!(hidden { #[key] pub id: u32, pub drinks: Drinks, pub menu: Menu }
        #[data] #[derive(Debug, Clone, Default, PartialEq)]
        pub struct Menu { #[serde(rename = "Chai")] chai: Option<u8>, #[serde(rename = "Tea")] tea: Option<u8> }
    );
    let mut test = importing(Test::<hidden::V>::new());
    let refused = import(
        &mut test,
        r#"{"id":1,"drinks":{"Chai":1,"Tea":1},"menu":{}}"#,
    );
    assert!(refused.unwrap_err().message.contains(SPELLINGS));
}

#[test]
fn a_text_in_random_order_does_not_hide_a_lost_key() {
    version!(scoped { #[key] pub id: u32, pub drinks: Drinks, pub scopes: Scopes }
        #[data] #[derive(Debug, Clone, Default, PartialEq)] #[serde(from = "String", into = "String")]
        pub struct Scopes(HashSet<String>);
        impl From<String> for Scopes {
            fn from(text: String) -> Self { Self(text.split(' ').map(str::to_owned).collect()) }
        }
        impl From<Scopes> for String {
            fn from(scopes: Scopes) -> Self { Vec::from_iter(scopes.0).join(" ") }
        }
    );
    let mut test = importing(Test::<scoped::V>::new());
    for _ in 0..100 {
        // The row can also be refused because the text changes when it is read back.
        import(
            &mut test,
            r#"{"id":1,"drinks":{"Chai":1,"Tea":2},"scopes":"read write"}"#,
        )
        .unwrap_err();
    }
}

#[test]
fn a_refusal_says_how_the_types_of_collections_differ() {
    version!(list { #[key] pub id: u32, pub tags: Vec<u8> });
    version!(set { #[key] pub id: u32, pub tags: BTreeSet<u8> });
    version!(map { #[key] pub id: u32, pub tags: BTreeMap<String, u8> });
    let mut test = Test::<list::V>::new();
    test.run(|tx| {
        tx.put(&list::Item {
            id: 1,
            tags: vec![1, 1],
        })
    })
    .unwrap();
    for (reason, shape) in [
        (refusal::<set::V>(&test), "`[u8] without duplicates`"),
        (refusal::<map::V>(&test), "`{text keys: u8}`"),
    ] {
        assert!(reason.contains(shape), "{reason}");
    }
}

#[test]
fn a_field_that_takes_others_with_it_does_not_hide_a_lost_key() {
    version!(placed { #[key] pub id: u32, pub drinks: Drinks, pub place: Option<Place> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Place { #[serde(flatten)] point: Option<Point> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Point { #[serde(alias = "left")] x: u8, y: u8 }
    );
    let mut test = importing(Test::<placed::V>::new());
    let row = |other| {
        format!(r#"{{"id":1,"drinks":{{"Chai":1,"{other}":2}},"place":{{"left":1,"y":2}}}}"#)
    };
    import(&mut test, &row("Water")).unwrap();
    assert!(
        import(&mut test, &row("Tea"))
            .unwrap_err()
            .message
            .contains(SPELLINGS)
    );
}

#[test]
fn a_map_that_an_old_type_does_not_write_cannot_be_checked() {
    version!(cups { #[key] pub id: u32, pub drinks: Drinks });
    version!(counted (version = 2, from = Old) { #[key] pub id: u32, pub kinds: usize }
        #[data] pub struct Old { id: u32, #[serde(skip_serializing)] drinks: Drinks }
        impl From<Old> for Item {
            fn from(Old { id, drinks }: Old) -> Self { Self { id, kinds: drinks.len() } }
        }
    );
    let mut test = Test::<cups::V>::new();
    test.run(|tx| {
        tx.put(&cups::Item {
            id: 1,
            drinks: usual(),
        })
    })
    .unwrap();
    let reason = refusal::<counted::V>(&test);
    assert!(reason.contains("remove its `skip_serializing`"), "{reason}");
}

#[test]
fn a_map_that_is_checked_as_a_whole_can_have_other_spellings() {
    version!(blend { #[key] pub id: u32, pub shares: Shares }
        #[data] #[derive(Debug, Clone, Default, PartialEq)] #[serde(try_from = "Drinks")]
        pub struct Shares(Drinks);
        impl TryFrom<Drinks> for Shares {
            type Error = &'static str;
            fn try_from(shares: Drinks) -> Result<Self, Self::Error> {
                (shares.values().sum::<u8>() == 100).then_some(Self(shares)).ok_or("not 100")
            }
        }
    );
    let mut test = importing(Test::<blend::V>::new());
    let mut put = |shares| import(&mut test, &format!(r#"{{"id":1,"shares":{shares}}}"#));
    put(r#"{"Chai":60,"Water":40}"#).unwrap();
    let refused = put(r#"{"Tea":5,"Chai":60,"Water":40}"#);
    assert!(refused.unwrap_err().message.contains(SPELLINGS));
}

#[test]
fn a_large_map_is_checked_within_the_limit_of_readings() {
    let mut test = importing(Test::<days::V>::new());
    let day = json!({"note": null, "clerks": {}, "drinks": {"Chai": 1, "Water": 2}});
    let mut sales = Value::from_iter((2000..4000).map(|it| (format!("{it}-01-31"), day.clone())));
    import(&mut test, &json!({"id": 1, "sales": sales}).to_string()).unwrap();
    sales["3000-01-31T00:00:00Z"] = day;
    let refused = import(&mut test, &json!({"id": 1, "sales": sales}).to_string());
    assert!(refused.unwrap_err().message.contains("`3000-01-31` is one"));
}

#[test]
fn a_long_list_of_structs_is_checked_within_the_limit_of_readings() {
    version!(long { #[key] pub id: u32, pub lines: Vec<Line>, pub events: Vec<Payload> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
        pub enum Line {
            Full { price: u8, #[serde(skip_serializing_if = "Option::is_none")] note: Option<String> },
            Short {},
        }
        #[data] #[derive(Debug, Clone)] pub struct Payload(Box<RawValue>);
        impl PartialEq for Payload {
            fn eq(&self, _: &Self) -> bool { true }
        }
    );
    let lines = vec![json!({"price": 1, "note": null}); 1_000];
    let events: Value = (0..1_000)
        .map(|it| json!({"at": it, "note": "x"}))
        .collect();
    let row = json!({"id": 1, "lines": lines, "events": events});
    import(&mut importing(Test::<long::V>::new()), &row.to_string()).unwrap();
}

#[test]
fn a_conversion_that_copies_a_map_does_not_hide_a_lost_key() {
    version!(copied (version = 2, from = Old) { #[key] pub id: u32, pub given: BTreeMap<Email, u8>, pub left: BTreeMap<Email, u8> }
        #[derive(serde::Deserialize, schemars::JsonSchema)] pub struct Old { id: u32, given: BTreeMap<Email, u8> }
        impl From<Old> for Item {
            fn from(Old { id, given }: Old) -> Self { Self { id, left: given.clone(), given } }
        }
    );
    let mut test = importing(Test::<copied::V>::new());
    let row = |last| format!(r#"{{"$v":1,"id":1,"given":{{"A@b":1,"C@d":3,"{last}":2}}}}"#);
    import(&mut test, &row("e@f")).unwrap();
    assert!(
        import(&mut test, &row("a@b"))
            .unwrap_err()
            .message
            .contains(SPELLINGS)
    );
}

#[test]
fn a_row_of_the_previous_version_is_checked_too() {
    macro_rules! summed {
        ($name:ident, #[$derive:meta]) => {
            version!($name (version = 2, from = Old) { #[key] pub id: u32, pub cups: usize }
                #[$derive] pub struct Old { id: u32, #[serde(default)] drinks: Drinks, #[serde(default)] more: BTreeMap<String, u8> }
                impl From<Old> for Item {
                    fn from(Old { id, drinks, more }: Old) -> Self {
                        Self { id, cups: drinks.values().chain(more.values()).copied().map(usize::from).sum() }
                    }
                }
            );
        };
    }
    summed!(bare, #[derive(serde::Deserialize, schemars::JsonSchema)]);
    summed!(full, #[data]);
    let mut bare = importing(Test::<bare::V>::new());
    let mut full = importing(Test::<full::V>::new());
    for (map, is_merged) in orders() {
        let row = format!(r#"{{"$v":1,"id":1,"drinks":{map}}}"#);
        for imported in [import(&mut bare, &row), import(&mut full, &row)] {
            match imported {
                Ok(()) => assert!(!is_merged, "{row}"),
                Err(it) => assert!(
                    is_merged && it.message.starts_with(&format!("drinks: {SPELLINGS}")),
                    "{row}: {it:?}"
                ),
            }
        }
    }

    // Without `Serialize`, a value that the conversion does not show cannot be told from a lost value.
    let many = Value::from_iter((0..1_000).map(|it| (it.to_string(), 1)));
    for (more, cause) in [
        (json!({"a": 0, "b": 1}), SPELLINGS),
        (many, "too many names"),
    ] {
        let row = json!({"$v": 1, "id": 1, "more": more}).to_string();
        let reason = import(&mut bare, &row).unwrap_err().message;
        assert!(
            reason.contains(cause) && reason.contains("`#[data]`"),
            "{reason}"
        );
        import(&mut full, &row).unwrap();
    }
}

#[test]
fn keys_that_were_imported_without_their_type_are_checked_by_the_activation() {
    version!(with { #[key] pub id: u32, #[serde(default)] pub drinks: Drinks, #[serde(default)] pub any: Value });
    let mut test = importing(Test::<with::V>::new().activate::<without::V>().unwrap());
    for field in [
        r#""drinks":{"Chai":1,"Tea":2}"#,
        r#""drinks":{},"any":{"a":1,"a":2}"#,
    ] {
        import(&mut test, &format!(r#"{{"id":1,{field}}}"#)).unwrap();
        let mut ended = test.activate::<without::V>().unwrap();
        operate(&mut ended, json!({"resume": {}})).unwrap();
        let reason = refusal::<with::V>(&ended);
        assert!(reason.contains(SPELLINGS), "{reason}");
    }
    import(
        &mut test,
        r#"{"id":1,"drinks":{"Chai":1,"Water":2},"any":{"b":1,"a":2}}"#,
    )
    .unwrap();
    operate(&mut test, json!({"resume": {}})).unwrap();
    test.activate::<with::V>().unwrap();
}

#[test]
fn a_new_type_of_keys_cannot_merge_stored_keys() {
    version!(text { #[key] pub id: u32, pub owed: BTreeMap<String, u8> });
    version!(typed { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> });
    version!(converted (version = 2, from = Old) { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> }
        #[data] pub struct Old { id: u32, owed: BTreeMap<Email, u8> }
        impl From<Old> for Item {
            fn from(Old { id, owed }: Old) -> Self { Self { id, owed } }
        }
    );
    version!(built (version = 2, from = Old) { #[key] pub id: u32, pub owed: BTreeMap<Email, u8> }
        #[data] pub struct Old { id: u32, owed: BTreeMap<String, u8> }
        impl From<Old> for Item {
            fn from(Old { id, owed }: Old) -> Self { Self { id, owed: owed.into_iter().map(|it| (Email(it.0), it.1)).collect() } }
        }
    );
    let with_last = |last: u32| {
        let mut test = Test::<text::V>::new();
        let row = |id| {
            let other = if id == last { "A@b" } else { "C@d" };
            let owed = [("a@b".to_owned(), 1), (other.to_owned(), 2)].into();
            text::Item { id, owed }
        };
        test.run(|tx| (0..=last).try_for_each(|id| tx.put(&row(id))))
            .unwrap();
        test
    };
    let reason = refusal::<typed::V>(&with_last(1));
    assert!(
        reason.starts_with(&format!(
            "the row [1] of items cannot be read: owed: {SPELLINGS}"
        )),
        "{reason}"
    );
    assert!(reason.contains("`A@b` is one of them"), "{reason}");
    assert!(refusal::<converted::V>(&with_last(1)).contains(SPELLINGS));
    assert!(refusal::<built::V>(&with_last(1)).contains(SPELLINGS));
    let mut test = with_last(10_000).activate::<converted::V>().unwrap();
    test.advance(Duration::from_secs(10));
    assert_eq!(
        own_value(&mut test, "catalog")["jobs"][0]["state"],
        "failed"
    );

    let mut test = with_last(10_000).activate::<typed::V>().unwrap();
    assert!(
        test.schema()["warnings"]
            .to_string()
            .contains("rkv machine verify")
    );
    let (mut after, mut faults) = (Value::Null, Vec::new());
    for _ in 0..=10 {
        let mut page = inquire(
            &mut test,
            json!({"verify": {"table": "items", "after": after}}),
        );
        faults.append(page["faults"].as_array_mut().unwrap());
        after = page["after"].take();
    }
    assert_eq!(faults.len(), 1);
    assert!(faults[0].to_string().contains(SPELLINGS), "{faults:?}");
}

#[test]
fn a_map_whose_keys_json_cannot_hold_is_refused() {
    version!(pairs { #[key] pub id: u32, pub cells: BTreeMap<(u8, u8), u8> });
    let cells = [((1, 2), 3)].into();
    let written = Test::<pairs::V>::new().run(|tx| tx.put(&pairs::Item { id: 1, cells }));
    let reason = written.unwrap_err().message;
    assert!(
        reason.contains("cells: key must be a string: use"),
        "{reason}"
    );
}

#[test]
fn an_activation_sees_new_keys_behind_a_type_alias() {
    version!(text { #[key] pub id: u32, pub owed: Owed } type Owed = BTreeMap<String, u8>;);
    version!(typed { #[key] pub id: u32, pub owed: Owed } type Owed = BTreeMap<Email, u8>;);
    let mut test = importing(Test::<text::V>::new());
    import(&mut test, r#"{"id":1,"owed":{"A@b":1,"a@b":2}}"#).unwrap();
    operate(&mut test, json!({"resume": {}})).unwrap();
    assert!(refusal::<typed::V>(&test).contains(SPELLINGS));
}

#[test]
fn a_conversion_may_keep_the_text_of_a_value() {
    version!(text (version = 2, from = Old) { #[key] pub id: u32, pub text: String }
        #[derive(serde::Deserialize, schemars::JsonSchema)] pub struct Old { id: u32, raw: Box<RawValue> }
        impl From<Old> for Item {
            fn from(Old { id, raw }: Old) -> Self { Self { id, text: raw.to_string() } }
        }
    );
    let mut test = importing(Test::<text::V>::new());
    import(&mut test, r#"{"$v":1,"id":1,"raw":{"a":1,"b":2}}"#).unwrap();
}

#[test]
fn a_conversion_may_use_the_order_of_members() {
    version!(first (version = 2, from = Old) { #[key] pub id: u32, pub first: String }
        #[data] pub struct Old { id: u32, steps: Box<RawValue> }
        impl From<Old> for Item {
            fn from(Old { id, steps }: Old) -> Self {
                Self { id, first: steps.get().split('"').nth(1).unwrap().to_owned() }
            }
        }
    );
    let mut test = importing(Test::<first::V>::new());
    import(&mut test, r#"{"$v":1,"id":1,"steps":{"b":1,"a":2}}"#).unwrap();
    assert_eq!(
        test.read(|db| db.require::<first::Item>(1)).unwrap().first,
        "b"
    );
}
