//! Makes the servers move records to disk early, and injects faults into the database that holds them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use prism_e2e::chaos::Random;

use crate::cluster_client::{ClusterAccess, ClusterClient};
use crate::fault::hold;
use crate::health;
use crate::member::Member;
use crate::operator::eventually;
use crate::site::TestCluster;

/// A record cools within the pause between two of a client's requests. The small flush size gives
/// the store a database, which it would otherwise create only above several megabytes.
pub const SERVER_ENV: [(&str, &str); 2] = [
    ("PRISM_COOL_AFTER", "500ms"),
    ("PRISM_TEST_FLUSH_BYTES", "65536"),
];

const FLUSH_POINTS: [&str; 3] = [
    "database.before_write",
    "database.before_commit",
    "database.after_commit",
];
const REBUILD_POINTS: [&str; 6] = [
    "raft.rebuild.before_write",
    "raft.rebuild.before_sync",
    "raft.rebuild.before_rename",
    "raft.rebuild.after",
    "raft.rebuild.before_move",
    "raft.rebuild.before_finish",
];
const PAGE_BYTES: usize = 4096;
/// The offset and value of the version of a snapshot file that refers to a database.
const SNAPSHOT_WITH_DATABASE: (usize, u8) = (8, 2);

/// Waits until a record of this kind, `job` or `agent`, is cold.
pub fn wait_until_cold(access: &ClusterAccess, kind: &str) -> Result<()> {
    let client = ClusterClient::new(access)?;
    let series = format!("prism_cold_records{{kind=\"{kind}\"}} ");
    let has_cold = |metrics: String| {
        let mut values = metrics.lines().filter_map(|it| it.strip_prefix(&series));
        values.any(|value| value.parse().is_ok_and(|count: f64| count > 0.0))
    };
    eventually(&format!("a cold {kind}"), || {
        let mut all = (0..client.servers()).filter_map(|server| client.metrics(server).ok());
        ensure!(all.any(has_cold), "no server reports one");
        Ok(())
    })
}

/// Restarts a server so that it dies during a write of its database, and then starts it normally.
pub fn fail_flush(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<String> {
    let member = &mut site.members[index];
    ensure!(member.program.kill(), "{} did not run", member.name);
    let fault = run_until_failpoint(member, &FLUSH_POINTS, random)?;
    hold(random);
    member.start(&[])?;
    Ok(format!("{} ({fault})", member.name))
}

/// Starts a server with a fault at one of the failpoints, and returns that fault once it has exited.
fn run_until_failpoint(
    member: &mut Member,
    points: &[&str],
    random: &mut Random,
) -> Result<String> {
    let fault = format!(
        "{}={}",
        random.choose(points),
        random.choose(&["kill", "eio"])
    );
    member.start_with_env(&[], &[("PRISM_FAULTS", &fault)])?;
    let output = eventually(&format!("{fault} to stop {}", member.name), || {
        member.exit_output().context("it still runs")
    })?;
    ensure!(
        output.stderr.contains(&format!("failpoint {fault}")),
        "{} exited before {fault}: {}",
        member.name,
        output.stderr
    );
    Ok(fault)
}

/// Damages a stopped server's database. The server must name the file and rebuild its store, even
/// if it dies while doing so.
pub fn damage_database(
    site: &mut TestCluster,
    random: &mut Random,
    index: usize,
) -> Result<String> {
    let member = &mut site.members[index];
    let store = member.data().join("store");
    // A database that no snapshot refers to is discarded unread.
    eventually("a snapshot that refers to a database", || {
        let (offset, version) = SNAPSHOT_WITH_DATABASE;
        let snapshot = fs::read(store.join("snapshot"))?;
        ensure!(snapshot.get(offset) == Some(&version), "it refers to none");
        Ok(())
    })?;
    ensure!(member.program.kill(), "{} did not run", member.name);
    let (files, earlier_logs) = (databases(member)?, member.logs().len());
    let damage = *random.choose(&[FileDamage::Flip, FileDamage::Truncate, FileDamage::Delete]);
    files.iter().try_for_each(|file| damage.apply(file))?;
    let mut target = format!("{} ({damage:?})", member.name);
    if random.below(2) == 0 {
        let fault = run_until_failpoint(member, &REBUILD_POINTS, random)?;
        target = format!("{} ({damage:?}, {fault})", member.name);
    }
    member.start(&[])?;
    eventually("the server to rebuild its store", || {
        let member = &site.members[index];
        let logs = member.logs();
        let logs = &logs[logs.floor_char_boundary(earlier_logs)..];
        let is_named = |file: &PathBuf| logs.contains(&format!("{} is damaged", file.display()));
        ensure!(files.iter().any(is_named), "its log names no damaged file");
        ensure!(logs.contains("has been rebuilt"), "it has not finished");
        ensure!(!store.join("damaged").exists(), "the old files remain");
        health::require_healed_servers(site)
    })?;
    Ok(target)
}

fn databases(member: &Member) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(member.data().join("store"))?.flatten();
    let paths = entries.map(|entry| entry.path());
    let files = Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|it| it == "db")));
    ensure!(!files.is_empty(), "{} has no database", member.name);
    Ok(files)
}

#[derive(Clone, Copy, Debug)]
enum FileDamage {
    /// Changes a byte of every page of data, because damage to a free page is harmless.
    Flip,
    Truncate,
    Delete,
}

impl FileDamage {
    fn apply(self, file: &Path) -> std::io::Result<()> {
        let mut content = fs::read(file)?;
        match self {
            // The first two pages hold checksums and the header, whose damage is the easiest to find.
            Self::Flip => (content.chunks_mut(PAGE_BYTES).skip(2))
                .filter(|page| page.iter().any(|byte| *byte != 0))
                .for_each(|page| page[page.len() / 2] ^= 1),
            Self::Truncate => content.truncate(2 * PAGE_BYTES),
            Self::Delete => return fs::remove_file(file),
        }
        fs::write(file, content)
    }
}
