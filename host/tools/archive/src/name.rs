//! The names of objects. Different content always has a different name, so no writer changes what another has written.

use std::fmt;

/// A base is stored in parts of this size, before compression.
pub const PART_BYTES: u64 = 8 << 20;

/// The cluster that an object is from. It names the object's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// The same for a cluster and for all clusters that were restored or recovered from it.
    pub family: u64,
    /// The id of the cluster.
    pub cluster: u128,
}

/// A log index, and a time at which its entry existed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// The log index.
    pub index: u64,
    /// In ms since 1970.
    pub time_ms: u64,
}

/// A backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Base {
    /// The last entry that it covers.
    pub at: Point,
    /// Its size before compression.
    pub bytes: u64,
    /// Tells apart the backups that two archivers have taken at the same point.
    pub id: u64,
}

/// Consecutive entries. A segment without entries only tells that the log had not grown until its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    /// The index before its first entry.
    pub after: u64,
    /// Its last entry.
    pub end: Point,
    /// Its size before compression.
    pub bytes: u64,
}

/// An object in the folder of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// An empty object that marks a base as complete.
    Base(Base),
    /// The part of a base with this number, from 0.
    Part(Base, u64),
    /// A segment of the log.
    Segment(Segment),
    /// An empty object that tells that an archiver could not get the entries after the first index, up to the second.
    Gap(u64, u64),
}

impl Origin {
    /// Reads the name of a cluster's folder.
    pub(crate) fn parse(folder: &str) -> Option<Self> {
        let (family, cluster) = folder.split_once('-')?;
        (family.len() == 16).then_some(Self {
            family: u64::from_str_radix(family, 16).ok()?,
            cluster: u128::from_str_radix(cluster, 16).ok()?,
        })
    }
}

impl Base {
    /// The names of its parts, in order.
    pub fn parts(self) -> impl Iterator<Item = Name> {
        (0..self.bytes.div_ceil(PART_BYTES)).map(move |number| Name::Part(self, number))
    }
}

impl Name {
    /// The path within a place.
    pub fn path(self, origin: Origin) -> String {
        let of_base = |base: Base| [base.at.index, base.at.time_ms, base.bytes, base.id];
        let (folder, numbers) = match self {
            Self::Base(base) => ("base", of_base(base).to_vec()),
            Self::Part(base, number) => ("part", [&of_base(base)[..], &[number]].concat()),
            Self::Segment(segment) => (
                "log",
                vec![
                    segment.after,
                    segment.end.index,
                    segment.end.time_ms,
                    segment.bytes,
                ],
            ),
            Self::Gap(after, until) => ("gap", vec![after, until]),
        };
        let rest: String = numbers[1..].iter().map(|part| format!("-{part}")).collect();
        let Origin { family, cluster } = origin;
        format!(
            "{family:016x}-{cluster:032x}/{folder}/{:020}{rest}",
            numbers[0]
        )
    }

    /// The reverse of [`Self::path`]. `None` for any other text.
    pub(crate) fn parse(path: &str) -> Option<(Origin, Self)> {
        let (origin, rest) = path.split_once('/')?;
        let (origin, (folder, numbers)) = (Origin::parse(origin)?, rest.split_once('/')?);
        let numbers: Option<Vec<u64>> = numbers.split('-').map(|part| part.parse().ok()).collect();
        let point = |index, time_ms| Point { index, time_ms };
        let base = |at, bytes, id| Base { at, bytes, id };
        let name = match (folder, &numbers?[..]) {
            ("base", &[index, ms, bytes, id]) => Self::Base(base(point(index, ms), bytes, id)),
            ("part", &[index, ms, bytes, id, number]) => {
                Self::Part(base(point(index, ms), bytes, id), number)
            }
            ("log", &[after, last, ms, bytes]) if after <= last => Self::Segment(Segment {
                after,
                end: point(last, ms),
                bytes,
            }),
            ("gap", &[after, until]) => Self::Gap(after, until),
            _ => return None,
        };
        (name.path(origin) == path).then_some((origin, name))
    }
}

/// A time in ms since 1970, as RFC 3339.
pub fn time_text(ms: u64) -> String {
    rkv_tuple::time::format(i64::try_from(ms).unwrap_or(i64::MAX))
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (index:{})", time_text(self.time_ms), self.index)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_object_names_are_parsed() {
        let folder = "000000000000000a-0000000000000000000000000000000b";
        for (rest, is_name) in [
            ("base/00000000000000000007-1800000000000-9000000-5", true),
            ("part/00000000000000000007-1800000000000-9000000-5-1", true),
            ("log/00000000000000000007-9-1800000002000-120", true),
            ("gap/00000000000000000000-7", true),
            ("gap/0-7", false),
            ("gap/00000000000000000000-7#1", false),
            ("gap/00000000000000000000-+7", false),
            ("log/00000000000000000007-6-1800000002000-120", false),
            (".DS_Store", false),
        ] {
            assert_eq!(
                Name::parse(&format!("{folder}/{rest}")).is_some(),
                is_name,
                "{rest}"
            );
        }
    }
}
