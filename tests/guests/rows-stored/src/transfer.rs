//! The postcard encoding of [`rkv_rows::Rows`], a row at a time: the tally, the timers, the number of the next row,
//! the rows behind their count, and the two switches.

use rkv_fsm::stored::{Map, Portable, Restore, Snapshot, Span, StoredMachine};
use rkv_fsm::{Description, Failure, Reassembly, check_readable, failure};
use rkv_rows::rules::Tally;
use serde::Serialize;

use crate::StoredRows;
use crate::state::{State, add_timer, timers};

/// All that precedes the rows, with their count.
type Front = (Tally, Vec<u64>, u64, u64);

impl Portable for StoredRows {
    type Snapshot = Writer;
    type Restore = Reader;

    fn snapshot(_: &Map) -> Writer {
        Writer::Front
    }

    fn restore(saved: Description) -> Result<Reader, Failure> {
        check_readable(&Self::describe(), &saved)?;
        Ok(Reader::default())
    }
}

/// What a snapshot has next.
#[derive(Debug)]
pub enum Writer {
    Front,
    Rows(Span),
    Done,
}

impl Snapshot for Writer {
    fn append(&mut self, map: &Map, wanted: usize, out: &mut Vec<u8>) {
        let goal = out.len().saturating_add(wanted);
        let state = State::load(map);
        if let Self::Front = self {
            let timers = timers(map).map(|(due, _)| due).collect();
            put::<Front>(out, &(state.tally, timers, state.next_row, state.rows));
            *self = Self::Rows(state.all_rows());
        }
        let Self::Rows(rest) = self else { return };
        for row in map.scan(rest.clone()) {
            if out.len() >= goal {
                rest.start = row.0;
                return;
            }
            put(out, &row);
        }
        assert!(!state.is_unwritable, "writing is broken");
        put(out, &(false, state.is_unreadable));
        *self = Self::Done;
    }
}

fn put<T: Serialize>(out: &mut Vec<u8>, part: &T) {
    out.extend(postcard::to_stdvec(part).expect("postcard writes numbers and lists"));
}

#[derive(Debug, Default)]
pub struct Reader {
    bytes: Reassembly,
    next: Part,
}

#[derive(Debug, Default)]
enum Part {
    #[default]
    Front,
    /// So many rows, and then the switches.
    Rows(u64),
    Nothing,
}

impl Restore for Reader {
    fn write(&mut self, map: &mut Map, chunk: &[u8]) -> Result<(), Failure> {
        self.bytes
            .feed(chunk, |bytes| match self.next.read(map, bytes) {
                Ok(rest) => Ok(bytes.len() - rest.len()),
                Err(Unread::Incomplete) => Ok(0),
                Err(Unread::Bad(what)) => Err(bad(&what)),
            })
    }

    fn finish(self, _: &mut Map) -> Result<(), Failure> {
        match self.next {
            Part::Nothing => Ok(()),
            _ => Err(bad("it is incomplete")),
        }
    }
}

enum Unread {
    Incomplete,
    Bad(String),
}

impl From<postcard::Error> for Unread {
    fn from(error: postcard::Error) -> Self {
        match error {
            postcard::Error::DeserializeUnexpectedEnd => Self::Incomplete,
            error => Self::Bad(error.to_string()),
        }
    }
}

impl Part {
    /// Reads this part and moves on. Returns the bytes that follow.
    fn read<'a>(&mut self, map: &mut Map, bytes: &'a [u8]) -> Result<&'a [u8], Unread> {
        match self {
            Self::Front => {
                let ((tally, timers, next_row, rows), rest) =
                    postcard::take_from_bytes::<Front>(bytes)?;
                timers.into_iter().for_each(|due| add_timer(map, due, 0));
                let state = State {
                    tally,
                    rows,
                    next_row,
                    ..State::default()
                };
                state.save(map);
                *self = Self::Rows(rows);
                Ok(rest)
            }
            Self::Rows(0) => match postcard::take_from_bytes::<(bool, bool)>(bytes)? {
                ((_, true), _) => Err(Unread::Bad("reading is broken".to_owned())),
                (_, rest) => {
                    *self = Self::Nothing;
                    Ok(rest)
                }
            },
            Self::Rows(left) => {
                let ((key, value), rest) = postcard::take_from_bytes(bytes)?;
                map.set(key, value);
                *left -= 1;
                Ok(rest)
            }
            Self::Nothing => Err(Unread::Bad("something follows its end".to_owned())),
        }
    }
}

fn bad(what: &str) -> Failure {
    Failure {
        code: failure::BAD_SNAPSHOT,
        message: format!("bad snapshot: {what}"),
    }
}
