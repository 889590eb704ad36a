//! Lists and counts the rows of a table, page by page.

use rkv_api::services;
use rkv_tuple::{Element, Kind, TAG, end_of, numbered, skip};

use crate::filter::Filter;
use crate::rows::{Row, Rows, packed_items, raw};
use crate::service::get;
use crate::{Error, Pairs, Service, listed};

/// A page ends after it has examined this many rows or bytes, even if none has matched.
const MAX_EXAMINED_ROWS: usize = 50_000;
const MAX_EXAMINED_BYTES: usize = 32 << 20;

/// A page takes no further row once it has this many bytes.
const FULL_PAGE_BYTES: usize = 4 << 20;

const MAX_FILTERS: usize = 20;

type Page = services::Rows<Row>;

/// Which rows to list.
#[derive(Debug, Default)]
pub struct Selection {
    /// The index that gives the order. By default, the key does.
    pub index: Option<String>,
    /// The first values of the key or index: a JSON array, or one value as plain text.
    pub prefix: String,
    /// The `next` of the page before.
    pub after: String,
    /// Conditions that all must hold, such as `show=1`.
    pub filters: Vec<String>,
    /// The maximum number of rows. `None` only counts them.
    pub limit: Option<usize>,
    /// Whether each row gets its [tag](rkv_tuple::tag).
    pub tags: bool,
}

/// A field of an index that gives a row one entry for each item.
#[derive(Clone, Copy)]
struct List<'a> {
    /// Its position among the fields of the index.
    at: usize,
    field: &'a str,
    kind: Kind,
}

impl<P: Pairs> Service<P> {
    /// The next page of a table's rows.
    ///
    /// # Errors
    /// If the selection does not fit the table, or the rows cannot be read.
    #[expect(clippy::too_many_lines, reason = "older than the limit")]
    pub fn page(&self, table: &str, selection: &Selection) -> Result<Page, Error> {
        let rows = self.table(table)?;
        if selection.filters.len() > MAX_FILTERS {
            return Err(Error::Request(format!(
                "there are more than {MAX_FILTERS} filters"
            )));
        }
        let filters = selection
            .filters
            .iter()
            .map(|text| Filter::parse(&rows, text));
        let filters = filters.collect::<Result<Vec<_>, _>>()?;
        let (id, index_fields, has_nulls) = self.order(&rows, selection.index.as_deref())?;
        let fields = [index_fields, &rows.table.key].concat();
        let mut prefix = [
            numbered(id),
            rows.pack("prefix", &fields, &selection.prefix)?,
        ]
        .concat();
        for field in fields.iter().skip(rkv_tuple::elements(&prefix).count() - 1) {
            let mut own = filters.iter().filter(|filter| filter.field == *field);
            let Some(value) = own.find_map(Filter::only_value) else {
                break;
            };
            prefix.extend(value);
        }
        if !has_nulls && rkv_tuple::elements(&prefix).nth(1) == Some(Element::Null) {
            return Err(Error::Request(
                "this index has no rows whose first field is null or an empty list: leave out the index, or declare it \
                 with `nulls`"
                    .to_owned(),
            ));
        }
        let fixed = rkv_tuple::elements(&prefix).count() - 1;
        let mut open_fields = index_fields.iter().enumerate().skip(fixed);
        let list = open_fields.find_map(|(at, field)| {
            let kind = rows.column(field)?.item?;
            Some(List { at, field, kind })
        });
        let after = [
            numbered(id),
            rows.pack("after", &fields, &selection.after)?,
            vec![0],
        ]
        .concat();
        let start = if selection.after.is_empty() {
            &prefix
        } else {
            (&prefix).max(&after)
        };

        let mut page = Page {
            count: selection.limit.is_none().then_some(0),
            ..Page::default()
        };
        let (mut examined, mut page_bytes, mut last, mut failure) = ((0, 0), 0, Vec::new(), None);
        self.pairs
            .scan(start, &end_of(&prefix), &mut |map_key, value| {
                let is_full = selection
                    .limit
                    .is_some_and(|limit| page.items.len() >= limit)
                    || page_bytes >= FULL_PAGE_BYTES;
                if is_full || examined.0 >= MAX_EXAMINED_ROWS || examined.1 >= MAX_EXAMINED_BYTES {
                    page.next = Some(rkv_tuple::to_json(skip(&last, 1)));
                    return false;
                }
                map_key.clone_into(&mut last);
                examined.0 += 1;
                if let Some(count) = page.count.as_mut().filter(|_| filters.is_empty()) {
                    *page.bytes.get_or_insert(0) +=
                        (map_key.len() + value.len()) as u64 + rkv_map::PAIR_BYTES;
                    if list.is_none() {
                        *count += 1;
                        return true;
                    }
                }
                let key = skip(map_key, 1 + index_fields.len());
                let found = match index_fields {
                    [] => Ok(value.to_vec()),
                    _ => self.row_of_entry(&rows, key),
                };
                let Ok(stored) = found.map_err(|error| failure = Some(error)) else {
                    return false;
                };
                examined.1 += stored.len();
                let mut row = rows.present(key, &stored);
                let is_repeated = list.map_or(Ok(false), |list| {
                    self.has_earlier_entry(map_key, list, rows.field(&row, list.field))
                });
                let Ok(is_repeated) = is_repeated.map_err(|error| failure = Some(error)) else {
                    return false;
                };
                if !is_repeated
                    && filters
                        .iter()
                        .all(|filter| filter.matches(rows.field(&row, &filter.field)))
                {
                    match &mut page.count {
                        Some(count) => *count += 1,
                        None => {
                            page_bytes += stored.len();
                            if selection.tags {
                                row.insert(TAG.to_owned(), raw(rkv_tuple::tag(&stored)));
                            }
                            page.items.push(row);
                        }
                    }
                }
                true
            })?;
        failure.map_or(Ok(page), Err)
    }

    /// Whether the row of `entry`, whose list has this JSON, has an entry for a smaller item. The row is listed only there.
    fn has_earlier_entry(&self, entry: &[u8], list: List<'_>, json: &str) -> Result<bool, Error> {
        let Some(smallest) = packed_items(list.kind, json).min() else {
            return Ok(false);
        };
        let before = &entry[..entry.len() - skip(entry, 1 + list.at).len()];
        let first = [before, smallest.as_slice(), skip(entry, 2 + list.at)].concat();
        Ok(first.as_slice() < entry && get(&self.pairs, &first)?.is_some())
    }

    /// The id and the fields of an index, and whether it has nulls. Without an index, the table's id and no fields.
    fn order<'a>(
        &self,
        rows: &Rows<'a>,
        index: Option<&str>,
    ) -> Result<(u32, &'a [String], bool), Error> {
        let Some(name) = index else {
            return Ok((rows.place.id, &[], true));
        };
        let (table, indexes) = (rows.name, &rows.table.indexes);
        let found = indexes
            .get(name)
            .filter(|index| !index.fields.is_empty())
            .and_then(|index| {
                let stored = index.stored.as_deref().unwrap_or(name);
                Some((stored, *rows.place.indexes.get(stored)?, index))
            });
        let Some((stored, id, index)) = found else {
            let names = listed(indexes.keys().map(String::as_str));
            return Err(Error::Request(format!(
                "{table} has no index `{name:.200}`. Its indexes: {names}"
            )));
        };
        if self.catalog.is_building(rows.table.stored(table), stored) {
            return Err(Error::Request(format!(
                "the index {table}.{name} is still being built: wait, or leave it out"
            )));
        }
        Ok((id, &index.fields[..], index.nulls))
    }

    fn row_of_entry(&self, rows: &Rows<'_>, key: &[u8]) -> Result<Vec<u8>, Error> {
        let stored = get(&self.pairs, &[&numbered(rows.place.id), key].concat())?;
        stored.ok_or_else(|| {
            let key = rkv_tuple::to_json(key);
            Error::Request(format!(
                "the index has the missing row {key:.200}: run `rkv machine verify --repair`"
            ))
        })
    }
}
