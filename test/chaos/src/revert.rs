//! Starts a node from an earlier copy of its data directory, as after a return to a disk snapshot.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use prism_e2e::chaos::Random;
use prism_types::ConditionKind;

use crate::cluster_client::ClusterClient;
use crate::database::service::VOLUME;
use crate::fault::hold;
use crate::health;
use crate::member::Member;
use crate::operator::eventually;
use crate::site::{SERVERS, TestCluster};
use crate::stateful::StatefulLoad;

fn copy(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to).with_context(|| format!("removing {}", to.display()))?;
    }
    let output = Command::new("cp").arg("-a").args([from, to]).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cp: {stderr}");
    Ok(())
}

/// Crashes the node, so that the copy is of one instant, and leaves it off.
fn snapshot(member: &mut Member, name: &str) -> Result<PathBuf> {
    member.kill_all()?;
    let path = member.env.work().join(name);
    copy(&member.data(), &path)?;
    Ok(path)
}

/// Makes a server forget writes that it has acknowledged, then requires its vote for a write.
pub fn server(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let client = ClusterClient::new(&site.access)?;
    let other = (index + 1 + random.below(SERVERS as u64 - 1) as usize) % SERVERS;
    let older = snapshot(&mut site.members[index], "older")?;
    site.members[index].start(&[])?;
    site.wait_until_writable()?;
    hold(random);
    eventually("the server to store later writes", || {
        health::require_healed_servers(site)
    })?;

    let member = &mut site.members[index];
    member.kill_all()?;
    copy(&older, &member.data())?;
    // The manual requires this, because the server's vote could otherwise elect an outdated leader.
    eventually("the other servers to have a leader", || client.probe(other))?;
    member.start(&[])?;
    eventually("the server to catch up", || {
        client.probe(index)?;
        health::require_healed_servers(site)
    })?;

    // The leader's report could be wrong. Without the other server, no write commits unless this one stores it.
    ensure!(
        site.members[other].program.kill(),
        "the other server did not run"
    );
    let written = eventually("a write that needs the server", || client.probe(index));
    site.members[other].start(&[])?;
    written
}

/// Returns the database's node to a disk from before its latest backup. Prism must hold the volume
/// until the operator recovers that backup or puts the newer disk back. Returns that choice.
pub fn database_node(
    site: &mut TestCluster,
    load: &StatefulLoad,
    random: &mut Random,
) -> Result<&'static str> {
    // Sandboxes have no backups, so their later files would be lost by design.
    let _no_files = load.file_gate.lock();
    let older = snapshot(&mut site.members[load.node], "older")?;
    site.members[load.node].start(&[])?;
    load.wait_for_rows()?;
    hold(random);

    // With every acknowledged row in the backup, neither choice may lose one.
    let no_rows = load.rows.gate.lock();
    load.operator.retry(&["volume", "backup", VOLUME])?;
    let member = &mut site.members[load.node];
    let newer = snapshot(member, "newer")?;
    drop(no_rows);
    let starts = load.database_starts();
    copy(&older, &member.data())?;
    member.start(&[])?;

    health::wait_for_condition(site, &[ConditionKind::VolumeRolledBack], VOLUME)?;
    hold(random);
    ensure!(
        load.database_starts() == starts,
        "the database started on its older files"
    );
    let member = &mut site.members[load.node];
    if random.below(2) == 0 {
        load.operator.retry(&["node", "recover", &member.name])?;
        return Ok("recovered");
    }
    member.kill_all()?;
    copy(&newer, &member.data())?;
    member.start(&[])?;
    Ok("newer disk put back")
}
