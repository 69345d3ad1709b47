//! Stores a borrowed worker's upload on a server (blocking). Contents collect in
//! `kept/JOB/incoming`. The last part links them to where the server's own tasks keep their logs
//! and outputs, so reading, trimming and retention treat both alike.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use prism_content::{Scope, Store, entries, private_dir, replace};
use prism_protocol::{AttemptFiles, RelayedUpload};
use prism_spec::{Manifest, limits};
use prism_types::Bytes;

use crate::staging::kept;
use crate::{Config, Disk, launch, logs, outputs};

/// The cluster's state is usually on the same disk, so uploads leave this much free, or 5% if that
/// is less.
const RESERVE: u64 = 1 << 30;

pub(crate) fn store_results(config: &Config, upload: &RelayedUpload) -> io::Result<()> {
    let part = &upload.part;
    check_space(&config.data_dir)?;
    let incoming = Store(kept(config, part.job.0).join("incoming"));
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
    let job_dir = kept(config, job.0);
    let files = job_dir.join("files");
    private_dir(&files)?;
    for (sha256, _) in manifest.files() {
        link_if_absent(&contents.object(sha256)?, &files.join(sha256))?;
    }
    if config.offers.bucket.is_some() {
        replace(&outputs::unsent(config, job, &name), b"")?;
    }
    link_if_absent(&source, &job_dir.join(name))
}

fn link_if_absent(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

#[cfg(test)]
mod tests {
    use prism_protocol::{Stream, UploadPart};
    use prism_types::{JobId, NodeId, TaskRef};

    use super::super::upload::Upload;
    use super::*;

    struct Fixture {
        _dir: tempfile::TempDir,
        server: Config,
        task: TaskRef,
        log: Vec<u8>,
        parts: Vec<UploadPart>,
    }

    impl Fixture {
        /// An upload of a rotated log that needs three parts.
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let config = |name: &str| {
                Config::new(
                    NodeId::new(1, 1),
                    name.parse().unwrap(),
                    dir.path().join(name),
                )
            };
            let (worker, server) = (config("worker"), config("server"));
            let task = TaskRef {
                job: JobId::new(1, 1),
                index: 3,
                attempt: 2,
            };
            let log: Vec<u8> = (0..5 << 20).map(|n: u32| (n % 251) as u8).collect();
            let path = launch::task_logs(&worker.data_dir, task)
                .join(logs::segment_name(Stream::Stderr, 100));
            replace(&path, &log).unwrap();
            let (mut upload, mut parts) = (Upload::new(task.job, 0), Vec::new());
            upload.add_logs(&worker, task).unwrap();
            upload
                .for_each_part(|part| {
                    parts.push(part);
                    Ok(())
                })
                .unwrap();
            assert_eq!(parts.len(), 3);
            Self {
                _dir: dir,
                server,
                task,
                log,
                parts,
            }
        }

        fn store(&self, part: usize) -> io::Result<()> {
            let (from, part) = (NodeId::new(2, 2), self.parts[part].clone());
            store_results(&self.server, &RelayedUpload { from, part })
        }

        fn stored_log(&self) -> prism_protocol::Chunk {
            let dir = launch::task_logs(&self.server.data_dir, self.task);
            logs::read(&dir, Stream::Stderr, 0, 8 << 20).unwrap()
        }
    }

    #[test]
    fn repeated_parts_and_uploads_store_the_log_once() {
        let fixture = Fixture::new();
        for part in [0, 1, 1, 2, 0, 1, 2] {
            fixture.store(part).unwrap();
        }
        let stored = fixture.stored_log();
        assert!(stored.offset == 100 && stored.data == fixture.log);
    }

    #[test]
    fn a_server_that_missed_a_part_publishes_nothing() {
        let fixture = Fixture::new();
        fixture.store(0).unwrap();
        assert!(fixture.store(2).is_err());
        assert!(fixture.stored_log().data.is_empty());
    }
}
