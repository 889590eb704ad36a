//! A service with its commands and queries, as `rkv-tables` sees it.

use std::cell::Cell;

use rkv_tables::failure::MALFORMED;
use rkv_tables::schemars::SchemaGenerator;
use rkv_tables::untyped::{
    Allow, Allowed, Call, Command, Definition, Describe, Query, Routine, TableInfo,
};
use rkv_tables::{Db, Result, Tx, refuse};
use serde_json::Value;

use crate::data::Data;
use crate::engine::{self, leak, values};
use crate::lend::Access;
use crate::types::{Origin, Type, listed};

thread_local!(static SELECTED: Cell<Option<&'static Service>> = const { Cell::new(None) });

/// The service that this thread has loaded.
#[derive(Debug)]
pub struct Script;

impl Script {
    pub(crate) fn select(service: &'static Service) {
        SELECTED.set(Some(service));
    }

    pub(crate) fn selected() -> &'static Service {
        SELECTED.get().expect("a service is loaded")
    }
}

impl rkv_tables::Service for Script {
    fn definition() -> &'static Definition {
        &Self::selected().definition
    }

    fn init() -> Option<Routine> {
        Self::selected().init
    }

    fn allowed() -> Allowed {
        Self::selected().allowed
    }
}

pub(crate) struct Service {
    pub(crate) definition: Definition,
    pub(crate) init: Option<Routine>,
    pub(crate) allowed: Allowed,
    #[cfg_attr(
        target_arch = "wasm32",
        expect(dead_code, reason = "for the author's tests")
    )]
    pub(crate) functions: Vec<&'static Function>,
    pub(crate) events: Vec<(&'static str, &'static Type)>,
}

impl Service {
    pub(crate) fn lists(&self, table: &TableInfo) -> bool {
        let mut tables = self.definition.tables.iter();
        tables.any(|it| std::ptr::eq(it.layout, table.layout))
    }
}

/// A command or query.
#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) name: &'static str,
    pub(crate) doc: &'static str,
    pub(crate) arguments: &'static Type,
    pub(crate) result: Option<&'static Type>,
    pub(crate) callback: u32,
    pub(crate) allow: Option<Allow>,
}

pub(crate) fn describing(own: &'static Type) -> Describe {
    leak(|generator: &mut SchemaGenerator| own.describe(generator))
}

impl Function {
    pub(crate) fn run(&self, access: Access<'_, '_>, json: &[u8]) -> Result<Data> {
        let arguments = Data::parse(json).and_then(|it| self.arguments.accept(it, Origin::Input));
        let arguments = arguments.or_else(|fault| {
            let names = listed(self.arguments.fields().iter().map(|it| it.0));
            refuse(
                MALFORMED,
                format!("{fault}. The arguments of {}: {names}", self.name),
            )
        })?;
        engine::seed(access.seed(), &[]);
        engine::call((self.callback, self.name), access, &arguments, |result| {
            let result = values().to_data(result)?;
            match self.result {
                Some(own) => Ok(own.accept(result, Origin::Input)?),
                None => Ok(result),
            }
        })
    }

    pub(crate) fn command(&'static self) -> Command {
        self.call(leak(|tx: &mut Tx<'_>, json: &str| {
            Ok(self.run(Access::Write(tx), json.as_bytes())?.json())
        }))
    }

    pub(crate) fn query(&'static self) -> Query {
        self.call(leak(|db: &Db<'_>, json: &str| {
            Ok(self.run(Access::Read(db), json.as_bytes())?.json())
        }))
    }

    fn call<Run>(&'static self, run: Run) -> Call<Run> {
        let arguments = |generator: &mut SchemaGenerator| {
            let mut schema = self.arguments.describe(generator);
            schema.insert("additionalProperties".to_owned(), false.into());
            schema
        };
        Call {
            name: self.name,
            doc: self.doc,
            arguments: leak(arguments),
            result: self.result.map_or(
                &|generator: &mut SchemaGenerator| generator.subschema_for::<Value>(),
                describing,
            ),
            run,
        }
    }
}
