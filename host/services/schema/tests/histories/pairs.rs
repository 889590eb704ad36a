//! Changes a field from each type of the closed list to each other one. Either that is refused, or all values read back equal.
//! A wider type has a way back while no row uses it.

use rkv_tables::Test;

use crate::read_all;
use crate::service::{Field, Fields, Presence, Random, Table, Version, encode, expected};
use crate::types::{TYPES, Type};

#[test]
fn a_field_type_change_is_refused_or_preserves_rows_written_by_rust() {
    change_types(false);
}

#[test]
fn a_field_type_change_is_refused_or_preserves_rows_written_by_typescript() {
    change_types(true);
}

fn change_types(is_from_typescript: bool) {
    let version = |of: &'static Type, is_typescript| {
        let table = Table::new([("p", Field::new(of, Presence::Required))]);
        let mut version = Version {
            is_typescript,
            ..Version::default()
        };
        version.tables.insert("a", table.clone());
        (of, table, version.definition())
    };
    let in_both = |of| [version(of, false), version(of, true)];
    let readers: Vec<_> = TYPES.iter().flat_map(in_both).collect();
    for (old, written, writer) in TYPES.iter().map(|it| version(it, is_from_typescript)) {
        Random::select(writer);
        let (mut test, info) = (Test::<Random>::new(), &writer.tables[0]);
        let samples = old.samples().into_iter();
        let stored: Vec<Fields> = samples.map(|it| [("p", it.to_owned())].into()).collect();
        for (id, row) in (0..).zip(&stored) {
            let row = info.rows.read_strictly(&encode(id, row, &written.fields));
            test.run(|tx| tx.store(info, &row.unwrap(), true)).unwrap();
        }
        for (new, table, reader) in &readers {
            let change = || format!("{old:?} to {new:?} in {:?}", reader.language);
            Random::select(reader);
            match test.activate() {
                Ok(test) => {
                    let rows = stored.iter().map(|row| expected(&table.fields, row));
                    let read = read_all(&test, &reader.tables[0], table);
                    assert_eq!(read, Vec::from_iter((0..).zip(rows)), "{}", change());
                    if old.wider().is_some_and(|wider| wider.name == new.name) {
                        Random::select(writer);
                        let back = test.activate::<Random>();
                        let back = back.unwrap_or_else(|error| panic!("{}: {error:?}", change()));
                        let read = read_all(&back, info, &written);
                        assert_eq!(
                            read,
                            Vec::from_iter((0..).zip(stored.clone())),
                            "{}",
                            change()
                        );
                    }
                }
                Err(refusal) => {
                    let mut readable = old.wider().into_iter().chain([old]);
                    assert!(
                        readable.all(|other| other.name != new.name),
                        "{}: {refusal:?}",
                        change()
                    );
                }
            }
        }
    }
}
