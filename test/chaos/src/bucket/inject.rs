//! The faults of the bucket.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prism_e2e::chaos::Random;
use prism_types::ConditionKind;

use super::BucketFailure::{self, Disconnect, Hang, Status};
use super::FaultyProxy;
use super::server::REPOSITORY;
use crate::archive::{KnownBackup, VOLUME};
use crate::fault::hold;
use crate::health;
use crate::operator::eventually;
use crate::site::TestCluster;
use crate::soak::SoakLoad;

/// The failures that a backup must wait out.
const OUTAGES: [BucketFailure; 4] = [Disconnect, Hang, Status(500), Status(503)];
const REFUSAL: BucketFailure = Status(403);
/// Every backup sends more requests than this.
const SPARED_REQUESTS_MAX: u64 = 12;
/// Longer than the few retries of a request that does not wait out an outage.
const OUTAGE_TIME_MIN: Duration = Duration::from_secs(10);

fn proxy(soak: &SoakLoad) -> Result<&FaultyProxy> {
    Ok(&soak.bucket.as_ref().context("the run has no bucket")?.proxy)
}

fn wait_until_hit(proxy: &FaultyProxy) -> Result<()> {
    eventually("a request to the bucket", || {
        ensure!(proxy.failed_requests() > 0, "none has failed");
        Ok(())
    })
}

/// Begins a short outage at a random request of a backup. That same backup must complete and restore.
pub fn interrupt_backup(soak: &SoakLoad, random: &mut Random) -> Result<String> {
    let (archive, proxy) = (&soak.archive, proxy(soak)?);
    let failure = *random.choose(&OUTAGES);
    let spared = random.below(SPARED_REQUESTS_MAX);
    let description = format!("the bucket ({failure:?} after {spared} requests)");
    let version = archive.write()?;
    proxy.fail(failure, spared);
    let operation = eventually("a backup to start", || archive.request_backup(REPOSITORY))?;
    wait_until_hit(proxy)?;
    std::thread::sleep(OUTAGE_TIME_MIN);
    hold(random);
    proxy.recover();
    archive
        .wait_for_backup(&operation, version)
        .and_then(|backup| archive.check_latest(&backup))
        .with_context(|| description.clone())?;
    Ok(description)
}

/// Schedules backups to a failing bucket. A condition must report them, and they must resume by themselves.
pub fn fail_until_reported(
    site: &TestCluster,
    soak: &SoakLoad,
    random: &mut Random,
) -> Result<String> {
    let (archive, proxy) = (&soak.archive, proxy(soak)?);
    let failure = *random.choose(&[&OUTAGES[..], &[REFUSAL]].concat());
    let description = format!("the bucket ({failure:?})");
    // A condition from an earlier fault would prove nothing.
    health::wait_until_clear(site)?;
    let version = archive.write()?;
    let earlier = archive.backups()?;
    proxy.fail(failure, 0);
    archive.volume(&["schedule", VOLUME, "--every=1m", "--repository", REPOSITORY])?;
    wait_until_hit(proxy)?;
    let kinds = [ConditionKind::BackupFailed, ConditionKind::BackupOverdue];
    health::wait_for_condition(site, &kinds, VOLUME).with_context(|| description.clone())?;
    proxy.recover();
    let backup = eventually(&format!("a scheduled backup to {description}"), || {
        let mut all = archive.backups()?.into_iter();
        all.find(|it| {
            it.repository.as_str() == REPOSITORY && earlier.iter().all(|old| old.id != it.id)
        })
        .context("there is none")
    })?;
    archive.volume(&["unschedule", VOLUME])?;
    let id = backup.id;
    archive.check_latest(&KnownBackup { id, version })?;
    Ok(description)
}
