//! Finds the memory limit of this process.

use std::fs;
use std::path::{Path, PathBuf};

/// The lowest of the machine's memory and the limits of this process's cgroup and its ancestors.
/// `None` if they are unknown.
pub fn limit() -> Option<u64> {
    limit_below(Path::new("/"))
}

fn limit_below(root: &Path) -> Option<u64> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let machine = machine_bytes(&read("proc/meminfo"));
    let cgroups = cgroup_files(&read("proc/self/mountinfo"), &read("proc/self/cgroup"));
    let limits = cgroups.into_iter().filter_map(|file| {
        let file = root.join(file.strip_prefix("/").unwrap_or(&file));
        // Without a limit, cgroup v2 has `max` and v1 a number near 2^63. Above `memory.high` the process is not
        // killed, but hardly runs.
        fs::read_to_string(file).ok()?.trim().parse().ok()
    });
    limits.chain(machine).min()
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let total = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.split_whitespace().next()?.parse().ok()?;
    Some(kib << 10)
}

/// The files with the memory limits of this process's cgroup and its ancestors, in cgroup v1 and
/// v2. The formats are in proc(5) and cgroups(7).
fn cgroup_files(mountinfo: &str, own_cgroups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for mount in mountinfo.lines() {
        let Some((place, filesystem)) = mount.split_once(" - ") else {
            continue;
        };
        let place: Vec<&str> = place.split(' ').collect();
        let (Some(mounted), Some(mount_point)) = (place.get(3), place.get(4)) else {
            continue;
        };
        let mut filesystem = filesystem.split(' ');
        let (kind, options) = (filesystem.next(), filesystem.nth(1).unwrap_or_default());
        let (controller, names) = match kind {
            Some("cgroup2") => ("", &["memory.max", "memory.high"][..]),
            Some("cgroup") if options.split(',').any(|option| option == "memory") => {
                ("memory", &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        let own = own_cgroups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_it = controllers.split(',').any(|found| found == controller);
            is_it.then_some(path)
        });
        // In another cgroup namespace the path can be outside of the mount.
        let own = Path::new(own.unwrap_or("/"));
        let own = own.strip_prefix(mounted).unwrap_or(Path::new(""));
        let folders = own
            .ancestors()
            .map(|above| Path::new(mount_point).join(above));
        files.extend(folders.flat_map(|folder| names.iter().map(move |name| folder.join(name))));
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// The limit if `/proc` and `/sys` have these files.
    fn limit_with(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        limit_below(root.path())
    }

    const MEMINFO: (&str, &str) = ("proc/meminfo", "MemTotal:   8388608 kB\nMemFree: 1 kB\n");

    #[test]
    fn without_cgroups_the_memory_limit_is_the_total_ram() {
        assert_eq!(limit_with(&[MEMINFO]), Some(8 * GIB));
        assert_eq!(limit_with(&[]), None);
    }

    #[test]
    fn the_memory_limit_is_the_lowest_of_a_cgroup_and_its_ancestors() {
        let v2 = [
            MEMINFO,
            (
                "proc/self/mountinfo",
                "30 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw\n",
            ),
            ("proc/self/cgroup", "0::/system.slice/rkvd.service\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "2147483648\n"),
            (
                "sys/fs/cgroup/system.slice/rkvd.service/memory.max",
                "max\n",
            ),
        ];
        assert_eq!(limit_with(&v2), Some(2 * GIB));
        let high = (
            "sys/fs/cgroup/system.slice/rkvd.service/memory.high",
            "1073741824\n",
        );
        let throttled: Vec<_> = v2.iter().copied().chain([high]).collect();
        assert_eq!(limit_with(&throttled), Some(GIB));
    }

    #[test]
    fn a_container_with_cgroup_v1_finds_its_own_limit() {
        let v1 = [
            MEMINFO,
            (
                "proc/self/mountinfo",
                "36 32 0:33 /docker/ab /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                 37 32 0:34 /docker/ab /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n",
            ),
            (
                "proc/self/cgroup",
                "4:memory:/docker/ab\n1:cpu:/docker/ab\n",
            ),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1610612736\n"),
        ];
        assert_eq!(limit_with(&v1), Some(1536 << 20));
    }
}
