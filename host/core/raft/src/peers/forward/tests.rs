use std::future::{pending, ready};
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use tokio::net::TcpListener;

use super::*;
use crate::peers::frame::{decode_message, send};
use crate::peers::handshake::Lane;
use crate::peers::testing::{accept_hello, local, plain, target, welcome};

const LONG: Duration = Duration::from_secs(60);

/// A follower, and a leader that is scripted by the test.
struct Pair {
    forwarder: Forwarder,
    listener: TcpListener,
    target: Target,
}

/// The leader's end of a connection.
struct Accepted(Connection);

impl Pair {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self {
            forwarder: Forwarder::new(local(), Tasks::default(), Arc::default()),
            target: target(&listener),
            listener,
        }
    }

    async fn forward(
        &self,
        bytes: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Outcome, NotSent> {
        let mut command = ClientCommand {
            bytes: bytes.into(),
            ..ClientCommand::default()
        };
        command.set_timeout(timeout);
        self.forwarder
            .forward(&self.target, &command, pending)
            .await
    }

    /// Forwards a command that the leader answers with the command's bytes.
    async fn expect_echo(&self, text: &'static str) {
        assert_eq!(self.forward(text, LONG).await.unwrap().unwrap(), text);
    }

    async fn expect_unknown(&self, timeout: Duration) {
        let outcome = self.forward("lost", timeout).await.unwrap();
        let is_unknown = matches!(outcome, Err(ProposeError::Unknown(_)));
        assert!(is_unknown, "{outcome:?}");
    }

    /// Accepts a connection, and reads its first command.
    async fn accept(&self) -> (Accepted, Envelope<ClientCommand>) {
        let (stream, _) = self.listener.accept().await.unwrap();
        let mut connection = plain(stream);
        let hello = accept_hello(&mut connection, Ok(welcome())).await;
        assert_eq!(hello.unwrap().unwrap().lane, Lane::Forward);
        let mut accepted = Accepted(connection);
        let command = accepted.read().await.unwrap();
        (accepted, command)
    }

    /// Opens a connection with a first command.
    async fn connect(&self) -> Accepted {
        let serve = async {
            let (mut accepted, command) = self.accept().await;
            accepted.echo(command).await;
            accepted
        };
        tokio::join!(serve, self.expect_echo("first")).0
    }
}

impl Accepted {
    async fn read(&mut self) -> Option<Envelope<ClientCommand>> {
        let frame = self.0.next().await?.unwrap();
        Some(decode_message(frame).unwrap())
    }

    async fn answer(&mut self, id: u64, outcome: Outcome) {
        let message = ForwardedOutcome(outcome);
        send(&mut self.0, &Envelope { id, message }).await.unwrap();
    }

    async fn echo(&mut self, command: Envelope<ClientCommand>) {
        self.answer(command.id, Ok(command.message.bytes)).await;
    }
}

#[tokio::test]
async fn a_forwarded_command_returns_the_result_of_the_leader_over_the_existing_connection() {
    let pair = Pair::start().await;
    let mut accepted = pair.connect().await;
    let serve = async {
        let command = accepted.read().await.unwrap();
        assert!(command.message.timeout() <= LONG);
        let outcome = Err(ProposeError::NoLeader);
        accepted.answer(command.id, outcome).await;
    };
    let ((), forwarded) = tokio::join!(serve, pair.forward("a", LONG));
    assert_eq!(forwarded.unwrap(), Err(ProposeError::NoLeader));
}

#[tokio::test]
async fn commands_that_arrive_together_share_a_write_and_are_answered_in_any_order() {
    let pair = Pair::start().await;
    let serve = async {
        let (mut accepted, first) = pair.accept().await;
        assert!(!accepted.0.read_buffer().is_empty(), "it came alone");
        let second = accepted.read().await.unwrap();
        let third = accepted.read().await.unwrap();
        for command in [third, first, second] {
            accepted.echo(command).await;
        }
    };
    let forward = join_all(["a", "b", "c"].map(|text| pair.expect_echo(text)));
    tokio::join!(serve, forward);
}

#[tokio::test]
async fn a_large_command_does_not_use_the_shared_connection() {
    let pair = Pair::start().await;
    let _shared = pair.connect().await;
    let serve = async {
        let (mut accepted, command) = pair.accept().await;
        accepted.echo(command).await;
    };
    let large = Bytes::from(vec![7; MAX_SHARING_BYTES + 1]);
    let ((), forwarded) = tokio::join!(serve, pair.forward(large.clone(), LONG));
    assert_eq!(forwarded.unwrap(), Ok(large));
}

#[tokio::test]
async fn the_outcome_on_a_broken_connection_is_unknown_and_the_command_is_not_repeated() {
    let pair = Pair::start().await;
    let serve = async { drop(pair.accept().await) };
    tokio::join!(serve, pair.expect_unknown(LONG));
    assert!(pair.listener.accept().now_or_never().is_none());
}

/// Lets the deadlines of commands pass that have waited for `time`.
async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_connection_is_replaced_after_a_timeout_but_still_delivers_pending_responses() {
    let pair = Pair::start().await;
    let serve = async {
        let (mut silent, _lost) = pair.accept().await;
        let late = silent.read().await.unwrap();
        skip(LONG / 2 + Duration::from_secs(1)).await;
        let (mut next, command) = pair.accept().await;
        next.echo(command).await;
        silent.echo(late).await;
        assert!(silent.read().await.is_none(), "it stays open");
    };
    let forward = async {
        let lost = async {
            pair.expect_unknown(LONG / 2).await;
            pair.expect_echo("next").await;
        };
        tokio::join!(biased; lost, pair.expect_echo("late"));
    };
    tokio::join!(serve, forward);
}

#[tokio::test]
async fn a_command_is_not_sent_after_its_client_has_gone_or_timed_out() {
    let pair = Pair::start().await;
    assert!(pair.forward("gone", LONG).now_or_never().is_none());
    // The leader has not answered the hello yet.
    let late = pair.forward("late", Duration::from_millis(1)).await;
    assert!(matches!(late, Err(NotSent::Timeout)), "{late:?}");
    let serve = async {
        let (mut accepted, command) = pair.accept().await;
        assert_eq!(command.message.bytes, "a");
        accepted.echo(command).await;
    };
    tokio::join!(serve, pair.expect_echo("a"));
}

#[tokio::test]
async fn a_leader_change_cancels_a_forwarded_command_only_if_not_yet_sent() {
    let pair = Pair::start().await;
    let command = |bytes: &'static str| ClientCommand {
        bytes: bytes.into(),
        timeout_ms: 60_000,
        ..ClientCommand::default()
    };
    let (unsent, sent) = (command("unsent"), command("sent"));
    let forwarded = pair.forwarder.forward(&pair.target, &unsent, || ready(()));
    assert!(matches!(forwarded.await, Err(NotSent::Replaced)));

    let replaced = tokio::sync::Notify::new();
    let serve = async {
        let (mut accepted, command) = pair.accept().await;
        replaced.notify_one();
        tokio::task::yield_now().await;
        accepted.echo(command).await;
    };
    let forwarded = (pair.forwarder).forward(&pair.target, &sent, || replaced.notified());
    let ((), forwarded) = tokio::join!(serve, forwarded);
    assert_eq!(forwarded.unwrap().unwrap(), "sent");
}

#[tokio::test]
async fn a_connection_that_the_leader_has_closed_is_not_used() {
    let pair = Pair::start().await;
    for _ in 0..2 {
        drop(pair.connect().await);
    }
}

#[tokio::test]
async fn nothing_is_sent_to_a_leader_that_is_down_or_closes_the_connection() {
    let mut pair = Pair::start().await;
    let refuse = async { drop(pair.listener.accept().await.unwrap()) };
    let ((), forwarded) = tokio::join!(refuse, pair.forward("a", LONG));
    assert!(matches!(forwarded, Err(NotSent::Dial(_))), "{forwarded:?}");
    pair.listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let forwarded = pair.forward("a", LONG).await;
    assert!(matches!(forwarded, Err(NotSent::Dial(_))), "{forwarded:?}");
}
