//! A service whose tables and types are chosen at run time.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use rkv_tables::schemars::{Schema, SchemaGenerator, json_schema};
use rkv_tables::untyped::{
    Definition, FieldInfo, IndexInfo, IndexOptions, Language, Layout, Row, RowType, TableInfo,
};
use rkv_tables::{Result, Service, Steady, Tx, refuse};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::types::Type;

pub(crate) type Name = &'static str;

/// The JSON of each field, by its stored name.
pub(crate) type Fields = BTreeMap<Name, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Optional,
    Default,
    Required,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Field {
    pub(crate) of: &'static Type,
    pub(crate) presence: Presence,
    /// Whether the field has a new name, and its stored name as an alias.
    pub(crate) is_renamed: bool,
}

impl Field {
    pub(crate) fn new(of: &'static Type, presence: Presence) -> Self {
        let is_renamed = false;
        Self {
            of,
            presence,
            is_renamed,
        }
    }

    pub(crate) fn optional(name: &str) -> Self {
        Self::new(Type::named(name), Presence::Optional)
    }

    fn name(self, stored: Name) -> String {
        format!("{stored}{}", if self.is_renamed { "2" } else { "" })
    }

    /// The value in a row that lacks the field.
    pub(crate) fn if_missing(self) -> Option<&'static str> {
        match self.presence {
            Presence::Optional => Some("null"),
            Presence::Default => Some(self.of.samples()[0]),
            Presence::Required => None,
        }
    }

    fn schema(self, stored: Name, generator: &mut SchemaGenerator) -> Schema {
        let mut schema =
            self.of.schemas[usize::from(self.presence == Presence::Optional)](generator);
        if self.presence == Presence::Default {
            schema.insert("default".to_owned(), self.of.samples()[0].parse().unwrap());
        }
        if self.is_renamed {
            schema.insert("x-aliases".to_owned(), json!([stored]));
        }
        schema
    }
}

pub(crate) type Declared = BTreeMap<Name, Field>;

/// The values that a version with these fields must read from a stored row.
pub(crate) fn expected(fields: &Declared, row: &Fields) -> Fields {
    let read = |(name, field): (&Name, &Field)| {
        let value = row.get(name).map(|value| field.of.expected(value));
        let value = value
            .or(field.if_missing())
            .expect("no row lacks a required field");
        (*name, value.to_owned())
    };
    fields.iter().map(read).collect()
}

/// A table with the key `id`, and the time `at`, which may have a timer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Table {
    pub(crate) version: u32,
    pub(crate) fields: Declared,
    pub(crate) indexed: BTreeSet<Name>,
    /// The fields whose index, if they have one, includes nulls.
    pub(crate) with_nulls: BTreeSet<Name>,
    pub(crate) has_timer: bool,
    /// The fields that the conversion reads, and the one that it turns into text.
    pub(crate) former: Declared,
    pub(crate) to_text: Option<Name>,
}

impl Table {
    pub(crate) fn new(fields: impl Into<Declared>) -> Self {
        Self {
            version: 1,
            fields: fields.into(),
            ..Self::default()
        }
    }

    pub(crate) fn options(&self, index: Name) -> IndexOptions {
        IndexOptions {
            nulls: self.with_nulls.contains(index),
            has_list: self.fields[index].of.is_list(),
        }
    }

    pub(crate) fn indexes(&self) -> impl Iterator<Item = Name> {
        let indexed = self.indexed.iter().copied();
        let indexed = indexed.filter(|it| {
            self.fields
                .get(it)
                .is_some_and(|field| field.of.kind.is_some() || field.of.is_list())
        });
        indexed.chain(self.has_timer.then_some("at"))
    }

    /// Begins the next version, whose conversion reads all present fields. Turns `field` into text if it is a scalar.
    pub(crate) fn convert(&mut self, field: Name) {
        self.version += 1;
        self.former = self.fields.clone();
        self.former
            .values_mut()
            .for_each(|field| field.is_renamed = false);
        let scalar = self.fields.get_mut(field).filter(|it| it.of.kind.is_some());
        self.to_text = scalar.map(|it| {
            (it.of, it.presence) = (Type::named("Text"), Presence::Optional);
            field
        });
    }

    pub(crate) fn converted(&self, mut old: Fields) -> Fields {
        let value = self.to_text.and_then(|to_text| old.get_mut(to_text));
        if let Some(value) = value.filter(|value| *value != "null") {
            *value = json!(value).to_string();
        }
        old
    }
}

/// Writes the fields under the names that `declared` gives them.
pub(crate) fn encode(id: u32, fields: &Fields, declared: &Declared) -> String {
    let member =
        |(name, json): (&Name, &String)| format!(",\"{}\":{json}", declared[name].name(name));
    let members: String = fields.iter().map(member).collect();
    format!("{{\"id\":{id}{members}}}")
}

/// The key, and those of the declared fields that the row has under either name.
pub(crate) fn decode(json: &[u8], declared: &Declared) -> (u32, Fields) {
    let all: BTreeMap<&str, &RawValue> = serde_json::from_slice(json).unwrap();
    let fields = declared.iter().filter_map(|(name, field)| {
        let value = all.get(name).or(all.get(&*field.name(name)))?;
        Some((*name, value.get().to_owned()))
    });
    (all["id"].get().parse().unwrap(), fields.collect())
}

/// Reads each field with its Rust type.
fn read(json: &[u8], declared: &Declared) -> Result<(u32, Fields), String> {
    let (id, mut fields) = decode(json, declared);
    for (name, field) in declared {
        let given = fields.get(name).map(String::as_str).or(field.if_missing());
        let value = match given.ok_or("a field is missing")? {
            "null" if field.presence == Presence::Optional => "null".to_owned(),
            value => (field.of.rewrite)(value)?,
        };
        fields.insert(name, value);
    }
    Ok((id, fields))
}

struct Rows(Name, Table);

fn object(fields: &Declared, generator: &mut SchemaGenerator) -> Schema {
    let mut properties = json!({ "id": generator.subschema_for::<u32>() });
    let mut required = vec!["id".to_owned()];
    for (name, field) in fields {
        properties[field.name(name)] = field.schema(name, generator).into();
        required.extend(field.if_missing().is_none().then(|| field.name(name)));
    }
    json_schema!({ "type": "object", "properties": properties, "required": required })
}

impl RowType for Rows {
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        object(&self.1.fields, generator)
    }

    fn describe_former(&self, generator: &mut SchemaGenerator) -> Option<Schema> {
        (self.1.version > 1).then(|| object(&self.1.former, generator))
    }

    fn read(&self, json: &[u8]) -> Result<Row, String> {
        let (id, fields) = read(json, &self.1.fields)?;
        let packed = |name: Name| {
            let values = self.1.fields[name].of.packed(&fields[name]);
            self.1.options(name).values(&[values])
        };
        Ok(Row {
            json: encode(id, &fields, &self.1.fields).into(),
            key: rkv_tuple::numbered(id),
            values: self.1.indexes().map(packed).collect(),
        })
    }

    fn read_strictly(&self, json: &str) -> Result<Row, String> {
        self.read(json.as_bytes())
    }

    fn convert(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        let (id, old) = read(json, &self.1.former)?;
        Ok(encode(id, &self.1.converted(old), &self.1.former).into())
    }

    fn check_former(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn index_options(&self, index: usize) -> IndexOptions {
        self.1.options(self.1.indexes().nth(index).unwrap())
    }

    /// A third of the timers fail for two seconds.
    fn fire(&self, tx: &mut Tx<'_>, _: usize, json: &[u8]) -> Result<()> {
        let Steady(due_ms) = tx.due().unwrap();
        tx.emit_json(self.0, &(decode(json, &Declared::new()).0, due_ms));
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
    pub(crate) fn definition(&self) -> &'static Definition {
        match self.is_typescript {
            true => IN_TYPESCRIPT.with(|make| make(&self.described())),
            false => self.in_rust(),
        }
    }

    /// The input of `service.ts`.
    fn described(&self) -> String {
        let field = |(stored, it): (&Name, &Field)| {
            json!({"stored": stored, "name": it.name(stored), "type": it.of.name,
                "isOptional": it.presence == Presence::Optional, "ifMissing": it.if_missing()})
        };
        let table = |(name, it): (&Name, &Table)| {
            let [fields, former] =
                [&it.fields, &it.former].map(|fields| Value::from_iter(fields.iter().map(field)));
            let indexed = it.indexes().filter(|name| *name != "at");
            let indexed: Vec<_> = indexed
                .map(|name| (it.fields[name].name(name), it.options(name).nulls))
                .collect();
            json!({"name": name, "version": it.version, "fields": fields, "indexed": indexed,
                "hasTimer": it.has_timer, "former": former, "toText": it.to_text})
        };
        let tables = Value::from_iter(self.tables.iter().map(table));
        json!({"tables": tables, "drop": self.dropped}).to_string()
    }

    fn in_rust(&self) -> &'static Definition {
        let info = |(&name, table): (&Name, &Table)| {
            let key = Field::new(Type::named("WiderU32"), Presence::Required);
            let field = |(&stored, it): (&Name, &Field)| FieldInfo {
                name: it.name(stored).leak(),
                stored,
                type_name: it.of.in_rust,
            };
            let declared = |stored: Name| -> Name { table.fields[stored].name(stored).leak() };
            let index = |stored| IndexInfo {
                name: declared(stored),
                stored,
                fields: leak([declared(stored)]),
                unique: false,
                timer: stored == "at",
            };
            let layout = leak(Layout {
                name,
                stored: name,
                version: table.version,
                fields: Vec::from_iter(table.fields.iter().chain([(&"id", &key)]).map(field))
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
        leak(Definition {
            name: "random",
            version: "1",
            language: Language::Rust,
            protocols: &[],
            tables: self.tables.iter().map(info).collect::<Vec<_>>().leak(),
            dropped: self.dropped.clone().leak(),
            commands: &[],
            queries: &[],
            events: &[],
        })
    }
}

pub(crate) struct Random;

impl Random {
    /// Makes this the version that the service stands for on this thread.
    pub(crate) fn select(definition: &'static Definition) {
        ACTIVE.set(Some(definition));
    }
}

impl Service for Random {
    fn definition() -> &'static Definition {
        ACTIVE.get().expect("a version is selected")
    }
}
