//! The clocks and the random bytes of one call.

use std::collections::BTreeMap;

use hmac::{Hmac, KeyInit, Mac};
use rkv_types::clock::Time;
use rkv_types::{LogIndex, Secret};
use sha2::Sha256;

use super::seeding::{OrdinaryStacks, Request, Seeding, Stack};
use crate::Context;

const BLOCK_BYTES: usize = 32;

/// Calls with different purposes get unrelated random bytes, also at the same log index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Command = 1,
    Query = 2,
    Wake = 3,
    Adopt = 4,
}

/// What WASI tells a module during the present call.
#[derive(Debug)]
pub(crate) struct Inputs {
    secret: Secret,
    /// `None` in calls that nodes make at different log indexes, such as those for snapshots. They get constants.
    call: Option<(Purpose, LogIndex, Time)>,
    salt: Option<u128>,
    /// The requests of this call so far. Each size has its own stream, so that most seeds of a runtime shift nothing. Bounded
    /// by the call's fuel.
    requests: BTreeMap<Request, u64>,
    /// `None` for a stored machine, whose instances have the same age on all nodes.
    seeding: Option<Seeding>,
}

/// The secret of the machine that the entry at `since` has added.
pub fn machine_secret(cluster: &Secret, since: LogIndex) -> Secret {
    let mac = keyed(cluster).chain_update(b"machine");
    let mac = mac.chain_update(since.to_le_bytes());
    Secret(mac.finalize().into_bytes().into())
}

fn keyed(secret: &Secret) -> Hmac<Sha256> {
    Hmac::new_from_slice(&secret.0).expect("HMAC takes keys of any size")
}

impl Inputs {
    pub(crate) fn new(secret: Secret) -> Self {
        Self {
            secret,
            call: None,
            salt: None,
            requests: BTreeMap::new(),
            seeding: None,
        }
    }

    pub(crate) fn watch_seeding(&mut self, ordinary: OrdinaryStacks) {
        self.seeding = Some(Seeding::new(ordinary));
    }

    /// Must precede each call into the module. For `salt`, see [`crate::ApplyEntry::salt`].
    pub(crate) fn begin(&mut self, call: Option<(Purpose, Context)>, salt: Option<u128>) {
        self.salt = salt.filter(|_| call.is_some());
        self.call = call.map(|(purpose, now)| (purpose, now.index, now.time));
        if !self.requests.is_empty() {
            self.requests.clear();
            self.seeding.iter_mut().for_each(Seeding::begin_call);
        }
    }

    /// Whether a seed that the runtime takes only once may have shifted other random bytes of this call.
    pub(crate) fn may_have_seeded(&self) -> bool {
        let total = |request| self.requests.get(&request).copied().unwrap_or_default();
        let seeding = self.seeding.as_ref();
        seeding.is_some_and(|seeding| seeding.may_have_shifted(total))
    }

    /// Whether [`Self::bytes`] has use for the stack.
    pub(super) fn wants_stack(&self) -> bool {
        self.call.is_some() && self.seeding.as_ref().is_some_and(Seeding::has_room)
    }

    pub(super) fn time(&self) -> Time {
        self.call.map(|(.., time)| time).unwrap_or_default()
    }

    /// HMAC-SHA256 in counter mode.
    pub(super) fn bytes(&mut self, (source, count): Request, stack: Option<Stack>) -> Vec<u8> {
        let (mut mac, purpose, index) = match self.call {
            Some((purpose, index, _)) => (keyed(&self.secret), purpose as u64, index),
            None => (keyed(&Secret::default()), 0, 0),
        };
        let earlier = self.requests.entry((source, count)).or_default();
        for word in [purpose, index, source as u64, count as u64, *earlier] {
            mac.update(&word.to_le_bytes());
        }
        if let Some(salt) = self.salt {
            mac.update(&salt.to_le_bytes());
        }
        *earlier += 1;
        if let Some((seeding, stack)) = self.seeding.as_mut().zip(stack) {
            seeding.note(stack, (source, count), *earlier);
        }
        let mut bytes = vec![0; count];
        for (block, number) in bytes.chunks_mut(BLOCK_BYTES).zip(0_u32..) {
            let whole = mac.clone().chain_update(number.to_le_bytes()).finalize();
            block.copy_from_slice(&whole.into_bytes()[..block.len()]);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::wasi::seeding::Source;

    fn during(secret: Secret, call: Option<(Purpose, LogIndex)>) -> Inputs {
        let mut inputs = Inputs::new(secret);
        let at = |index| Context {
            index,
            ..Context::default()
        };
        inputs.begin(call.map(|(purpose, index)| (purpose, at(index))), None);
        inputs
    }

    #[test]
    fn random_bytes_differ_by_cluster_machine_purpose_index_source_and_request() {
        let mut seen = BTreeSet::new();
        for (cluster, since) in [(1, 0), (2, 0), (1, 5)] {
            let secret = machine_secret(&Secret([cluster; 32]), since);
            for purpose in [
                Purpose::Command,
                Purpose::Query,
                Purpose::Wake,
                Purpose::Adopt,
            ] {
                for index in [7, 8] {
                    let mut inputs = during(secret, Some((purpose, index)));
                    for source in [Source::Secure, Source::Secure, Source::Insecure] {
                        for block in inputs.bytes((source, 48), None).chunks(16) {
                            assert!(seen.insert(block.to_vec()));
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn random_bytes_do_not_depend_on_earlier_calls_or_requests_of_another_size() {
        let (secret, call) = (Secret([1; 32]), Some((Purpose::Command, 7)));
        let mut seeded = during(secret, Some((Purpose::Command, 6)));
        seeded.bytes((Source::Secure, 32), None);
        let now = Context {
            index: 7,
            ..Context::default()
        };
        seeded.begin(Some((Purpose::Command, now)), None);
        seeded.bytes((Source::Secure, 16), None);
        assert_eq!(
            seeded.bytes((Source::Secure, 32), None),
            during(secret, call).bytes((Source::Secure, 32), None)
        );
    }

    #[test]
    fn random_bytes_outside_a_command_or_query_do_not_depend_on_the_cluster_secret() {
        let [one, other] =
            [1, 2].map(|byte| during(Secret([byte; 32]), None).bytes((Source::Secure, 8), None));
        assert_eq!(one, other);
    }
}
