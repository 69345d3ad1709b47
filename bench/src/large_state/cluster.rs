//! Builds the cluster of three servers, and measures its memory and disk.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join;
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{StateSize, copies, samples};
use crate::failover::{leader, wait_until_healthy};
use crate::procs::{STARTUP_TRIM_WAIT, anonymous_kib};
use crate::servers::{PROCESS_TIMEOUT, START_TIMEOUT, Server};
use crate::stats::round;

/// The servers' node names, which also name their directories.
pub const NODE_NAMES: [&str; 3] = ["s1", "s2", "s3"];

/// Running servers. Dropping it stops them with all their work, and deletes their data.
pub struct LargeCluster {
    pub population: StateSize,
    pub servers: Vec<Server>,
    root: TempDir,
}

impl LargeCluster {
    /// Also returns the cluster's size, and the time that each step took.
    pub async fn build(population: StateSize) -> Result<(Self, Value)> {
        let root = tempfile::tempdir()?;
        let first = Server::bootstrap(&root.path().join(NODE_NAMES[0])).await?;
        let mut cluster = Self {
            population,
            servers: vec![first],
            root,
        };
        let mut figures = json!({"samples": population.samples});
        let mut began = Instant::now();
        let mut finish_step = |step: &str| {
            let seconds = round(
                std::mem::replace(&mut began, Instant::now())
                    .elapsed()
                    .as_secs_f64(),
            );
            eprintln!(
                "{} records of each kind: {step} = {seconds}",
                population.records
            );
            figures[step] = json!(seconds);
        };
        samples::create(&cluster.leader_client().await?, population).await?;
        cluster.servers[0].stop()?;
        finish_step("samples_s");
        copies::add(&cluster.directory(0).join("data"), population).await?;
        finish_step("copies_s");
        cluster.servers[0].restart().await?;
        finish_step("first_start_s");
        cluster.add_peers().await?;
        finish_step("join_s");
        cluster.describe(&mut figures).await?;
        Ok((cluster, figures))
    }

    fn directory(&self, server: usize) -> PathBuf {
        self.root.path().join(NODE_NAMES[server])
    }

    async fn add_peers(&mut self) -> Result<()> {
        let (first, second, third) = (&self.servers[0], self.directory(1), self.directory(2));
        let peers = try_join(first.start_peer(&second), first.start_peer(&third)).await?;
        self.servers.extend(<[Server; 2]>::from(peers));
        wait_until_healthy(&self.servers, START_TIMEOUT).await
    }

    /// Adds the leader's own counts of the records, and their size on disk.
    async fn describe(&self, figures: &mut Value) -> Result<()> {
        let client = self.leader_client().await?;
        let info = client.request(routes::ClusterGet).await?;
        let (jobs, agents) = (&info["jobs_total"], &info["agents"]["total"]);
        let records = self.population.records;
        ensure!(
            *jobs == records && *agents == records,
            "the cluster has {jobs} jobs and {agents} agents instead of {records} of each"
        );
        figures["jobs"] = jobs.clone();
        figures["agents"] = agents.clone();
        let leader = leader(&self.servers).await?;
        figures["leader_disk_mib"] = json!(disk_mib(&self.directory(leader))?);
        figures["all_servers_disk_mib"] = json!(disk_mib(self.root.path())?);
        Ok(())
    }

    /// A patient client whose requests need no forwarding.
    pub async fn leader_client(&self) -> Result<Client> {
        let index = match self.servers.len() {
            1 => 0,
            _ => leader(&self.servers).await?,
        };
        self.servers[index].client_with_timeout(PROCESS_TIMEOUT)
    }

    /// The anonymous memory of the leader and of the larger follower.
    pub async fn memory(&self) -> Result<Value> {
        tokio::time::sleep(STARTUP_TRIM_WAIT + Duration::from_secs(1)).await;
        let leader = leader(&self.servers).await?;
        let mut kib = Vec::from_iter(self.servers.iter().map(|it| anonymous_kib(it.pid)));
        ensure!(!kib.contains(&0), "a server has exited");
        let mib = |kib: u64| round(kib as f64 / 1024.0);
        let leader_mib = mib(kib.swap_remove(leader));
        Ok(json!({"leader_mib": leader_mib, "follower_mib": kib.into_iter().max().map(mib)}))
    }
}

impl Drop for LargeCluster {
    fn drop(&mut self) {
        for server in &mut self.servers {
            // The data is about to be deleted, so a clean shutdown would only cost time.
            if let Err(error) = server.kill().and_then(|()| server.stop_with_work()) {
                eprintln!("{error:#}");
            }
            let log = server.log();
            let lines = Vec::from_iter(log.lines().filter(|line| line.contains("ERROR")));
            for line in &lines[lines.len().saturating_sub(5)..] {
                eprintln!("a server logged: {line}");
            }
        }
    }
}

/// `du` fails if a file vanishes meanwhile, but still prints the total.
fn disk_mib(directory: &Path) -> Result<u64> {
    let output = Command::new("du").arg("-sxm").arg(directory).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let total = text
        .split_whitespace()
        .next()
        .and_then(|it| it.parse().ok());
    total.with_context(|| format!("du printed {text:?}"))
}
