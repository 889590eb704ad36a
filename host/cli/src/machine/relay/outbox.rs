//! The calls of a relay to the functions of its outbox.

use std::convert::Infallible;
use std::time::Duration;

use rkv_client::{Client, Error};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::receiver::Message;
use crate::common::output::say;
use crate::machine::tables::failure_code;

/// The pause after the cluster has not answered.
pub(super) const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// The code with which a service refuses calls for a while: during an import, or while an index is built.
const BUILDING: u32 = 8;

pub(super) fn is_held(error: &Error) -> bool {
    failure_code(error) == Some(BUILDING)
}

/// Reports an error that can pass by itself. Returns any other error, such as a missing right.
pub(super) fn tolerate(error: Error) -> Result<(), Error> {
    let is_lasting = match &error {
        Error::Refused { problem, .. } if problem.failure.is_some() => !is_held(&error),
        Error::Refused { problem, .. } => {
            !matches!(&*problem.code, "trapped" | "full" | "too_large")
        }
        Error::Unavailable { .. } | Error::Unknown { .. } => false,
        _ => true,
    };
    if is_lasting {
        return Err(error);
    }
    say(&error.to_string());
    Ok(())
}

/// The generated functions of an outbox.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outbox<'a> {
    pub(super) client: &'a Client,
    pub(super) name: &'a str,
}

#[derive(Debug, Serialize, Deserialize)]
struct Messages<T> {
    messages: T,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Failed {
    pub(super) receipt: String,
    pub(super) error: String,
    #[serde(default)]
    pub(super) after_ms: Option<u32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) dead: bool,
}

impl Failed {
    pub(super) fn say(&self) {
        // The id is the fourth part of a receipt, and can contain dots.
        let id = self.receipt.splitn(4, '.').last().unwrap_or_default();
        let what = if self.dead {
            "is rejected, and gets no further attempt"
        } else {
            "has failed"
        };
        say(&format!("the message {id} {what}: {}", self.error));
    }
}

impl Outbox<'_> {
    async fn command<R: DeserializeOwned>(
        self,
        verb: &str,
        arguments: &impl Serialize,
    ) -> Result<R, Error> {
        self.client
            .command(&format!("{}_{verb}", self.name), arguments)
            .await
    }

    pub(super) async fn take(self, limit: usize, lease: Duration) -> Result<Vec<Message>, Error> {
        let arguments = json!({ "limit": limit, "lease_ms": lease.as_millis() as u64 });
        let Messages { messages } = self.command("take", &arguments).await?;
        Ok(messages)
    }

    /// Publishes the time from which a message can be taken, whenever that time changes.
    pub(super) async fn follow(
        self,
        ready: &watch::Sender<Option<Instant>>,
    ) -> anyhow::Result<Infallible> {
        #[derive(Deserialize)]
        struct Backlog {
            ready_in_ms: Option<u32>,
        }
        let mut live = self
            .client
            .live(&format!("{}_backlog", self.name), &json!({}));
        loop {
            match live.next::<Backlog>().await {
                Ok(update) => {
                    // After a refusal, `take` finds out whether it lasts.
                    let ms = update.result.map_or(Some(0), |backlog| backlog.ready_in_ms);
                    ready.send_replace(
                        ms.map(|ms| Instant::now() + Duration::from_millis(ms.into())),
                    );
                }
                Err(error) => {
                    tolerate(error)?;
                    ready.send_replace(Some(Instant::now()));
                    sleep(ERROR_PAUSE).await;
                }
            }
        }
    }

    /// Sends one command `ack` or `fail`.
    pub(super) async fn send<T: Serialize>(self, verb: &str, messages: &[T]) -> Result<(), Error> {
        #[derive(Deserialize)]
        struct Acknowledged {
            refused: Vec<Failed>,
        }
        let result: Option<Acknowledged> = self.command(verb, &Messages { messages }).await?;
        if let Some(Acknowledged { refused }) = result {
            refused.iter().for_each(Failed::say);
        }
        Ok(())
    }

    /// Fails unless this relay may acknowledge messages and give them back. Otherwise each start would send messages again.
    pub(super) async fn expect_rights(self) -> Result<(), Error> {
        self.send::<()>("ack", &[]).await.or_else(tolerate)?;
        self.send::<()>("fail", &[]).await.or_else(tolerate)
    }
}
