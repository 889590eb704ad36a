//! Groups a sample of requests by caller, by key prefix and by route.

use std::collections::BTreeMap;

use rkv_api::cluster::activity::{Activity, Busy};

use super::Sample;

/// The rows of each list.
const MAX_ROWS: usize = 10;

/// A prefix below the first level gets a row of its own from this share of all calls on.
const OWN_ROW_SHARE: f64 = 0.1;

/// If more prefixes of one folder have that share, their sum says more than their rows. Only a quarter of the folder then gets a row.
const MAX_SIBLINGS: usize = 3;

/// A sample, and the rate of the requests that it stands for.
#[derive(Clone, Copy)]
pub(super) struct Weighted<'a> {
    pub(super) sample: &'a Sample,
    pub(super) requests_per_second: f64,
}

type Group<'a> = Vec<Weighted<'a>>;

fn rate(group: &[Weighted<'_>]) -> f64 {
    group.iter().fold(0.0, |sum, one| {
        sum + one.requests_per_second * one.sample.calls as f64
    })
}

fn grouped<'a, K: Ord>(
    all: &[Weighted<'a>],
    key: impl Fn(&'a Sample) -> K,
) -> BTreeMap<K, Group<'a>> {
    let mut groups = BTreeMap::<K, Group<'a>>::new();
    all.iter()
        .for_each(|one| groups.entry(key(one.sample)).or_default().push(*one));
    groups
}

/// The part of a group with more than half of its calls.
fn majority<'a, K: Ord>(
    all: &[Weighted<'a>],
    key: impl Fn(&'a Sample) -> K,
) -> Option<(K, Group<'a>)> {
    let half = rate(all) / 2.0;
    grouped(all, key)
        .into_iter()
        .find(|(_, part)| rate(part) > half)
}

pub(super) fn with_port(caller: &str, port: u16) -> String {
    match port {
        0 => caller.to_owned(),
        port => format!("{caller}:{port}"),
    }
}

/// The caller of most calls, with the port if one connection has most of that caller's.
fn main_caller(group: &[Weighted<'_>]) -> Option<String> {
    let (caller, calls) = majority(group, Sample::caller)?;
    Some(with_port(
        &caller,
        majority(&calls, |sample| sample.address.port()).map_or(0, |(port, _)| port),
    ))
}

/// The first `length` bytes of a key, and its next part. A part ends after a separator, or before a number.
fn next_prefix(key: &[u8], length: usize) -> &[u8] {
    let ends_at = |at: &usize| {
        b"/:._-".contains(&key[at - 1])
            || key[*at].is_ascii_digit() && !key[at - 1].is_ascii_digit()
    };
    // A separator at the beginning is no part of its own.
    &key[..(length.max(1) + 1..key.len())
        .find(ends_at)
        .unwrap_or(key.len())]
}

/// Adds the longest prefixes with at least `least` calls a second, and at the first level all others. Returns the remaining samples.
fn add_prefixes<'a>(
    all: &[Weighted<'a>],
    length: usize,
    least: f64,
    rows: &mut Vec<(String, Group<'a>)>,
) -> Group<'a> {
    let mut remaining = Vec::new();
    let groups = grouped(all, |sample| next_prefix(&sample.key, length));
    let busy = groups.values().filter(|group| rate(group) >= least);
    let least_here = if length > 0 && busy.count() > MAX_SIBLINGS {
        rate(all) / 4.0
    } else {
        least
    };
    for (prefix, mut group) in groups {
        let is_busy = prefix.len() > length && rate(&group) >= least_here;
        if is_busy {
            group = add_prefixes(&group, prefix.len(), least, rows);
        }
        let is_first_level = length == 0 && !prefix.is_empty();
        if !group.is_empty() && (is_first_level || is_busy && rate(&group) >= least) {
            rows.push((String::from_utf8_lossy(prefix).into_owned(), group));
        } else {
            remaining.append(&mut group);
        }
    }
    remaining
}

fn prefixes<'a>(all: &[Weighted<'a>]) -> Vec<(String, Group<'a>)> {
    let mut rows = Vec::new();
    add_prefixes(all, 0, rate(all) * OWN_ROW_SHARE, &mut rows);
    rows
}

/// The key prefix of most calls, or else their route.
fn main_target(group: &[Weighted<'_>]) -> Option<String> {
    let prefix = prefixes(group)
        .into_iter()
        .find(|(_, part)| rate(part) > rate(group) / 2.0);
    prefix
        .map(|(prefix, _)| prefix)
        .or_else(|| Some(majority(group, Sample::route)?.0))
}

fn busiest(
    mut rows: Vec<(String, Group<'_>)>,
    mostly: fn(&[Weighted<'_>]) -> Option<String>,
) -> Vec<Busy> {
    rows.sort_by(|left, right| rate(&right.1).total_cmp(&rate(&left.1)));
    let rows = rows.into_iter().take(MAX_ROWS);
    rows.map(|(name, group)| Busy {
        name,
        calls_per_second: rate(&group),
        mostly: mostly(&group),
    })
    .collect()
}

/// A connection with a large share gets a row of its own, because many clients may have one address and no user.
fn callers<'a>(all: &[Weighted<'a>]) -> Vec<(String, Group<'a>)> {
    let (least, mut rows) = (
        rate(all) * OWN_ROW_SHARE,
        BTreeMap::<String, Group<'a>>::new(),
    );
    for (caller, calls) in grouped(all, Sample::caller) {
        let of_caller = rate(&calls);
        for (port, mut calls) in grouped(&calls, |sample| sample.address.port()) {
            let stands_out =
                calls.len() > 1 && (rate(&calls) >= least || rate(&calls) > of_caller / 2.0);
            rows.entry(with_port(&caller, if stands_out { port } else { 0 }))
                .or_default()
                .append(&mut calls);
        }
    }
    rows.into_iter().collect()
}

pub(super) fn of(mut all: Group<'_>) -> Activity {
    all.sort_by_key(|one| one.sample.elapsed);
    let percentile_us = |share: f64| {
        let mut left = share * all.iter().map(|one| one.requests_per_second).sum::<f64>();
        let mut timed = all.iter().skip_while(|one| {
            left -= one.requests_per_second;
            left > 0.0
        });
        timed
            .next()
            .or(all.last())
            .map_or(0, |one| one.sample.elapsed.as_micros() as u64)
    };
    let routes = grouped(&all, Sample::route);
    Activity {
        calls_per_second: rate(&all),
        median_us: percentile_us(0.5),
        p99_us: percentile_us(0.99),
        callers: busiest(callers(&all), main_target),
        prefixes: busiest(prefixes(&all), main_caller),
        routes: busiest(routes.into_iter().collect(), main_caller),
        ..Activity::default()
    }
}
