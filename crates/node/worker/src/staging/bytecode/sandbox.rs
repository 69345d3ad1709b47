//! One compilation: its working files, the launch of its sandbox and the reading of its output.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use prism_fs::{FileLock, if_found, private_dir};
use prism_runtime::{HostFiles, Isolation, Launch, Limits, Program, Scratch, UPPER_DIR, Volume};
use prism_spec::TASK_DIR;
use prism_types::{Bytes, Env, MilliCpu, Millis, RunId, RunReport, StopCause};

use super::CompilerInputs;
use super::layer::{self, CacheEntry, SourceFile};

const SCRIPT: &str = include_str!("compile.py");
const LIST_PATH: &str = "/run/prism-sources";
const OUTPUT_NAME: &str = "bytecode";

/// The files that were compiled by then are kept.
pub(super) const TIME_LIMIT: Millis = Millis(300_000);
const LIMITS: Limits = Limits {
    // A whole CPU would be dedicated to the run from its start, ahead of the job's own task.
    cpu: MilliCpu(900),
    memory: Bytes::mib(512),
    memory_reserved: None,
    pids: 32,
    nofile: 1_024,
    io_bytes_per_s: 0,
    timeout: Some(TIME_LIMIT),
    log_bytes: 64 << 10,
};
/// Bytecode is about one and a half times as large as its source.
const OUTPUT_RATIO_MAX: u64 = 8;
/// The disk holds the output and its copy at the same time.
const SPACE_RATIO: u64 = 4;
const OUTPUT_BYTES_MIN: u64 = 16 << 20;
const OUTPUT_BYTES_MAX: u64 = 2 << 30;

/// Dropping it removes its working files.
pub(super) struct BytecodeBuild<'a> {
    entry: &'a CacheEntry,
    inputs: &'a CompilerInputs,
    sources: Vec<SourceFile>,
    /// The free bytes on the disk at the start.
    usable: u64,
    dir: PathBuf,
    _lock: FileLock,
}

impl<'a> BytecodeBuild<'a> {
    /// Returns `None` if another node that shares the cache does the work, or has done it.
    pub(super) fn begin(
        entry: &'a CacheEntry,
        inputs: &'a CompilerInputs,
    ) -> io::Result<Option<Self>> {
        let lock = FileLock::try_acquire(prism_fs::open_lock_file(&entry.0.join("lock"))?)?;
        let Some(lock) = lock.filter(|_| entry.is_due()) else {
            return Ok(None);
        };
        let dir = entry.0.join("compiling");
        if_found(fs::remove_dir_all(&dir))?;
        private_dir(&dir)?;
        let (mut sources, mut list) = (Vec::new(), Vec::new());
        for (index, target) in inputs.targets.iter().enumerate() {
            if inputs.first_alias(index) == index {
                sources.extend(layer::list_sources(&target.path, index)?);
            }
        }
        for source in &sources {
            let path = inputs.targets[source.target].at.join(&source.path);
            list.extend_from_slice(path.as_os_str().as_bytes());
            list.push(0);
        }
        fs::write(dir.join("sources"), list)?;
        let readable = std::os::unix::fs::PermissionsExt::from_mode(0o644);
        fs::set_permissions(dir.join("sources"), readable)?;
        let compilation = Self {
            entry,
            inputs,
            sources,
            usable: prism_downloads::usable_space(&dir)?,
            dir,
            _lock: lock,
        };
        match compilation.usable / SPACE_RATIO > compilation.source_bytes() {
            true => Ok(Some(compilation)),
            false => Err(io::ErrorKind::StorageFull.into()),
        }
    }

    pub(super) fn source_bytes(&self) -> u64 {
        self.sources.iter().map(|source| source.size).sum()
    }

    fn output_bytes_max(&self) -> u64 {
        let scaled = self.source_bytes().saturating_mul(OUTPUT_RATIO_MAX);
        let bytes = scaled.clamp(OUTPUT_BYTES_MIN, OUTPUT_BYTES_MAX);
        bytes.min(self.usable / 2)
    }

    /// The sandbox has no network, secrets or variables of the work, and writes only to `scratch`.
    pub(super) fn launch(&self, id: RunId, scratch: &Path) -> Launch {
        let inputs = self.inputs;
        let mounts = inputs.context.iter().chain(&inputs.targets);
        let volumes = mounts
            .map(|mount| (mount.path.clone(), mount.at.clone()))
            .chain([(self.dir.join("sources"), LIST_PATH.into())])
            .map(|(path, at)| Volume {
                path,
                at,
                read_only: true,
            });
        let mut env = Env::default();
        env.set("PATH", &inputs.search_path);
        // `-I` and `-S` keep the start-up code of packages from running.
        let options = ["-I", "-S", "-B", "-Wignore", "-c", SCRIPT];
        let argv = [
            &[&*inputs.interpreter][..],
            &options,
            &[LIST_PATH, OUTPUT_NAME],
        ]
        .concat();
        Launch {
            id,
            isolation: Isolation::Sandboxed,
            image: inputs.image.clone(),
            layers: Vec::new(),
            volumes: volumes.collect(),
            devices: Vec::new(),
            network: None,
            service: None,
            scratch: Scratch::Disk {
                dir: scratch.to_owned(),
                bytes: Bytes(self.output_bytes_max()),
            },
            program: Some(Program {
                argv: argv.into_iter().map(str::to_owned).collect(),
                env,
                cwd: TASK_DIR.to_owned(),
                stdin: false,
                tty: None,
            }),
            workload: None,
            files: Vec::new(),
            limits: LIMITS,
            hostname: "bytecode".to_owned(),
            logs: self.dir.join("logs"),
            lanes: 0,
            lease: None,
            reuses_scratch: false,
            forbids_setuid: false,
            monitor: None,
        }
    }

    /// Publishes the compiled copies, after all processes of the sandbox have exited.
    pub(super) fn publish(
        &self,
        files: &dyn HostFiles,
        scratch: &Path,
        report: &RunReport,
    ) -> io::Result<()> {
        match (report.cause, report.failure()) {
            (_, None) => {}
            (StopCause::Timeout | StopCause::OutOfMemory | StopCause::DiskExceeded, _) => {
                tracing::info!(cause = ?report.cause, "the compilation of Python bytecode stopped early; keeping the finished modules");
            }
            (StopCause::Requested | StopCause::Lost, _) => {
                return Err(io::ErrorKind::Interrupted.into());
            }
            _ => {
                let (exit, detail) = (&report.exit, &report.detail);
                let why = format!("the interpreter failed: {exit:?} {detail}");
                return Err(io::Error::other(why));
            }
        }
        let upper = scratch.join(UPPER_DIR);
        let output = match open_output(&upper) {
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
                files.reclaim(&upper).map_err(io::Error::other)?;
                open_output(&upper)?
            }
            other => other?,
        };
        let output = BufReader::with_capacity(256 << 10, output.take(self.output_bytes_max()));
        let roots = Vec::from_iter(self.inputs.targets.iter().map(|it| it.path.as_path()));
        let unfinished = self.dir.join("layer");
        layer::build_copies(&roots, &self.sources, output, &unfinished)?;
        fs::rename(unfinished, self.entry.layer())
    }
}

impl Drop for BytecodeBuild<'_> {
    fn drop(&mut self) {
        // The next attempt, or the removal of the entry, deletes anything that remains.
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// A symlink would resolve on the host, and opening a pipe would block.
fn open_output(upper: &Path) -> io::Result<File> {
    let work = upper.join("work");
    let output = work.join(OUTPUT_NAME);
    match work.symlink_metadata()?.is_dir() && output.symlink_metadata()?.is_file() {
        true => File::open(output),
        false => Err(io::ErrorKind::InvalidData.into()),
    }
}
