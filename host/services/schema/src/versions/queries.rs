//! Makes up queries from real values. A node records only the queries that it has served, which may be none.

use std::collections::BTreeSet;

use rkv_tuple::skip;
use serde_json::{Map, Value};

use super::Versions;
use crate::{Error, Kind, message};

/// The rows of each table that supply arguments, and the calls that are made up of each query.
const MAX_ROWS: usize = 20;
const MAX_CALLS: usize = 20;

/// Larger rows and commands supply no arguments.
const MAX_SOURCE_BYTES: usize = 16 << 10;

/// A caller, if authentication is on, and a message.
type Message<'a, M> = (Option<&'a str>, M);

impl Versions {
    /// Queries whose arguments are the members of the same names in these commands, or in the first rows.
    ///
    /// # Errors
    /// If the rows cannot be read.
    pub fn made_up_queries<'a>(
        &self,
        commands: impl Iterator<Item = Message<'a, &'a [u8]>>,
    ) -> Result<Vec<Message<'a, Vec<u8>>>, Error> {
        let commands = commands.filter(|(_, command)| command.len() <= MAX_SOURCE_BYTES);
        let mut sources: Vec<Message<'a, Value>> = Vec::new();
        for (caller, command) in commands {
            let mut call: Map<String, Value> = serde_json::from_slice(command).unwrap_or_default();
            call.remove(crate::end_users::CLAIMS);
            let caller = caller.and_then(crate::end_users::as_plain_user);
            sources.extend(call.into_iter().map(|(_, arguments)| (caller, arguments)));
        }
        let caller = sources.first().and_then(|source| source.0);
        for rows in self.old.all_tables()? {
            let mut left = MAX_ROWS;
            self.old.scan_all(rows.place.id, &mut |key, stored| {
                if stored.len() <= MAX_SOURCE_BYTES {
                    let row = serde_json::to_value(rows.present(skip(key, 1), stored));
                    sources.extend(row.map(|row| (caller, row)));
                }
                left -= 1;
                left > 0
            })?;
        }
        sources.push((caller, Value::Null));

        let mut queries = Vec::new();
        for (name, function) in self.old.schema.functions(Kind::Query) {
            if self.is_generated(name) {
                continue;
            }
            let declared = Value::Object(function.arguments.clone());
            let declared = self.old.schema.resolve(&declared);
            let mut calls = BTreeSet::new();
            for (caller, source) in &sources {
                let arguments =
                    arguments_from(source, declared).filter(|_| calls.len() < MAX_CALLS);
                let query = arguments
                    .and_then(|arguments| message(name, arguments.to_string().as_bytes()).ok());
                calls.extend(query.map(|query| (*caller, query)));
            }
            queries.extend(calls);
        }
        Ok(queries)
    }
}

/// The members of `source` that are declared as arguments. `None` if a required argument is missing.
fn arguments_from(source: &Value, declared: &Value) -> Option<Value> {
    let names = declared["properties"].as_object().into_iter().flatten();
    let arguments: Map<String, Value> = names
        .filter_map(|(name, _)| Some((name.clone(), source.get(name)?.clone())))
        .collect();
    let mut required = declared["required"].as_array().into_iter().flatten();
    required
        .all(|name| {
            name.as_str()
                .is_some_and(|name| arguments.contains_key(name))
        })
        .then_some(arguments.into())
}
