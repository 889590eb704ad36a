//! One connection of the forward lane, and the task that writes its commands and reads their outcomes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::BytesMut;
use socket2::SockRef;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};

use super::{ForwardedOutcome, MAX_SHARING, NotSent, Outcome, PART, write_with_id};
use crate::base::{ClientCommand, Local};
use crate::peers::dial::{Target, dial};
use crate::peers::frame::{Connection, decode_message, flush_or_read};
use crate::peers::handshake::Lane;
use crate::peers::message::Envelope;
use rkv_net::stream::socket;
use rkv_net::tasks::Tasks;

/// The most shared connections to one leader. All but one are retired and wait for their last outcomes.
const MAX_SHARED_CONNECTIONS: usize = 16;

const NO_ANSWER: &str = "no answer in time";

/// Whether a connection carries several commands at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sharing {
    Shared,
    /// The holder of the link sends a command only after the outcome of the previous command.
    Exclusive,
}

/// Why a command has no outcome.
#[derive(Debug)]
pub(super) enum Failure {
    NotSent(NotSent),
    Unanswered(String),
}

/// The leader that links connect to.
#[derive(Debug)]
pub(super) struct Endpoint {
    local: Arc<Local>,
    pub(super) leader: Target,
    shared_connections: Semaphore,
}

impl Endpoint {
    pub(super) fn new(local: Arc<Local>, leader: Target) -> Self {
        Self {
            local,
            leader,
            shared_connections: Semaphore::new(MAX_SHARED_CONNECTIONS),
        }
    }
}

/// The state of a command that its caller and the link share. The link holds the ticket until the outcome or the deadline,
/// even if the caller has gone, so the permits also limit the work of the leader.
#[derive(Debug)]
pub(super) struct Ticket {
    until: Instant,
    is_claimed: AtomicBool,
    _permits: [OwnedSemaphorePermit; 3],
}

impl Ticket {
    pub(super) fn new(until: Instant, permits: [OwnedSemaphorePermit; 3]) -> Arc<Self> {
        Arc::new(Self {
            until,
            is_claimed: AtomicBool::new(false),
            _permits: permits,
        })
    }

    /// Succeeds once: either for the link, which then sends the command, or for the caller, which withdraws the command.
    fn claim(&self) -> bool {
        !self.is_claimed.swap(true, Ordering::AcqRel)
    }
}

type Reply = oneshot::Sender<Result<Outcome, Failure>>;

#[derive(Debug)]
struct Request {
    command: ClientCommand,
    ticket: Arc<Ticket>,
    reply: Reply,
}

/// The queue of a connection. The connection closes when all clones are dropped and no outcome is awaited.
#[derive(Debug, Clone)]
pub(super) struct Link(mpsc::Sender<Request>);

impl Link {
    /// Starts to connect. Commands wait in the queue meanwhile.
    pub(super) fn start(endpoint: Arc<Endpoint>, sharing: Sharing, tasks: &Tasks) -> Self {
        // Each request holds a permit, so the queue is never full.
        let (sender, queue) = mpsc::channel(MAX_SHARING);
        tasks.spawn("forward-link", run(endpoint, sharing, queue));
        Self(sender)
    }

    /// Whether the link still takes commands.
    pub(super) fn is_open(&self) -> bool {
        !self.0.is_closed()
    }

    /// Queues a command, and waits for its outcome until the deadline of the ticket.
    pub(super) async fn send(
        &self,
        command: ClientCommand,
        ticket: &Arc<Ticket>,
        replaced: impl Future<Output = ()>,
    ) -> Result<Outcome, Failure> {
        let (reply, replied) = oneshot::channel();
        // A closed queue drops the request, like a link that is retired later.
        let _ = self.0.try_send(Request {
            command,
            ticket: Arc::clone(ticket),
            reply,
        });
        let withdrawn = async {
            replaced.await;
            ticket.claim()
        };
        let replied = tokio::select! {
            biased;
            replied = timeout_at(ticket.until, replied) => replied,
            // A command that was sent keeps waiting: a leader that has stepped down still answers.
            true = withdrawn => return Err(Failure::NotSent(NotSent::Replaced)),
        };
        let (if_unsent, if_sent) = match replied {
            Ok(Ok(result)) => return result,
            Ok(Err(_)) => (NotSent::Retired, "this node is shutting down"),
            Err(_) => (NotSent::Timeout, NO_ANSWER),
        };
        if ticket.claim() {
            Err(Failure::NotSent(if_unsent))
        } else {
            Err(Failure::Unanswered(if_sent.to_owned()))
        }
    }
}

async fn run(endpoint: Arc<Endpoint>, sharing: Sharing, mut queue: mpsc::Receiver<Request>) {
    let _permit = match sharing {
        Sharing::Shared => endpoint.shared_connections.acquire().await.ok(),
        Sharing::Exclusive => None,
    };
    // Boxed, so that an open connection does not keep the memory of this large future.
    let dialled = Box::pin(dial(&endpoint.local, &endpoint.leader, Lane::Forward)).await;
    let (connection, _) = match dialled.map_err(|error| error.to_string()) {
        Ok(dialled) => dialled,
        Err(reason) => return refuse(&mut queue, || NotSent::Dial(reason.clone())).await,
    };
    let mut session = Session {
        local: Arc::clone(&endpoint.local),
        connection,
        queue,
        is_new: true,
        is_retired: false,
        next_id: 0,
        received: 0,
        pending: BTreeMap::new(),
        expiry: Box::pin(sleep_until(Instant::now())),
    };
    if let Err(error) = session.carry().await {
        session.retire().await;
        for pending in session.pending.into_values() {
            let failure = Failure::Unanswered(error.to_string());
            let _ = pending.reply.send(Err(failure));
        }
    }
}

/// Closes the queue, and passes its commands back unsent.
async fn refuse(queue: &mut mpsc::Receiver<Request>, reason: impl Fn() -> NotSent) {
    queue.close();
    while let Some(request) = queue.recv().await {
        let _ = request.reply.send(Err(Failure::NotSent(reason())));
    }
}

/// A command that was sent and has no outcome yet.
struct Pending {
    ticket: Arc<Ticket>,
    reply: Reply,
    /// The value of [`Session::received`] when the command was sent.
    received_before: u64,
    /// The parts of the response that have arrived.
    parts: Vec<u8>,
}

/// An established connection.
struct Session {
    local: Arc<Local>,
    connection: Connection,
    queue: mpsc::Receiver<Request>,
    /// True until the first batch of commands.
    is_new: bool,
    /// Whether the connection only waits for its last outcomes.
    is_retired: bool,
    next_id: u64,
    /// The number of outcomes that have arrived.
    received: u64,
    pending: BTreeMap<u64, Pending>,
    /// Ends no later than the earliest deadline in `pending`.
    expiry: Pin<Box<Sleep>>,
}

impl Session {
    async fn carry(&mut self) -> io::Result<()> {
        while !self.is_retired || !self.pending.is_empty() {
            // While the leader does not read, commands stay in the queue, where they can be withdrawn.
            let may_write = !self.is_retired && self.connection.write_buffer().is_empty();
            tokio::select! {
                biased;
                frame = flush_or_read(&mut self.connection, true) => {
                    if let Some(frame) = frame? {
                        self.receive(frame)?;
                    }
                }
                () = &mut self.expiry, if !self.pending.is_empty() => self.expire().await,
                request = self.queue.recv(), if may_write => match request {
                    Some(first) => self.write_batch(first).await?,
                    None => self.is_retired = true,
                },
            }
        }
        Ok(())
    }

    async fn retire(&mut self) {
        self.is_retired = true;
        refuse(&mut self.queue, || NotSent::Retired).await;
    }

    /// Adds `first` and the commands that arrive with it to the write buffer.
    async fn write_batch(&mut self, first: Request) -> io::Result<()> {
        // Let other ready handlers queue their commands, as `receive_batch` does.
        tokio::task::yield_now().await;
        // A new connection is used even if it is outdated, because the next one would be no better.
        if !std::mem::take(&mut self.is_new) && !self.is_lasting() {
            self.retire().await;
            let _ = first.reply.send(Err(Failure::NotSent(NotSent::Retired)));
            return Ok(());
        }
        self.write(first)?;
        for _ in 1..MAX_SHARING {
            match self.queue.try_recv() {
                Ok(request) => self.write(request)?,
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// False if the leader has closed the connection, as far as the kernel knows, or if the connection is about to be closed
    /// for its certificate. A further command would have an unknown outcome.
    fn is_lasting(&self) -> bool {
        let stream = self.connection.get_ref();
        let is_open = match SockRef::from(socket(stream)).peek(&mut [MaybeUninit::uninit()]) {
            // Bytes that nobody awaits may be the end of a TLS session.
            Ok(bytes) => bytes > 0 && !self.pending.is_empty(),
            Err(error) => error.kind() == io::ErrorKind::WouldBlock,
        };
        is_open && !self.local.tls.is_outdated(stream)
    }

    fn write(&mut self, request: Request) -> io::Result<()> {
        let Request {
            mut command,
            ticket,
            reply,
        } = request;
        command.set_timeout(ticket.until.saturating_duration_since(Instant::now()));
        if command.timeout().is_zero() || reply.is_closed() || !ticket.claim() {
            let _ = reply.send(Err(Failure::NotSent(NotSent::Timeout)));
            return Ok(());
        }
        if self.pending.is_empty() || ticket.until < self.expiry.deadline() {
            self.expiry.as_mut().reset(ticket.until);
        }
        let id = self.next_id;
        self.next_id += 1;
        let pending = Pending {
            ticket,
            reply,
            received_before: self.received,
            parts: Vec::new(),
        };
        self.pending.insert(id, pending);
        write_with_id(&mut self.connection, id, command)
    }

    fn receive(&mut self, frame: BytesMut) -> io::Result<()> {
        let answer: Envelope<ForwardedOutcome> = decode_message(frame)?;
        self.received += 1;
        // The command may have expired, and its caller may have gone.
        let Entry::Occupied(mut pending) = self.pending.entry(answer.id & !PART) else {
            return Ok(());
        };
        let (parts, mut outcome) = (&mut pending.get_mut().parts, answer.message.0);
        if let Ok(response) = &mut outcome {
            if answer.id & PART != 0 {
                parts.extend_from_slice(response);
                return Ok(());
            }
            if !parts.is_empty() {
                parts.extend_from_slice(response);
                *response = std::mem::take(parts).into();
            }
        }
        let _ = pending.remove().reply.send(Ok(outcome));

        Ok(())
    }

    /// Gives up the commands whose deadline has passed. Retires the connection if it was silent for the whole wait of a command.
    async fn expire(&mut self) {
        let now = Instant::now();
        let is_due = |_: &u64, pending: &mut Pending| pending.ticket.until <= now;
        let expired: Vec<_> = self.pending.extract_if(.., is_due).collect();
        let received = self.received;
        let heard_nothing = |(_, pending): &(u64, Pending)| pending.received_before == received;
        if expired.iter().any(heard_nothing) {
            self.retire().await;
        }
        for (_, pending) in expired {
            let failure = Failure::Unanswered(NO_ANSWER.to_owned());
            let _ = pending.reply.send(Err(failure));
        }
        if let Some(next) = self.pending.values().map(|sent| sent.ticket.until).min() {
            self.expiry.as_mut().reset(next);
        }
    }
}
