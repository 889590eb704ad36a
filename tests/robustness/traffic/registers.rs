//! Keys that are overwritten.

use reqwest::Method;
use rkv_etcd_api::store::{KeyValue, Outcome as Response};
use rkv_tests::{Outcome, key_path};

use super::TrafficClient;
use crate::caller::Reply;
use crate::checker::{Changes, Value};
use crate::history::Action;
use crate::keys;

/// Registers of an epoch. Few, so that clients use the same ones at the same time.
pub(crate) const REGISTERS: u32 = 16;

/// What a client has read.
#[derive(Debug, Clone, Copy)]
struct Known {
    value: Option<Value>,
    /// 0 if there is no value.
    revision: i64,
}

pub(crate) fn register_path(epoch: u64, register: u32) -> String {
    key_path(&keys::register(epoch, register))
}

/// What a read of a register has returned. `None` if it failed.
pub(crate) fn register_read(register: u32, reply: &Reply) -> Option<Action> {
    let answer = reply.success()?;
    let decoded = |value| {
        let number = keys::number(value);
        number.unwrap_or_else(|| panic!("a value that was never written: {answer}"))
    };
    let seen = (answer.status == 200).then(|| decoded(&answer.body));
    Some(Action::Get { register, seen })
}

impl TrafficClient {
    fn random_register(&mut self) -> u32 {
        self.caller.random.u32(..REGISTERS)
    }

    pub(super) async fn get(&mut self) {
        let register = self.random_register();
        self.read_register(register).await;
    }

    async fn read_register(&mut self, register: u32) -> Option<Known> {
        let path = register_path(self.epoch, register);
        let reply = self.caller.send("get", Method::GET, &path, &[], "").await;
        let action = register_read(register, &reply)?;
        let Action::Get { seen: value, .. } = action else {
            return None;
        };
        self.record(&reply, action);
        let revision = reply.revision().unwrap_or_default();
        Some(Known { value, revision })
    }

    /// Reads a register by gRPC, and replaces the value if it has not changed since.
    pub(super) async fn grpc_swap(&mut self) {
        let register = self.random_register();
        let key = keys::register(self.epoch, register);
        let (reply, found) = self.caller.grpc_get(&key).await;
        let Ok(mut found) = found else { return };
        let found = found.kvs.pop();
        let decode = |kv: &KeyValue| keys::number(&kv.value).expect("a value that was written");
        let seen = found.as_ref().map(decode);
        self.record(&reply, Action::Get { register, seen });

        let value = self.unique().into();
        let expected = found.map_or(0, |kv| kv.mod_revision);
        let text = keys::text(value).to_vec();
        let (reply, swapped) = self.caller.grpc_swap(&key, expected, text).await;
        let action = match swapped {
            Ok(mut swapped) if !swapped.succeeded => {
                let present = match swapped.responses.pop().and_then(|one| one.response) {
                    Some(Response::Range(mut range)) => range.kvs.pop(),
                    other => panic!("{other:?}"),
                };
                Action::Kept {
                    register,
                    expected,
                    present: present.map_or(0, |kv| kv.mod_revision),
                }
            }
            swapped => {
                if let Some(header) = swapped.ok().and_then(|swapped| swapped.header) {
                    let changes = Changes::from([(key, Some(value.to_string()))]);
                    self.record_write(&reply, header.revision, changes);
                }
                Action::Swap {
                    register,
                    expected: seen,
                    value,
                }
            }
        };
        self.record(&reply, action);
    }

    pub(super) async fn grpc_put(&mut self) {
        let (register, value) = (self.random_register(), self.unique().into());
        let key = keys::register(self.epoch, register);
        let text = keys::text(value).to_vec();
        let (reply, put) = self.caller.grpc_put(&key, text, 0).await;
        self.record(&reply, Action::Put { register, value });
        if let Some(header) = put.ok().and_then(|put| put.header) {
            let changes = Changes::from([(key, Some(value.to_string()))]);
            self.record_write(&reply, header.revision, changes);
        }
    }

    pub(super) async fn put(&mut self) {
        let (register, value) = (self.random_register(), self.unique().into());
        let method = match self.caller.random.bool() {
            true => Method::PUT,
            // The response to `POST` has no revision.
            false => Method::POST,
        };
        let path = register_path(self.epoch, register);
        let put = self
            .caller
            .send("put", method, &path, &[], keys::text(value));
        let reply = put.await;
        self.record(&reply, Action::Put { register, value });
        self.record_register(&reply, register, value);
    }

    /// Reads a register, and replaces the value if it has not changed since.
    pub(super) async fn swap(&mut self) {
        let register = self.random_register();
        let Some(known) = self.read_register(register).await else {
            return;
        };
        let value = self.unique().into();
        let tag = format!("\"{}\"", known.revision);
        let headers = match known.value {
            Some(_) => [("if-match", &tag[..])],
            None => [("if-none-match", "*")],
        };
        let path = register_path(self.epoch, register);
        let body = keys::text(value);
        let swap = self.caller.send("swap", Method::PUT, &path, &headers, body);
        let reply = swap.await;
        match reply.answer.as_ref().filter(|answer| answer.status == 412) {
            Some(answer) => {
                let present = answer.problem(412).revision;
                let kept = Action::Kept {
                    register,
                    expected: known.revision,
                    present: present.expect("the revision of the key"),
                };
                let outcome = Outcome::Acknowledged;
                self.record(&Reply { outcome, ..reply }, kept);
            }
            None => {
                let expected = known.value;
                let swap = Action::Swap {
                    register,
                    expected,
                    value,
                };
                self.record(&reply, swap);
                self.record_register(&reply, register, value);
            }
        }
    }

    pub(super) async fn delete(&mut self) {
        let register = self.random_register();
        let path = register_path(self.epoch, register);
        let delete = self.caller.send("delete", Method::DELETE, &path, &[], "");
        let reply = delete.await;
        self.record(&reply, Action::Delete { register });
    }

    /// Records the revision of what was written, if the answer names it.
    fn record_register(&self, reply: &Reply, register: u32, value: Value) {
        if let Some(revision) = reply.revision() {
            let key = keys::register(self.epoch, register);
            let changes = Changes::from([(key, Some(value.to_string()))]);
            self.record_write(reply, revision, changes);
        }
    }
}
