//! Runs three servers, and measures the growth of their memory and data directories.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use prism_client::Client;
use tempfile::TempDir;

use super::written::written_bytes;
use crate::agent_turn::storage::DiskUsage;
use crate::failover::{leader, wait_until_healthy};
use crate::procs::{STARTUP_TRIM_WAIT, anonymous_kib};
use crate::servers::{PROCESS_TIMEOUT, START_TIMEOUT, Server};

const NODE_NAMES: [&str; 3] = ["s1", "s2", "s3"];

/// Running servers. Dropping it stops them with all their work, and deletes their data.
pub struct ForkCluster {
    servers: Vec<Server>,
    root: TempDir,
}

/// The bytes that each server uses.
pub struct ClusterFootprint {
    memory: Vec<u64>,
    allocated: Vec<u64>,
    written: Vec<u64>,
}

impl ForkCluster {
    pub async fn start() -> Result<Self> {
        let root = tempfile::tempdir()?;
        let servers = vec![Server::bootstrap(&root.path().join(NODE_NAMES[0])).await?];
        let mut cluster = Self { servers, root };
        for name in &NODE_NAMES[1..] {
            let directory = cluster.directory(name);
            let peer = cluster.servers[0].start_peer(&directory).await?;
            cluster.servers.push(peer);
        }
        wait_until_healthy(&cluster.servers, START_TIMEOUT).await?;
        Ok(cluster)
    }

    fn directory(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub async fn leader_client(&self) -> Result<Client> {
        self.servers[leader(&self.servers).await?].client_with_timeout(PROCESS_TIMEOUT)
    }

    pub fn footprint(&self) -> Result<ClusterFootprint> {
        let memory = Vec::from_iter(self.servers.iter().map(|it| anonymous_kib(it.pid) << 10));
        ensure!(!memory.contains(&0), "a server has exited");
        let data = NODE_NAMES.map(|name| self.directory(name).join("data"));
        let written = data.iter().map(|it| written_bytes(it));
        Ok(ClusterFootprint {
            memory,
            allocated: Vec::from_iter(data.iter().map(|it| DiskUsage::of(it).disk_bytes)),
            written: written.collect::<Result<_, _>>()?,
        })
    }

    /// Waits for background writes and removals, such as the last copies of the files.
    pub async fn settled_footprint(&self) -> Result<ClusterFootprint> {
        let (began, mut last) = (Instant::now(), self.footprint()?);
        loop {
            tokio::time::sleep(2 * STARTUP_TRIM_WAIT).await;
            let next = self.footprint()?;
            let mut sizes = next.written.iter().zip(&last.written);
            // The log of an idle cluster still grows a little.
            if sizes.all(|(now, before)| now.abs_diff(*before) < 64 << 10) {
                return Ok(next);
            }
            ensure!(
                began.elapsed() < START_TIMEOUT,
                "the servers' disks did not settle"
            );
            last = next;
        }
    }
}

impl ClusterFootprint {
    /// The growth of memory and of disk space on all servers. A server that shrank counts as 0.
    ///
    /// Allocated blocks miss writes to preallocated space, and written sectors miss the overhead of
    /// small files, so the disk's growth is the larger of the two.
    pub fn growth_mib(&self, before: &Self) -> (f64, f64) {
        let growth = |now: &[u64], before: &[u64]| {
            let each = now.iter().zip(before).map(|(a, b)| a.saturating_sub(*b));
            each.sum::<u64>() as f64 / f64::from(1 << 20)
        };
        (
            growth(&self.memory, &before.memory),
            growth(&self.allocated, &before.allocated).max(growth(&self.written, &before.written)),
        )
    }
}

impl Drop for ForkCluster {
    fn drop(&mut self) {
        for server in &mut self.servers {
            if let Err(error) = server.kill().and_then(|()| server.stop_with_work()) {
                eprintln!("{error:#}");
            }
        }
    }
}
