//! Runs the founding rule through random orders of starts, crashes, wipes, partitions and late messages.
//!
//! A member admits a node whether or not it has a majority, so data spreads more freely than in a real cluster.

mod hosts;

use fastrand::Rng;

use super::rule::{Rule, Step};
use crate::peers::inquiry::Report;
use rkv_types::config::InitialCluster;
use rkv_types::{ClusterId, InstanceId};

const SEEDS: u64 = 1_000;
const STEPS: usize = 3_000;

/// Deliberate bugs, which the simulation must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    OneRound,
    EmptyWhileJoining,
    SilenceIsEmpty,
    EveryNodeFounds,
}

/// The progress of a process that has no data.
enum Phase {
    /// The answers so far. Nodes answer in any order.
    Asking(Vec<Option<Result<Report, String>>>),
    /// A request for an id is on its way to this node.
    Requesting(usize),
    /// The answer is on its way, and may outlive its sender.
    Admitted(ClusterId),
    /// The process has decided to found a cluster, and has not stored that yet.
    Founding,
}

#[derive(Default)]
struct Node {
    disk: Option<ClusterId>,
    is_running: bool,
    is_cut_off: bool,
    /// `None` if the node has data, or does not run.
    search: Option<(Rule, Phase)>,
}

struct World {
    rng: Rng,
    bug: Option<Bug>,
    nodes: Vec<Node>,
    foundings: usize,
}

impl World {
    fn rule(&self, node: usize, process: u128) -> Rule {
        let entries: Vec<_> = (0..self.nodes.len())
            .map(|number| format!("{number}=host:{}", number + 1))
            .collect();
        let listed = InitialCluster::parse(node.to_string(), &entries, false).unwrap();
        Rule::new(listed, InstanceId(process.to_be_bytes()))
    }

    fn start(&mut self, node: usize) {
        if !self.nodes[node].is_running {
            let process = self.rng.u128(1..);
            let search = (self.rule(node, process), self.new_round());
            let node = &mut self.nodes[node];
            (node.is_running, node.search) = (true, node.disk.is_none().then_some(search));
        }
    }

    fn new_round(&self) -> Phase {
        Phase::Asking(vec![None; self.nodes.len()])
    }

    fn report(&self, from: usize, to: usize) -> Result<Report, String> {
        let node = &self.nodes[to];
        if !node.is_running || from != to && (node.is_cut_off || self.nodes[from].is_cut_off) {
            return match self.bug {
                Some(Bug::SilenceIsEmpty) => Ok(self.rule(to, 0).idle_report()),
                _ => Err("no answer".to_owned()),
            };
        }
        match (&node.search, node.disk) {
            (Some((rule, Phase::Asking(_))), _) => Ok(rule.idle_report()),
            (Some((_, Phase::Founding)), _) => Err("no answer".to_owned()),
            (Some((rule, _)), _) if self.bug == Some(Bug::EmptyWhileJoining) => {
                Ok(rule.idle_report())
            }
            (_, disk) => Ok(disk.map_or(Report::Joining, Report::Member)),
        }
    }

    /// Lets a node without data do one thing.
    fn advance(&mut self, node: usize) -> Result<(), String> {
        let peer = self.rng.usize(..self.nodes.len());
        let answer = match &self.nodes[node].search {
            Some((_, Phase::Requesting(member))) => self.report(node, *member),
            _ => self.report(node, peer),
        };
        let Some((mut rule, phase)) = self.nodes[node].search.take() else {
            return Ok(());
        };
        let phase = match (phase, answer) {
            (Phase::Asking(mut round), answer) => {
                round[peer].get_or_insert(answer);
                match round.iter().cloned().collect::<Option<Vec<_>>>() {
                    Some(complete) => self.after(rule.decide(&complete)),
                    None => Phase::Asking(round),
                }
            }
            (Phase::Requesting(_), Ok(Report::Member(cluster))) => Phase::Admitted(cluster),
            (Phase::Requesting(_), _) => self.new_round(),
            (Phase::Admitted(cluster), _) => return self.store(node, cluster),
            (Phase::Founding, _) => {
                self.foundings += 1;
                let cluster = ClusterId(self.rng.u128(..).to_be_bytes());
                return self.store(node, cluster);
            }
        };
        self.nodes[node].search = Some((rule, phase));
        Ok(())
    }

    fn after(&mut self, step: Step) -> Phase {
        match (step, self.bug) {
            (Step::Found, _) | (Step::Confirm, Some(Bug::OneRound)) => Phase::Founding,
            (Step::Wait(reason), Some(Bug::EveryNodeFounds)) if reason.contains("founds") => {
                Phase::Founding
            }
            (Step::Join(members), _) => {
                let addr = self.rng.choice(members).unwrap();
                Phase::Requesting(addr["host:".len()..].parse::<usize>().unwrap() - 1)
            }
            (Step::Confirm | Step::Wait(_), _) => self.new_round(),
        }
    }

    /// Every new cluster has its own id, so this also finds an empty cluster beside a node with data.
    fn store(&mut self, node: usize, cluster: ClusterId) -> Result<(), String> {
        let mut disks = self.nodes.iter().map(|node| node.disk);
        if let Some(other) = disks.position(|disk| disk.is_some_and(|disk| disk != cluster)) {
            return Err(format!(
                "nodes {node} and {other} are in different clusters"
            ));
        }
        self.nodes[node].disk = Some(cluster);
        Ok(())
    }

    fn disturb(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let kind = self.rng.u32(..10);
        if kind < 2 {
            node.is_cut_off = kind == 0 && !node.is_cut_off;
            return;
        }
        // Faults that hit the nodes with data matter most.
        if node.disk.is_some() || kind < 4 {
            (node.is_running, node.search, node.is_cut_off) = (false, None, false);
            node.disk.take_if(|_| kind > 2);
        }
        if self.rng.bool() {
            self.start(index);
        }
    }
}

/// Returns how many clusters were founded, one after the other.
fn simulate(seed: u64, bug: Option<Bug>) -> Result<usize, String> {
    let mut rng = Rng::with_seed(seed);
    let (size, fault_percent) = (rng.usize(2..=5), rng.u32(1..20));
    let mut world = World {
        rng,
        bug,
        nodes: std::iter::repeat_with(Node::default).take(size).collect(),
        foundings: 0,
    };
    let mut slow = 0;
    for _ in 0..STEPS {
        let node = world.rng.usize(..size);
        match world.rng.u32(..100) {
            roll if roll < fault_percent => world.disturb(node),
            ..30 => world.start(node),
            // One node at a time stalls, so that its messages arrive late.
            30..32 => slow = node,
            roll if node != slow || roll > 92 => world.advance(node)?,
            _ => {}
        }
    }
    for node in 0..size {
        world.nodes[node].is_cut_off = false;
        world.start(node);
    }
    (0..STEPS).try_for_each(|step| world.advance(step % size))?;
    match world.nodes.iter().all(|node| node.disk.is_some()) {
        true => Ok(world.foundings),
        false => Err("a node has no cluster although all nodes run".to_owned()),
    }
}

#[test]
fn no_sequence_of_faults_bootstraps_two_clusters() {
    let run = |seed| simulate(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let foundings: usize = (0..SEEDS).map(run).sum();
    // A run founds another cluster after all disks were wiped, which is when mistakes are most likely.
    assert!(foundings as u64 > 5 * SEEDS, "only {foundings} foundings");
}

#[test]
fn the_simulation_detects_each_bug_injected_into_the_bootstrap_rule() {
    for bug in [
        Bug::OneRound,
        Bug::EmptyWhileJoining,
        Bug::SilenceIsEmpty,
        Bug::EveryNodeFounds,
    ] {
        let mut errors = (0..SEEDS).filter_map(|seed| simulate(seed, Some(bug)).err());
        assert!(
            errors.any(|error| error.contains("different clusters")),
            "{bug:?}"
        );
    }
}
