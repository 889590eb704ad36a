//! Declares a type.

use serde::Deserialize;

use super::{TYPES, expect_distinct, expect_top_level, kept, options, register, type_at};
use crate::data::Data;
use crate::engine::{Arguments, leak, values};
use crate::types::{Fields, INTEGERS, Kind, Origin, Type, Variant};
use crate::values::{Thrown, Values, mistake};

/// The field in which a stored row has its version.
const VERSION: &str = "$v";

/// Numbers refer to types that were declared before.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Declaration {
    Scalar(String),
    Optional(usize),
    List(usize),
    Tuple(Vec<usize>),
    Record(usize, usize),
    Object(Vec<(String, usize)>),
    Partial(Vec<(String, usize)>),
    Variants(Option<String>, Vec<(String, Option<usize>)>),
    /// The default is the next argument.
    Default(usize),
    Alias(usize, String),
    Doc(usize, String),
    Named(usize, String),
    /// Has pairs of a former and a present name.
    Renamed(usize, Vec<(String, String)>),
}

pub(super) fn declare(mut arguments: Arguments) -> Result<Data, Thrown> {
    let declared = match options(&mut arguments)? {
        Declaration::Scalar(name) => scalar(&name)?.into(),
        // The modifiers of a field apply wherever they are written.
        Declaration::Optional(inner) => {
            let inner = type_at(inner)?;
            Type {
                kind: Kind::Optional(inner),
                name: None,
                ..inner.clone()
            }
        }
        Declaration::List(item) => Kind::List(type_at(item)?).into(),
        Declaration::Tuple(types) => Kind::Tuple(
            types
                .into_iter()
                .map(type_at)
                .collect::<Result<Vec<_>, _>>()?
                .leak(),
        )
        .into(),
        Declaration::Record(key, value) => match type_at(key)?.kind {
            Kind::String => Kind::Record(None, type_at(value)?).into(),
            Kind::Integer(integer) => Kind::Record(Some(integer), type_at(value)?).into(),
            _ => return mistake("the keys of a record are `t.string` or integers"),
        },
        Declaration::Object(all) => Kind::Object(fields(all)?).into(),
        Declaration::Partial(all) => Kind::Partial(fields(all)?).into(),
        Declaration::Variants(tag, all) => {
            let variant = |(name, content): (String, Option<usize>)| {
                Ok(Variant {
                    name: kept(name),
                    aliases: Vec::new(),
                    content: content.map(type_at).transpose()?,
                })
            };
            variants(
                tag.map(kept),
                all.into_iter()
                    .map(variant)
                    .collect::<Result<_, Thrown>>()?,
            )?
            .into()
        }
        Declaration::Default(of) => {
            let of = type_at(of)?;
            let default = of
                .accept(arguments.data()?, Origin::Input)
                .map_err(|error| error.within("the default"))?;
            if serde_json::to_value(&default).is_err() {
                return mistake("a schema cannot hold a default of more than 64 bits");
            }
            Type {
                default: Some(default),
                ..of.clone()
            }
        }
        Declaration::Alias(of, alias) => Type {
            alias: Some(kept(alias)),
            ..type_at(of)?.clone()
        },
        Declaration::Doc(of, doc) => Type {
            doc: Some(kept(doc)),
            name: None,
            ..type_at(of)?.clone()
        },
        Declaration::Named(of, name) => Type {
            name: Some(super::name_of(name)?),
            ..type_at(of)?.clone()
        },
        Declaration::Renamed(of, names) => renamed(type_at(of)?, names)?,
    };
    register(&TYPES, declared)
}

fn scalar(name: &str) -> Result<Kind, Thrown> {
    Ok(match name {
        "bool" => Kind::Bool,
        "number" => Kind::Number,
        "string" => Kind::String,
        "timestamp" => Kind::Timestamp,
        "decimal" => Kind::Decimal,
        "uuid" => Kind::Uuid,
        "bytes" => Kind::Bytes,
        "cursor" => Kind::Cursor,
        "json" => Kind::Json,
        _ => match INTEGERS.iter().find(|it| it.name == name) {
            Some(integer) => Kind::Integer(integer),
            None => return mistake(format!("there is no type {name}")),
        },
    })
}

fn fields(all: Vec<(String, usize)>) -> Result<Fields, Thrown> {
    expect_top_level()?;
    let Values { names, context, .. } = values();
    let all = all
        .into_iter()
        .map(|(name, own)| Ok((names.declare(context, name)?, type_at(own)?)));
    let all = all.collect::<Result<Vec<_>, Thrown>>()?;
    let names = || all.iter().flat_map(|it| [Some(it.0), it.1.alias]).flatten();
    expect_distinct("fields or aliases", names())?;
    match names().any(|name| name == VERSION) {
        true => mistake(format!("the name {VERSION} is reserved: choose another")),
        false => Ok(all.leak()),
    }
}

fn variants(tag: Option<&'static str>, all: Vec<Variant>) -> Result<Kind, Thrown> {
    expect_distinct(
        "variants",
        all.iter()
            .flat_map(|it| it.aliases.iter().copied().chain([it.name])),
    )?;
    let mut fields = all
        .iter()
        .filter_map(|it| it.content)
        .flat_map(Type::fields);
    match fields.find(|it| Some(it.0) == tag) {
        Some((name, _)) => mistake(format!(
            "{name} is the tag, so it cannot be a field of a variant"
        )),
        None if all.is_empty() => mistake("name at least one variant"),
        None => Ok(Kind::Variants(tag, leak(all))),
    }
}

fn renamed(of: &Type, names: Vec<(String, String)>) -> Result<Type, Thrown> {
    let Kind::Variants(tag, all) = of.kind else {
        return mistake(
            "`renamed` is for the variants of `t.enum`, `t.union` and `t.variant`: use `alias` for a field",
        );
    };
    let mut all = all.to_vec();
    for (old, new) in names {
        match all.iter_mut().find(|it| it.name == new) {
            Some(variant) => variant.aliases.push(kept(old)),
            None => {
                return mistake(format!(
                    "there is no variant {new:?}: write `renamed({{ old: \"new\" }})`"
                ));
            }
        }
    }
    Ok(Type {
        kind: variants(tag, all)?,
        ..of.clone()
    })
}
