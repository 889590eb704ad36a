//! The names of declared fields, in the forms of both Rust and QuickJS. Converting a name costs as much as converting a value.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use rquickjs::{Atom, Ctx};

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

impl Names {
    /// Keeps a name for the life of the engine.
    pub(crate) fn declare(
        &self,
        context: &Ctx<'static>,
        name: String,
    ) -> rquickjs::Result<&'static str> {
        let atom = Atom::from_str(context.clone(), &name)?;
        let mut by_atom = self.by_atom.borrow_mut();
        let name = *by_atom.entry(atom.clone()).or_insert_with(|| name.leak());
        self.by_address.borrow_mut().insert(address_of(name), atom);
        Ok(name)
    }

    pub(crate) fn text_of(&self, atom: &Atom<'static>) -> Option<&'static str> {
        self.by_atom.borrow().get(atom).copied()
    }

    /// Finds only the result of [`Self::declare`] itself, not a copy of that text.
    pub(crate) fn atom_of(&self, name: &str) -> Option<Atom<'static>> {
        self.by_address.borrow().get(&address_of(name)).cloned()
    }
}

/// Fibonacci hashing. Callers cannot choose the keys in the maps, so they need no SipHash.
#[derive(Debug, Default)]
struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|it| self.write_u32((*it).into()));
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
