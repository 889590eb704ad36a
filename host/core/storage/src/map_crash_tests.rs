//! Maps on a disk that fails at each write of a flush, and of the copy that shrinks a file.
//! Afterwards the file must contain exactly the state of the flush point that its metadata names,
//! and that flush point must be no older than the last one reported as flushed.

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use rkv_map::{Flushing, Map, MapId, Maps, Span};

use crate::testing::{Fault, TestFolder};

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

struct Run {
    folder: TestFolder,
    maps: Maps,
    map: Map,
    id: MapId,
    /// The state at each flush point. The map's metadata is an index into this list.
    cuts: Vec<Pairs>,
    flushed: usize,
    rng: Rng,
}

fn maps_in(folder: &TestFolder) -> Maps {
    Maps::new(Arc::new(folder.clone()), Flushing::ByHand)
}

impl Run {
    fn new() -> Self {
        let folder = TestFolder::default();
        let maps = maps_in(&folder);
        let map = maps.create().unwrap();
        let mut run = Self {
            id: map.file().unwrap().id().unwrap(),
            folder,
            maps,
            map,
            cuts: Vec::new(),
            flushed: 0,
            rng: Rng::with_seed(48),
        };
        run.change(20, 4_200);
        run.change(30, 200);
        assert!(run.flush());
        run
    }

    /// Sets or deletes some keys, and adds a flush point. Returns whether the map could be used.
    fn change(&mut self, keys: usize, value_bytes: usize) -> bool {
        let mut pairs = self.cuts.last().cloned().unwrap_or_default();
        for _ in 0..keys {
            let key = vec![self.rng.u8(..100)];
            let value = (self.rng.u8(..4) > 0).then(|| vec![self.rng.u8(..); value_bytes]);
            if self.map.set(&key, value.as_deref()).is_err() {
                return false;
            }
            match value {
                Some(value) => pairs.insert(key, value),
                None => pairs.remove(&key),
            };
        }
        let head = vec![self.cuts.len() as u8];
        self.cuts.push(pairs);
        self.map
            .add_flush_point(Some(Box::new(|| Ok(head))))
            .is_ok()
    }

    fn flush(&mut self) -> bool {
        let is_flushed = self.map.last_flush_point().unwrap().flushed().is_ok();
        if is_flushed {
            self.flushed = self.cuts.len() - 1;
        }
        is_flushed
    }

    fn has_fired(&self) -> bool {
        let files = self.folder.files();
        files.values().any(|file| file.fired().is_some())
    }

    /// Ends the process, cleanly unless the power fails, and checks what the next process finds.
    fn restart(self, fault: Fault, what: &str) {
        let Self {
            folder,
            maps,
            map,
            mut rng,
            ..
        } = self;
        if fault != Fault::Power {
            drop((maps, map));
        }
        for next in [folder.power_failure(&mut rng), folder.kill()] {
            let resumed = maps_in(&next).resume(self.id);
            let (map, head) = resumed.unwrap_or_else(|error| panic!("{what}: {error}"));
            let mut pairs = Pairs::new();
            let read = |key: &[u8], value: &[u8]| pairs.insert(key.into(), value.into()).is_none();
            map.scan(Span::default(), read).unwrap();
            let cut = usize::from(head[0]);
            assert!(cut >= self.flushed, "{what}: cut {cut} is too old");
            assert!(
                pairs == self.cuts[cut],
                "{what}: not the pairs of cut {cut}"
            );
            assert_eq!(map.stats().live.pairs, pairs.len() as u64, "{what}");
        }
    }
}

const FAULTS: [Fault; 3] = [Fault::Power, Fault::Full, Fault::Once];

#[test]
fn a_flush_is_atomic_under_a_fault_at_any_write() {
    for fault in FAULTS {
        let tried = (0..).take_while(|&operations| {
            let mut run = Run::new();
            run.folder.arm(operations, fault);
            let _ = run.change(30, 300) && run.change(30, 50) && run.flush();
            let _ = run.change(20, 2_000) && run.change(4, 13_000) && run.flush();
            let has_fired = run.has_fired();
            run.restart(fault, &format!("{fault:?} after {operations}"));
            has_fired
        });
        assert!(tried.count() > 20, "{fault:?} was hardly tried");
    }
}

#[test]
#[ignore = "needs much time"]
fn shrinking_a_file_during_writes_survives_a_fault_at_any_step() {
    let size = |run: &Run| run.map.file().unwrap().usage().file_bytes;
    let shrink = |fault, operations| {
        let mut run = Run::new();
        assert!(run.change(40, 100_000) && run.flush());
        // The view prevents redb from reusing the pages of the large values, and from truncating
        // the file.
        let view = run.map.view();
        assert!(run.change(1_000, 40) && run.flush());
        drop(view);
        let before = size(&run);
        run.folder.arm(operations, fault);
        for _ in 0..4 {
            run.maps.work();
            run.change(5, 60);
        }
        run.flush();
        let scrubs = run.map.file().unwrap().usage().scrubs;
        let (has_shrunk, has_fired) = (scrubs == 1 && size(&run) < before / 2, run.has_fired());
        run.restart(fault, &format!("{fault:?} after {operations}"));
        (has_shrunk, has_fired)
    };
    for fault in FAULTS {
        // Each file counts its own operations, so faults continue until the busiest file has none
        // left.
        let failed = (0..)
            .step_by(3)
            .take_while(|operations| shrink(fault, *operations) != (true, false));
        assert!((5..200).contains(&failed.take(200).count()), "{fault:?}");
    }
}
