//! A three-member etcd for the cluster state, with each member in a network namespace on the bridge.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_e2e::TestEnv;
use prism_e2e::net::Machine;

use crate::program::Program;

/// Number of etcd members.
pub const MEMBERS: usize = 3;
/// Timeout for etcd to become healthy.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The IP address of member `n`.
pub fn address(n: usize) -> String {
    format!("10.73.0.{}", 21 + n)
}

fn name(n: usize) -> String {
    format!("e{}", n + 1)
}

fn endpoints(all: &[Etcd]) -> String {
    let urls: Vec<String> = all.iter().map(Etcd::url).collect();
    urls.join(",")
}

/// The `prismd` flags that select this etcd. Empty if there are no members.
pub fn arguments(all: &[Etcd]) -> Vec<String> {
    if all.is_empty() {
        return Vec::new();
    }
    let endpoints_flag = format!("--etcd-endpoints={}", endpoints(all));
    vec![
        "--store=etcd".to_owned(),
        endpoints_flag,
        "--etcd-prefix=/chaos/".to_owned(),
    ]
}

/// Starts all members and waits until they are healthy.
///
/// # Errors
/// Fails if a member exits or the wait times out.
pub fn start_all(all: &mut [Etcd]) -> Result<()> {
    for etcd in all.iter_mut() {
        etcd.start()?;
    }
    let started = Instant::now();
    loop {
        let health = std::process::Command::new("etcdctl")
            .env("ETCDCTL_API", "3")
            .arg(format!("--endpoints={}", endpoints(all)))
            .args(["endpoint", "health"])
            .output();
        let health = health.context("starting etcdctl; scripts/setup-test-host installs it")?;
        if health.status.success() {
            return Ok(());
        }
        all.iter_mut()
            .try_for_each(|e| e.program.ensure_running())?;
        let stderr = String::from_utf8_lossy(&health.stderr);
        ensure!(
            started.elapsed() < START_TIMEOUT,
            "the etcd does not begin: {stderr}"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// One etcd member.
#[derive(Debug)]
pub struct Etcd {
    // Dropped in this order.
    /// The etcd process.
    pub program: Program,
    place: TestEnv,
    /// The member's network namespace.
    pub machine: Machine,
    /// The member's name.
    pub name: String,
    /// The member's IP address.
    pub address: String,
}

impl Etcd {
    /// Creates a member without starting it.
    pub fn new(n: usize, machine: Machine) -> Self {
        Self {
            program: Program::new(name(n)),
            place: TestEnv::new(),
            machine,
            name: name(n),
            address: address(n),
        }
    }

    fn url(&self) -> String {
        format!("http://{}:2379", self.address)
    }

    /// Starts the member with its existing data.
    ///
    /// # Errors
    /// Fails if it is already running.
    pub fn start(&mut self) -> Result<()> {
        let peer = |n: usize| format!("{}=http://{}:2380", name(n), address(n));
        let cluster: Vec<String> = (0..MEMBERS).map(peer).collect();
        let peer_url = format!("http://{}:2380", self.address);
        let mut command = self.machine.command("etcd");
        command
            .arg(format!("--name={}", self.name))
            .arg(format!("--data-dir={}", self.place.data().display()))
            .arg(format!("--listen-client-urls={}", self.url()))
            .arg(format!("--advertise-client-urls={}", self.url()))
            .arg(format!("--listen-peer-urls={peer_url}"))
            .arg(format!("--initial-advertise-peer-urls={peer_url}"))
            .arg(format!("--initial-cluster={}", cluster.join(",")))
            .args(["--logger=zap", "--log-level=warn"]);
        self.program.start(&self.place, command)
    }
}
