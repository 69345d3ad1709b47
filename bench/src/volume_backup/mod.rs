//! `volume-backup`: backups and restores compared with restic, and a move compared with rsync.
//!
//! All tools read the same directory while a service writes to it, and write to the same disk.
//! Each starts with a warm page cache without dirty pages, and is timed until its result is durable.

mod memory;
mod testbed;

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::Scale;
use crate::stats::{median, ratio, round};
use testbed::{RESTIC, Testbed};

const LARGE_FILES: u64 = 32;
const SMALL_FILE_BYTES: u64 = 4096;
/// A local copy, which is rsync's best case: it has no network and no encryption.
const RSYNC: &str = "rsync -aH --inplace --delete --modify-window=-1 $data/ mirror; sync -f mirror";

pub fn run(scale: Scale) -> Result<Value> {
    let has_tools = Path::new(RESTIC).exists() && Path::new("/usr/bin/rsync").exists();
    if !rustix::process::geteuid().is_root() || !has_tools {
        return Ok(
            json!({"skipped": "needs root, restic and rsync; scripts/setup-test-host installs them"}),
        );
    }
    let file_bytes: u64 = scale.pick(64 << 20, 1 << 20);
    let tenth = compare(LARGE_FILES, file_bytes / 10, scale)?;
    let large = compare(LARGE_FILES, file_bytes, scale)?;
    let small = compare(scale.pick(100_000, 500), SMALL_FILE_BYTES, scale)?;
    let mut growth = json!({});
    for step in ["first_backup", "changed_backup", "restore", "move"] {
        let of = |field: &str| ratio(large[step][field].as_f64()?, tenth[step][field].as_f64()?);
        growth[step] = json!({"tasks": of("prism_tasks_kib"), "total": of("prism_total_kib")});
    }
    Ok(json!({
        "large_files": large,
        "small_files": small,
        "tenth_of_large_files": tenth,
        "memory_ratio_at_ten_times_the_bytes": growth,
        "quick": scale.quick,
    }))
}

/// Uses a new cluster, so that memory from another data set does not count.
fn compare(files: u64, file_bytes: u64, scale: Scale) -> Result<Value> {
    eprintln!("{files} files of {file_bytes} bytes");
    let testbed = Testbed::start(files, file_bytes)?;
    let unlock_s = testbed.run("restic cat config --no-lock")?.as_secs_f64();
    let back_up = || compare_step(&testbed, "backup data", "restic backup $data", unlock_s);
    let first = back_up()?;
    testbed.write_files("change")?;
    let changed = back_up()?;
    let restore = compare_step(
        &testbed,
        "restore data --as copy --node source",
        "restic restore latest:$data --target restored; sync -f restored",
        unlock_s,
    )?;
    testbed.run("diff -rq restored/files source/worker/volumes/default.copy*/data/files >&2")?;
    Ok(json!({
        "files": files,
        "bytes": files * file_bytes,
        "restic_unlock_s": round(unlock_s),
        "first_backup": first,
        "changed_backup": changed,
        "restore": restore,
        "move": compare_move(&testbed, scale)?,
    }))
}

fn compare_step(testbed: &Testbed, prism: &str, restic: &str, unlock_s: f64) -> Result<Value> {
    let (restic_s, restic_memory) = testbed.measure(restic)?;
    let (prism_s, memory, operation) = testbed.measure_operation(prism)?;
    let figures = json!({
        "prism_s": round(prism_s),
        "restic_s": round(restic_s),
        "ratio": ratio(prism_s, restic_s),
        // restic derives its key from the passphrase in every command. Prism does so once.
        "ratio_without_unlock": ratio(prism_s, restic_s - unlock_s),
        "freeze_ms": operation["pause_ms"],
        "transferred_bytes": operation["transferred_bytes"],
        "prism_tasks_kib": memory.tasks_kib,
        "prism_total_kib": memory.total_kib,
        "restic_kib": restic_memory.tasks_kib,
    });
    eprintln!("{prism}: {figures}");
    Ok(figures)
}

fn compare_move(testbed: &Testbed, scale: Scale) -> Result<Value> {
    let (first_pass_s, _) = testbed.measure(RSYNC)?;
    testbed.run("prismctl workload stop writer")?;
    let second_pass_s = testbed.run(RSYNC)?.as_secs_f64();
    testbed.run("prismctl workload start writer")?;
    let mut restarts = Vec::new();
    for _ in 0..scale.pick(3_u32, 1) {
        testbed.run("prismctl workload restart writer")?;
        restarts.push(testbed.last_downtime()?);
    }
    let restart_s = median(restarts).as_secs_f64();
    let (prism_s, memory, _) = testbed.measure_operation("move data --to target")?;
    let downtime_s = testbed
        .last_downtime()
        .context("the service did not start after the move")?
        .as_secs_f64();
    testbed.run("diff -rq mirror/files target/worker/volumes/default.data*/data/files >&2")?;
    let figures = json!({
        "prism_s": round(prism_s),
        "downtime_s": round(downtime_s),
        "rsync_first_pass_s": round(first_pass_s),
        "rsync_second_pass_s": round(second_pass_s),
        "restart_s": round(restart_s),
        "ratio": ratio(downtime_s, second_pass_s + restart_s),
        "prism_tasks_kib": memory.tasks_kib,
        "prism_total_kib": memory.total_kib,
    });
    eprintln!("move: {figures}");
    Ok(figures)
}
