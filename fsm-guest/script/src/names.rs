//! The names of declared fields, in the forms of both Rust and QuickJS. Converting a name costs as much as converting a value.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use rquickjs::{Atom, Ctx, IntoJs};

/// Only the top level declares fields, so the cost of a call does not depend on earlier calls.
#[derive(Debug, Default)]
pub(crate) struct Names {
    by_atom: Map<Atom<'static>, &'static str>,
    by_address: Map<(usize, usize), Atom<'static>>,
}

type Map<K, V> = RefCell<HashMap<K, V, BuildHasherDefault<NumberHasher>>>;

fn address_of(name: &str) -> (usize, usize) {
    (name.as_ptr().addr(), name.len())
}

/// `Atom::from_str` looks the bytes up among the names in Latin-1, so it would take `é` for `Ã©`.
fn new_atom(context: &Ctx<'static>, name: &str) -> rquickjs::Result<Atom<'static>> {
    match name.is_ascii() {
        true => Atom::from_str(context.clone(), name),
        false => Atom::from_value(context.clone(), &name.into_js(context)?),
    }
}

impl Names {
    /// Keeps a name for the life of the engine.
    pub(crate) fn declare(
        &self,
        context: &Ctx<'static>,
        name: String,
    ) -> rquickjs::Result<&'static str> {
        let atom = new_atom(context, &name)?;
        let mut by_atom = self.by_atom.borrow_mut();
        let name = *by_atom.entry(atom.clone()).or_insert_with(|| name.leak());
        self.by_address.borrow_mut().insert(address_of(name), atom);
        Ok(name)
    }

    pub(crate) fn text_of(&self, atom: &Atom<'static>) -> Option<&'static str> {
        self.by_atom.borrow().get(atom).copied()
    }

    /// Fast only for the result of [`Self::declare`] itself, not for a copy of that text.
    pub(crate) fn atom_of(
        &self,
        context: &Ctx<'static>,
        name: &str,
    ) -> rquickjs::Result<Atom<'static>> {
        let declared = self.by_address.borrow().get(&address_of(name)).cloned();
        declared.map_or_else(|| new_atom(context, name), Ok)
    }
}

/// Fibonacci hashing. Callers cannot choose the keys in the maps, so they need no SipHash.
#[derive(Debug, Default)]
struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u32((*byte).into()));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_usize(number as usize);
    }

    fn write_usize(&mut self, number: usize) {
        self.0 = (self.0 ^ number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// A map takes bits from both ends of a word, which has 32 bits in a module.
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}
