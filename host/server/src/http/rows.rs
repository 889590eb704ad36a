//! The routes that read the rows of a service without calling its module: listings and exports.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_raft::{MapView, RaftMachine, ReadError};
use rkv_schema::{Page, Selection, Service};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::Api;
use super::machines::{Name, Target};
use super::parameters::Parameters;
use super::state::{catch_up, page_size};
use super::tables::expect_tables;
use crate::access::Needs;
use crate::request::Problem;

/// The maximum number of listings and exports that a node works on at the same time.
const MAX_READERS: usize = 16;

const PIECE_BYTES: usize = 64 << 10;

/// An export ends if its client reads nothing for this long. Its view of the map keeps the file from reusing pages.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Limits the threads that read rows.
#[derive(Debug)]
pub(super) struct Readers(Arc<Semaphore>);

impl Default for Readers {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_READERS)))
    }
}

/// Runs `work` on the service as it is now, on a thread that may block.
pub(super) async fn with_service<T: Send + 'static>(
    api: &Api,
    machine: &RaftMachine,
    parameters: &Parameters,
    work: impl FnOnce(Service<MapView>, OwnedSemaphorePermit) -> Result<T, rkv_schema::Error>
    + Send
    + 'static,
) -> Result<T, Problem> {
    catch_up(machine, parameters).await?;
    // Catching up may have revealed a revocation from before the request.
    api.caller().expect(&api.access.auth(), Needs::Root)?;
    expect_tables(machine)?;
    let permit = Arc::clone(&api.readers.0).try_acquire_owned();
    let permit = permit.map_err(|_| {
        Problem::overloaded("too many listings and exports are running", MAX_READERS)
    })?;
    let failed = |reason: String| Problem::from(ReadError::Quarantined(reason));
    let view = machine
        .handle
        .map_view()
        .await
        .map_err(|error| failed(error.to_string()))?;
    let done =
        tokio::task::spawn_blocking(move || work(Service::open(view.unwrap_or_default())?, permit));
    Ok(done.await.map_err(|panic| failed(panic.to_string()))??)
}

pub(super) async fn list(
    api: Api,
    Target(machine): Target,
    Name(table): Name,
    parameters: Parameters,
) -> Result<Json<Page>, Problem> {
    let selection = Selection {
        index: parameters.text("index")?,
        prefix: parameters.text("prefix")?.unwrap_or_default(),
        after: parameters.text("after")?.unwrap_or_default(),
        filters: parameters.texts("where")?,
        limit: (!parameters.flag("count")?).then_some(page_size(&parameters)?),
        tags: parameters.flag("tags")?,
    };
    let page = with_service(&api, &machine, &parameters, move |service, _permit| {
        service.page(&table, &selection)
    });
    Ok(Json(page.await?))
}

pub(super) async fn export(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let table = parameters.text("table")?;
    let checked = with_service(&api, &machine, &parameters, |service, permit| {
        table.iter().try_for_each(|it| service.expect_table(it))?;
        Ok((service, table, permit))
    });
    let (service, table, permit) = checked.await?;
    let (pieces, mut received) = mpsc::channel(2);
    let disk = api.consensus.node.own_disk();
    let least_free_bytes = disk.reserve().min(disk.free) / 2;
    let client = Client {
        api,
        pieces,
        least_free_bytes,
    };
    tokio::task::spawn_blocking(move || {
        let (mut out, _permit) = (BufWriter::with_capacity(PIECE_BYTES, client), permit);
        // The client notices the failure, because the last line is missing.
        if let Err(error) = service.export(table.as_deref(), &mut out) {
            tracing::warn!(machine = %machine.handle.name(), %error, "an export has ended early");
            let (client, _unsent) = out.into_parts();
            let _ = client.pieces.try_send(Err(io::Error::other(error)));
        }
    });
    let body = Body::from_stream(futures::stream::poll_fn(move |context| {
        received.poll_recv(context)
    }));
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], body).into_response())
}

/// The receiver of an export.
struct Client {
    api: Api,
    pieces: mpsc::Sender<io::Result<Bytes>>,
    /// The export ends if the disk has less free space, so that it cannot be the cause of a full disk.
    least_free_bytes: u64,
}

impl Write for Client {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        let api = &self.api;
        api.caller()
            .expect(&api.access.auth(), Needs::Root)
            .map_err(io::Error::other)?;
        if api.consensus.node.own_disk().free < self.least_free_bytes {
            return Err(io::Error::other(
                "the disk is nearly full: export from a backup, or while fewer rows change",
            ));
        }
        let sent = self
            .pieces
            .send_timeout(Ok(Bytes::copy_from_slice(piece)), STALL_TIMEOUT);
        let sent = Handle::current().block_on(sent);
        sent.map(|()| piece.len())
            .map_err(|_| io::Error::other("the client has stopped reading"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
