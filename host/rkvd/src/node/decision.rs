//! Decides whether a node starts, and whether it founds a cluster, joins one, or continues as a member.

use super::error::StartError;
use super::inspect::{Facts, Standing};
use rkv_storage::{Origin, SetBack};

/// The steps that a node takes once its log is open.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// The node only tells its peers of this finding, and ends.
    pub(super) stays_out: Option<SetBack>,
    /// Also after a restart, because the founding may have been interrupted.
    pub(super) founds: bool,
    pub(super) joining: Option<Joining>,
}

/// How a node asks to become a voter at its current addresses. A new node waits for the answer, and a member asks in the
/// background.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Joining {
    NewByName,
    NewById,
    AgainByName,
    /// With the HTTP addresses of the other members.
    AgainById(Vec<String>),
}

/// Refuses the start, or plans it. Opening creates files and may enrol the node in a cluster, so call this before that as
/// well. The plan is then empty.
pub(super) fn decide(facts: &Facts) -> Result<Plan, StartError> {
    if let Some(reason) = &facts.recorded.second_cluster {
        return Err(StartError::SecondCluster(reason.clone()));
    }
    // If etcd has the newer data, the import was forgotten, or etcd ran again after a trial. Kubernetes would delete all that
    // it does not find in its store. An empty node may start if it cannot found a cluster.
    let has_name = facts.name.is_some();
    match (&facts.etcd, facts.log) {
        (Some(_), None) if has_name || !facts.joins => {
            return Err(StartError::DataOfEtcd(facts.dir.clone()));
        }
        (Some(Err(unreadable)), _) => {
            let (path, reason) = (unreadable.path.clone(), unreadable.source.to_string());
            return Err(StartError::UnreadableEtcd { path, reason });
        }
        (Some(Ok(Some(of_etcd))), Some(own)) if *of_etcd > own => {
            return Err(StartError::OlderThanEtcd(facts.dir.clone()));
        }
        _ => {}
    }
    let Some(member) = &facts.member else {
        return Ok(Plan::default());
    };
    // A member may be renamed. But if the list expects it at another address, the directory was mixed up or copied.
    if let (Some(known), Some(given)) = (&member.name, &facts.name)
        && known != given
        && member.has_moved
        && facts.listed.contains(known)
    {
        return Err(StartError::OtherName(known.clone()));
    }
    let founds = member.origin == Origin::Bootstrap;
    Ok(Plan {
        stays_out: facts.recorded.set_back_in(member.cluster),
        founds,
        joining: match &member.standing {
            Standing::Voter => None,
            Standing::NotMember if founds => None,
            Standing::NotMember if has_name => Some(Joining::NewByName),
            Standing::NotMember => Some(Joining::NewById),
            Standing::Pending(_) if has_name => Some(Joining::AgainByName),
            Standing::Pending(others) => Some(Joining::AgainById(others.clone())),
        },
    })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::etcd_folder::Unreadable;
    use crate::node::inspect::Member;
    use rkv_types::ClusterId;

    /// The facts of a node that has joined by its id, changed by each word.
    fn facts(words: &str) -> Facts {
        let at = |seconds| Some(UNIX_EPOCH + Duration::from_secs(seconds));
        let mut facts = Facts::default();
        let mut member = Member {
            origin: Origin::Join,
            cluster: Some(ClusterId([1; 16])),
            name: None,
            has_moved: false,
            standing: Standing::Voter,
        };
        for word in words.split_whitespace() {
            match word {
                "--name=a" => facts.name = Some("a".into()),
                "lists-b" => facts.listed = vec!["b".into()],
                "moved" => member.has_moved = true,
                "--join" => facts.joins = true,
                "second" => facts.recorded.second_cluster = Some("was called".into()),
                "set-back" => facts.recorded.set_back = Some((SetBack::Node, ClusterId([1; 16]))),
                "log@2" => facts.log = at(2),
                "etcd@1" => facts.etcd = Some(Ok(at(1))),
                "etcd@3" => facts.etcd = Some(Ok(at(3))),
                "etcd@?" => {
                    let (path, source) = ("wal".into(), io::Error::other("denied"));
                    facts.etcd = Some(Err(Unreadable { path, source }));
                }
                "founder" => member.origin = Origin::Bootstrap,
                "recovered" => member.cluster = Some(ClusterId([2; 16])),
                "a" | "b" => member.name = Some(word.into()),
                "new" => member.standing = Standing::NotMember,
                "pending" => member.standing = Standing::Pending(vec!["b:1".into()]),
                _ => assert_eq!(word, "unopened"),
            }
        }
        facts.member = Some(member).filter(|_| !words.contains("unopened"));
        facts
    }

    #[test]
    fn flags_and_stored_state_decide_whether_a_node_bootstraps_joins_or_stays_out_of_raft() {
        let again_by_name = || Some(Joining::AgainByName);
        let again_by_id = || Some(Joining::AgainById(vec!["b:1".into()]));
        for (words, stays_out, founds, joining) in [
            ("", None, false, None),
            ("--name=a a", None, false, None),
            ("b", None, false, None),
            ("founder new", None, true, None),
            ("founder new --name=a", None, true, None),
            ("founder --join", None, true, None),
            ("founder pending", None, true, again_by_id()),
            ("new --join", None, false, Some(Joining::NewById)),
            ("new --name=a", None, false, Some(Joining::NewByName)),
            ("pending", None, false, again_by_id()),
            ("pending --name=a", None, false, again_by_name()),
            ("pending --name=a b lists-b", None, false, again_by_name()),
            ("pending --name=a b moved", None, false, again_by_name()),
            ("set-back", Some(SetBack::Node), false, None),
            ("set-back recovered", None, false, None),
            ("etcd@1 log@2", None, false, None),
            ("unopened etcd@1 --join", None, false, None),
        ] {
            let plan = decide(&facts(words)).unwrap();
            let found = (plan.stays_out, plan.founds, plan.joining);
            assert_eq!(found, (stays_out, founds, joining), "{words}");
        }
    }

    #[test]
    fn a_refused_start_reports_its_cause() {
        for (words, cause) in [
            ("unopened second etcd@1", "was called"),
            ("unopened etcd@1", "has the data of etcd"),
            ("unopened etcd@? --name=a --join", "has the data of etcd"),
            ("unopened etcd@? --join", "wal: denied"),
            ("unopened etcd@? log@2", "wal: denied"),
            ("unopened etcd@3 log@2", "newer than the log"),
            (
                "--name=a b moved lists-b set-back",
                "belongs to the member b",
            ),
        ] {
            let error = decide(&facts(words)).unwrap_err().to_string();
            assert!(error.contains(cause), "{words}: {error}");
        }
    }
}
