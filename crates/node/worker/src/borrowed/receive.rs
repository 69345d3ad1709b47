//! Stores a borrowed worker's upload on a server (blocking). Contents collect in
//! `kept/JOB/incoming`. The last part links them to where the server's own tasks keep their logs
//! and outputs, so reading, trimming and retention treat both alike.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use prism_downloads::{Scope, Store};
use prism_fs::{entries, private_dir, replace};
use prism_protocol::{AttemptFiles, RelayedUpload};
use prism_spec::{Manifest, limits};
use prism_types::Bytes;

use crate::outputs::link_if_absent;
use crate::staging::owner_dir;
use crate::{Config, Disk, launch, logs, outputs};

/// The cluster's state is usually on the same disk, so uploads leave this much free, or 5% if that
/// is less.
const RESERVE: u64 = 1 << 30;

#[doc(hidden)]
pub fn store_results(config: &Config, upload: &RelayedUpload) -> io::Result<()> {
    let part = &upload.part;
    check_space(&config.data_dir)?;
    let incoming = Store(owner_dir(config, part.job.0).join("incoming"));
    let name = format!("{}-{}", upload.from, part.slot);
    let (contents, dir) = (incoming.scope(&name)?, incoming.0.join(&name));
    contents.write(&part.ranges, &part.data.0)?;
    if !part.is_last {
        return Ok(());
    }
    for attempt in &part.attempts {
        publish_logs(config, &contents, &dir.join("logs"), attempt)?;
        publish_outputs(config, &contents, attempt)?;
    }
    fs::remove_dir_all(dir)?;
    // One sync covers the links of all attempts.
    Ok(rustix::fs::syncfs(File::open(&config.data_dir)?)?)
}

fn check_space(data_dir: &Path) -> io::Result<()> {
    match Disk::of(data_dir).map(|disk| disk.bytes) {
        Some(disk) if disk.free < RESERVE.min(disk.total / 20) => Err(io::Error::new(
            ErrorKind::StorageFull,
            format!("the server's data disk has only {} free", Bytes(disk.free)),
        )),
        _ => Ok(()),
    }
}

/// Renames a complete directory into place, so that readers never see a part of the logs.
fn publish_logs(
    config: &Config,
    contents: &Scope,
    draft: &Path,
    attempt: &AttemptFiles,
) -> io::Result<()> {
    let target = launch::task_logs(&config.data_dir, attempt.task);
    if attempt.logs.is_empty() || entries(&target).next().is_some() {
        return Ok(());
    }
    let _left_by_a_failed_try = fs::remove_dir_all(draft);
    private_dir(draft)?;
    for (stream, offset, sha256) in &attempt.logs {
        fs::hard_link(
            contents.object(sha256)?,
            draft.join(logs::segment_name(*stream, *offset)),
        )?;
    }
    target.parent().map_or(Ok(()), private_dir)?;
    fs::rename(draft, target)
}

/// Writes the manifest last, because readers take it as proof that the files exist.
fn publish_outputs(config: &Config, contents: &Scope, attempt: &AttemptFiles) -> io::Result<()> {
    let Some(sha256) = &attempt.manifest else {
        return Ok(());
    };
    let source = contents.object(sha256)?;
    if source.metadata()?.len() > limits::MANIFEST_MAX {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            "the list of output files is too large",
        ));
    }
    let manifest = Manifest::parse(&fs::read(&source)?).map_err(io::Error::other)?;
    let (job, name) = (attempt.task.job, outputs::manifest_name(attempt.task));
    let job_dir = owner_dir(config, job.0);
    let files = job_dir.join("files");
    private_dir(&files)?;
    for (sha256, _) in manifest.files() {
        link_if_absent(&contents.object(sha256)?, &files.join(sha256))?;
    }
    if config.offers.bucket.is_some() {
        replace(&outputs::pending_marker(config, job, &name), b"")?;
    }
    link_if_absent(&source, &job_dir.join(name))
}
