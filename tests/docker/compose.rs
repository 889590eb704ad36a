//! Tests of `hack/compose.yml`, with ports that do not conflict with a local cluster.

use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread;

use rkv_tests::wait::{check, until};

use crate::engine::{
    STARTUP_TIMEOUT, assert_confined, docker, health, inspect, pause, require_engine, run,
    unique_name,
};
use crate::image::{Image, repository};

const NODES: [u16; 3] = [1, 2, 3];

/// Below the range from which the system assigns ports.
const PORTS: std::ops::Range<u16> = 20_000..32_000;

/// A compose project. Dropping it removes its containers, networks and volumes.
struct Project {
    name: String,
    /// The command that runs compose.
    program: &'static [&'static str],
    /// Raft and HTTP port of node 1, then of node 2, and so on.
    ports: Vec<u16>,
    image: Arc<Image>,
}

impl Project {
    /// Creates a project without starting it.
    fn new() -> Self {
        require_engine();
        let programs: [&'static [&'static str]; 2] = [&["docker", "compose"], &["docker-compose"]];
        let installed = |words: &&&[&str]| {
            let version = Command::new(words[0])
                .args(&words[1..])
                .arg("version")
                .output();
            version.is_ok_and(|output| output.status.success())
        };
        let program = programs.iter().find(installed);
        let program = program.expect("docker compose or docker-compose is installed");
        Self {
            name: unique_name(),
            program,
            ports: free_ports(),
            image: Image::shared(),
        }
    }

    fn compose(&self, words: &[&str]) -> Result<String, String> {
        let mut command = Command::new(self.program[0]);
        command
            .args(&self.program[1..])
            .args(["-p", &self.name, "-f"])
            .arg(repository().join("hack/compose.yml"))
            .args(words)
            .env("RKV_IMAGE", self.image.tag());
        for (id, ports) in NODES.iter().zip(self.ports.chunks(2)) {
            command.env(format!("RKV_RAFT_PORT_{id}"), ports[0].to_string());
            command.env(format!("RKV_HTTP_PORT_{id}"), ports[1].to_string());
        }
        run(command)
    }

    fn up(&self) {
        self.compose(&["up", "-d"])
            .unwrap_or_else(|failed| panic!("{failed}"));
    }

    /// Runs `rkv` as root, on the first node.
    fn rkv(&self, words: &[&str]) -> Result<String, String> {
        self.compose(&[&["exec", "-T", "node-1", "rkv"], words].concat())
    }

    /// Sends a request to a node from outside, by the name that it tells its clients, with the files for clients.
    fn curl(&self, id: u16, folder: &Path, path: &str) -> Result<String, String> {
        let port = self.ports[usize::from(id) * 2 - 1];
        let mut command = Command::new("curl");
        command
            .args(["-fsS", "--cacert"])
            .arg(folder.join("ca.crt"));
        command.arg("--cert").arg(folder.join("root.crt"));
        command.arg("--key").arg(folder.join("root.key"));
        command.arg(format!("https://node-{id}.localhost:{port}{path}"));
        run(command)
    }

    fn container(&self, id: u16) -> String {
        self.compose(&["ps", "-q", &format!("node-{id}")])
            .unwrap_or_else(|failed| panic!("{failed}"))
    }

    /// Waits until all services are healthy and voters.
    async fn ready(&self) {
        let containers = NODES.map(|id| (id, self.container(id)));
        until(
            "the services are healthy voters",
            STARTUP_TIMEOUT,
            async || {
                pause().await;
                for (id, container) in &containers {
                    let health = health(container);
                    check(health == "healthy", || format!("node {id} is {health}"))?;
                }
                Ok(())
            },
        )
        .await;
    }

    /// Containers, networks and volumes of this project.
    fn leftovers(&self) -> Vec<String> {
        let label = format!("label=com.docker.compose.project={}", self.name);
        let lists: [&[&str]; 3] = [
            &["ps", "-aq"],
            &["network", "ls", "-q"],
            &["volume", "ls", "-q"],
        ];
        lists
            .iter()
            .map(|words| docker(&[words, ["--filter", &label].as_slice()].concat()))
            .filter(|listed| !listed.is_empty())
            .collect()
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        if thread::panicking() {
            match self.compose(&["logs", "--tail=60"]) {
                Ok(logs) | Err(logs) => eprintln!("{logs}"),
            }
        }
        let down = self.compose(&["down", "--volumes"]);
        assert!(thread::panicking() || down.is_ok(), "not removed: {down:?}");
    }
}

/// Unused ports, found in the same way as by `Loopback`.
fn free_ports() -> Vec<u16> {
    let mut ports: Vec<u16> = Vec::new();
    while ports.len() < 2 * NODES.len() {
        let port = fastrand::u16(PORTS);
        if !ports.contains(&port) && TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err() {
            ports.push(port);
        }
    }
    ports
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn three_services_form_a_cluster_and_each_serves_a_written_key() {
    let project = Project::new();
    project.up();
    project.ready().await;
    for id in NODES {
        assert_confined(&project.container(id));
        let policy = &inspect(&project.container(id))["HostConfig"]["RestartPolicy"]["Name"];
        assert_eq!(policy, "unless-stopped");
    }
    let folder = tempfile::tempdir().expect("a folder");
    let files = format!("{}:/data/client/.", project.container(1));
    docker(&["cp", &files, folder.path().to_str().expect("a path")]);
    project.rkv(&["put", "greeting", "hello"]).expect("a write");
    for id in NODES {
        let read = project.curl(id, folder.path(), "/keys/greeting");
        assert_eq!(read.expect("a read"), "hello");
    }
    let members = project.rkv(&["node", "ls"]).expect("members");
    assert_eq!(members.matches("voter").count(), 3, "{members}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn recreated_services_keep_their_data_until_the_volumes_are_removed() {
    let project = Project::new();
    let down = |words: &[&str]| {
        let done = project.compose(&[&["down"], words].concat());
        done.unwrap_or_else(|failed| panic!("{failed}"));
    };
    project.up();
    project.ready().await;
    project.rkv(&["put", "kept", "x"]).expect("a write");
    down(&[]);
    project.up();
    project.ready().await;
    assert_eq!(project.rkv(&["get", "kept"]).expect("a read"), "x");
    down(&["--volumes"]);
    assert_eq!(project.leftovers(), [""; 0]);
}
