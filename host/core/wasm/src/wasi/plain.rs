//! The functions of WASI whose results never vary. The results are built from the types that a module declares, so that
//! all versions of an interface work, and also interfaces that this file does not know.

use wasmtime::Result;
use wasmtime::component::types::{ResultType, Type};
use wasmtime::component::{LinkerInstance, Val};

use super::{Caller, charge, open};
use crate::bindings::StoreData;
use crate::trap::Denied;
use rkv_types::TrapKind;

/// The error codes that best describe a refusal: of sockets and files, of streams, and of HTTP.
const REFUSALS: [&str; 4] = [
    "access-denied",
    "not-permitted",
    "closed",
    "HTTP-request-denied",
];

/// What a function does.
#[derive(Debug, Clone, Copy)]
pub(super) enum Plain {
    /// Returns an empty list, or none.
    Empty,
    /// Succeeds without a value.
    Done,
    /// Succeeds with this number.
    Permits(u64),
    /// Returns a handle with this representation.
    Opens(u32),
    /// Returns a handle for a moment in time, and counts the call.
    Sleeps,
    /// Reports that nothing has to be waited for.
    Ready,
    Exits,
    /// Returns an error if the function can, and else traps.
    Denied,
}

impl Plain {
    pub(super) fn define(
        self,
        linker: &mut LinkerInstance<'_, StoreData>,
        name: &str,
        full_name: String,
    ) -> Result<()> {
        linker.func_new(name, move |mut store, ty, arguments, results| {
            charge(&mut store, 0)?;
            give_back(&mut store, arguments)?;
            match (self, ty.results().next(), results) {
                (Self::Exits, ..) => {
                    let message = format!("the module called {full_name}");
                    Err(Denied(TrapKind::Exit, message).into())
                }
                (Self::Ready, None, _) => Ok(()),
                (_, Some(ty), [result]) => {
                    let value = self.value(&mut store, &ty, arguments)?;
                    *result = value.ok_or_else(|| denied(&full_name))?;
                    Ok(())
                }
                _ => Err(denied(&full_name).into()),
            }
        })
    }

    /// `None` if there is no such value of this type.
    fn value(self, store: &mut Caller<'_>, ty: &Type, arguments: &[Val]) -> Result<Option<Val>> {
        Ok(match (self, ty, arguments) {
            (Self::Empty, Type::List(_), _) => Some(Val::List(Vec::new())),
            (Self::Empty, Type::Option(_), _) => Some(Val::Option(None)),
            (Self::Done, Type::Result(result), _) if result.ok().is_none() => {
                Some(Val::Result(Ok(None)))
            }
            (Self::Permits(bytes), Type::Result(result), _) if result.ok() == Some(Type::U64) => {
                Some(Val::Result(Ok(Some(Val::U64(bytes).into()))))
            }
            (Self::Opens(representation), Type::Own(_), _) => {
                let handle = open(store, representation)?;
                Some(Val::Resource(handle.try_into_resource_any(store)?))
            }
            (Self::Sleeps, ..) => {
                store.data_mut().sleeps += 1;
                Self::Opens(super::OTHER).value(store, ty, arguments)?
            }
            (Self::Ready, Type::Bool, _) => Some(Val::Bool(true)),
            (Self::Ready, Type::List(list), [Val::List(all)]) if list.ty() == Type::U32 => {
                Some(Val::List((0..all.len() as u32).map(Val::U32).collect()))
            }
            (Self::Denied, Type::Result(result), _) => refusal(result),
            _ => None,
        })
    }
}

/// Drops the handles among the arguments. wasmtime requires that of a function with dynamic types.
fn give_back(store: &mut Caller<'_>, arguments: &[Val]) -> Result<()> {
    for argument in arguments {
        match argument {
            Val::Resource(handle) => handle.resource_drop(&mut *store)?,
            Val::List(items) => {
                charge(store, super::CALL_FUEL * items.len() as u64)?;
                give_back(store, items)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// `None` if no error of this type means a refusal.
fn refusal(ty: &ResultType) -> Option<Val> {
    let error = match ty.err() {
        None => return Some(Val::Result(Err(None))),
        Some(Type::Enum(codes)) => {
            let code = codes.names().find(|name| REFUSALS.contains(name))?;
            Val::Enum(code.to_owned())
        }
        Some(Type::Variant(codes)) => {
            let mut codes = codes.cases().filter(|case| case.ty.is_none());
            let code = codes.find(|code| REFUSALS.contains(&code.name))?;
            Val::Variant(code.name.to_owned(), None)
        }
        Some(Type::String) => Val::String("a replicated module has no such access".to_owned()),
        Some(_) => return None,
    };
    Some(Val::Result(Err(Some(error.into()))))
}

fn denied(function: &str) -> Denied {
    let cause = if function.contains("@0.3.") {
        "rkv offers WASI 0.2, not 0.3: build the module for wasm32-wasip2"
    } else {
        "A module runs on every node and again after a restart, so it has no network and no files: to call another system, \
         write a message to an outbox (docs/services/outbox.md)"
    };
    Denied(
        TrapKind::Denied,
        format!("the module called {function}. {cause}"),
    )
}
