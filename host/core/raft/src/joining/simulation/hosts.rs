//! Runs the rules for newcomers and for the first write while hosts are wiped, renamed, replaced and given other addresses.
//!
//! The number of hosts is fixed, every list is up to date, and the operator never wipes a majority.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use openraft::Membership;

use crate::base::Newcomer;
use crate::members::formation::formed;
use crate::members::placement::{Placement, Seen, place};
use crate::node::formation::is_forming;
use rkv_types::config::InitialCluster;
use rkv_types::{InstanceId, NodeId, NodeInfo};

const SEEDS: u64 = 200;
const STEPS: usize = 400;

/// Deliberate bugs, which the simulation must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    /// Neither addresses nor the list count.
    NameAlone,
    /// The newcomer sends no list.
    IgnoresUnlisted,
    /// A member that has moved loses its place to the next node at its address.
    AddressAlone,
    FounderIsEnough,
    /// The leader forgets to clear the marks.
    MarksStay,
}

struct Host {
    name: String,
    addr: String,
    /// The member whose data is on the disk.
    disk: Option<NodeId>,
    is_running: bool,
}

struct World {
    rng: Rng,
    bug: Option<Bug>,
    hosts: Vec<Host>,
    nodes: BTreeMap<NodeId, NodeInfo>,
    voters: BTreeSet<NodeId>,
    /// The source of new ids, names and addresses.
    serial: u64,
    has_written: bool,
    replacements: usize,
}

impl World {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let mut rng = Rng::with_seed(seed);
        let host = |index: usize| Host {
            name: format!("first{index}"),
            addr: format!("first{index}:1"),
            disk: None,
            is_running: true,
        };
        let mut world = Self {
            hosts: (0..rng.usize(3..=5)).map(host).collect(),
            rng,
            bug,
            nodes: BTreeMap::new(),
            voters: BTreeSet::new(),
            serial: 0,
            has_written: false,
            replacements: 0,
        };
        let founder = world.add(0, true);
        world.voters.insert(founder);
        world
    }

    fn membership(&self) -> Membership<NodeId, NodeInfo> {
        Membership::new(vec![self.voters.clone()], self.nodes.clone()).unwrap()
    }

    fn list(&self, index: usize) -> InitialCluster {
        let nodes = self.hosts.iter();
        InitialCluster {
            name: self.hosts[index].name.clone(),
            nodes: nodes.map(|it| (it.name.clone(), it.addr.clone())).collect(),
            exists: false,
        }
    }

    fn host_of(&self, id: NodeId) -> Option<&Host> {
        self.hosts.iter().find(|host| host.disk == Some(id))
    }

    fn answers(&self, id: NodeId) -> bool {
        self.host_of(id).is_some_and(|host| host.is_running)
    }

    fn is_majority(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.voters.iter().filter(|id| counts(**id)).count() * 2 > self.voters.len()
    }

    fn add(&mut self, index: usize, is_forming: bool) -> NodeId {
        self.serial += 1;
        let host = &mut self.hosts[index];
        let node = NodeInfo {
            raft_addr: host.addr.clone(),
            instance: InstanceId([1; 16]),
            name: host.name.as_str().into(),
            is_forming,
            ..NodeInfo::default()
        };
        host.disk = Some(self.serial);
        self.nodes.insert(self.serial, node);
        self.serial
    }

    fn remove(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        self.voters.remove(&id);
    }

    /// Lets a host do one thing: ask for an id, or announce its address and get its vote.
    fn advance(&mut self, index: usize) -> Result<(), String> {
        if !self.hosts[index].is_running || !self.is_majority(|id| self.answers(id)) {
            return Ok(());
        }
        let Some(id) = self.hosts[index].disk else {
            return self.enrol(index);
        };
        self.nodes.get_mut(&id).unwrap().raft_addr = self.hosts[index].addr.clone();
        self.voters.insert(id);
        if self.voters.len() > self.hosts.len() {
            return Err("more voters than hosts".to_owned());
        }
        self.write(index)
    }

    fn enrol(&mut self, index: usize) -> Result<(), String> {
        let host = &self.hosts[index];
        let newcomer = Newcomer {
            name: host.name.clone(),
            instance: InstanceId([2; 16]),
            raft_addr: host.addr.clone(),
            http_addr: String::new(),
            listed: match self.bug {
                Some(Bug::NameAlone | Bug::IgnoresUnlisted) => Vec::new(),
                Some(Bug::AddressAlone) => vec![host.name.clone()],
                _ => Newcomer::names_of(&self.list(index)),
            },
        };
        let seen = self.nodes.iter().map(|(id, node)| Seen {
            id: *id,
            node,
            is_voter: self.voters.contains(id),
            is_silent: !self.answers(*id),
            has_address: node.raft_addr == host.addr && self.bug != Some(Bug::NameAlone),
        });
        let placement = place(&newcomer, &seen.collect::<Vec<_>>());
        match placement {
            Placement::Replace(ids) => {
                for id in ids {
                    if self.host_of(id).is_some() {
                        return Err("removed a member that has its data".to_owned());
                    }
                    self.remove(id);
                    self.replacements += 1;
                }
                let mark = is_forming(&self.membership());
                self.add(index, mark);
            }
            Placement::NameInUse(_) => return Err("refused a name that is free".to_owned()),
            // The operator follows the advice.
            Placement::AddressInUse(id) | Placement::Unlisted(id) => {
                if self.host_of(id).is_none() {
                    self.remove(id);
                }
            }
        }
        Ok(())
    }

    /// A client writes while this voter leads.
    fn write(&mut self, leader: usize) -> Result<(), String> {
        let mut listed = self.list(leader);
        if self.bug == Some(Bug::FounderIsEnough) {
            listed
                .nodes
                .retain(|name, _| *name == self.hosts[leader].name);
        }
        let cleared = formed(&self.membership(), &listed);
        let is_open = cleared.is_some() || !is_forming(&self.membership());
        if let Some(nodes) = cleared.filter(|_| self.bug != Some(Bug::MarksStay)) {
            self.nodes = nodes;
        }
        match (self.has_written, is_open) {
            (false, true) if self.voters.len() < self.hosts.len() => {
                Err("acknowledged a write with too few voters".to_owned())
            }
            (true, false) => Err("an established cluster refuses writes".to_owned()),
            _ => {
                self.has_written = is_open;
                Ok(())
            }
        }
    }

    fn disturb(&mut self, index: usize) {
        let (kind, lost) = (self.rng.u32(..8), self.hosts[index].disk);
        self.hosts[index].is_running = false;
        if kind < 2 {
            // An orchestrator restarts two nodes, and each gets the address of the other.
            let other = self.rng.usize(..self.hosts.len());
            let own = self.hosts[index].addr.clone();
            self.hosts[index].addr = std::mem::replace(&mut self.hosts[other].addr, own);
            self.hosts[other].is_running = false;
        } else if kind >= 4 && self.is_majority(|id| Some(id) != lost && self.host_of(id).is_some())
        {
            self.serial += 1;
            let host = &mut self.hosts[index];
            host.disk = None;
            if kind & 1 != 0 {
                host.name = format!("name{}", self.serial);
            }
            if kind & 2 != 0 {
                host.addr = format!("host{}:1", self.serial);
            }
        }
    }
}

/// Returns how many members were replaced.
fn simulate(seed: u64, bug: Option<Bug>) -> Result<usize, String> {
    let mut world = World::new(seed, bug);
    let size = world.hosts.len();
    for _ in 0..STEPS {
        let index = world.rng.usize(..size);
        match world.rng.u32(..100) {
            ..10 => world.disturb(index),
            10..50 => world.hosts[index].is_running = true,
            _ => world.advance(index)?,
        }
    }
    for host in &mut world.hosts {
        host.is_running = true;
    }
    (0..10 * size).try_for_each(|step| world.advance(step % size))?;
    let votes = |host: &Host| host.disk.is_some_and(|id| world.voters.contains(&id));
    match world.has_written && world.hosts.iter().all(votes) {
        true => Ok(world.replacements),
        false => Err("the cluster is incomplete although all hosts run".to_owned()),
    }
}

#[test]
fn wiping_or_replacing_hosts_never_loses_a_voter_or_allows_writes_with_too_few_voters() {
    let run = |seed| simulate(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let replaced: usize = (0..SEEDS).map(run).sum();
    assert!(replaced as u64 > SEEDS, "only {replaced} replacements");
}

#[test]
fn the_simulation_detects_each_bug_injected_into_the_membership_rules() {
    for (bug, symptom) in [
        (Bug::NameAlone, "more voters than hosts"),
        (Bug::IgnoresUnlisted, "more voters than hosts"),
        (Bug::AddressAlone, "has its data"),
        (Bug::FounderIsEnough, "too few voters"),
        (Bug::MarksStay, "refuses writes"),
    ] {
        let mut errors = (0..SEEDS).filter_map(|seed| simulate(seed, Some(bug)).err());
        assert!(errors.any(|error| error.contains(symptom)), "{bug:?}");
    }
}
