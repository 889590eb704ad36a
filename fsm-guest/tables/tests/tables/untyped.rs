//! A service whose definition is made at run time takes turns with a Rust service on the same rows.

use rkv_tables::prelude::*;
use rkv_tables::schemars::{Schema, SchemaGenerator, json_schema};
use rkv_tables::untyped::tuple::Kind;
use rkv_tables::untyped::{
    Call, Definition, FieldInfo, IndexInfo, Language, Layout, Row, RowType, TableInfo,
};
use rkv_tables::{Service, Test};
use serde_json::{Value, json};

use crate::shorthands::*;
use crate::version;

version!(rust { #[key] pub name: String, #[timer(expire)] pub until: Option<Steady> }
    fn expire(tx: &mut Tx, row: Item) -> Result<()> {
        tx.emit_json("rust", &row.name);
        tx.delete(&row)
    }
);

struct Dynamic;

fn table() -> &'static TableInfo {
    &Dynamic::definition().tables[0]
}

impl RowType for Dynamic {
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        let properties = json!({"name": {"type": "string"}, "until": generator.subschema_for::<Option<Steady>>()});
        json_schema!({"type": "object", "properties": properties, "required": ["name"]})
    }

    fn describe_former(&self, _: &mut SchemaGenerator) -> Option<Schema> {
        None
    }

    fn read(&self, json: &[u8]) -> Result<Row, String> {
        let row: Value = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        let packed = |field: &str, kind: Kind| {
            let (mut tuple, value) = (Vec::new(), Some(&row[field]).filter(|it| !it.is_null())?);
            kind.parse_json(&value.to_string())?.pack(&mut tuple);
            Some(tuple)
        };
        Ok(Row {
            json: json!({"name": row["name"], "until": row["until"]})
                .to_string()
                .into(),
            key: packed("name", Kind::Text).ok_or("name: expected a string")?,
            values: vec![packed("until", Kind::Integer)],
        })
    }

    fn read_strictly(&self, json: &str) -> Result<Row, String> {
        self.read(json.as_bytes())
    }

    fn convert(&self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("there is no previous version".to_owned())
    }

    fn check_former(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn fire(&self, tx: &mut Tx<'_>, _: usize, json: &[u8]) -> Result<()> {
        tx.emit_json("dynamic", &());
        tx.remove(table(), &self.read(json).unwrap().key);
        Ok(())
    }
}

fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}

fn define(table_name: String) -> Definition {
    let name = &*table_name.leak();
    let field = |(name, type_name)| FieldInfo {
        name,
        stored: name,
        type_name,
    };
    let layout = leak(Layout {
        name,
        stored: name,
        version: 1,
        fields: leak([("name", "String"), ("until", "Option<Steady>")].map(field)),
        key: &["name"],
        indexes: &[IndexInfo {
            name: "until",
            stored: "until",
            fields: &["until"],
            unique: false,
            timer: true,
        }],
        emits_changes: false,
    });
    let add = move |tx: &mut Tx<'_>, json: &str| {
        let row = Dynamic
            .read_strictly(json)
            .or_else(|reason| refuse(1, format!("{name}: {reason}")))?;
        tx.store(table(), &row, false)?;
        Ok(tx
            .scan(table(), Some(0), &[])?
            .count()
            .to_string()
            .into_bytes())
    };
    let any = &|_: &mut SchemaGenerator| json_schema!({"type": "object"});
    Definition {
        name: env!("CARGO_PKG_NAME"),
        version: "1",
        language: Language::Rust,
        protocols: &[],
        tables: leak([TableInfo {
            layout,
            rows: &Dynamic,
        }]),
        dropped: &[],
        commands: leak([Call {
            name: "add",
            doc: "",
            arguments: any,
            result: any,
            run: leak(add) as _,
        }]),
        queries: &[],
        events: &[],
    }
}

impl Service for Dynamic {
    fn definition() -> &'static Definition {
        thread_local!(static DEFINITION: &'static Definition = leak(define("items".to_owned())));
        DEFINITION.with(|it| *it)
    }
}

#[test]
fn timers_set_through_the_typed_api_fire_in_the_untyped_api_and_vice_versa() {
    let mut test = Test::<rust::V>::new();
    test.store(&rust::Item {
        name: "a".into(),
        until: Some(Steady(100)),
    });
    let mut test = test.activate::<Dynamic>().unwrap();
    assert_eq!(test.schema()["changes"], json!([]));
    let now = test.read(|db| db.context().clone());
    let added = test
        .host()
        .apply(now, r#"{"add":{"name":"b","until":300}}"#);
    assert_eq!(added.response.unwrap(), b"2");
    test.advance(Duration::from_millis(200));
    let mut test = test.activate::<rust::V>().unwrap();
    test.advance(Duration::from_millis(200));
    assert_eq!(
        test.events(),
        [
            ("dynamic".to_owned(), json!(null)),
            ("rust".to_owned(), json!("b"))
        ]
    );
}
