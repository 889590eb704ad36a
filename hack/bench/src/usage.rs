//! Memory and disk writes of processes, from `/proc` (proc(5)).

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};

/// Resident memory of these processes, in bytes.
pub(crate) fn resident(pids: &[u32]) -> Result<u64> {
    sum(pids, |pid| {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        resident_bytes(&status).with_context(|| format!("/proc/{pid}/status: {status}"))
    })
}

/// Bytes that a process has written to disks. Too high if the page cache uses large pages, because
/// a changed byte counts as a whole page.
pub(crate) fn written_by(pid: u32) -> Result<u64> {
    let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let written = io
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes:"));
    let written = written.with_context(|| format!("/proc/{pid}/io: {io}"))?;
    Ok(written.trim().parse()?)
}

/// Bytes that all processes have written to the disk of `path` since the system started. `None` if
/// the file system has no block device.
pub(crate) fn written(path: &Path) -> Result<Option<u64>> {
    let device = fs::metadata(path)?.dev();
    let (major, minor) = numbers(device);
    match fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")) {
        Ok(stat) => written_bytes(&stat)
            .map(Some)
            .context("cannot parse the statistics of the disk"),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Splits a device number as makedev(3) defines it.
fn numbers(device: u64) -> (u64, u64) {
    let major = (device >> 8) & 0xfff | (device >> 32) & !0xfff;
    let minor = device & 0xff | (device >> 12) & !0xff;
    (major, minor & 0xffff_ffff)
}

fn sum(pids: &[u32], of: impl Fn(u32) -> Result<u64>) -> Result<u64> {
    pids.iter().map(|pid| of(*pid)).sum()
}

fn resident_bytes(status: &str) -> Option<u64> {
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

/// Field 7 counts sectors of 512 bytes.
fn written_bytes(stat: &str) -> Option<u64> {
    let sectors: u64 = stat.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * 512)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_read_in_bytes() {
        assert_eq!(
            resident_bytes("Name:\tx\nVmRSS:\t  12 kB\n"),
            Some(12 << 10)
        );
    }

    #[test]
    fn memory_and_write_counters_can_be_read_for_the_current_process() {
        let own = [std::process::id()];
        assert!(resident(&own).unwrap() > 0);
        written_by(own[0]).unwrap();
        written(Path::new(".")).unwrap();
    }
}
