//! Services on a map in memory.

#![allow(unreachable_pub, reason = "`pub` makes a function a command")]

mod calls;
mod changes;
mod histories;
mod jobs;
mod layout;
mod rows;
mod timers;

use rkv_tables::{Service, Test};

/// A module with a table `items`, and a service `V` that has it.
macro_rules! version {
    ($module:ident $(($($options:tt)*))? { $($fields:tt)* } $($items:item)*) => {
        #[allow(unused_imports, reason = "not every version has other types")]
        mod $module {
            use rkv_tables::prelude::*;

            use super::*;

            #[table(items $(, $($options)*)?)]
            #[derive(Debug, Default, Clone, PartialEq)]
            pub struct Item { $($fields)* }

            pub struct V;

            #[service(tables(Item))]
            impl V {}

            $($items)*
        }
    };
}
use version;

/// Why `Next` cannot be activated.
fn refusal<Next: Service>(test: &Test<impl Service>) -> String {
    test.activate::<Next>().expect_err("it is refused").message
}
