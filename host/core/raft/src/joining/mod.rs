//! How a node with a name finds its cluster: `rule` decides, and this module asks and answers.

mod announce;
mod rivals;
mod rule;
#[cfg(test)]
mod simulation;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::stream::{self, StreamExt};
use prost::Message;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::base::{ChangeError, Declined, Newcomer};
use crate::members::CHANGE_DEADLINE;
use crate::peers::frame::connection;
use crate::peers::handshake::first_frame;
use crate::peers::inquiry::{self, Inquiry, REPORT_DEADLINE, Report, Response, inquire, report_of};
pub use rivals::watch_for_rivals;
use rkv_auth::Authorities;
use rkv_net::node_tls::NodeTls;
use rkv_storage::{Identity, Origin};
use rkv_types::config::InitialCluster;
use rule::{Rule, Step};

/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// The minimum time between two log lines about waiting, and the time after which a line is repeated.
const MIN_LOG_INTERVAL: Duration = Duration::from_secs(1);
const MAX_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The most connections that an empty node serves at once.
const MAX_CALLERS: usize = 128;

/// The way out if the founder has lost its disk: the other nodes may have too little data for `rkvd recover`.
const BEGIN_AGAIN: &str = "If the cluster is new, has never accepted a write, and a node has lost its disk, stop all nodes, \
                           delete their data, and repeat the first start or the restore";

/// How an empty node enters its cluster.
#[derive(Debug)]
pub enum Entrance {
    /// All listed nodes are empty, and this node founds the cluster.
    Found,
    /// The cluster has added this node as a learner. The node must store this identity and these authorities.
    Join(Identity, Option<Box<Authorities>>),
}

/// A node with a name and an empty data directory.
#[derive(Debug)]
pub struct Search<'a> {
    /// The node itself.
    pub newcomer: Newcomer,
    /// The nodes to ask.
    pub listed: &'a InitialCluster,
    /// Authenticates the other nodes.
    pub tls: &'a NodeTls,
    /// Receives the reason why the node still waits.
    pub progress: watch::Sender<String>,
}

impl Search<'_> {
    /// Asks the listed nodes, and answers them on `listener`, until this node can found or join a cluster.
    ///
    /// # Errors
    /// If a member with this node's name still runs. Waiting would replace that member at its next restart.
    pub async fn run(&self, listener: &TcpListener) -> Result<Entrance, ChangeError> {
        let rule = Rule::new(self.listed.clone(), self.newcomer.instance);
        let (idle, is_joining) = (rule.idle_report(), AtomicBool::new(false));
        let report = || match is_joining.load(Ordering::Relaxed) {
            true => Report::Enrolling(self.newcomer.instance),
            false => idle.clone(),
        };
        let callers = stream::repeat(()).then(|()| listener.accept());
        let answer = callers.for_each_concurrent(MAX_CALLERS, |accepted| async {
            match accepted {
                // Members keep calling the node that had this address before. Those calls fail.
                Ok((stream, _)) => {
                    drop(tokio::time::timeout(REPORT_DEADLINE, self.answer(stream, report)).await)
                }
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        });
        // Both run in one task, so no report is made after the decision.
        tokio::select! {
            entrance = self.ask(rule, &is_joining) => entrance,
            () = answer => std::future::pending().await,
        }
    }

    async fn answer(&self, stream: TcpStream, report: impl Fn() -> Report) -> io::Result<()> {
        let (stream, proof) = self.tls.accept(stream, |_, _| {}).await?;
        let mut connection = connection(stream);
        if inquiry::decode(&first_frame(&mut connection).await?).is_none() {
            return Ok(());
        }
        let response = inquiry::expect_proof(self.tls, &proof).map(|()| Response::Report(report()));
        inquiry::respond(&mut connection, response).await
    }

    async fn ask(&self, mut rule: Rule, is_joining: &AtomicBool) -> Result<Entrance, ChangeError> {
        let mut complaints = Complaints::default();
        loop {
            let round = self
                .listed
                .nodes
                .values()
                .map(|addr| report_of(self.tls, addr));
            let reason = match rule.decide(&join_all(round).await) {
                Step::Found => return Ok(Entrance::Found),
                Step::Confirm => continue,
                Step::Wait(reason) => reason,
                Step::Join(members) => {
                    is_joining.store(true, Ordering::Relaxed);
                    match self.enrol(&members).await {
                        Err(error) if error.kind != Declined::NameInUse => {
                            is_joining.store(false, Ordering::Relaxed);
                            error.reason
                        }
                        outcome => return outcome,
                    }
                }
            };
            complaints.log("this node is empty, and waits for its cluster", &reason);
            self.progress.send_replace(reason);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks each of these members for an id, until one succeeds. The error is the most telling reason.
    async fn enrol(&self, members: &[String]) -> Result<Entrance, ChangeError> {
        let inquiry = Inquiry::Enrol(self.newcomer.clone());
        let mut reason = format!(
            "the cluster has no leader: start its other nodes. If a majority of them has lost its data, stop the node with \
             the newest data, and run `rkvd recover` there. {BEGIN_AGAIN}"
        );
        for addr in members {
            match inquire(self.tls, addr, &inquiry, CHANGE_DEADLINE).await {
                Ok(Response::Enrolled {
                    id,
                    cluster,
                    authorities,
                }) => {
                    let authorities = authorities.map(|bytes| Authorities::decode(&bytes[..]));
                    let authorities = authorities
                        .transpose()
                        .map_err(|error| Declined::Later.because(format!("{addr}: {error}")))?;
                    let identity = Identity {
                        node_id: id,
                        instance: self.newcomer.instance,
                        cluster: Some(cluster),
                        origin: Origin::Join,
                    };
                    return Ok(Entrance::Join(identity, authorities.map(Box::new)));
                }
                Ok(_) => reason = format!("{addr} has lost its data"),
                Err(error) if error.kind == Declined::NoLeader => {}
                Err(error) if error.kind == Declined::NameInUse => return Err(error),
                Err(error) => reason = error.reason,
            }
        }
        Err(Declined::Later.because(reason))
    }
}

/// Logs why a node waits, without repeating a reason at every attempt.
#[derive(Debug, Default)]
struct Complaints(Option<(String, Instant)>);

impl Complaints {
    fn log(&mut self, message: &str, reason: &str) {
        let is_due = self
            .0
            .as_ref()
            .is_none_or(|(last, at)| match last == reason {
                true => at.elapsed() >= MAX_LOG_INTERVAL,
                false => at.elapsed() >= MIN_LOG_INTERVAL,
            });
        if is_due {
            tracing::warn!(reason, "{message}");
            self.0 = Some((reason.to_owned(), Instant::now()));
        }
    }
}
