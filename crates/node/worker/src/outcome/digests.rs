//! Computes the digests that the leader compares for a job with `verify: 2`. Blocking.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use prism_objects::sha256_of;
use prism_protocol::{Stream, TaskOutcome};
use prism_spec::Manifest;
use prism_types::{OutputDigests, RunNote};

use crate::{Config, logs, outputs};

/// Adds digests to a successful outcome whose output is in `dir`. Without them, the leader fails a verified task.
/// The report then gives the reason, unless the job is unknown and so may not need digests.
pub(crate) fn add_digests(
    config: &Config,
    outcome: &mut TaskOutcome,
    dir: &Path,
    is_job_known: bool,
) {
    if outcome.report.failure().is_some() {
        return;
    }
    let digests = super::retry_on_exhaustion(|| {
        let manifest = outputs::saved_manifest(config, outcome.task)?;
        digests(outcome, &manifest, dir)
    });
    match digests {
        Ok(digests) => outcome.digests = Some(digests),
        Err(e) if is_job_known => outcome.report.add_detail(&e.to_string()),
        Err(e) => tracing::debug!(task = ?outcome.task, error = %e, "no output digests"),
    }
}

fn digests(outcome: &TaskOutcome, manifest: &Manifest, dir: &Path) -> io::Result<OutputDigests> {
    let report = &outcome.report;
    if report.notes.has(RunNote::OutputUnreadable) {
        return Err(io::Error::other("its result is unknown"));
    }
    let files = files_digest(manifest)?;
    // Logs often contain times, so they count only where the runs would otherwise agree on nothing.
    let needs_stdout =
        report.notes.has(RunNote::ResultTooLarge) || outcome.result.is_none() && files.is_none();
    let stdout = needs_stdout.then(|| stdout_digest(dir, report.stdout_bytes));
    Ok(OutputDigests {
        files,
        stdout: stdout.transpose()?,
    })
}

/// Leaves out modification times, modes and empty directories, which older nodes do not save.
/// A manifest is sorted by path.
pub fn files_digest(manifest: &Manifest) -> io::Result<Option<String>> {
    let files = Vec::from_iter(manifest.files().map(|(sha256, file)| (&file.path, sha256)));
    if files.is_empty() {
        return Ok(None);
    }
    let (digest, _) = sha256_of(serde_json::to_vec(&files)?.as_slice())?;
    Ok(Some(digest))
}

#[doc(hidden)]
pub fn stdout_digest(dir: &Path, written: u64) -> io::Result<String> {
    let mut all: Box<dyn Read> = Box::new(io::empty());
    for (_, path) in logs::segments(dir, Stream::Stdout)? {
        all = Box::new(all.chain(File::open(path)?));
    }
    match sha256_of(all)? {
        (digest, kept) if kept == written => Ok(digest),
        (_, kept) => Err(io::Error::other(format!(
            "the node kept {kept} of {written} bytes of standard output; write the data to a file in `outputs`"
        ))),
    }
}
