//! The closed list of types whose changes are safe: those of TypeScript's `t`, as Rust writes them. `service.ts` has the same names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use rkv_tables::generated::{parse, referenced};
use rkv_tables::schemars::{Schema, SchemaGenerator};
use rkv_tables::{Bytes, Cursor, Decimal, Finite, Page, Steady, Timestamp, Uuid, data};
use rkv_tuple::Kind;
use serde_json::Value;

pub(crate) struct Type {
    pub(crate) name: &'static str,
    pub(crate) in_rust: &'static str,
    /// Only for a scalar that can be indexed.
    pub(crate) kind: Option<Kind>,
    samples: &'static str,
    /// The schemas of the type and of its `Option`.
    pub(crate) schemas: [fn(&mut SchemaGenerator) -> Schema; 2],
    /// Decodes JSON with the Rust type, and encodes it again.
    pub(crate) rewrite: fn(&str) -> Result<String, String>,
}

macro_rules! types {
    ($($name:ident: $type:ty $(as $kind:ident)? = $samples:literal;)+) => {
        &[$(Type {
            name: stringify!($name),
            in_rust: stringify!($type),
            kind: types!(@kind $($kind)?),
            samples: $samples,
            schemas: [referenced::<$type>, referenced::<Option<$type>>],
            rewrite: |json| parse::<$type>(json.as_bytes()).map(|it| serde_json::to_string(&it).unwrap()),
        }),+]
    };
    (@kind) => { None };
    (@kind $kind:ident) => { Some(Kind::$kind) };
}

/// Each type has samples, of which the first is its default. A type whose name begins with `Wider` must read the one before it.
pub(crate) static TYPES: &[Type] = types! {
    Bool: bool as Bool = "true false";
    U8: u8 as Integer = "7 0 255";
    WiderU16: u16 as Integer = "7 0 65535";
    WiderU32: u32 as Integer = "8 0 4294967295";
    WiderU64: u64 as Integer = "8 0 18446744073709551615";
    WiderU128: u128 as Integer = "8 0 340282366920938463463374607431768211455";
    I8: i8 as Integer = "7 -128 127";
    WiderI16: i16 as Integer = "7 -32768 32767";
    WiderI32: i32 as Integer = "-1 -2147483648 2147483647";
    WiderInt: Int as Integer = "-1 -9007199254740991 9007199254740991";
    WiderI64: i64 as Integer = "-1 -9223372036854775808 9223372036854775807";
    WiderI128: i128 as Integer = "0 -170141183460469231731687303715884105728 170141183460469231731687303715884105727";
    Number: Finite = "0.5 -2.25 0.30000000000000004";
    Decimal: Decimal as Decimal = r#""19.90" "-0.001" "79228162514264337593543950335""#;
    Steady: Steady as Integer = "5 0 9007199254740991";
    Time: Timestamp as Timestamp = r#""1970-01-01T00:00:00.000Z" "2109-05-15T07:35:11.103Z""#;
    Uuid: Uuid as Uuid = r#""0a1b2c3d-0000-4000-8000-00000000000f" "ffffffff-ffff-ffff-ffff-ffffffffffff""#;
    Binary: Bytes as Bytes = r#""AAE=" "" "AP8A""#;
    Cursor: Cursor = r#""14ff" "00""#;
    Text: String as Text = r#""a" "" "a\u0000" "é\"\n""#;
    Json: Value = r#"{"a":[1,null],"b":0.5} null "x" 18446744073709551615"#;
    List: Vec<u8> = "[1] [] [0,255] [1,0,1]";
    WiderList: Vec<Option<i64>> = "[1] [null,-9223372036854775808]";
    Tuple: (u8, String) = r#"[1,"a"] [255,""]"#;
    WiderTuple: (u64, String) = r#"[1,"b"] [18446744073709551615,""]"#;
    Record: BTreeMap<String, u8> = r#"{} {"":0,"a":255}"#;
    WiderRecord: BTreeMap<String, i32> = r#"{} {"01":-1,"1":2}"#;
    Numbered: BTreeMap<i16, bool> = r#"{} {"-1":true,"2":false}"#;
    WiderNumbered: BTreeMap<i64, bool> = r#"{} {"-9223372036854775808":true}"#;
    Object: Point = r#"{"x":1,"y":null} {"x":255,"y":"a"}"#;
    WiderObject: WiderPoint = r#"{"x":1,"y":null,"z":7} {"x":256,"y":"a","z":0}"#;
    Enum: Color as Text = r#""Blue" "Red""#;
    WiderEnum: WiderColor as Text = r#""Blue" "Amber" "Green""#;
    Union: Payment = r#"{"kind":"Cash"} {"kind":"Card","number":255}"#;
    WiderUnion: WiderPayment = r#"{"kind":"Cash"} {"kind":"Bank","number":256} {"kind":"Gift"}"#;
    Variant: Shape = r#""Dot" {"Line":255}"#;
    WiderVariant: WiderShape = r#""Dot" {"Path":256} {"Label":"a"}"#;
    Page: Page<u8> = r#"{"items":[],"next":null} {"items":[1],"next":"14ff"}"#;
};

/// The values that a type reads as other JSON: the type, the stored JSON, and the result.
const READ_AS: [[&str; 3]; 7] = [
    ["Object", r#"{"x":1,"y":null,"z":7}"#, r#"{"x":1,"y":null}"#],
    [
        "Object",
        r#"{"x":255,"y":"a","z":7}"#,
        r#"{"x":255,"y":"a"}"#,
    ],
    [
        "WiderObject",
        r#"{"x":1,"y":null}"#,
        r#"{"x":1,"y":null,"z":7}"#,
    ],
    [
        "WiderObject",
        r#"{"x":255,"y":"a"}"#,
        r#"{"x":255,"y":"a","z":7}"#,
    ],
    ["WiderEnum", r#""Red""#, r#""Amber""#],
    [
        "WiderUnion",
        r#"{"kind":"Card","number":255}"#,
        r#"{"kind":"Bank","number":255}"#,
    ],
    ["WiderVariant", r#"{"Line":255}"#, r#"{"Path":255}"#],
];

#[data]
struct Int(
    #[schemars(range(min = -9_007_199_254_740_991_i64, max = 9_007_199_254_740_991_i64))] i64,
);

#[data]
struct Point {
    /// A description, which is no part of the shape.
    x: u8,
    y: Option<String>,
}

#[data]
struct WiderPoint {
    x: u16,
    y: Option<String>,
    #[serde(default = "seven")]
    z: u8,
}

fn seven() -> u8 {
    7
}

#[data]
enum Color {
    Blue,
    Red,
}

#[data]
enum WiderColor {
    #[serde(alias = "Red")]
    Amber,
    Blue,
    Green,
}

#[data]
#[serde(tag = "kind")]
enum Payment {
    Cash,
    Card { number: u8 },
}

#[data]
#[serde(tag = "kind")]
enum WiderPayment {
    Cash,
    #[serde(alias = "Card")]
    Bank {
        number: u16,
    },
    Gift,
}

#[data]
enum Shape {
    Dot,
    Line(u8),
}

#[data]
enum WiderShape {
    Dot,
    #[serde(alias = "Line")]
    Path(u16),
    Label(String),
}

impl Type {
    pub(crate) fn named(name: &str) -> &'static Self {
        TYPES.iter().find(|it| it.name == name).unwrap()
    }

    pub(crate) fn samples(&self) -> Vec<&'static str> {
        self.samples.split(' ').collect()
    }

    /// Whether this is the list that can be indexed.
    pub(crate) fn is_list(&self) -> bool {
        self.name == "List"
    }

    /// Packs each of the values that an index has for this JSON.
    pub(crate) fn packed(&self, json: &str) -> BTreeSet<Vec<u8>> {
        let pack = |json: &str| {
            let (mut tuple, kind) = (Vec::new(), self.kind.unwrap_or(Kind::Integer));
            kind.parse_json(json)
                .expect("the type reads the value")
                .pack(&mut tuple);
            tuple
        };
        match json {
            "null" | "[]" => BTreeSet::new(),
            _ if self.is_list() => json.trim_matches(['[', ']']).split(',').map(pack).collect(),
            _ => [pack(json)].into(),
        }
    }

    /// The type that must read this one.
    pub(crate) fn wider(&self) -> Option<&'static Self> {
        let mut later = TYPES.iter().skip_while(|other| other.name != self.name);
        later.nth(1).filter(|other| other.name.starts_with("Wider"))
    }

    /// The JSON as which this type must read a stored value.
    pub(crate) fn expected<'a>(&self, stored: &'a str) -> &'a str {
        let changed = READ_AS.iter().find(|pair| pair[..2] == [self.name, stored]);
        changed.map_or(stored, |it| it[2])
    }
}

impl fmt::Debug for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

#[test]
fn the_test_service_uses_every_storable_type_of_the_typescript_sdk() {
    let declarations = include_str!("../../../../../fsm-guest/script/sdk/rkv.d.ts");
    for start in ["export const t: {", "export interface Type<"] {
        let (_, rest) = declarations.split_once(start).unwrap();
        let lines = rest.lines().take_while(|line| !line.starts_with("  }"));
        let members =
            lines.filter_map(|line| line.strip_prefix("    ")?.split([':', '<', '(']).next());
        let names = members.map(|member| member.trim_start_matches("readonly "));
        let names: Vec<_> = names
            .filter(|name| name.starts_with(char::is_alphabetic))
            .collect();
        assert!(names.len() >= 4, "{start}");
        // A row cannot have a `t.partial`.
        for name in names.into_iter().filter(|name| *name != "partial") {
            let is_used = |end| include_str!("service.ts").contains(&format!(".{name}{end}"));
            assert!([',', '('].into_iter().any(is_used), "add {name}");
        }
    }
}
