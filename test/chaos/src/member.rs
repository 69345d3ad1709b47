//! One node (member) of the chaos test cluster: its network namespace, directory, small disk and `prismd` process.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use prism_e2e::chaos::{Shim, Tmpfs};
use prism_e2e::net::Machine;
use prism_e2e::{Leftovers, Output, TestEnv, until};
use rustix::process::Signal;

use crate::program::Program;

/// Size of a disk, MiB. A server needs room for its log and for the 64 MiB that a backup leaves free.
const DISK_MIB: u32 = 160;
/// Size of the disk of a worker that may hold the database, MiB.
const DATABASE_DISK_MIB: u32 = 384;

/// A member's role and network location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One of the servers.
    Server,
    /// A worker attached directly to the cluster's network bridge.
    Worker,
    /// A worker behind the NAT router.
    NatWorker,
}

/// A server or worker node of the test cluster.
#[derive(Debug)]
pub struct Member {
    // Dropped in this order.
    /// The `prismd` process.
    pub program: Program,
    /// Injects disk and clock faults. Workers have one only if their clocks are to jump.
    pub shim: Option<Shim>,
    /// The tmpfs that holds the member's data.
    pub disk: Tmpfs,
    /// The member's test directory and process tracking.
    pub env: TestEnv,
    leftovers: Leftovers,
    /// The member's network namespace.
    pub machine: Machine,
    /// The member's role and location.
    pub kind: Kind,
    /// The node name.
    pub name: String,
    /// The source addresses that other members see. The first is also where the member is reached.
    pub addresses: Vec<String>,
    /// Flags that select the state store, passed on every start.
    pub store_args: Vec<String>,
}

impl Member {
    /// Creates a member without starting it.
    ///
    /// # Errors
    /// Fails if its disk cannot be created.
    pub fn new(kind: Kind, name: String, addresses: Vec<String>, machine: Machine) -> Result<Self> {
        let env = TestEnv::new();
        let shim = match kind {
            Kind::Server => Some(Shim::new()?),
            Kind::Worker | Kind::NatWorker => None,
        };
        Ok(Self {
            program: Program::new(name.clone()),
            shim,
            // Mount outside the test directory, or any process with a copy of the mounts would
            // count as one of its processes.
            disk: Tmpfs::new(match kind {
                Kind::Worker => DATABASE_DISK_MIB,
                Kind::Server | Kind::NatWorker => DISK_MIB,
            })?,
            env,
            leftovers: Leftovers::default(),
            machine,
            kind,
            name,
            addresses,
            store_args: Vec::new(),
        })
    }

    /// The member's data directory.
    pub fn data(&self) -> PathBuf {
        self.disk.path().join("d")
    }

    /// The member's API URL.
    pub fn url(&self) -> String {
        format!("https://{}:8008", self.addresses[0])
    }

    /// Starts the daemon. `extra_args` holds the flags needed only on the first start.
    ///
    /// # Errors
    /// Fails if it is already running.
    pub fn start(&mut self, extra_args: &[&str]) -> Result<()> {
        self.start_with_env(extra_args, &[])
    }

    /// Like [`Self::start`], with further environment variables.
    ///
    /// # Errors
    /// Fails if it is already running.
    pub fn start_with_env(&mut self, extra_args: &[&str], env: &[(&str, &str)]) -> Result<()> {
        let mut command = self.machine.prism(&self.env, "prismd");
        command
            .arg(format!("--name={}", self.name))
            .arg(format!("--data-dir={}", self.data().display()))
            .args(&self.store_args)
            .args(extra_args)
            .envs(env.iter().copied());
        match self.kind {
            Kind::Server => {
                let address = &self.addresses[0];
                command.envs(crate::cold_records::SERVER_ENV);
                command.args([
                    format!("--api={address}:8008"),
                    format!("--serf={address}:4200"),
                ]);
            }
            Kind::Worker | Kind::NatWorker => {
                command.arg("--role=worker");
            }
        }
        // The first server bootstraps the cluster. After joining, a node discovers the others by itself.
        let is_bootstrap_server = self.name == "s1";
        command.args(match is_bootstrap_server {
            true => ["--bootstrap"].as_slice(),
            false => &["--join=10.73.0.1:4200,10.73.0.2:4200,10.73.0.3:4200"],
        });
        if let Some(shim) = &self.shim {
            command.envs(shim.env());
        }
        self.program.start(&self.env, command)
    }

    /// Kills the daemon, the supervisor, the proxy and all work, as a crash of the machine would.
    ///
    /// # Errors
    /// Fails if the daemon was not running.
    pub fn kill_all(&mut self) -> Result<()> {
        ensure!(self.program.kill(), "{} did not run", self.name);
        self.env.kill_all();
        Ok(())
    }

    /// Returns the daemon's output if it has exited.
    pub fn exit_output(&mut self) -> Option<Output> {
        if self.program.is_up() {
            return None;
        }
        self.program.wait()
    }

    /// Stops the daemon gracefully.
    ///
    /// # Errors
    /// Fails if it was not running or exits with a non-zero status.
    pub fn stop(&mut self) -> Result<()> {
        self.leftovers.record(&self.env);
        self.program.signal(Signal::TERM);
        let output = self.program.wait().context("it runs")?;
        ensure!(
            output.code == Some(0),
            "{} ended with {:?}: {}",
            self.name,
            output.code,
            output.stderr
        );
        Ok(())
    }

    /// Checks that the member never panicked and left no process, mount or cgroup behind.
    ///
    /// # Errors
    /// Fails if the log contains a panic or the disk is still mounted.
    ///
    /// # Panics
    /// Panics on any other leftover.
    pub fn assert_nothing_left(self) -> Result<()> {
        let logs = self.logs();
        let panicked = logs.find("panicked at");
        let excerpt = panicked.map(|offset| {
            let (from, to) = (offset.saturating_sub(200), logs.len().min(offset + 1_000));
            String::from_utf8_lossy(&logs.as_bytes()[from..to]).into_owned()
        });
        ensure!(excerpt.is_none(), "{} panicked: {excerpt:?}", self.name);
        // The supervisor exits by itself once it is idle, and needs its data directory until then.
        until("its supervisor to end", || {
            self.env.processes().is_empty().then_some(())
        });
        let disk = self.disk.path().to_owned();
        drop(self.disk);
        self.leftovers.assert_none(&self.env);
        let mounts = fs::read_to_string("/proc/self/mounts")?;
        let is_mounted = mounts.contains(&*disk.to_string_lossy());
        ensure!(
            !is_mounted,
            "{} left a mount on {}",
            self.name,
            disk.display()
        );
        Ok(())
    }

    /// The daemon's standard error from all its starts.
    pub fn logs(&self) -> String {
        let directory = self.env.path().join("logs");
        let mut files: Vec<PathBuf> = fs::read_dir(directory)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|e| e == "err"))
            .collect();
        let number = |path: &PathBuf| -> u32 {
            let stem = path.file_stem().and_then(|s| s.to_str());
            stem.and_then(|s| s.parse().ok()).unwrap_or(0)
        };
        files.sort_by_key(number);
        let mut text = String::new();
        for path in files {
            text.push_str(&format!("== start {}\n", number(&path)));
            text.push_str(&String::from_utf8_lossy(
                &fs::read(path).unwrap_or_default(),
            ));
        }
        text
    }
}
