//! CPU time, memory and open files of this process, under the names that all Prometheus exporters use.

use std::fs;
use std::path::Path;

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};
use serde::{Deserialize, Serialize};

use super::Page;

/// A process's use of memory and disk, in bytes. A value is 0 if the system does not report it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// The resident memory.
    pub resident_bytes: u64,
    /// The size of the file system that holds the data directory.
    pub disk_bytes: u64,
    /// The space available to the process on that file system.
    pub disk_free_bytes: u64,
}

impl Resources {
    /// Measures this process, whose data directory is `folder`.
    pub fn of(folder: &Path) -> Self {
        let stat = read("/proc/self/stat").as_deref().and_then(Stat::parse);
        let disk = rustix::fs::statvfs(folder).ok();
        Self {
            resident_bytes: stat.map_or(0, |stat| stat.resident_pages * page_size() as u64),
            disk_bytes: disk.as_ref().map_or(0, |it| it.f_blocks * it.f_frsize),
            disk_free_bytes: disk.as_ref().map_or(0, |it| it.f_bavail * it.f_frsize),
        }
    }
}

/// Adds the metrics of this process to `page`. Those that the system does not provide are left out.
pub fn write_process(page: &mut Page) {
    super::stderr::write_metrics(page);
    if let Some(stat) = read("/proc/self/stat").as_deref().and_then(Stat::parse) {
        page.counter(
            "process_cpu_seconds_total",
            "User and system CPU time.",
            seconds(stat.cpu_ticks),
        );
        page.gauge(
            "process_resident_memory_bytes",
            "Resident memory.",
            (stat.resident_pages * page_size() as u64) as f64,
        );
        page.gauge(
            "process_virtual_memory_bytes",
            "Virtual memory.",
            stat.virtual_bytes as f64,
        );
        page.gauge("process_threads", "Threads.", stat.threads as f64);
        if let Some(booted) = read("/proc/stat").as_deref().and_then(boot_time) {
            page.gauge(
                "process_start_time_seconds",
                "When the process started, since 1970.",
                booted as f64 + seconds(stat.start_ticks),
            );
        }
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        // Do not count the descriptor that is used to read the directory.
        let open = open.count().saturating_sub(1);
        page.gauge("process_open_fds", "Open files and sockets.", open as f64);
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        let help = "Files and sockets that may be open.";
        page.gauge("process_max_fds", help, limit as f64);
    }
    if let Some(count) = allocations() {
        page.counter(
            "rkv_allocations_total",
            "Allocations of memory by the host.",
            count as f64,
        );
    }
}

/// The allocations by mimalloc. Each thread reports its count after about 4 MiB of them.
fn allocations() -> Option<u64> {
    let stats = mimalloc::stats_json()?;
    let (_, rest) = stats.as_str().split_once("\"malloc_count\":")?;
    rest.split([',', '\n']).next()?.trim().parse().ok()
}

fn read(path: &str) -> Option<String> {
    fs::read_to_string(path).ok()
}

fn seconds(ticks: u64) -> f64 {
    ticks as f64 / clock_ticks_per_second() as f64
}

/// Parses the boot time from `/proc/stat`, in seconds since 1970.
fn boot_time(stat: &str) -> Option<u64> {
    let line = stat.lines().find_map(|line| line.strip_prefix("btime "))?;
    line.trim().parse().ok()
}

/// Fields of `/proc/self/stat` (proc(5)).
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    cpu_ticks: u64,
    threads: u64,
    start_ticks: u64,
    virtual_bytes: u64,
    resident_pages: u64,
}

impl Stat {
    fn parse(line: &str) -> Option<Self> {
        // The second field is a name in parentheses, which may contain spaces and parentheses.
        let (_, rest) = line.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Self {
            cpu_ticks: field(14)? + field(15)?,
            threads: field(20)?,
            start_ticks: field(22)?,
            virtual_bytes: field(23)?,
            resident_pages: field(24)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let line = "42 (a) b (c) S 1 42 42 0 -1 4194560 9 0 0 0 70 30 0 0 20 0 7 0 555 4096 12 \
                    18446744073709551615 1 1 0";
        let stat = Stat {
            cpu_ticks: 100,
            threads: 7,
            start_ticks: 555,
            virtual_bytes: 4096,
            resident_pages: 12,
        };
        assert_eq!(Stat::parse(line), Some(stat));
        assert_eq!(Stat::parse("42 (a) S 1"), None);
    }

    #[test]
    fn this_process_has_figures() {
        let mut page = Page::default();
        write_process(&mut page);
        let text = page.encode().unwrap();
        for name in [
            "process_cpu_seconds_total ",
            "process_resident_memory_bytes ",
            "process_start_time_seconds 1",
            "process_open_fds ",
            "process_max_fds ",
            "rkv_allocations_total ",
        ] {
            assert!(
                text.contains(&format!("\n{name}")),
                "{name} is not in\n{text}"
            );
        }
    }
}
