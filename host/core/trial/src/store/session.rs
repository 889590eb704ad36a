//! Sends the store's requests to a module, and compares its answers with the expected ones.

use rkv_kv_api::{Answer, Command, Message, Query, Refusal, Reply, answer, command, reply};
use rkv_state::{Failed, Response, StateError};
use rkv_types::{Failure, TrapKind};
use rkv_wasm::Event;

use super::words::{self, Words};
use crate::excerpt::excerpt;
use crate::sandbox::Sandbox;
use crate::stop::Deadline;

/// Real leases that expire on a copy may keep a timer due for many ticks.
const MAX_TICKS: usize = 16_384;

/// The most consecutive ticks that neither delete a key nor shrink the map.
pub(super) const MAX_QUIET_TICKS: usize = 1_024;

/// A run ends after this many traps, because a trap can take seconds.
const MAX_TRAPS: u32 = 4;

/// Why a part of the store has not worked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Miss {
    /// The module has trapped, lost keys, or kept them beyond their time.
    Fails(String),
    /// The module has given another answer than the store gives.
    Differs(String),
    /// The module has refused a request by a rule of its own.
    Refuses(String),
    /// The run had ended before.
    Untried,
}

pub(super) type Tried<T = ()> = Result<T, Miss>;

impl From<StateError> for Miss {
    fn from(error: StateError) -> Self {
        Self::Fails(match error {
            StateError::Unreadable(refusal) => excerpt(refusal.failure().message.as_bytes()),
            error => error.to_string(),
        })
    }
}

/// A module that is used as a store.
pub(super) struct Session {
    pub(super) sandbox: Sandbox,
    /// The beginning of the keys of the present scene.
    pub(super) prefix: Vec<u8>,
    caller: Option<String>,
    deadline: Deadline,
    traps: u32,
}

impl Session {
    pub(super) fn new(sandbox: Sandbox, caller: Option<&str>, deadline: Deadline) -> Self {
        Self {
            sandbox,
            prefix: Vec::new(),
            caller: caller.map(str::to_owned),
            deadline,
            traps: 0,
        }
    }

    pub(super) fn key(&self, name: &str) -> Vec<u8> {
        [&self.prefix, name.as_bytes()].concat()
    }

    /// Sends a command. `expected` is its reply in [`Words`], followed by the keys that get an event.
    pub(super) fn send(&mut self, kind: command::Kind, expected: &str) -> Tried<Reply> {
        let request = words::command(&kind);
        // The host renews leases for many users at once.
        let is_of_host = matches!(kind, command::Kind::KeepAlive(_));
        let caller = self.caller.clone().filter(|_| !is_of_host);
        let bytes = Command::from(kind).encode_to_vec();
        let outcome = self.call(|sandbox| sandbox.apply(caller.as_deref(), bytes))?;
        let (reply, events) = (self.decode(request, outcome.response)?, outcome.events);
        let show =
            |reply: &Reply| Words(&self.prefix).reply(reply.kind.as_ref()) + &self.events(&events);
        judge(request, reply, show, expected)
    }

    /// Sends a query. `expected` is its answer in [`Words`].
    pub(super) fn ask(&mut self, query: impl Into<Query>, expected: &str) -> Tried<Answer> {
        let (request, answer) = self.query(&query.into())?;
        let show = |answer: &Answer| Words(&self.prefix).answer(answer.kind.as_ref());
        judge(request, answer, show, expected)
    }

    /// Sends a query whose answer depends on the state that the trial began with.
    pub(super) fn look(&mut self, query: impl Into<Query>) -> Tried<Option<answer::Kind>> {
        let (request, answer) = self.query(&query.into())?;
        let answer = answer.map_err(|failure| unexpected(request, &failure, "an answer"))?;
        Ok(answer.kind)
    }

    /// Grants a lease, and returns its id.
    pub(super) fn grant(&mut self, ttl: i64) -> Tried<i64> {
        let grant = command::Kind::Grant(rkv_kv_api::etcd::LeaseGrantRequest { ttl, id: 0 });
        match self.send(grant, &format!("a lease of {ttl} s"))?.kind {
            Some(reply::Kind::Grant(granted)) if granted.id != 0 => Ok(granted.id),
            _ => Err(Miss::Differs("a new lease has no id".to_owned())),
        }
    }

    /// Lets time pass. As on a cluster without writes, the module runs only if it has set a timer. Returns the events.
    pub(super) fn wait(&mut self, seconds: u64) -> Tried<String> {
        self.wait_for_ticks(seconds, MAX_TICKS)
    }

    /// Like [`Self::wait`], for a caller that can leave work undone.
    pub(super) fn wait_for_ticks(&mut self, seconds: u64, max_ticks: usize) -> Tried<String> {
        self.sandbox.wait(seconds * 1_000);
        let (mut events, mut last_busy) = (Vec::new(), 0);
        for tick in 0..max_ticks {
            if self.sandbox.next_timer_ms() != Some(0) || tick - last_busy >= MAX_QUIET_TICKS {
                break;
            }
            let before = self.pairs();
            let mut outcome = self.call(Sandbox::tick)?;
            if let Err(Failed::Trapped(kind)) = outcome.response {
                return Err(self.trapped("`wake`", kind));
            }
            if !outcome.events.is_empty() || self.pairs() < before {
                last_busy = tick;
            }
            outcome
                .events
                .retain(|event| event.key.starts_with(&self.prefix));
            events.append(&mut outcome.events);
        }
        Ok(self.events(&events))
    }

    /// The size of the map, if the module has one.
    pub(super) fn pairs(&self) -> u64 {
        self.sandbox.state.usage().map.map_or(0, |map| map.pairs)
    }

    fn query(&mut self, query: &Query) -> Tried<(&'static str, Result<Answer, Failure>)> {
        let request = words::query(query);
        // The host sends the store's queries without a caller.
        let response = self.call(|sandbox| sandbox.query(None, &query.encode_to_vec()))?;
        Ok((request, self.decode(request, response)?))
    }

    pub(super) fn call<T>(
        &mut self,
        call: impl FnOnce(&mut Sandbox) -> Result<T, StateError>,
    ) -> Tried<T> {
        if self.traps >= MAX_TRAPS || self.deadline.check().is_err() {
            return Err(Miss::Untried);
        }
        // A state must not be used after an error.
        Ok(call(&mut self.sandbox).inspect_err(|_| self.traps = MAX_TRAPS)?)
    }

    fn decode<T: Message + Default>(
        &mut self,
        request: &str,
        response: Response,
    ) -> Tried<Result<T, Failure>> {
        match response {
            Ok(bytes) => T::decode(&bytes[..]).map(Ok).map_err(|_| {
                let found = excerpt(&bytes);
                Miss::Fails(format!(
                    "{request} gets an answer in another encoding: {found}"
                ))
            }),
            Err(Failed::Refused(failure)) => Ok(Err(failure)),
            Err(Failed::Trapped(TrapKind::OverQuota)) => {
                Err(Miss::Refuses(format!("{request} exceeds the quota")))
            }
            Err(Failed::Trapped(kind)) => Err(self.trapped(request, kind)),
        }
    }

    fn trapped(&mut self, request: &str, kind: TrapKind) -> Miss {
        self.traps += 1;
        Miss::Fails(format!("{request} traps: {kind}"))
    }

    fn events(&self, events: &[Event]) -> String {
        Words(&self.prefix).events(events)
    }
}

/// A refusal that was expected gives an empty message.
fn judge<T: Default>(
    request: &str,
    result: Result<T, Failure>,
    show: impl FnOnce(&T) -> String,
    expected: &str,
) -> Tried<T> {
    match result {
        Ok(message) => {
            same(request, &show(&message), expected)?;
            Ok(message)
        }
        Err(failure) if words::refusal(failure.code) == expected => Ok(T::default()),
        Err(failure) => Err(unexpected(request, &failure, expected)),
    }
}

pub(super) fn same(request: &str, found: &str, expected: &str) -> Tried {
    ensure(found == expected, || {
        let found = excerpt(found.as_bytes());
        format!("{request} gives `{found}` instead of `{expected}`")
    })
}

pub(super) fn ensure(holds: bool, otherwise: impl FnOnce() -> String) -> Tried {
    holds
        .then_some(())
        .ok_or_else(|| Miss::Differs(otherwise()))
}

/// The store's own codes are a difference, and any other code is a rule of a wrapper.
fn unexpected(request: &str, failure: &Failure, expected: &str) -> Miss {
    let (message, code) = (excerpt(failure.message.as_bytes()), failure.code);
    match Refusal::from_code(code) {
        Some(_) => Miss::Differs(format!(
            "{request} gives `refused: {message} (code {code})` instead of `{expected}`"
        )),
        None => Miss::Refuses(format!("{request} is refused: {message} (code {code})")),
    }
}
