//! Instances of memory machines (`rkv:fsm`), whose state is in their heap.

use std::sync::atomic::{AtomicU64, Ordering};

use wasmtime::Store;
use wasmtime::component::ResourceAny;

use super::bindings::{
    Entry, Fsm, FsmPre, Guest, RawContext, StartError, StoreData, Surroundings, start,
    with_description,
};
use super::limits::CHUNK_FUEL;
use super::trap::Fault;
use super::values::{ApplyEntry, Context, Outcome};
use super::wasi::{Need, Purpose};
use rkv_types::{Description, Failure, Limits, TrapKind};

/// Fuel for `describe`, about 0.1 s.
pub(super) const DESCRIBE_FUEL: u64 = 100_000_000;

/// An instance of a module, with its state.
///
/// The calling thread needs a stack of [`THREAD_STACK_BYTES`](super::THREAD_STACK_BYTES). After a
/// [`Fault`] the instance is dropped, and all further calls return [`Fault::Poisoned`].
#[derive(Debug)]
pub struct Instance {
    /// `None` after a fault, so that its memory is freed.
    live: Option<Live>,
    serial: u64,
    allowance: Allowance,
    fuel_burnt: u64,
    memory_bytes: u64,
    memory_refused: bool,
    may_have_seeded: bool,
    wake_ms: Option<u64>,
    /// The most commands or queries in one call. WASI cannot tell which entry of a batch asks for the time.
    max_batch: usize,
}

/// The memory and fuel that the calls of an instance may use. Initially taken from its [`Limits`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowance {
    /// The size up to which the instance's memory may grow, in bytes.
    pub memory_bytes: u64,
    /// Fuel for a batch of commands or queries.
    pub fuel_per_entry: u64,
    /// Additional fuel for a step of a snapshot or a restore, per byte of the instance's memory.
    pub fuel_per_byte: u64,
}

impl From<&Limits> for Allowance {
    fn from(limits: &Limits) -> Self {
        Self {
            memory_bytes: limits.memory_bytes,
            fuel_per_entry: limits.fuel_per_entry,
            fuel_per_byte: 0,
        }
    }
}

struct Live {
    store: Store<StoreData>,
    fsm: Fsm,
}

impl std::fmt::Debug for Live {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.store.data().fmt(f)
    }
}

/// A snapshot that is being read. The guest keeps the state of that moment until
/// [`Instance::close_snapshot`].
#[derive(Debug)]
pub struct Snapshot {
    instance: u64,
    resource: ResourceAny,
}

/// A restore in progress. The state of the instance does not change before
/// [`Instance::finish_restore`].
#[derive(Debug)]
pub struct Restore {
    instance: u64,
    resource: ResourceAny,
}

impl Instance {
    pub(super) fn new(
        pre: &FsmPre<StoreData>,
        around: &Surroundings,
        limits: &Limits,
    ) -> Result<Self, StartError> {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let (mut store, instance) = start(pre.instance_pre(), StoreData::new(around, limits))?;
        let fsm = Fsm::new(&mut store, &instance).map_err(StartError::WrongTypes)?;
        let ordinary = around.ordinary_stacks.clone();
        store.data_mut().inputs.watch_seeding(ordinary);
        let needs_inputs = around.wasi == Need::Inputs;
        Ok(Self {
            live: Some(Live { store, fsm }),
            serial: SERIAL.fetch_add(1, Ordering::Relaxed),
            allowance: limits.into(),
            fuel_burnt: 0,
            memory_bytes: 0,
            memory_refused: false,
            may_have_seeded: false,
            wake_ms: None,
            max_batch: if needs_inputs { 1 } else { usize::MAX },
        })
    }

    /// Sets the memory and fuel limits for the following calls.
    pub fn allow(&mut self, allowance: Allowance) {
        self.allowance = allowance;
        if let Some(live) = &mut self.live {
            let limiter = &mut live.store.data_mut().limiter;
            limiter.limit_memory(allowance.memory_bytes);
        }
    }

    /// While muted, the instance logs only its traps.
    pub fn set_muted(&mut self, is_muted: bool) {
        if let Some(live) = &mut self.live {
            live.store.data_mut().output.is_muted = is_muted;
        }
    }

    /// Calls `describe`.
    pub fn describe(&mut self) -> Result<Description, Fault> {
        self.call(DESCRIBE_FUEL, |store, guest| guest.call_describe(store))
            .map(Description::from)
    }

    /// Applies the commands of `batch` in order. Returns one result for each.
    ///
    /// One call of the module gets the fuel of one entry. After a fault, the caller must apply the entries
    /// one at a time to a new instance. Nodes split the log into different batches, so an entry may
    /// only fail if it fails alone.
    pub fn apply(&mut self, batch: &[ApplyEntry<'_>]) -> Result<Vec<Outcome>, Fault> {
        if batch.len() > self.max_batch {
            return one_by_one(batch, |entry| self.apply(entry));
        }
        let entries: Vec<Entry<'_>> = batch
            .iter()
            .map(|entry| Entry {
                context: RawContext::new(entry.context, entry.caller),
                command: entry.command,
            })
            .collect();
        let first = batch.first();
        let now = first.map(|entry| (Purpose::Command, entry.context));
        let salt = first.and_then(|entry| entry.salt);
        let fuel = self.allowance.fuel_per_entry;
        let applied = self.call_at(now, salt, fuel, |store, guest| {
            guest.call_apply(store, &entries)
        })?;
        self.check_count(applied.outcomes.len(), batch.len())?;
        self.wake_ms = applied.wake_ms;
        self.may_have_seeded |= self.last_call_may_have_seeded();
        Ok(applied.outcomes.into_iter().map(Outcome::from).collect())
    }

    /// Whether the runtime may have seeded itself in a command since this was last asked, and so have shifted the random bytes
    /// of other code. An instance that had its seed already would then compute another result.
    pub fn take_may_have_seeded(&mut self) -> bool {
        std::mem::take(&mut self.may_have_seeded)
    }

    fn last_call_may_have_seeded(&self) -> bool {
        let live = self.live.as_ref();
        live.is_some_and(|live| live.store.data().inputs.may_have_seeded())
    }

    /// Asks the module when it wants to run next. Needed only after its state was replaced.
    pub fn ask_wake(&mut self) -> Result<(), Fault> {
        self.apply(&[]).map(drop)
    }

    /// When the module wants to run next, in steady time.
    pub fn wake_ms(&self) -> Option<u64> {
        self.wake_ms
    }

    /// Answers the queries of `batch`. Returns one result for each. One call of the module gets the fuel
    /// of one entry. A fault ends the instance, as in `apply`.
    pub fn query(
        &mut self,
        now: Context,
        batch: &[&[u8]],
    ) -> Result<Vec<Result<Vec<u8>, Failure>>, Fault> {
        self.query_as(None, now, batch)
    }

    /// Like [`query`](Self::query), with `caller` as the user of every query in the batch.
    pub fn query_as(
        &mut self,
        caller: Option<&str>,
        now: Context,
        batch: &[&[u8]],
    ) -> Result<Vec<Result<Vec<u8>, Failure>>, Fault> {
        if batch.len() > self.max_batch {
            return one_by_one(batch, |query| self.query_as(caller, now, query));
        }
        let at = Some((Purpose::Query, now));
        let now = RawContext::new(now, caller);
        let fuel = self.allowance.fuel_per_entry;
        let ask = |this: &mut Self| {
            this.call_at(at, None, fuel, |store, guest| {
                guest.call_query(store, now.clone(), batch)
            })
        };
        let mut results = ask(self)?;
        if self.last_call_may_have_seeded() {
            results = ask(self)?;
        }
        self.check_count(results.len(), batch.len())?;
        let results = results.into_iter();
        Ok(results.map(|result| result.map_err(Into::into)).collect())
    }

    /// Starts a snapshot of the current state. Commands can be applied while it is read.
    pub fn open_snapshot(&mut self) -> Result<Snapshot, Fault> {
        let resource = self.call(self.chunk_fuel(), |store, guest| {
            guest.snapshot().call_constructor(store)
        })?;
        Ok(Snapshot {
            instance: self.serial,
            resource,
        })
    }

    /// Reads the next bytes of the snapshot: at most `max_bytes`, which is limited to 1 to
    /// [`MAX_RESPONSE_BYTES`](crate::MAX_RESPONSE_BYTES). No bytes mean the end.
    ///
    /// Returns [`Fault::Poisoned`] if `snapshot` belongs to an earlier instance.
    pub fn read_snapshot(&mut self, snapshot: &Snapshot, max_bytes: u32) -> Result<Vec<u8>, Fault> {
        self.check_owner(snapshot.instance)?;
        // With 0, the result would look like the end.
        let max_bytes = max_bytes.max(1);
        let chunk = self.call(self.chunk_fuel(), |store, guest| {
            guest
                .snapshot()
                .call_read(store, snapshot.resource, max_bytes)
        })?;
        if chunk.len() as u64 > u64::from(max_bytes) {
            let bytes = chunk.len();
            tracing::warn!(
                bytes,
                max_bytes,
                "a chunk of the module's snapshot is too large"
            );
            return Err(self.poison(Fault::Trap(TrapKind::Interface)));
        }
        Ok(chunk)
    }

    /// Ends a snapshot, so that the guest can free its memory.
    pub fn close_snapshot(&mut self, snapshot: Snapshot) -> Result<(), Fault> {
        self.check_owner(snapshot.instance)?;
        self.call(self.chunk_fuel(), |store, _| {
            snapshot.resource.resource_drop(store)
        })
    }

    /// Starts replacing the state with a snapshot. `saved` describes the module that wrote it,
    /// which may be an older version or another module.
    pub fn begin_restore(&mut self, saved: &Description) -> Result<Restore, Fault> {
        let resource = self.call(self.chunk_fuel(), |store, guest| {
            with_description(saved, |saved| {
                guest.restore().call_constructor(store, saved)
            })
        })?;
        Ok(Restore {
            instance: self.serial,
            resource,
        })
    }

    /// Passes the next bytes of the snapshot, split at any position. After a failure, call
    /// [`Self::abort_restore`].
    ///
    /// Returns [`Fault::Poisoned`] if `restore` belongs to an earlier instance, as do the next two
    /// methods.
    pub fn restore_chunk(
        &mut self,
        restore: &Restore,
        chunk: &[u8],
    ) -> Result<Result<(), Failure>, Fault> {
        self.check_owner(restore.instance)?;
        self.call(self.chunk_fuel(), |store, guest| {
            guest.restore().call_write(store, restore.resource, chunk)
        })
        .map(|result| result.map_err(Failure::from))
    }

    /// Replaces the state with the restored one. After a failure the old state remains.
    pub fn finish_restore(&mut self, restore: Restore) -> Result<Result<(), Failure>, Fault> {
        self.check_owner(restore.instance)?;
        let finished = self.call(self.chunk_fuel(), |store, guest| {
            guest.restore().call_finish(store, restore.resource)
        })?;
        if finished.is_ok() {
            self.ask_wake()?;
        }
        Ok(finished.map_err(Failure::from))
    }

    /// Ends a restore. The old state remains.
    pub fn abort_restore(&mut self, restore: Restore) -> Result<(), Fault> {
        self.check_owner(restore.instance)?;
        self.call(self.chunk_fuel(), |store, _| {
            restore.resource.resource_drop(store)
        })
    }

    /// The size of the linear memory in bytes. After a fault, its last size. It never shrinks.
    pub fn memory_bytes(&self) -> u64 {
        self.live.as_ref().map_or(self.memory_bytes, |live| {
            live.store.data().limiter.memory_bytes()
        })
    }

    /// Whether the instance was ever refused memory, even if it continued. Other nodes may not have
    /// refused it, so the instance must be rebuilt from a snapshot.
    pub fn memory_refused(&self) -> bool {
        self.live.as_ref().map_or(self.memory_refused, |live| {
            live.store.data().limiter.refused()
        })
    }

    /// The fuel that all calls have used, for statistics. Not exact for calls that trapped.
    pub fn fuel_burnt(&self) -> u64 {
        self.fuel_burnt
    }

    fn chunk_fuel(&self) -> u64 {
        let allowance = self.allowance;
        let for_size = allowance.fuel_per_byte.saturating_mul(self.memory_bytes());
        let base = allowance.fuel_per_entry.max(CHUNK_FUEL);
        base.saturating_add(for_size)
    }

    /// A call that nodes make at different log indexes.
    fn call<R>(
        &mut self,
        fuel: u64,
        run: impl FnOnce(&mut Store<StoreData>, &Guest) -> wasmtime::Result<R>,
    ) -> Result<R, Fault> {
        self.call_at(None, None, fuel, run)
    }

    /// All calls into the guest go through here.
    fn call_at<R>(
        &mut self,
        now: Option<(Purpose, Context)>,
        salt: Option<u128>,
        fuel: u64,
        run: impl FnOnce(&mut Store<StoreData>, &Guest) -> wasmtime::Result<R>,
    ) -> Result<R, Fault> {
        let Live { store, fsm } = self.live.as_mut().ok_or(Fault::Poisoned)?;
        store.data_mut().inputs.begin(now, salt);
        let result = store
            .set_fuel(fuel)
            .and_then(|()| run(store, fsm.rkv_fsm_state_machine()));
        let left = store.get_fuel().unwrap_or(fuel);
        self.fuel_burnt = self.fuel_burnt.saturating_add(fuel.saturating_sub(left));
        let result = store.data_mut().end_call(result);
        result.map_err(|fault| self.poison(fault))
    }

    fn check_count(&mut self, results: usize, wanted: usize) -> Result<(), Fault> {
        if results == wanted {
            return Ok(());
        }
        tracing::warn!(
            results,
            wanted,
            "the module answered a wrong number of results"
        );
        Err(self.poison(Fault::Trap(TrapKind::ResultCount)))
    }

    fn check_owner(&self, serial: u64) -> Result<(), Fault> {
        if serial == self.serial {
            Ok(())
        } else {
            Err(Fault::Poisoned)
        }
    }

    /// Whether a fault has ended this instance.
    pub fn is_poisoned(&self) -> bool {
        self.live.is_none()
    }

    /// Frees the instance's memory. All further calls return [`Fault::Poisoned`].
    pub fn discard(&mut self) {
        self.poison(Fault::Poisoned);
    }

    fn poison(&mut self, fault: Fault) -> Fault {
        self.memory_bytes = self.memory_bytes();
        self.memory_refused = self.memory_refused();
        self.live = None;
        fault
    }
}

fn one_by_one<T, R>(
    batch: &[T],
    mut call: impl FnMut(&[T]) -> Result<Vec<R>, Fault>,
) -> Result<Vec<R>, Fault> {
    let mut results = Vec::with_capacity(batch.len());
    for one in batch.chunks(1) {
        results.append(&mut call(one)?);
    }
    Ok(results)
}
