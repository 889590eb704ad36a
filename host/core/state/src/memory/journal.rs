//! A journal of the commands that an instance has applied, grouped into the same runs.
//!
//! ```text
//! run       u64 each: commands, whether its draws are isolated, checksum of its outcomes; then each command
//! command   u64 each: index, term, wall time, steady time, state since, seed, seed of timers, size of the caller + 1 or 0,
//!           size of the bytes; then the caller and the bytes
//! ```

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use rkv_types::clock::Time;
use rkv_wasm::Context;

use super::calls::Run;
use crate::spool::Spool;
use crate::{Command, Failed, Outcome};

/// Runs are collected until they have this many bytes.
const BLOCK_BYTES: usize = 1 << 20;

/// Runs of commands. Clones must only be read.
#[derive(Debug, Clone)]
pub(super) struct Journal {
    spool: Spool,
    /// The runs after the last block.
    open: Vec<u8>,
    /// The index of the last command.
    pub(super) last_index: u64,
}

impl Journal {
    pub(super) fn new(scratch: Option<Arc<Path>>) -> Self {
        Self {
            spool: Spool::new(scratch),
            open: Vec::new(),
            last_index: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    pub(super) fn bytes(&self) -> u64 {
        self.open.len() as u64 + self.spool.bytes()
    }

    pub(super) fn add(&mut self, run: Run<'_>, outcomes: &[Outcome]) {
        self.open.put_u64_le(run.commands.len() as u64);
        self.open.put_u64_le(run.isolates_draws.into());
        self.open.put_u64_le(checksum(outcomes));
        for command in run.commands {
            let (context, caller) = (&command.context, command.caller.as_deref());
            for number in [
                context.index,
                context.term,
                context.time.wall_ms,
                context.time.steady_ms,
                context.state_since,
                context.seed,
                command.timer_seed.unwrap_or_default(),
                caller.map_or(0, |caller| caller.len() as u64 + 1),
                command.bytes.len() as u64,
            ] {
                self.open.put_u64_le(number);
            }
            self.open.put_slice(caller.unwrap_or_default().as_bytes());
            self.open.put_slice(&command.bytes);
            self.last_index = context.index;
        }
        if self.open.len() >= BLOCK_BYTES {
            self.seal();
        }
    }

    /// Moves the buffered runs into the spool, which makes clones cheap.
    pub(super) fn seal(&mut self) {
        if !self.open.is_empty() {
            self.spool.push(std::mem::take(&mut self.open));
            self.spool.write_back_last();
        }
    }

    /// Calls `apply` with each run, and the [`checksum`] of its outcomes.
    pub(super) fn replay<E: From<io::Error>>(
        &self,
        mut apply: impl FnMut(Run<'_>, u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let open = Ok(Bytes::copy_from_slice(&self.open));
        for block in self.spool.blocks().chain([open]) {
            // No bounds checks are needed: this process wrote the block, and the spool has verified its checksum.
            let mut block = block?;
            while block.has_remaining() {
                let [count, isolates_draws, checksum] = std::array::from_fn(|_| block.get_u64_le());
                let commands: Vec<Command> = (0..count).map(|_| read_command(&mut block)).collect();
                let run = Run {
                    commands: &commands,
                    isolates_draws: isolates_draws != 0,
                };
                apply(run, checksum)?;
            }
        }
        Ok(())
    }
}

/// A checksum of all that clients and listeners have learned from a run.
pub(super) fn checksum(outcomes: &[Outcome]) -> u64 {
    let mut crc = crc32fast::Hasher::new();
    for outcome in outcomes {
        match &outcome.response {
            Ok(response) => crc.update(response),
            Err(Failed::Refused(failure)) => {
                crc.update(&failure.code.to_le_bytes());
                crc.update(failure.message.as_bytes());
            }
            Err(Failed::Trapped(kind)) => crc.update(&[kind.code()]),
        }
        for event in &outcome.events {
            crc.update(&event.key);
            crc.update(&event.data);
        }
        crc.update(b"\n");
    }
    crc.finalize().into()
}

fn read_command(block: &mut Bytes) -> Command {
    let [
        index,
        term,
        wall_ms,
        steady_ms,
        state_since,
        seed,
        timer_seed,
        caller,
        size,
    ] = std::array::from_fn(|_| block.get_u64_le());
    let mut take = |size: u64| block.split_to(size as usize);
    let caller = caller.checked_sub(1).map(&mut take);
    Command {
        context: Context {
            index,
            term,
            time: Time { wall_ms, steady_ms },
            state_since,
            seed,
        },
        caller: caller.map(|caller| String::from_utf8_lossy(&caller).into_owned()),
        bytes: take(size),
        pressure: crate::DiskPressure::None,
        timer_seed: Some(timer_seed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journaled_command_batches_are_replayed_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let command = |index: u64| Command {
            context: Context {
                index,
                term: index + 1,
                time: Time {
                    wall_ms: index + 2,
                    steady_ms: index + 3,
                },
                state_since: index + 4,
                seed: u64::MAX - index,
            },
            pressure: crate::DiskPressure::None,
            timer_seed: Some(index + 5),
            caller: [None, Some(""), Some("ännchen")][index as usize % 3].map(str::to_owned),
            bytes: vec![index as u8; index as usize % 5 * 20_000].into(),
        };
        let run = |number: u64| {
            (0..=number % 4)
                .map(|at| command(4 * number + at))
                .collect()
        };
        let runs: Vec<Vec<Command>> = (0..80).map(run).collect();
        let mut journal = Journal::new(Some(folder.path().into()));
        for commands in &runs {
            let isolates_draws = commands.len() == 1;
            let run = Run {
                commands,
                isolates_draws,
            };
            journal.add(run, &[]);
        }
        let mut read = Vec::new();
        let replayed = journal.replay(|run, _| {
            assert_eq!(run.isolates_draws, run.commands.len() == 1);
            read.push(run.commands.to_vec());
            Ok::<_, io::Error>(())
        });
        replayed.unwrap();
        assert!(read == runs);
    }
}
