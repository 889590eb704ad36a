//! A service whose tables and types are chosen at run time.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use rkv_tables::schemars::{Schema, SchemaGenerator, json_schema};
use rkv_tables::untyped::{
    Definition, FieldInfo, IndexInfo, Language, Layout, Row, RowType, TableInfo,
};
use rkv_tables::{Bytes, Result, Service, Steady, Timestamp, Tx, refuse};
use rkv_tuple::Kind;
use serde_json::value::RawValue;
use serde_json::{Value, json};

pub(crate) type Name = &'static str;

/// The JSON of each field. A field that is missing is null.
pub(crate) type Fields = BTreeMap<Name, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    Byte,
    Long,
    Wide,
    Text,
    Time,
    Binary,
    List,
    Steady,
}

impl Type {
    pub(crate) const OF_FIELDS: [Self; 7] = [
        Self::Byte,
        Self::Long,
        Self::Wide,
        Self::Text,
        Self::Time,
        Self::Binary,
        Self::List,
    ];

    fn schema(self, generator: &mut SchemaGenerator) -> Schema {
        match self {
            Self::Byte => generator.subschema_for::<Option<u8>>(),
            Self::Long => generator.subschema_for::<Option<i64>>(),
            Self::Wide => generator.subschema_for::<Option<i128>>(),
            Self::Text => generator.subschema_for::<Option<String>>(),
            Self::Time => generator.subschema_for::<Option<Timestamp>>(),
            Self::Binary => generator.subschema_for::<Option<Bytes>>(),
            Self::List => generator.subschema_for::<Option<Vec<bool>>>(),
            Self::Steady => generator.subschema_for::<Option<Steady>>(),
        }
    }

    pub(crate) fn kind(self) -> Option<Kind> {
        match self {
            Self::Byte | Self::Long | Self::Wide | Self::Steady => Some(Kind::Integer),
            Self::Text => Some(Kind::Text),
            Self::Time => Some(Kind::Timestamp),
            Self::Binary => Some(Kind::Bytes),
            Self::List => None,
        }
    }

    pub(crate) fn random(self, random: &mut Rng, now_ms: u64) -> String {
        match self {
            Self::Byte => random.u8(..).to_string(),
            Self::Long => random.i64(..).to_string(),
            Self::Wide => random.i128(..).to_string(),
            Self::Text => json!(random.choice(["", "a", "a\0", "é\"\n"])).to_string(),
            Self::Time => json!(Timestamp::from_unix_ms(random.i64(0..1 << 42))).to_string(),
            Self::Binary => json!(Bytes(vec![0, random.u8(..)])).to_string(),
            Self::List => json!([random.bool()]).to_string(),
            Self::Steady => (now_ms + random.u64(..3_000)).to_string(),
        }
    }
}

/// A table with the key `id`, and the time `at`, which may have a timer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Table {
    pub(crate) version: u32,
    pub(crate) fields: BTreeMap<Name, Type>,
    pub(crate) indexed: BTreeSet<Name>,
    pub(crate) has_timer: bool,
    /// The fields that the conversion reads, and whether it turns each into text.
    pub(crate) former: BTreeMap<Name, (Type, bool)>,
}

impl Table {
    fn indexes(&self) -> impl Iterator<Item = Name> {
        let indexed = self.indexed.iter().copied();
        let indexed =
            indexed.filter(|it| self.fields.get(it).is_some_and(|it| it.kind().is_some()));
        indexed.chain(self.has_timer.then_some("at"))
    }

    pub(crate) fn converted(&self, old: &Fields) -> Fields {
        let convert = |(name, (_, to_text)): (&Name, &(Type, bool))| {
            let value = old.get(name)?;
            Some((
                *name,
                if *to_text {
                    json!(value).to_string()
                } else {
                    value.clone()
                },
            ))
        };
        self.former.iter().filter_map(convert).collect()
    }
}

pub(crate) fn encode(id: u32, fields: &Fields) -> String {
    let members = fields
        .iter()
        .map(|(name, json)| format!(",\"{name}\":{json}"));
    format!("{{\"id\":{id}{}}}", members.collect::<String>())
}

/// The key, and those of the fields `names` that are not null.
pub(crate) fn decode<'a>(json: &[u8], names: impl Iterator<Item = &'a Name>) -> (u32, Fields) {
    let all: BTreeMap<&str, &RawValue> = serde_json::from_slice(json).unwrap();
    let fields = names.filter_map(|name| Some((*name, all.get(name)?.get().to_owned())));
    (
        all["id"].get().parse().unwrap(),
        fields.filter(|it| it.1 != "null").collect(),
    )
}

struct Rows(Name, Table);

fn object(fields: impl Iterator<Item = (Name, Type)>, generator: &mut SchemaGenerator) -> Schema {
    let mut properties: Value = fields
        .map(|(name, it)| (name, it.schema(generator)))
        .collect();
    properties["id"] = generator.subschema_for::<u32>().into();
    json_schema!({ "type": "object", "properties": properties, "required": ["id"] })
}

impl RowType for Rows {
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        object(
            self.1.fields.iter().map(|(name, it)| (*name, *it)),
            generator,
        )
    }

    fn describe_former(&self, generator: &mut SchemaGenerator) -> Option<Schema> {
        (self.1.version > 1).then(|| {
            object(
                self.1.former.iter().map(|(name, it)| (*name, it.0)),
                generator,
            )
        })
    }

    fn read(&self, json: &[u8]) -> Result<Row, String> {
        let (id, mut fields) = decode(json, self.1.fields.keys());
        let packed = |name: Name| {
            let (mut tuple, kind) = (Vec::new(), self.1.fields[name].kind()?);
            kind.parse_json(fields.get(name)?)
                .expect("the type reads the value")
                .pack(&mut tuple);
            Some(tuple)
        };
        let values = self.1.indexes().map(packed).collect();
        for name in self.1.fields.keys() {
            fields.entry(name).or_insert_with(|| "null".to_owned());
        }
        Ok(Row {
            json: encode(id, &fields).into(),
            key: rkv_tuple::numbered(id),
            values,
        })
    }

    fn read_strictly(&self, json: &str) -> Result<Row, String> {
        self.read(json.as_bytes())
    }

    fn convert(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        let (id, old) = decode(json, self.1.former.keys());
        Ok(encode(id, &self.1.converted(&old)).into())
    }

    /// A third of the timers fail for two seconds.
    fn check_former(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn fire(&self, tx: &mut Tx<'_>, _: usize, json: &[u8]) -> Result<()> {
        let Steady(due_ms) = tx.due().unwrap();
        tx.emit_json(self.0, &(decode(json, [].iter()).0, due_ms));
        match due_ms % 3 == 0 && tx.now().0 < due_ms + 2_000 {
            true => refuse(10, "not yet"),
            false => Ok(()),
        }
    }
}

/// One version of the service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Version {
    pub(crate) tables: BTreeMap<Name, Table>,
    pub(crate) dropped: Vec<Name>,
    pub(crate) is_typescript: bool,
}

fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}

thread_local!(static ACTIVE: Cell<Option<&'static Definition>> = const { Cell::new(None) });

type Factory = Box<dyn Fn(&str) -> &'static Definition>;

thread_local!(static IN_TYPESCRIPT: Factory = {
    let entry = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/histories/service.ts");
    Box::new(rkv_script::load_factory(rkv_packer::program_of(entry.as_ref()).unwrap()))
});

impl Version {
    /// Makes this the version that [`Random`] stands for on this thread.
    pub(crate) fn select(&self) {
        match self.is_typescript {
            true => ACTIVE.set(Some(IN_TYPESCRIPT.with(|make| make(&self.described())))),
            false => self.select_rust(),
        }
    }

    /// The input of `service.ts`.
    fn described(&self) -> String {
        let table = |(name, it): (&Name, &Table)| {
            let fields: Value = it
                .fields
                .iter()
                .map(|(name, it)| (*name, format!("{it:?}")))
                .collect();
            let former: Value = it
                .former
                .iter()
                .map(|(name, it)| (*name, json!([format!("{:?}", it.0), it.1])))
                .collect();
            let indexed: Vec<Name> = it.indexes().filter(|it| *it != "at").collect();
            (
                *name,
                json!({"version": it.version, "fields": fields, "indexed": indexed, "hasTimer": it.has_timer, "former": former}),
            )
        };
        json!({"tables": self.tables.iter().map(table).collect::<Value>(), "drop": self.dropped})
            .to_string()
    }

    fn select_rust(&self) {
        let info = |(&name, table): (&Name, &Table)| {
            let field = |name: Name| FieldInfo {
                name,
                stored: name,
                type_name: "",
            };
            let index = |name| IndexInfo {
                name,
                stored: name,
                fields: leak([name]),
                unique: false,
                timer: name == "at",
            };
            let layout = leak(Layout {
                name,
                stored: name,
                version: table.version,
                fields: table
                    .fields
                    .keys()
                    .copied()
                    .chain(["id"])
                    .map(field)
                    .collect::<Vec<_>>()
                    .leak(),
                key: &["id"],
                indexes: table.indexes().map(index).collect::<Vec<_>>().leak(),
                emits_changes: false,
            });
            TableInfo {
                layout,
                rows: leak(Rows(name, table.clone())),
            }
        };
        ACTIVE.set(Some(leak(Definition {
            name: "random",
            version: "1",
            language: Language::Rust,
            protocols: &[],
            tables: self.tables.iter().map(info).collect::<Vec<_>>().leak(),
            dropped: self.dropped.clone().leak(),
            commands: &[],
            queries: &[],
            events: &[],
        })));
    }
}

pub(crate) struct Random;

impl Service for Random {
    fn definition() -> &'static Definition {
        ACTIVE.get().expect("a version is selected")
    }
}
