//! One node of a cluster.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::binary::rkvd;
use crate::client::Client;
use crate::process::{Exit, Process};
use crate::wait::TIMEOUT;

/// The prefix of the daemon's environment variables.
const ENV_PREFIX: &str = "RKV_";

/// The settings of a node.
#[derive(Debug, Clone)]
pub struct NodeSpec {
    /// `--id`, unless `flags` has `--name`.
    pub id: u64,
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// `--raft-addr`.
    pub raft_addr: SocketAddr,
    /// `--raft-advertise-addr`, if peers connect to another address.
    pub raft_advertise_addr: Option<SocketAddr>,
    /// `--server-addr`.
    pub http_addr: SocketAddr,
    /// One `--join` for each address.
    pub join: Vec<SocketAddr>,
    /// Additional flags.
    pub flags: Vec<String>,
    /// Failpoints, in the format of the variable `FAILPOINTS`.
    pub failpoints: Option<String>,
    /// Another daemon instead of the one under test.
    pub daemon: Option<PathBuf>,
    /// The `cgroup.procs` file of the cgroup to run in.
    pub cgroup: Option<PathBuf>,
}

impl NodeSpec {
    /// The arguments of the daemon.
    pub fn arguments(&self) -> Vec<OsString> {
        let has_name = self.flags.iter().any(|flag| flag == "--name");
        let id = (!has_name).then(|| ["--id".into(), self.id.to_string().into()]);
        let mut arguments: Vec<OsString> = id.into_iter().flatten().collect();
        arguments.extend([
            "--data-dir".into(),
            self.data_dir.clone().into(),
            "--raft-addr".into(),
            self.raft_addr.to_string().into(),
            "--server-addr".into(),
            self.http_addr.to_string().into(),
        ]);
        if let Some(address) = self.raft_advertise_addr {
            arguments.extend(["--raft-advertise-addr".into(), address.to_string().into()]);
        }
        for address in &self.join {
            arguments.extend(["--join".into(), address.to_string().into()]);
        }
        arguments.extend(self.flags.iter().map(Into::into));
        arguments
    }

    /// The address that peers connect to, as in the membership.
    pub fn peer_addr(&self) -> SocketAddr {
        self.raft_advertise_addr.unwrap_or(self.raft_addr)
    }

    /// The command that starts the node. Variables beginning with `RKV_` are not passed on.
    pub fn command(&self) -> Command {
        let mut command = Self::bare_command_of(&self.daemon.clone().unwrap_or_else(rkvd));
        if !self.raft_addr.ip().is_loopback() {
            // As a variable, which 0.4.0 ignores.
            command.env("RKV_INSECURE", "true");
        }
        if self.id == 2 {
            // As on a host with one processor, where a task that blocks its worker stops all others.
            command.env("TOKIO_WORKER_THREADS", "1");
        }
        if let Some(failpoints) = &self.failpoints {
            command.env("FAILPOINTS", failpoints);
        }
        if let Some(members) = &self.cgroup {
            // Join the group before the daemon starts, because it reads the limit at the start.
            let mut shell = Command::new("sh");
            shell.args(["-c", r#"echo $$ > "$0" && exec "$@""#]);
            shell.arg(members).arg(command.get_program());
            for (name, value) in command.get_envs() {
                match value {
                    Some(value) => shell.env(name, value),
                    None => shell.env_remove(name),
                };
            }
            command = shell;
        }
        command.args(self.arguments());
        command
    }

    /// The daemon without arguments.
    pub fn bare_command() -> Command {
        Self::bare_command_of(&rkvd())
    }

    /// [`Self::bare_command`] with these failpoints.
    pub fn bare_command_with(failpoints: Option<&str>) -> Command {
        let mut command = Self::bare_command();
        command.envs(failpoints.map(|failpoints| ("FAILPOINTS", failpoints)));
        command
    }

    /// Fills the node's cache with precompiled modules, which saves seconds at startup. Does
    /// nothing if the cache has a file `cold`, or if the folder is not a data directory.
    fn link_compiled(&self) {
        let is_empty =
            |folder| fs::read_dir(folder).map_or(true, |mut files| files.next().is_none());
        let is_ours = is_empty(&self.data_dir) || self.data_dir.join("node.redb").exists();
        let cache = self.data_dir.join("cache");
        // Some tests give the node a folder that cannot be made.
        if is_ours && !cache.join("cold").exists() && fs::create_dir_all(&cache).is_ok() {
            rkv_guest_tools::link_compiled(&cache);
        }
    }

    fn bare_command_of(daemon: &Path) -> Command {
        let mut command = Command::new(daemon);
        for (name, _) in env::vars_os() {
            if name.to_string_lossy().starts_with(ENV_PREFIX) {
                command.env_remove(name);
            }
        }
        command
    }
}

/// A node that can be stopped and started again.
#[derive(Debug)]
pub struct NodeProcess {
    spec: NodeSpec,
    log: PathBuf,
    process: Option<Process>,
}

impl NodeProcess {
    /// A node that is not started yet. `log` is the file for its output.
    pub fn new(spec: NodeSpec, log: PathBuf) -> Self {
        Self {
            spec,
            log,
            process: None,
        }
    }

    /// The settings.
    pub fn spec(&self) -> &NodeSpec {
        &self.spec
    }

    /// The settings for the next start.
    pub fn spec_mut(&mut self) -> &mut NodeSpec {
        &mut self.spec
    }

    /// The file with the output of all runs.
    pub fn log_path(&self) -> &Path {
        &self.log
    }

    /// A client of this node.
    pub fn client(&self) -> Client {
        Client::new(self.spec.http_addr)
    }

    /// Starts the process without waiting until it is ready.
    ///
    /// # Panics
    ///
    /// If it runs already, or the daemon cannot be executed.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "node {} runs already", self.spec.id);
        self.spec.link_compiled();
        let process = Process::spawn(self.spec.command(), &self.log)
            .unwrap_or_else(|error| panic!("start node {}: {error}", self.spec.id));
        self.process = Some(process);
    }

    /// [`Self::start`] with these failpoints, which also apply to later starts.
    pub fn start_with(&mut self, failpoints: Option<&str>) {
        self.spec.failpoints = failpoints.map(str::to_owned);
        self.start();
    }

    /// The process id, if the node was started and has not been killed or awaited.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Whether the process runs.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
    }

    /// Sends SIGKILL without waiting. Call [`Self::kill9`] afterwards.
    pub fn start_kill(&mut self) {
        if let Some(process) = &mut self.process {
            process.start_kill();
        }
    }

    /// Sends SIGKILL and waits until the process has ended. Does nothing if it does not run.
    pub fn kill9(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill9();
        }
    }

    /// Sends SIGTERM without waiting.
    pub fn terminate(&self) {
        self.started().terminate();
    }

    /// Sends SIGHUP without waiting.
    pub fn hang_up(&self) {
        self.started().signal(rustix::process::Signal::HUP);
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    pub fn pause(&self) {
        self.started().pause();
    }

    /// Sends SIGCONT without waiting.
    pub fn resume(&self) {
        self.started().resume();
    }

    /// Waits until the process exits.
    pub async fn exit(&mut self, within: Duration) -> Exit {
        let id = self.spec.id;
        let mut process = self
            .process
            .take()
            .unwrap_or_else(|| panic!("node {id} was not started"));
        process.exit(within).await
    }

    /// Sends SIGTERM and waits until the process exits, at most for [`TIMEOUT`].
    pub async fn stop(&mut self) -> Exit {
        self.terminate();
        self.exit(TIMEOUT).await
    }

    /// Starts a node that will exit by itself, and waits for that, at most for [`TIMEOUT`].
    pub async fn run_to_exit(&mut self) -> Exit {
        self.start();
        self.exit(TIMEOUT).await
    }

    /// Waits until the output of the current run contains `text`, at most for [`TIMEOUT`].
    pub async fn wait_for_log(&self, text: &str) {
        self.started().wait_for_log(text, TIMEOUT).await;
    }

    /// Resident memory of the process, in bytes.
    pub fn resident_bytes(&self) -> u64 {
        self.started().status_field("VmRSS") << 10
    }

    /// The most resident memory that the process has had, in bytes.
    pub fn peak_bytes(&self) -> u64 {
        self.started().status_field("VmHWM") << 10
    }

    /// The number of open files and sockets.
    ///
    /// # Panics
    ///
    /// If it does not run.
    pub fn open_files(&self) -> usize {
        self.started().open_files()
    }

    /// Virtual memory of the process, in bytes.
    pub fn virtual_bytes(&self) -> u64 {
        self.started().status_field("VmSize") << 10
    }

    /// The output of the current run.
    pub fn log(&self) -> String {
        self.started().log()
    }

    fn started(&self) -> &Process {
        self.process
            .as_ref()
            .unwrap_or_else(|| panic!("node {} was not started", self.spec.id))
    }
}
