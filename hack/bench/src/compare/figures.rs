//! The results of all runs, and their table.

use std::collections::BTreeMap;
use std::time::Duration;

use super::system::{Cost, Measured, System};
use crate::samples::median;
use crate::table::{Table, millis};

/// What was measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Point {
    pub(crate) operation: &'static str,
    pub(crate) connections: u32,
    pub(crate) system: System,
}

/// All runs by point.
#[derive(Debug, Default)]
pub(crate) struct Figures(BTreeMap<Point, Vec<Measured>>);

/// The median of each figure over the runs of a point.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Medians {
    pub(crate) per_second: f64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    pub(crate) leader: Cost,
    pub(crate) follower: Cost,
    /// The CPU time of the load generator for a request, in microseconds.
    pub(crate) client_cpu: f64,
    /// Bytes.
    pub(crate) resident: f64,
}

impl Figures {
    pub(crate) fn add(&mut self, point: Point, measured: Measured) {
        self.0.entry(point).or_default().push(measured);
    }

    pub(crate) fn medians(&self, point: Point) -> Option<Medians> {
        let runs = self.0.get(&point)?;
        let of = |figure: fn(&Measured) -> f64| median(runs.iter().map(figure));
        let time = |figure| Duration::from_secs_f64(of(figure));
        Some(Medians {
            per_second: of(|run| run.outcome.per_second),
            p50: time(|run| run.outcome.p50.as_secs_f64()),
            p99: time(|run| run.outcome.p99.as_secs_f64()),
            leader: Cost {
                cpu: of(|run| run.leader.cpu),
                allocations: of(|run| run.leader.allocations),
            },
            follower: Cost {
                cpu: of(|run| run.follower.cpu),
                allocations: of(|run| run.follower.allocations),
            },
            client_cpu: of(|run| run.outcome.cpu),
            resident: of(|run| run.resident as f64),
        })
    }

    /// A row for each point. The last columns are rkv's figures divided by those of the system in
    /// the row.
    pub(crate) fn table(&self, title: String) -> Table {
        let headers = [
            "",
            "conns",
            "system",
            "requests/s",
            "p50",
            "p99",
            "CPU: leader",
            "follower",
            "client",
            "allocations: leader",
            "follower",
            "RSS",
            "rkv/it: req/s",
            "p50",
            "p99",
        ];
        let mut table = Table::new(title, &headers);
        for &point in self.0.keys() {
            let Some(own) = self.medians(point) else {
                continue;
            };
            let mut row = vec![
                point.operation.to_owned(),
                point.connections.to_string(),
                point.system.to_string(),
                format!("{:.0}", own.per_second),
                millis(own.p50),
                millis(own.p99),
                format!("{:.0} us", own.leader.cpu),
                format!("{:.0} us", own.follower.cpu),
                format!("{:.0} us", own.client_cpu),
                format!("{:.0}", own.leader.allocations),
                format!("{:.0}", own.follower.allocations),
                format!("{:.0} MiB", own.resident / f64::from(1 << 20)),
            ];
            let rkv = Point {
                system: System::Rkv,
                ..point
            };
            if let Some(rkv) = self.medians(rkv).filter(|_| point.system != System::Rkv) {
                row.push(format!("{:.2}", rkv.per_second / own.per_second));
                row.push(ratio(rkv.p50, own.p50));
                row.push(ratio(rkv.p99, own.p99));
            }
            table.row(&row);
        }
        table
    }
}

fn ratio(ours: Duration, theirs: Duration) -> String {
    format!("{:.2}", ours.as_secs_f64() / theirs.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::super::generator::Outcome;
    use super::*;

    fn measured(per_second: f64) -> Measured {
        Measured {
            outcome: Outcome {
                requests: 1000,
                per_second,
                p50: Duration::from_millis(2),
                p99: Duration::from_millis(8),
                cpu: 9.0,
            },
            leader: Cost {
                cpu: 140.0,
                allocations: 113.0,
            },
            follower: Cost {
                cpu: 55.0,
                allocations: 40.0,
            },
            resident: 1 << 20,
        }
    }

    #[test]
    fn medians_are_taken_per_point_and_ratios_against_the_same_point() {
        let mut figures = Figures::default();
        let point = |system| Point {
            operation: "put",
            connections: 16,
            system,
        };
        for per_second in [300.0, 100.0, 200.0] {
            figures.add(point(System::Rkv), measured(per_second));
        }
        figures.add(point(System::Etcd), measured(50.0));
        let table = figures.table("t".to_owned()).to_string();
        let rows: Vec<Vec<&str>> = table
            .lines()
            .skip(2)
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(rows[0][..4], ["put", "16", "rkv", "200"]);
        assert_eq!(
            rows[0][8..16],
            ["140", "us", "55", "us", "9", "us", "113", "40"]
        );
        assert_eq!(rows[1][2..4], ["etcd", "50"]);
        assert_eq!(rows[1][rows[1].len() - 3..], ["4.00", "1.00", "1.00"]);
    }
}
