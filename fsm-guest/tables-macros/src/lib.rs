//! The macros of `rkv-tables`, which exports them. An error points at the author's token, and names the fix.

// A dependency on `rkv-tuple` would make each service compile serde twice.
#[path = "../../tuple/src/cron.rs"]
#[expect(dead_code, unreachable_pub, reason = "only the parser is needed")]
mod cron;
mod data;
mod index;
mod marks;
mod notes;
mod outbox;
mod schedule;
mod service;
mod syntax;
mod table;
#[path = "../../tuple/src/time.rs"]
#[expect(dead_code, unreachable_pub, reason = "for `cron`")]
mod time;

use proc_macro::TokenStream;
use proc_macro2::TokenStream as Tokens;
use quote::{ToTokens, format_ident, quote};
use syn::ext::IdentExt;
use syn::{Error, Ident, Item, Result, parse_macro_input};

/// Makes a struct the row of a table: `#[table(bookings)]`.
///
/// | on a field | |
/// | --- | --- |
/// | `#[key]` | part of the key, in the order of the fields |
/// | `#[index]`, `#[unique]` | an index with the constant `BY_FIELD`. A row whose first field is `None` is not in it. A `Vec` or `BTreeSet` has an entry for each item |
/// | `#[index(nulls)]`, `#[unique(nulls)]` | an index that also has the rows with `None` or an empty list |
/// | `#[timer(function)]` | an index on an `Option<Steady>` or `Option<Timestamp>`. At that time the field is cleared, and the function gets the row |
/// | `#[serde(default)]`, `#[serde(rename = "..")]` | the value of rows without the field, and its name in JSON |
/// | `#[serde(alias = "..")]` | the name under which a renamed field is stored |
///
/// | after the name | |
/// | --- | --- |
/// | `index(name(a, b))`, `unique(name(a, b))` | an index of several fields, with the constant `BY_NAME` |
/// | `nulls(name)` | that index also has the rows whose first field is `None` |
/// | `alias = old` | the name under which a renamed table is stored |
/// | `changes` | each write is an event |
/// | `version = 2, from = Old` | stored rows are read as an `Old`, and converted by `From<Old>` |
#[proc_macro_attribute]
pub fn table(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = parse_macro_input!(item as Item);
    let expanded = match &mut item {
        Item::Struct(row) => table::expand(options.into(), row),
        other => misplaced(other, "`#[table]` belongs above a struct with named fields"),
    };
    after(&item, expanded)
}

/// Makes the public functions of an `impl` the commands and queries of a service, and exports that as a component.
///
/// A command begins with `tx: &mut Tx`, a query with `db: &Db`. Both return a `Result`. The other parameters are the fields
/// of one JSON object, and can have `#[serde(..)]` and documentation. One parameter with `#[arguments]` is that whole object.
///
/// `#[allow(users)]` opens a function to end users, and `#[allow(anyone)]` also to visitors.
///
/// | option | |
/// | --- | --- |
/// | `tables(Booking, Show)` | the tables that it uses |
/// | `events(sold = Booking)` | kinds of events with their data, each with a constant such as `SOLD` |
/// | `outboxes(mail = Mail)` | outboxes with the data of their messages, each with a constant such as `MAIL`. With options: `mail(data = Mail, reply = Self::mailed, failed = Self::bounced, attempts = 5, alias = old)`, or `feed(changes(Booking))` |
/// | `crons(digest("0 9 * * *") = Self::digest)` | functions that run on a schedule, in UTC |
/// | `init = Self::seed` | a function that runs once for each machine |
/// | `drop(old_bookings)` | tables whose rows are deleted at the activation |
/// | `name = ".."` | instead of the package's. All versions need the same |
/// | `protocols("..")` | further protocols for its description |
#[proc_macro_attribute]
pub fn service(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = parse_macro_input!(item as Item);
    let expanded = match &mut item {
        Item::Impl(block) => service::expand(options.into(), block),
        other => misplaced(
            other,
            "`#[service]` belongs above the `impl` with the commands",
        ),
    };
    after(&item, expanded)
}

/// Lets a struct or enum be a field, an argument or a result, by deriving serde's traits and `JsonSchema`. A newtype or an
/// enum without fields can also be part of a key. `#[serde(..)]` goes below it.
#[proc_macro_attribute]
pub fn data(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = parse_macro_input!(item as Item);
    let expanded = data::expand(options.into(), &mut item);
    after(&item, expanded)
}

/// Emits the item even after an error, so that code that uses the item causes no further errors.
fn after(item: &Item, expanded: Result<Tokens>) -> TokenStream {
    let expanded = expanded.unwrap_or_else(Error::into_compile_error);
    quote!(#item #expanded).into()
}

fn misplaced<T>(tokens: impl ToTokens, message: impl std::fmt::Display) -> Result<T> {
    Err(Error::new_spanned(tokens, message))
}

/// The name of an identifier as it is stored and as it appears in URLs.
fn name_of(ident: &Ident) -> Result<String> {
    let name = ident.unraw().to_string();
    match name.is_ascii() {
        true => Ok(name),
        false => misplaced(
            ident,
            "this name is part of a URL; use ASCII letters, digits and `_`",
        ),
    }
}

/// The constant for an index or an event.
fn constant(prefix: &str, name: &Ident) -> Ident {
    let upper = name.unraw().to_string().to_uppercase();
    format_ident!("{prefix}{upper}", span = name.span())
}
