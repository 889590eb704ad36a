//! Rights that change while clients write.
//!
//! Each change makes the nodes reject all commands in flight, of any user, and propose them again.
//! An activation with `from=snapshot` then replays a log that has both entries of such a command.

use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use reqwest::Method;
use rkv_tests::wait::check;
use rkv_tests::{Client, Outcome};
use tokio::time::{Instant, sleep};

use super::Nemesis;
use super::inject::PAUSE;
use crate::beside::{BOOKS, JOBS};
use crate::checker::Timestamp;
use crate::run::Run;
use crate::users::VISITOR;

/// The path of the main machine.
const MAIN: &str = "/fsm";

/// Clients of the user whose right changes.
const WRITERS: usize = 4;

/// How long a right stays granted or revoked.
const HOLD: Duration = Duration::from_millis(40);

/// An attempt to add 1 to a counter.
#[derive(Debug)]
struct Addition {
    during: Range<Timestamp>,
    outcome: Outcome,
}

impl Nemesis {
    /// Grants and revokes the right for one key again and again, while its user adds to that key. With `replay`, each
    /// machine with clients is activated `from=snapshot` meanwhile.
    pub(super) async fn change_rights(&mut self, replay: bool) -> bool {
        let machines = match replay {
            true => self.machines_with_clients().await,
            false => Some(Vec::new()),
        };
        let Some(machines) = machines else {
            return false;
        };
        // A new key, so that a late request of an earlier fault cannot touch it.
        let key = format!("rights/{}", self.run.now());
        let end = Instant::now() + Duration::from_secs(1) + self.random_long_pause();
        let writers = if self.has_store() { WRITERS } else { 0 };
        let writers: Vec<_> = (0..writers)
            .map(|_| self.run.random_member(&mut self.random))
            .collect();
        let (root, run) = (self.random_client(), &self.run);
        let writers = writers.into_iter().map(|node| run.users.visitor.at(node));
        let (revoked, additions, activations) = tokio::join!(
            grant_and_revoke(run, &root, &key, end),
            join_all(writers.map(|writer| add(run, writer, &key, end))),
            replay_all(run, &root, &machines, end),
        );
        self.tally.revocations += revoked.len();
        self.tally.activations += activations;
        if self.has_store() {
            let additions: Vec<_> = additions.into_iter().flatten().collect();
            if let Some(count) = self.read_counter(&key).await
                && let Err(found) = validate(&additions, &revoked, count)
            {
                self.run.violation(format!("{key}: {found}"));
            }
        }
        true
    }

    /// The paths of the machines whose clients would notice a command that is applied twice, and their modules.
    async fn machines_with_clients(&mut self) -> Option<Vec<(&'static str, String)>> {
        let paths: &[&str] = match self.has_store() {
            true => &[MAIN, BOOKS, JOBS],
            false => &[MAIN],
        };
        let mut machines = Vec::new();
        for path in paths {
            machines.push((*path, self.module_of(path).await?));
        }
        Some(machines)
    }

    async fn read_counter(&mut self, key: &str) -> Option<usize> {
        let path = format!("/keys/{key}");
        self.expect(&format!("{key} is read"), async |nemesis| {
            let client = nemesis.random_client();
            let answer = client.try_send(Method::GET, &path, "").await?;
            if answer.status == 404 {
                return Ok(0);
            }
            answer.has_status(200)?;
            answer.text().parse().map_err(|_| answer.to_string())
        })
        .await
    }
}

/// Returns the times in which the user certainly had no right.
async fn grant_and_revoke(
    run: &Run,
    root: &Client,
    key: &str,
    end: Instant,
) -> Vec<Range<Timestamp>> {
    let revoke = format!("/roles/{VISITOR}/keys?key={key}");
    let grant = format!("{revoke}&access=readwrite");
    let (mut revoked, mut is_certain) = (Vec::new(), true);
    while Instant::now() < end {
        let granted = Outcome::of(&root.try_follow(Method::PUT, &grant, "").await);
        // A grant with an unknown outcome can take effect at any later time.
        is_certain &= granted != Outcome::Unknown;
        sleep(HOLD).await;
        let taken = Outcome::of(&root.try_follow(Method::DELETE, &revoke, "").await);
        let since = run.now();
        sleep(HOLD).await;
        if is_certain && taken == Outcome::Acknowledged {
            revoked.push(since..run.now());
        }
    }
    revoked
}

/// Adds without an idempotency key, which would hide a command that is applied twice.
async fn add(run: &Run, writer: Client, key: &str, end: Instant) -> Vec<Addition> {
    let path = format!("/keys/{key}?add=1");
    let mut additions = Vec::new();
    while Instant::now() < end {
        let invoked = run.now();
        let answer = writer.try_follow(Method::PATCH, &path, "").await;
        let outcome = match &answer {
            Ok(answer) if answer.status == 403 => Outcome::Refused,
            answer => Outcome::of(answer),
        };
        additions.push(Addition {
            during: invoked..run.now(),
            outcome,
        });
        if outcome != Outcome::Acknowledged {
            sleep(PAUSE).await;
        }
    }
    additions
}

/// Reactivates each machine's current module with `from=snapshot`, which must not change its state.
/// Returns how often that succeeded.
async fn replay_all(run: &Run, root: &Client, machines: &[(&str, String)], end: Instant) -> usize {
    let mut activations = 0;
    for (path, module) in machines.iter().cycle() {
        // Wait until the log after the newest snapshot contains some changes of rights.
        sleep(4 * HOLD).await;
        if Instant::now() >= end {
            break;
        }
        let target = format!("{path}/activate?module={module}&from=snapshot");
        if *path == MAIN {
            run.note_replay();
        }
        let answer = root.try_follow(Method::POST, &target, "").await;
        // May be refused until all nodes are back from the last fault.
        let Some(answer) = answer.ok().filter(|answer| answer.status == 200) else {
            continue;
        };
        activations += 1;
        if answer.json::<serde_json::Value>()["dropped_commands"] != 0 {
            run.violation(format!("the same module has dropped commands: {answer}"));
        }
    }
    activations
}

/// Checks that no addition succeeded without the right, and that each took effect as its client was told.
fn validate(
    additions: &[Addition],
    revoked: &[Range<Timestamp>],
    count: usize,
) -> Result<(), String> {
    let with = |outcome| {
        additions
            .iter()
            .filter(move |addition| addition.outcome == outcome)
    };
    for Addition { during, .. } in with(Outcome::Acknowledged) {
        let covers = |time: &&Range<_>| time.start < during.start && during.end < time.end;
        if let Some(time) = revoked.iter().find(covers) {
            return Err(format!(
                "a write succeeded during {during:?}, and its right was revoked during {time:?}"
            ));
        }
    }
    let acknowledged = with(Outcome::Acknowledged).count();
    let unknown = with(Outcome::Unknown).count();
    check(
        (acknowledged..=acknowledged + unknown).contains(&count),
        || {
            format!(
                "the counter is {count} after {acknowledged} acknowledged additions, and {unknown} of unknown outcome"
            )
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn additions() -> [Addition; 3] {
        let outcomes = [Outcome::Acknowledged, Outcome::Unknown, Outcome::Refused];
        outcomes.map(|outcome| Addition {
            during: 5..8,
            outcome,
        })
    }

    #[test]
    fn lost_and_duplicated_increments_are_detected() {
        let is_valid = |count| validate(&additions(), &[], count).is_ok();
        assert_eq!([0, 1, 2, 3].map(is_valid), [false, true, true, false]);
    }

    #[test]
    fn a_successful_write_is_a_violation_only_if_permission_was_revoked_for_its_whole_duration() {
        assert_eq!(validate(&additions(), &[0..6, 7..9], 1), Ok(()));
        assert!(validate(&additions(), &[0..2, 4..9], 1).is_err());
    }
}
