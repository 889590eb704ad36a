//! Queries of a state machine.

use bytes::Bytes;
use rkv_state::{Failed, Response, Rules, Stored};
use rkv_types::clock::Time;
use rkv_types::{Failure, TrapKind};
use rkv_wasm::Context;
use rkv_wire::LogId;

use super::Machine;
use crate::error::MachineError;
use crate::events::KeyRange;

/// The fuel after which a batch of queries ends: about 250 ms, during which commands wait.
const BATCH_FUEL: u64 = 250_000_000;

/// The bytes of answers after which a batch of queries ends.
const BATCH_BYTES: usize = 16 << 20;

/// Why a query has no answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum QueryError {
    /// The state machine was closed, or a panic interrupted it.
    #[error("the state machine has stopped: {0}")]
    Stopped(String),
    /// This node's state must not be used, or does not exist. Other nodes may answer.
    #[error("the state of this node cannot be used: {0}")]
    Quarantined(String),
    /// No module is active.
    #[error("no module is active")]
    NoModule,
    /// The module refused the query.
    #[error("refused: {}", .0.message)]
    Refused(Failure),
    /// The query trapped.
    #[error("trapped: {0}")]
    Trapped(TrapKind),
}

/// An answer for each query, or an error for all of them.
pub type Answers = Result<Vec<Result<Bytes, QueryError>>, QueryError>;

impl Machine {
    /// Runs one caller's queries on the current state. The queries see the time of the last command plus
    /// `ahead_ms`.
    pub(crate) fn query(
        &mut self,
        caller: Option<&str>,
        queries: &[&[u8]],
        ahead_ms: u64,
    ) -> Answers {
        if let Some(quarantine) = self.halted() {
            return Err(QueryError::Quarantined(quarantine.reason.clone()));
        }
        let confirmed = self.expect_confirmed();
        confirmed.map_err(|error| QueryError::Quarantined(error.to_string()))?;
        let answers = self.ask(caller, queries, ahead_ms).map_err(|error| {
            let reason = error.to_string();
            self.halt(error);
            QueryError::Quarantined(reason)
        })?;
        let answer = |response: Response| match response {
            Ok(bytes) => Ok(Bytes::from(bytes)),
            Err(Failed::Refused(failure)) => Err(QueryError::Refused(failure)),
            Err(Failed::Trapped(kind)) => Err(QueryError::Trapped(kind)),
        };
        let answers = answers.ok_or(QueryError::NoModule)?;
        Ok(answers.into_iter().map(answer).collect())
    }

    /// Like [`Self::query`], but leaves out the last queries once the others have used [`BATCH_FUEL`] or [`BATCH_BYTES`].
    pub(crate) fn query_batch(
        &mut self,
        caller: Option<&str>,
        queries: &[Bytes],
        ahead_ms: u64,
    ) -> Answers {
        let last_fuel = self.usage().fuel_burnt.saturating_add(BATCH_FUEL);
        let (mut answers, mut bytes) = (Vec::with_capacity(queries.len()), 0);
        for query in queries {
            let answer = self.query(caller, &[query], ahead_ms)?.remove(0);
            bytes += answer.as_ref().map_or(0, Bytes::len);
            answers.push(answer);
            if bytes > BATCH_BYTES || self.usage().fuel_burnt > last_fuel {
                break;
            }
        }
        Ok(answers)
    }

    /// Runs one query of a stored machine, and also returns the keys on which its answer depends.
    pub(crate) fn trace(
        &mut self,
        caller: Option<&str>,
        query: &[u8],
    ) -> (Result<Bytes, QueryError>, Vec<KeyRange>) {
        self.stored().into_iter().for_each(Stored::trace_reads);
        let answer = self
            .query(caller, &[query], 0)
            .and_then(|mut answers| answers.remove(0));
        let reads = self.stored().into_iter().flat_map(Stored::take_reads);
        let ranges = reads.map(|(start, end)| KeyRange::between(start, end));
        (answer, ranges.collect())
    }

    /// The state of a stored machine.
    pub(crate) fn stored(&mut self) -> Option<&mut Stored> {
        self.state.as_mut()?.stored()
    }

    /// The context of a query at the time of the last command plus `ahead_ms`.
    pub(super) fn query_context(&mut self, ahead_ms: u64) -> Result<Context, MachineError> {
        let id = self.meta.applied.unwrap_or(LogId::new_term_index(0, 0));
        let time = Time {
            wall_ms: self.meta.time.wall_ms.saturating_add(ahead_ms),
            steady_ms: self.meta.time.steady_ms.saturating_add(ahead_ms),
        };
        Ok(self.meta.context(id, time, self.seeds.public(id.index)?))
    }

    fn ask(
        &mut self,
        caller: Option<&str>,
        queries: &[&[u8]],
        ahead_ms: u64,
    ) -> Result<Option<Vec<Response>>, MachineError> {
        let now = self.state.is_some().then(|| self.query_context(ahead_ms));
        let (Some(now), Some(state)) = (now.transpose()?, &mut self.state) else {
            return Ok(None);
        };
        state.incidents().watch();
        let answers = state.query(now, caller, queries)?;
        self.collect_failures(Rules::NEWEST);
        // A service records its own calls, and the queries of a store are known.
        let is_plain = self.meta.active.as_ref().is_some_and(|active| {
            !active.description.speaks(rkv_kv_api::PROTOCOL) && !self.meta.has_tables()
        });
        for (query, answer) in queries.iter().zip(&answers) {
            if is_plain && answer.is_ok() {
                self.recent_queries.add(caller, query);
            }
        }
        Ok(Some(answers))
    }
}
