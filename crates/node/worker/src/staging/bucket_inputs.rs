//! Downloads a job's `inputs` into its directory, which is removed when the job finishes.

use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use prism_background::node_conditions;
use prism_downloads::OutageRetry;
use prism_protocol::data_tasks::child::BUCKET_OUTAGE_LIMIT;
use prism_spec::JobSpec;
use prism_types::{ConditionKey, ConditionKind, Digest, JobId, Name, RunNote, RunReport};

use super::{StagedInputs, StagingError};
use crate::{Config, Disk};

/// Holds the key of an input that is newer than the job. A file survives a restart, as the download does.
fn changed_marker(config: &Config, job: JobId) -> PathBuf {
    crate::inputs::dir(&config.data_dir, job).join("bucket/changed")
}

/// Warns if a task may have read other data than the tasks that ran earlier or elsewhere. Blocking.
pub(crate) fn note_changed(config: &Config, job: JobId, report: &mut RunReport) {
    if config.offers.bucket.is_some()
        && let Ok(key) = std::fs::read_to_string(changed_marker(config, job))
    {
        let note = format!(
            "input {key} changed after the job was submitted, so tasks may have read different versions; give changed data a new key"
        );
        report.add_note(RunNote::InputChanged, &note);
    }
}

/// Reports a job's wait for the bucket as a condition, for as long as the download lasts.
struct OutageReport {
    key: ConditionKey,
    /// Removed when the job finishes or is cancelled.
    directory: PathBuf,
}

impl OutageReport {
    fn observe(&self, failure: Option<&io::Error>) -> ControlFlow<()> {
        if !self.directory.exists() {
            return ControlFlow::Break(());
        }
        let state = failure.map_or(Ok(()), |e| Err(format!("waiting for the bucket: {e}")));
        node_conditions().report(self.key.clone(), &state);
        ControlFlow::Continue(())
    }
}

impl Drop for OutageReport {
    fn drop(&mut self) {
        node_conditions().forget(&self.key);
    }
}

/// The bucket refuses any key that could leave this prefix.
fn full_key(namespace: &Name, key: &str) -> String {
    format!("inputs/{namespace}/{key}")
}

/// Identifies the current content of an input, for the pipelines' cache. Blocking.
pub(crate) fn version(config: &Config, namespace: &Name, key: &str) -> io::Result<Digest> {
    let bucket = config.offers.bucket.as_ref().ok_or(ErrorKind::NotFound)?;
    bucket.version(&full_key(namespace, key))
}

pub(super) fn stage(
    config: &Config,
    job: JobId,
    spec: &JobSpec,
    staged: &mut StagedInputs,
) -> Result<(), StagingError> {
    if spec.attached.inputs.is_empty() {
        return Ok(());
    }
    let bucket = config
        .offers
        .bucket
        .as_ref()
        .ok_or(StagingError::NoBucket)?;
    let directory = crate::inputs::dir(&config.data_dir, job).join("bucket");
    std::fs::create_dir_all(&directory).map_err(super::field_error("inputs"))?;
    let report = OutageReport {
        key: ConditionKind::NodeMaintenance.of(&format!("inputs of job {job}")),
        directory: directory.clone(),
    };
    let retry = OutageRetry::new(BUCKET_OUTAGE_LIMIT).observed_by(move |it| report.observe(it));
    let bucket = bucket.clone().with_outage_wait(retry);
    let mut allowed = spec
        .resources
        .disk
        .max(prism_runtime::Scratch::DEFAULT_DISK)
        .0;
    for (index, input) in spec.attached.inputs.iter().enumerate() {
        let path = directory.join(index.to_string());
        let size_file = path.with_extension("size");
        // After a restart or a failure, completed downloads are reused and still count.
        let size: u64 = if path.exists() {
            std::fs::read_to_string(&size_file)
                .ok()
                .and_then(|text| text.parse().ok())
                .unwrap_or(0)
        } else {
            let key = full_key(&spec.namespace, &input.key);
            let limit = Disk::of(&directory).map_or(allowed, |disk| disk.bytes.free.min(allowed));
            let saved = match key.strip_suffix('/') {
                Some(prefix) => bucket.download_all(prefix, &path, limit),
                None => bucket.download(&key, &path, limit),
            };
            let saved = saved.map_err(|error| {
                let fix = match error.kind() {
                    ErrorKind::StorageFull if limit == allowed => "; raise resources.disk",
                    ErrorKind::StorageFull => "; free disk space on the node",
                    _ => "",
                };
                StagingError::Download { key, error, fix }
            })?;
            let submitted = UNIX_EPOCH + Duration::from_millis(job.0.unix_ms());
            if spec.task_count() > 1 && saved.modified > Some(submitted) {
                std::fs::write(changed_marker(config, job), &input.key)
                    .map_err(super::field_error("inputs"))?;
            }
            saved.size
        };
        std::fs::write(size_file, size.to_string()).map_err(super::field_error("inputs"))?;
        allowed = allowed.saturating_sub(size);
        staged.mount(path, &input.at, true);
    }
    Ok(())
}
