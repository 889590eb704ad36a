//! CPU time, memory and open files of this process, under the names that all Prometheus exporters use.

use std::fs;
use std::path::Path;

use procfs::process::{Process, Stat};
use procfs::{boot_time_secs, page_size, ticks_per_second};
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
        let disk = rustix::fs::statvfs(folder)
            .map(|disk| [disk.f_blocks, disk.f_bavail].map(|blocks| blocks * disk.f_frsize));
        let [disk_bytes, disk_free_bytes] = disk.unwrap_or_default();
        Self {
            resident_bytes: own_stat().map_or(0, |stat| stat.rss * page_size()),
            disk_bytes,
            disk_free_bytes,
        }
    }
}

/// Adds the metrics of this process to `page`. Those that the system does not provide are left out.
pub fn write_process(page: &mut Page) {
    super::stderr::write_metrics(page);
    if let Some(stat) = own_stat() {
        page.counter(
            "process_cpu_seconds_total",
            "User and system CPU time.",
            seconds(stat.utime + stat.stime),
        );
        page.gauge(
            "process_resident_memory_bytes",
            "Resident memory.",
            (stat.rss * page_size()) as f64,
        );
        page.gauge(
            "process_virtual_memory_bytes",
            "Virtual memory.",
            stat.vsize as f64,
        );
        page.gauge("process_threads", "Threads.", stat.num_threads as f64);
        if let Ok(booted) = boot_time_secs() {
            page.gauge(
                "process_start_time_seconds",
                "When the process started, since 1970.",
                booted as f64 + seconds(stat.starttime),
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

/// `None` without `/proc`, as in a chroot.
fn own_stat() -> Option<Stat> {
    Process::myself().ok()?.stat().ok()
}

fn seconds(ticks: u64) -> f64 {
    ticks as f64 / ticks_per_second() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_metrics_include_cpu_memory_start_time_descriptors_and_allocations() {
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
