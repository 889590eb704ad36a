//! One call of a batch: its JSON, its right, and its result.

use std::sync::Arc;

use bytes::Bytes;
use rkv_api::batch::{BatchCall, MessageResult, StoreResult};
use rkv_api::store::{Step, StepResult};
use rkv_kv_api::etcd::{Operation, Outcome};
use rkv_kv_api::{command, reply};
use rkv_raft::{ClientCommand, ProposeError, RaftMachine, ReadError};
use rkv_schema::Kind;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use crate::access::Part;
use crate::http::common::Api;
use crate::http::common::options::checked_key;
use crate::http::store::txn;
use crate::machines::{self, Grant, wait_for_module};
use crate::problems::broken_module;
use crate::request::Problem;
use crate::request::body::Received;
use crate::{functions, kv};

/// The content of a call, by its kind.
pub(super) enum Asked {
    Function { name: String, arguments: Received },
    Message(Bytes),
    Store(Operation),
}

/// A call as its client has written it.
pub(super) struct Parsed {
    /// Names the call in the audit log.
    pub(super) name: String,
    pub(super) asked: Asked,
    pub(super) idempotency_key: Option<String>,
}

impl Parsed {
    pub(super) fn of(json: &RawValue) -> Result<Self, Problem> {
        let call: BatchCall = serde_json::from_str(json.get())
            .map_err(|error| Problem::bad_request(format!("this is not a call: {error}")))?;
        let mut found = Vec::new();
        match (call.function, call.arguments) {
            (Some(name), arguments) => {
                let arguments = arguments.map(|json| Box::<str>::from(json).into_string());
                let arguments = arguments.unwrap_or_default().into();
                found.push((name.clone(), Asked::Function { name, arguments }));
            }
            (None, Some(_)) => {
                return Err(Problem::bad_request(
                    "the call has `arguments`, but no `function` to pass them to",
                ));
            }
            (None, None) => {}
        }
        let decoded = call.base64.as_deref().map(txn::bytes).transpose()?;
        for message in [call.text.map(String::into_bytes), decoded]
            .into_iter()
            .flatten()
        {
            found.push(("message".to_owned(), Asked::Message(message.into())));
        }
        for (name, step) in [
            ("put", call.put.map(Step::Put)),
            ("delete", call.delete.map(Step::Delete)),
            ("add", call.add.map(Step::Add)),
            ("txn", call.txn.map(Step::Txn)),
            ("get", call.get.map(Step::Get)),
        ] {
            if let Some(step) = step {
                found.push((name.to_owned(), Asked::Store(txn::operation(step)?)));
            }
        }
        let Ok([(name, asked)]) = <[_; 1]>::try_from(found) else {
            let detail =
                "each call has one of function, text, base64, put, delete, add, txn and get";
            return Err(Problem::bad_request(detail));
        };
        Ok(Self {
            name,
            asked,
            idempotency_key: call.idempotency_key.map(checked_key).transpose()?,
        })
    }
}

/// The right that a call needs, by the kind of call.
pub(super) enum Right {
    Function(functions::Encoded),
    Message(Grant<'static>),
    Store(kv::Rights),
}

/// A call that is ready for the module. Of a query, only the `bytes` count.
pub(super) struct Ready {
    pub(super) command: ClientCommand,
    pub(super) right: Right,
}

/// The machine of a batch, as its caller sees it.
pub(super) struct Callee<'a> {
    pub(super) api: &'a Api,
    pub(super) machine: &'a Arc<RaftMachine>,
    pub(super) kind: Kind,
}

impl Callee<'_> {
    /// Validates and encodes a call, as its own route would.
    pub(super) async fn encode(
        &self,
        asked: Asked,
        options: ClientCommand,
    ) -> Result<Ready, Problem> {
        let (api, machine) = (self.api, self.machine);
        let (bytes, right) = match asked {
            Asked::Function { name, arguments } => {
                let call = self.admit(name).await?;
                let (message, encoded) = api.functions.encode(call, &arguments).await?;
                (message, Right::Function(encoded))
            }
            Asked::Message(bytes) if bytes.is_empty() && self.kind == Kind::Command => {
                return Err(machines::Error::EmptyCommand.into());
            }
            Asked::Message(bytes) => {
                api.functions.expect_outboxes(api.caller(), machine).await?;
                wait_for_module(machine, api.limits.request_timeout).await?;
                let grant = api.machines.authorize(api.caller(), machine, Part::All);
                (bytes, Right::Message(grant.await?))
            }
            Asked::Store(operation) => return self.encode_for_store(operation, options).await,
        };
        let command = ClientCommand { bytes, ..options };
        Ok(Ready { command, right })
    }

    pub(super) async fn admit(&self, function: String) -> Result<functions::Call, Problem> {
        let (api, machine) = (self.api, Arc::clone(self.machine));
        let admitted = api
            .functions
            .admit(api.caller(), machine, (self.kind, function));
        admitted.await
    }

    async fn encode_for_store(
        &self,
        operation: Operation,
        options: ClientCommand,
    ) -> Result<Ready, Problem> {
        if !self.machine.handle.name().is_main() {
            let detail = "keys are in the machine main: send this call to /machines/main/batch";
            return Err(Problem::bad_request(detail));
        }
        let kind = match (self.kind, operation) {
            (Kind::Query, Operation::Range(range)) => {
                let (bytes, rights) = self.api.kv.encode_range(range).await?;
                let (command, right) = (ClientCommand { bytes, ..options }, Right::Store(rights));
                return Ok(Ready { command, right });
            }
            (Kind::Query, _) | (_, Operation::Range(_)) => {
                let detail =
                    "`get` belongs to `queries`, and the store's other calls to `commands`";
                return Err(Problem::bad_request(detail));
            }
            (_, Operation::Put(put)) => command::Kind::Put(put),
            (_, Operation::DeleteRange(delete)) => command::Kind::DeleteRange(delete),
            (_, Operation::Add(add)) => command::Kind::Add(add),
            (_, Operation::Txn(txn)) => command::Kind::Txn(txn),
        };
        let (command, rights) = self.api.kv.encode_command(kind, options).await?;
        let right = Right::Store(rights);
        Ok(Ready { command, right })
    }

    /// Fails unless the caller has the right now. Returns the auth revision that was checked.
    pub(super) async fn confirm(&self, right: &Right) -> Result<u64, Problem> {
        match right {
            Right::Function(encoded) => self.api.functions.confirm(encoded).await,
            Right::Message(grant) => Ok(grant.confirm().await?),
            Right::Store(rights) => Ok(self.api.kv.confirm(rights).await?),
        }
    }

    /// Converts the module's response to the call's result.
    pub(super) async fn decode(
        &self,
        right: &mut Right,
        response: Response,
    ) -> Result<Done, Problem> {
        match (right, response) {
            (Right::Store(_), Response::OfQuery(answer)) => {
                let (revision, found) = kv::decode_range(answer)?;
                Ok(Done::of_store(revision, txn::result(Outcome::Range(found))))
            }
            (Right::Store(_), Response::OfCommand(outcome)) => {
                let reply = kv::decode_reply(outcome.map_err(kv::Error::from))?;
                let step = match reply.kind {
                    Some(reply::Kind::DeleteRange(done)) => txn::result(Outcome::DeleteRange(done)),
                    Some(reply::Kind::Add(done)) => txn::result(Outcome::Add(done)),
                    Some(reply::Kind::Txn(done)) => txn::result(Outcome::Txn(done)),
                    _ => StepResult::default(),
                };
                Ok(Done::of_store(reply.revision, step))
            }
            (Right::Message(_), response) => {
                let (text, base64) = rkv_api::text::encode(response.into_result()?);
                Ok(Done::of(&MessageResult { text, base64 }))
            }
            (Right::Function(encoded), response) => {
                let json = self.api.functions.decode(encoded, response.into_result());
                self.checked(&json.await?)
            }
        }
    }

    /// Text that is not JSON would corrupt the results of the other calls.
    pub(super) fn checked(&self, json: &[u8]) -> Result<Done, Problem> {
        let json = serde_json::from_slice(json).map_err(|error| {
            let problem = broken_module(format!("the function's result is not JSON: {error}"));
            if self.kind == Kind::Command {
                problem.applied()
            } else {
                problem
            }
        })?;
        Ok(Done {
            json,
            revision: None,
        })
    }
}

/// The module's response, or why there is none.
pub(super) enum Response {
    OfCommand(Result<Bytes, ProposeError>),
    OfQuery(Result<Bytes, ReadError>),
}

impl Response {
    fn into_result(self) -> Result<Bytes, machines::Error> {
        match self {
            Self::OfCommand(outcome) => Ok(outcome?),
            Self::OfQuery(answer) => Ok(answer?),
        }
    }
}

/// The result of a call that has succeeded.
pub(super) struct Done {
    pub(super) json: Box<RawValue>,
    /// The store's revision, for the audit log.
    pub(super) revision: Option<i64>,
}

impl Done {
    fn of(result: &impl Serialize) -> Self {
        Self {
            json: to_raw_value(result).expect("strings and numbers serialize"),
            revision: None,
        }
    }

    fn of_store(revision: i64, step: StepResult) -> Self {
        Self {
            revision: Some(revision),
            ..Self::of(&StoreResult { revision, step })
        }
    }
}
