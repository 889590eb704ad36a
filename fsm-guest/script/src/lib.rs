//! Runs a service that is written in TypeScript: QuickJS as a second front end of [`rkv_tables::untyped`].
//!
//! Compiled to WebAssembly, this crate is the interpreter in the module of every such service. `rkv` also links it, to check a
//! script and to run its tests. The folder `sdk` has the part that is written in TypeScript.
//!
//! ```text
//! guest, testing            the exports of the component; the functions behind "rkv/test"
//! start                     loads a program
//! declare, access, library  the functions that the SDK calls: declarations; tables; decimals, text and the log
//! web                       more such functions: URLs and hashes
//! rule                      a script that is a rule on the keys of the store
//! service, rows             a service and its tables, as `rkv-tables` sees them
//! engine, lend              calls into JavaScript; the transaction of the running call
//! values, names             converts between JavaScript values and `Data`; the names of declared fields
//! types, fields             checks `Data` against a type; checks the fields of an object
//! schema                    describes a type
//! data, json, program       a value; reads a value from JSON; compiled JavaScript modules
//! ```

mod access;
mod data;
mod declare;
mod engine;
mod fields;
#[cfg(target_arch = "wasm32")]
mod guest;
mod json;
mod lend;
mod library;
mod names;
mod program;
mod rows;
mod rule;
mod schema;
mod service;
mod start;
#[cfg(not(target_arch = "wasm32"))]
mod testing;
mod types;
mod values;
mod web;

pub use engine::explain;
pub use program::{PACKAGE_PREFIX, Program, RUNTIME, SDK_PREFIX};
pub use rule::{check_change, start_rule};
pub use service::Script;
pub use start::{Export, load_module, load_service};
#[cfg(not(target_arch = "wasm32"))]
pub use start::{has_global, load_factory};
#[cfg(not(target_arch = "wasm32"))]
pub use testing::run_tests;
