//! A map keeps one value for two spellings of a key, so a row that has both is refused.

use std::collections::HashSet;

use rkv_tables::Uuid;

use super::*;

#[data]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drink {
    #[serde(alias = "Chai", alias = "Cha")]
    Tea,
    Water,
}

pub(super) type Drinks = BTreeMap<Drink, u8>;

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

pub(super) fn usual() -> Drinks {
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

/// Imports `row` twice: with the key `OTHER` as another drink, and as another spelling of `Chai`.
#[track_caller]
fn expect_merge_refused<S: Service>(row: &str) {
    let mut test = importing(Test::<S>::new());
    import(&mut test, row.replace("OTHER", "Water")).unwrap();
    import(&mut test, row.replace("OTHER", "Tea")).assert_refused(LOST);
}

/// Imports one row into an empty table.
fn import_into<S: Service>(row: impl std::fmt::Display) -> Result<()> {
    import(&mut importing(Test::<S>::new()), row)
}

#[test]
fn an_operator_cannot_write_two_spellings_of_one_map_key() {
    let mut test = importing(Test::<days::V>::new());
    let mut put = |sales| import(&mut test, json!({"id": 1, "sales": sales}));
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
        reason.assert_starts_with("`sales.2027-01-31");
    }
}

#[test]
fn duplicate_map_keys_whose_values_differ_only_in_list_order_are_refused() {
    version!(scores { #[key] pub id: u32, pub scores: BTreeMap<Drink, (u8, u8)>, pub tags: HashSet<u8> });
    let row = r#"{"id":1,"scores":{"Chai":[3,1],"Tea":[1,3]},"tags":[1,2,3]}"#;
    import_into::<scores::V>(row).assert_refused(LOST);
}

#[test]
fn an_import_accepts_a_set_that_is_written_in_another_order() {
    let mut test = importing(Test::<days::V>::new());
    for _ in 0..100 {
        let row = r#"{"id":1,"sales":{"2027-01-31":{"tables":[1,2]}}}"#;
        import(&mut test, row).unwrap();
    }
}

#[test]
fn colliding_map_keys_are_refused_inside_an_adjacently_tagged_enum() {
    version!(tagged { #[key] pub id: u32, pub order: Option<Order> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(tag = "kind", content = "cups")]
        pub enum Order { Tables(BTreeMap<u32, Drinks>) }
    );
    let row = r#"{"id":1,"order":{"kind":"Tables","cups":{"1":{"Chai":1,"OTHER":2}}}}"#;
    expect_merge_refused::<tagged::V>(row);
}

#[test]
fn colliding_map_keys_are_refused_beside_an_adjacently_tagged_raw_value() {
    version!(tagged { #[key] pub id: u32, pub any: Option<Any>, pub notes: BTreeMap<Drink, Option<String>> }
        #[data] #[derive(Debug, Clone)] #[serde(tag = "kind", content = "data")]
        pub enum Any { Raw(Box<RawValue>) }
        impl PartialEq for Any {
            fn eq(&self, _: &Self) -> bool { true }
        }
    );
    let row = r#"{"id":1,"any":{"kind":"Raw","data":"a"},"notes":{"Chai":"x","OTHER":null}}"#;
    expect_merge_refused::<tagged::V>(row);
}

#[cfg(feature = "decimal")]
#[test]
fn decimal_map_keys_that_differ_only_in_trailing_zeros_are_refused() {
    version!(priced { #[key] pub id: u32, pub counts: BTreeMap<Decimal, u8> });
    let mut test = importing(Test::<priced::V>::new());
    let mut put = |counts| import(&mut test, format!(r#"{{"id":1,"counts":{counts}}}"#));
    put(r#"{"1.0":2,"2.00":2}"#).unwrap();
    for counts in [r#"{"1.0":2,"1.00":2}"#, r#"{"1.00":1,"1.0":2}"#] {
        put(counts).assert_refused(LOST);
    }
}

/// All maps of up to three members, and whether two of their keys are the same drink.
pub(super) fn orders() -> Vec<(String, bool)> {
    let mut orders = vec![Vec::<(&str, u8)>::new()];
    for at in 0.. {
        let Some(order) = orders.get(at).filter(|order| order.len() < 3).cloned() else {
            break;
        };
        for name in ["Cha", "Chai", "Tea", "Water"] {
            if order.iter().all(|(used, _)| *used != name) {
                orders.extend([1, 2].map(|cups| [&order[..], &[(name, cups)]].concat()));
            }
        }
    }
    let described = |order: Vec<(&str, u8)>| {
        let members: Vec<_> = order
            .iter()
            .map(|(name, cups)| format!(r#""{name}":{cups}"#))
            .collect();
        let teas = order.iter().filter(|(name, _)| *name != "Water").count();
        (format!("{{{}}}", members.join(",")), teas > 1)
    };
    orders.into_iter().map(described).collect()
}

#[test]
#[ignore = "needs much time"]
fn a_map_at_any_position_is_refused_if_and_only_if_two_keys_collide() {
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
            Paid { drinks: Drinks, #[serde(flatten)] method: Method },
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
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub enum Method { #[serde(alias = "Cc")] Card(u8), Bank(u8) }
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
        ("Paid", r#"{"drinks":MAP,"Cc":1}"#),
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
                    Err(failure) => assert!(is_merged, "{row}: {failure:?}"),
                }
            }
        }
    }
}

#[test]
fn colliding_map_keys_are_refused_beside_defaulted_fields_of_the_same_names() {
    version!(hidden { #[key] pub id: u32, pub drinks: Drinks, pub menu: Menu }
        #[data] #[derive(Debug, Clone, Default, PartialEq)]
        pub struct Menu { #[serde(rename = "Chai")] chai: Option<u8>, #[serde(rename = "Tea")] tea: Option<u8> }
    );
    let row = r#"{"id":1,"drinks":{"Chai":1,"Tea":1},"menu":{}}"#;
    import_into::<hidden::V>(row).assert_refused(LOST);
}

#[test]
fn colliding_map_keys_are_refused_beside_a_string_serialized_in_random_order() {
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
        let row = r#"{"id":1,"drinks":{"Chai":1,"Tea":2},"scopes":"read write"}"#;
        import(&mut test, row).unwrap_err();
    }
}

#[test]
fn colliding_map_keys_are_refused_beside_a_flattened_option_with_an_aliased_field() {
    version!(placed { #[key] pub id: u32, pub drinks: Drinks, pub place: Option<Place> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Place { #[serde(flatten)] point: Option<Point> }
        #[data] #[derive(Debug, Clone, PartialEq)]
        pub struct Point { #[serde(alias = "left")] x: u8, y: u8 }
    );
    let row = r#"{"id":1,"drinks":{"Chai":1,"OTHER":2},"place":{"left":1,"y":2}}"#;
    expect_merge_refused::<placed::V>(row);
}

#[test]
fn a_map_validated_by_try_from_accepts_key_aliases_but_refuses_colliding_keys() {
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
    let mut put = |shares| import(&mut test, format!(r#"{{"id":1,"shares":{shares}}}"#));
    put(r#"{"Chai":60,"Water":40}"#).unwrap();
    let refused = put(r#"{"Tea":5,"Chai":60,"Water":40}"#);
    refused.assert_refused(LOST);
}

#[test]
fn colliding_map_keys_are_refused_even_if_the_map_filters_out_one_of_the_values() {
    version!(sparse { #[key] pub id: u32, pub list: Vec<WithoutZeros>, pub set: BTreeSet<WithoutZeros> }
        #[data] #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)] #[serde(from = "Drinks")]
        pub struct WithoutZeros(Drinks);
        impl From<Drinks> for WithoutZeros {
            fn from(drinks: Drinks) -> Self { Self(drinks.into_iter().filter(|(_, cups)| *cups != 0).collect()) }
        }
    );
    let mut test = importing(Test::<sparse::V>::new());
    for (field, other) in [("list", "set"), ("set", "list")] {
        let row = |maps: &str| format!(r#"{{"id":1,"{field}":[{maps}],"{other}":[]}}"#);
        let mut put = |maps: &str| import(&mut test, row(maps));
        put(r#"{"Chai":2,"Water":1},{"Chai":1}"#).unwrap();
        let neighbours = [
            "",
            r#",{"Chai":1}"#,
            r#",{"Chai":1,"Water":1}"#,
            r#",{"Tea":9,"Water":9}"#,
        ];
        for (map, _) in orders().into_iter().filter(|(_, is_merged)| *is_merged) {
            for neighbour in neighbours {
                let maps = map.replace(":1", ":0") + neighbour;
                let reason = put(&maps).expect_err(&maps).message;
                assert!(reason.contains(LOST), "{field} {maps}: {reason}");
            }
        }
    }
}

/// Without the short spellings, the set has the opposite order.
#[test]
fn importing_a_large_set_of_maps_does_not_exceed_the_deserialization_limit() {
    version!(periods { #[key] pub id: u32, pub all: BTreeSet<BTreeMap<Timestamp, u8>> });
    let period = |years| json!({format!("{}-01-31", 2000 + years): 1, format!("{}-01-31T00:00:00.000Z", 5000 - years): 2});
    let all: Vec<_> = (0..500).map(period).collect();
    import_into::<periods::V>(json!({"id": 1, "all": all})).unwrap();
}

#[test]
#[ignore = "needs much time"]
fn a_large_map_is_checked_for_colliding_keys_within_the_deserialization_limit() {
    let mut test = importing(Test::<days::V>::new());
    let day = json!({"note": null, "clerks": {}, "drinks": {"Chai": 1, "Water": 2}});
    let mut sales =
        Value::from_iter((2000..4000).map(|year| (format!("{year}-01-31"), day.clone())));
    import(&mut test, json!({"id": 1, "sales": sales})).unwrap();
    sales["3000-01-31T00:00:00Z"] = day;
    let refused = import(&mut test, json!({"id": 1, "sales": sales}));
    refused.assert_refused(LOST);
}

#[test]
fn importing_a_long_list_of_structs_does_not_exceed_the_deserialization_limit() {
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
        .map(|at| json!({"at": at, "note": "x"}))
        .collect();
    let row = json!({"id": 1, "lines": lines, "events": events});
    import_into::<long::V>(row).unwrap();
}

#[test]
fn a_map_whose_keys_json_cannot_hold_is_refused() {
    version!(pairs { #[key] pub id: u32, pub cells: BTreeMap<(u8, u8), u8> });
    let cells = [((1, 2), 3)].into();
    let written = Test::<pairs::V>::new().run(|tx| tx.put(&pairs::Item { id: 1, cells }));
    written.assert_refused("cells: key must be a string: use");
}
