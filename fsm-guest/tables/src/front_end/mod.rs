//! The front end for Rust: the methods of [`Db`] and [`Tx`] for tables whose rows are structs, and for outboxes.

mod outboxes;
mod partial;
mod rows;

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;

use crate::definition::TableInfo;
use crate::failure::MALFORMED;
use crate::key::shown;
use crate::scan::Scan;
use crate::typed::{Table, Typed, key_of, parse, read_back};
use crate::{Db, Parts, Prefix, Result, Tx, refuse, row};
pub use outboxes::{Outbox, describe_reply, run_reply};
pub use partial::Partial;
pub use rows::{Filtered, Rows};

fn packed<Key, Rest>(prefix: &impl Prefix<Key, Rest>) -> Vec<u8> {
    let mut tuple = Vec::with_capacity(32);
    prefix.pack_prefix(&mut tuple);
    tuple
}

impl Db<'_> {
    /// The row with a key: one value, or a tuple of them.
    #[must_use]
    pub fn get<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> Option<T> {
        self.get_packed(&packed(&key))
    }

    /// As [`get`](Self::get), for a row that has to exist.
    ///
    /// # Errors
    ///
    /// [`NOT_FOUND`](crate::failure::NOT_FOUND).
    pub fn require<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> Result<T> {
        let key = packed(&key);
        match self.get_packed(&key) {
            Some(row) => Ok(row),
            None => row::missing(T::LAYOUT, &key),
        }
    }

    /// The rows whose key begins with a value in a range, in the order of their keys. `..` gives all.
    pub fn range<T: Table<Key: Parts>>(
        &self,
        first: impl RangeBounds<<T::Key as Parts>::First>,
    ) -> Rows<'_, T, T::Key> {
        let table = self.table::<T>();
        Rows::new(Scan::new(self, table, None, self.place(table).id, &[])).range(first)
    }

    /// The rows whose first values in an index are `prefix`, in the order of that index and then of their keys. The prefix
    /// is one value, a tuple of them, or `()` for all rows. `BY_KEY` is the index of the table's own key.
    ///
    /// # Errors
    ///
    /// [`BUILDING`](crate::failure::BUILDING).
    pub fn find<T: Table, Key, Rest>(
        &self,
        index: Index<T, Key>,
        prefix: impl Prefix<Key, Rest>,
    ) -> Result<Rows<'_, T, Rest>> {
        let scan = self.scan(self.table::<T>(), index.position, &packed(&prefix));
        scan.map(Rows::new)
    }

    fn get_packed<T: Table>(&self, key: &[u8]) -> Option<T> {
        let json = self.get_json(self.table::<T>(), key)?;
        Some(row::expect(T::LAYOUT, key, parse(&json)))
    }

    fn table<T: Table>(&self) -> &'static TableInfo {
        let listed = self.definition.table(T::LAYOUT.stored);
        let listed = listed.filter(|table| (table.rows as &dyn Any).is::<Typed<T>>());
        listed.unwrap_or_else(|| {
            panic!(
                "add `{}` to `#[service(tables(..))]`",
                std::any::type_name::<T>()
            )
        })
    }
}

impl Tx<'_> {
    /// Adds a row.
    ///
    /// # Errors
    ///
    /// [`DUPLICATE`](crate::failure::DUPLICATE) if there is one with this key, and those of [`put`](Self::put).
    pub fn insert<T: Table>(&mut self, row: &T) -> Result<()> {
        self.store_typed(row, false)
    }

    /// Adds a row, or replaces the one with its key. Fields that only another version of the service knows are kept.
    ///
    /// # Errors
    ///
    /// [`MALFORMED`] if the row could not be read back, and those of [`store`](Self::store).
    pub fn put<T: Table>(&mut self, row: &T) -> Result<()> {
        self.store_typed(row, true)
    }

    /// Deletes the row with the key of this one, if there is any.
    ///
    /// # Errors
    ///
    /// None. It returns a `Result` so that a command can end with it.
    pub fn delete<T: Table>(&mut self, row: &T) -> Result<()> {
        self.remove(self.table::<T>(), &key_of(row));
        Ok(())
    }

    /// Returns the next number of the counter of the table `T`, starting at 1. If the table's key begins with an integer,
    /// the number is also higher than that of every row.
    pub fn next_id_of<T: Table>(&mut self) -> u64 {
        self.next_id_in(self.table::<T>())
    }

    /// Makes [`next_id_of`](Self::next_id_of) continue after `last`.
    pub fn set_last_id_of<T: Table>(&mut self, last: u64) {
        self.set_last_id_in(self.table::<T>(), last);
    }

    fn store_typed<T: Table>(&mut self, row: &T, replaces: bool) -> Result<()> {
        let table = self.table::<T>();
        match read_back(row) {
            Ok(row) => self.store(table, &row, replaces),
            Err(reason) => {
                let (table, key) = (T::LAYOUT.name, shown(&key_of(row)));
                refuse(
                    MALFORMED,
                    format!("the row {key} of {table} could not be read back: {reason}"),
                )
            }
        }
    }
}

/// An index of the rows `T`, sorted by fields whose types are the tuple `Key`. A table has a constant for each index:
/// `BY_KEY`, and `BY_` followed by the name of the index.
pub struct Index<T, Key> {
    /// `None` for the table's own key.
    position: Option<usize>,
    types: PhantomData<fn(T, Key)>,
}

impl<T, Key> Index<T, Key> {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(position: Option<usize>) -> Self {
        let types = PhantomData;
        Self { position, types }
    }
}

impl<T, Key> fmt::Debug for Index<T, Key> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Index").field(&self.position).finish()
    }
}
