//! Moves the wall clock that a node's daemon sees. The host's clock never changes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prism_e2e::chaos::Random;

use crate::archive::ArchiveLoad;
use crate::backups::REPOSITORY;
use crate::fault::hold;
use crate::site::TestCluster;

/// Within and beyond the five minutes by which the nodes' clocks may differ.
const OFFSET_MINUTES: [i64; 4] = [2, -2, 60, -60];
/// Time for a backup to finish under the wrong clock.
const BACKUP_TIME: Duration = Duration::from_secs(8);

/// Moves the clock of one node or, in one case out of four, of all nodes.
pub fn jump_any(site: &TestCluster, archive: &ArchiveLoad, random: &mut Random) -> Result<String> {
    let all = Vec::from_iter(0..site.members.len());
    let targets = match random.below(4) {
        0 => &all,
        _ => std::slice::from_ref(random.choose(&all)),
    };
    jump(site, targets, archive, random)
}

/// Moves the clocks of these members, requests a backup and corrects the clocks.
pub fn jump(
    site: &TestCluster,
    targets: &[usize],
    archive: &ArchiveLoad,
    random: &mut Random,
) -> Result<String> {
    let minutes = *random.choose(&OFFSET_MINUTES);
    let mut moved = Vec::new();
    for member in targets.iter().map(|index| &site.members[*index]) {
        let shim = member.shim.as_ref().context("the node has no shim")?;
        moved.push((member.name.as_str(), shim, shim.injected_count()));
        shim.offset_clock(minutes * 60_000);
    }
    hold(random);
    // This backup may fail. If it succeeds, its date must not make it count as the latest one later.
    let _ = archive.request_backup(REPOSITORY);
    std::thread::sleep(BACKUP_TIME);
    let mut names = Vec::new();
    for (name, shim, readings) in moved {
        shim.set("");
        ensure!(
            shim.injected_count() != readings,
            "{name} never read the wrong clock"
        );
        names.push(name);
    }
    Ok(format!("{} (by {minutes} min)", names.join(", ")))
}
