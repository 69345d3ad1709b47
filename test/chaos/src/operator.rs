//! Runs `prismctl` against the test cluster, and retries while the cluster recovers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_e2e::{Output, TestEnv};
use serde_json::Value;

use crate::cluster_client::ClusterAccess;

/// The longest wait for a recovery. A crashed service's restart backoff alone can take a minute.
const RECOVERY_LIMIT: Duration = Duration::from_secs(240);
const COMMAND_LIMIT: Duration = Duration::from_secs(60);

/// Repeats `attempt` until it succeeds, or returns its last error at the recovery limit.
pub fn eventually<T>(goal: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        let result = attempt();
        if result.is_ok() || started.elapsed() > RECOVERY_LIMIT {
            return result.with_context(|| format!("waited {RECOVERY_LIMIT:?} for {goal}"));
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Returns a command's standard output, or an error with both streams: `backup` and `restore` list failed items on standard output.
pub fn successful_stdout(args: &[&str], output: Output) -> Result<String> {
    ensure!(
        output.code == Some(0),
        "prismctl {args:?} exited with {:?}: stderr {:?}, stdout {:?}",
        output.code,
        output.stderr.trim(),
        output.stdout.trim()
    );
    Ok(output.stdout)
}

/// An administrator's command line, which uses the servers in turn.
#[derive(Debug)]
pub struct Operator {
    pub place: TestEnv,
    access: ClusterAccess,
    commands: AtomicUsize,
}

impl Operator {
    pub fn new(access: &ClusterAccess) -> Self {
        Self {
            place: TestEnv::new(),
            access: access.clone(),
            commands: AtomicUsize::new(0),
        }
    }

    /// Runs a command once and returns its standard output.
    pub fn run(&self, args: &[&str]) -> Result<String> {
        let server = self.commands.fetch_add(1, Ordering::Relaxed) % self.access.urls.len();
        let mut command = self.place.command("prismctl");
        command
            .args(args)
            .env("PRISM_API", &self.access.urls[server])
            .env("PRISM_PIN", &self.access.pin)
            .env("PRISM_TOKEN", &self.access.token);
        let mut running = self.place.launch(command);
        let started = Instant::now();
        while !running.has_exited() {
            ensure!(
                started.elapsed() < COMMAND_LIMIT,
                "prismctl {args:?} timed out: {}",
                running.stderr()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
        successful_stdout(args, running.wait(COMMAND_LIMIT))
    }

    /// Repeats an idempotent command until it succeeds.
    pub fn retry(&self, args: &[&str]) -> Result<()> {
        eventually("a command to succeed", || self.run(args)).map(drop)
    }

    /// Returns the JSON view of a node, workload or sandbox.
    pub fn get(&self, kind: &str, name: &str) -> Result<Value> {
        let text = self.run(&[kind, "get", name, "-o", "json"])?;
        Ok(serde_json::from_str(&text)?)
    }
}
