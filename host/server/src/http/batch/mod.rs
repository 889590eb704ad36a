//! `/machines/{machine}/batch`: many commands, or many queries, in one request.
//!
//! Each call is validated, authorized, charged and audited as if it came alone ([`call`]). Only the way to the machine is
//! shared ([`run`]).

mod call;
mod run;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::{Extension, Json};
use rkv_api::batch::{Batch, BatchResults, CallResult, MAX_CALLS};
use rkv_raft::{ClientCommand, ProposeError, RaftMachine};
use rkv_schema::Kind;
use serde_json::value::RawValue;

use super::common::Api;
use super::common::options::Forwarded;
use super::common::parameters::Parameters;
use super::common::routing::{FUNCTION, Routes, routes};
use super::common::target::Target;
use super::gate::identity::{Foreign, expect_outsider};
use crate::access::Entered;
use crate::audit::{self, Notes};
use crate::functions::Mask;
use crate::request::content::without_mark;
use crate::request::{Problem, RequestId, body};
use call::{Asked, Callee, Parsed, Ready, Right};
use run::Job;

/// With the options of each command, a batch must fit a frame of the forward lane, whatever `--max-body-bytes` allows.
const MAX_BODY_BYTES: usize = 16 << 20;

pub(super) fn add_route(routes: &mut Routes) {
    routes! { routes:
        run_batch: POST "/machines/{machine}/batch" FUNCTION, &["consistency", "wait"] => execute, takes::<Batch>, returns::<BatchResults>: "Runs up to 1,000 commands in their order, or queries on one state";
    }
}

async fn execute(
    api: Api,
    Target(machine): Target,
    Forwarded(mut options): Forwarded,
    Extension(id): Extension<RequestId>,
    parameters: Parameters,
    request: Request,
) -> Result<Json<BatchResults>, Problem> {
    let (caller, limits) = (api.caller(), &api.access.limits);
    let is_foreign = request.extensions().get::<Foreign>().is_some();
    let entered = match admit(&api, &machine, is_foreign).await {
        Ok(entered) => entered,
        Err(refusal) => {
            body::discard(request).await;
            return Err(refusal);
        }
    };

    let budget = entered.as_ref().map(|entered| limits.budget(entered));
    let limit = api.limits.max_body_bytes.min(MAX_BODY_BYTES);
    let body = (api.bodies).read_within(request.into_body(), "the batch", limit, budget);
    let body = body.await?;
    let (kind, calls) = parse(&body.bytes)?;
    // No machine sees a batch as a whole, so none could tell a repeated batch from another one with the same key.
    if kind == Kind::Command && options.idempotency_key.is_some() {
        let detail = "a batch takes no header Idempotency-Key: give each command an `idempotency_key` of its own";
        return Err(Problem::bad_request(detail));
    }
    crate::activity::note_calls(calls.len());
    let consistency = parameters.consistency()?;
    let wait = parameters.duration("wait")?.unwrap_or(Duration::MAX);
    let wait = wait.min(api.limits.request_timeout);
    // A command that is given up early would end its turn, and so escape the limits of an end user or a visitor.
    if entered.is_none() {
        options.timeout_ms = wait.as_millis().max(1) as u64;
    }
    let mut jobs: Vec<_> = calls.iter().map(|call| job(call, &options)).collect();
    if let Some(entered) = &entered {
        let arguments = admit_outsider(&api, &mut jobs).await?;
        limits.count_bytes(entered, body.bytes.len().saturating_sub(arguments), 0);
    }
    let callee = Callee {
        api: &api,
        machine: &machine,
        kind,
    };
    match (kind, &entered) {
        (Kind::Command, Some(_)) => callee.apply_in_turns(&mut jobs, wait).await,
        (Kind::Command, None) => {
            machine.wait_loaded().await?;
            machine.commands.expect_batches()?;
            callee.apply(&mut jobs).await;
        }
        (Kind::Query, Some(entered)) => {
            let _turn = api.functions.turn(entered, &machine, "").await?;
            callee.answer(&mut jobs, consistency).await?;
        }
        (Kind::Query, None) => callee.answer(&mut jobs, consistency).await?,
    }
    audit::note(|notes| jobs.iter().for_each(|job| note(notes, job, kind)));
    let mask = Mask::new(caller, &id.text);
    let results = jobs
        .into_iter()
        .map(|job| result(job, &mask, &id))
        .collect();
    Ok(Json(BatchResults { results }))
}

/// Fails unless the caller may send a batch at all. Returns the account of an end user or a visitor.
async fn admit(
    api: &Api,
    machine: &Arc<RaftMachine>,
    is_foreign: bool,
) -> Result<Option<Entered>, Problem> {
    // The gate does not check this while the cluster has no users.
    if is_foreign {
        expect_outsider(api.caller())?;
    }
    let entered = api.access.limits.enter(api.caller(), "")?;
    api.functions.expect_open(api.caller(), machine).await?;
    Ok(entered)
}

/// Splits the body into its calls, which stay unparsed, so that an invalid call does not affect the others.
fn parse(body: &[u8]) -> Result<(Kind, Vec<&RawValue>), Problem> {
    let batch: Batch<&RawValue> = serde_json::from_slice(without_mark(body))
        .map_err(|error| Problem::bad_request(format!("the body is not a batch: {error}")))?;
    let (kind, calls) = match (batch.commands, batch.queries) {
        (commands, queries) if commands.is_empty() => (Kind::Query, queries),
        (commands, queries) if queries.is_empty() => (Kind::Command, commands),
        _ => {
            let detail = "a batch has either commands or queries: send two batches";
            return Err(Problem::bad_request(detail));
        }
    };
    if calls.len() > MAX_CALLS {
        let count = calls.len();
        let detail = format!(
            "the batch has {count} calls, and the limit is {MAX_CALLS}: send them in several batches"
        );
        return Err(Problem::above_limit(detail, MAX_CALLS));
    }
    Ok((kind, calls))
}

fn job(call: &RawValue, of_request: &ClientCommand) -> Job {
    let (name, asked, result) = match Parsed::of(call) {
        Ok(parsed) => {
            let options = ClientCommand {
                idempotency_key: parsed.idempotency_key,
                ..of_request.clone()
            };
            (parsed.name, Some((parsed.asked, options)), None)
        }
        Err(problem) => ("(invalid)".to_owned(), None, Some(Err(problem))),
    };
    Job {
        name,
        asked,
        ready: None,
        result,
    }
}

/// Fails unless an end user or a visitor calls only functions, and counts each call as a request. Returns the bytes of the
/// arguments, which each call counts by itself.
async fn admit_outsider(api: &Api, jobs: &mut [Job]) -> Result<usize, Problem> {
    let (mut bytes, mut is_refused) = (0, false);
    for (position, job) in jobs.iter_mut().enumerate() {
        match (&job.asked, api.caller().outsider()) {
            (Some((Asked::Function { arguments, .. }, _)), _) => bytes += arguments.bytes.len(),
            (Some(_), Some(outsider)) => return Err(outsider.closed().into()),
            _ => {}
        }
        // The gate has counted the request itself.
        if position > 0
            && let Err(problem) = api.access.limits.admit(api.caller())
        {
            (job.asked, job.result) = (None, Some(Err(problem)));
            is_refused = true;
        }
    }
    if is_refused {
        api.access.limits.pace_refusal(api.caller()).await;
    }
    Ok(bytes)
}

/// Adds a line to the audit log for a call that was not allowed, or for a command that was valid and had its turn.
fn note(notes: &mut Notes, job: &Job, kind: Kind) {
    let (status, revision) = match &job.result {
        Some(Err(problem)) => (problem.status(), None),
        Some(Ok(done)) => (200, done.revision),
        None => return,
    };
    let has_run = kind == Kind::Command && !matches!(status, 400 | 429 | 503);
    if !has_run && !matches!(status, 401 | 403) {
        return;
    }
    let line = notes.batch_call(&job.name, status);
    if let Some(Ready {
        right: Right::Store(rights),
        ..
    }) = &job.ready
    {
        line.keys(&rights.keys);
    }
    if let Some(revision) = revision {
        line.revision(revision);
    }
}

fn result(job: Job, mask: &Mask, id: &RequestId) -> CallResult {
    let (result, error) = match job
        .result
        .unwrap_or_else(|| Err(ProposeError::Unsent.into()))
    {
        Ok(done) => (Some(done.json), None),
        Err(problem) => (None, Some(mask.hide(problem).into_document(&id.text))),
    };
    CallResult { result, error }
}
