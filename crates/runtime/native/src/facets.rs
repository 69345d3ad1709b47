//! Execs, files, channels, snapshots, pauses and agents.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_driver::{
    AgentFacet, DriverError, DriverResult, Entry, ExecCommand, ExecFacet, FilesFacet, FreezeFacet,
    OpenedChannel, PauseFacet, SnapshotFacet, SnapshotSize,
};
use prism_spec::InstanceSpec;
use prism_types::{BootMs, Endpoint, InstanceId, Millis, RunId};

use crate::NativeHost;
use crate::disks::disk_limit;

/// The run of an exec, or `Invalid` for a malformed ID.
pub fn exec_run(id: InstanceId, exec: &str) -> DriverResult<RunId> {
    RunId::exec(id, exec).map_err(|e| DriverError::Invalid(e.to_string()))
}

/// Implements [`FilesFacet::link_disk`] for a disk in `dir`.
pub fn link_directory(dir: &Path, link: &Path) -> io::Result<()> {
    // A relative link survives a move of the data directory.
    let base = link.parent().and_then(Path::parent);
    match base.and_then(|base| dir.strip_prefix(base).ok()) {
        Some(relative) => std::os::unix::fs::symlink(Path::new("..").join(relative), link),
        None => std::os::unix::fs::symlink(dir, link),
    }
}

impl AgentFacet for NativeHost {
    fn renew(&self, ids: &[InstanceId], until: BootMs) -> DriverResult<()> {
        let runs = Vec::from_iter(ids.iter().copied().map(RunId::sandbox));
        self.runtime.renew(&runs, until)
    }

    fn freeze(&self, id: InstanceId) -> DriverResult<()> {
        self.runtime.freeze(&RunId::sandbox(id))
    }

    fn thaw(&self, id: InstanceId) -> DriverResult<bool> {
        self.runtime.thaw(&RunId::sandbox(id))
    }

    fn upper_layer(&self, id: InstanceId) -> Option<PathBuf> {
        (!self.config.in_memory).then(|| self.scratch_dir(id).join(prism_runtime::UPPER_DIR))
    }

    fn cpu_time(&self, id: InstanceId) -> DriverResult<Millis> {
        Ok(Millis(
            self.runtime.usage(&RunId::sandbox(id))?.cpu_us / 1_000,
        ))
    }
}

impl FreezeFacet for NativeHost {
    fn while_frozen(
        &self,
        id: InstanceId,
        _limit: Duration,
        work: &mut dyn FnMut(),
    ) -> DriverResult<bool> {
        self.runtime.while_frozen(&RunId::sandbox(id), work)
    }
}

impl PauseFacet for NativeHost {
    fn pause(&self, id: InstanceId) -> DriverResult<()> {
        let run = RunId::sandbox(id);
        self.runtime.hold(&run, true)?;
        // The thaw leaves the freeze to the hold, which outlasts the daemon.
        let frozen = self
            .runtime
            .freeze(&run)
            .and_then(|()| self.runtime.thaw(&run));
        frozen.map(drop).inspect_err(|_| drop(self.resume(id)))
    }

    fn resume(&self, id: InstanceId) -> DriverResult<()> {
        self.runtime.hold(&RunId::sandbox(id), false)
    }

    fn has_connections(&self, id: InstanceId) -> DriverResult<bool> {
        let root = self.runtime.root_to_inspect(&RunId::sandbox(id))?;
        Ok(prism_driver::has_remote_connection(
            root.parent().unwrap_or(&root),
        ))
    }
}

impl ExecFacet for NativeHost {
    fn spawn(&self, id: InstanceId, spec: &InstanceSpec, command: ExecCommand) -> DriverResult<()> {
        self.runtime
            .exec(self.builder().build_exec(id, spec, command)?)
    }

    fn input(&self, id: InstanceId, exec: &str, bytes: &[u8], eof: bool) -> DriverResult<()> {
        self.runtime.input(&exec_run(id, exec)?, bytes, eof)
    }

    fn signal(&self, id: InstanceId, exec: &str, signal: i32) -> DriverResult<()> {
        self.runtime.signal(&exec_run(id, exec)?, signal)
    }

    fn resize(&self, id: InstanceId, exec: &str, rows: u16, columns: u16) -> DriverResult<()> {
        self.runtime.resize(&exec_run(id, exec)?, rows, columns)
    }

    fn release_exec(&self, id: InstanceId, exec: &str) -> DriverResult<()> {
        self.runtime.forget(&[exec_run(id, exec)?])
    }
}

impl FilesFacet for NativeHost {
    fn read(
        &self,
        id: InstanceId,
        path: &str,
        offset: u64,
        max: usize,
    ) -> DriverResult<(Vec<u8>, bool)> {
        self.files.read(&RunId::sandbox(id), path, offset, max)
    }

    fn write(
        &self,
        id: InstanceId,
        spec: &InstanceSpec,
        path: &str,
        data: &[u8],
        mode: u32,
    ) -> DriverResult<()> {
        let before = self.stat(id, path).map_or(0, |old| old.size);
        if let more @ 1.. = (data.len() as u64).saturating_sub(before) {
            let disk = (self.scratch_dir(id), disk_limit(spec).0);
            self.files.reserve_space(disk, more)?;
        }
        self.files.write(&RunId::sandbox(id), path, data, mode)
    }

    fn list(&self, id: InstanceId, path: &str) -> DriverResult<Vec<Entry>> {
        self.files.list(&RunId::sandbox(id), path)
    }

    fn stat(&self, id: InstanceId, path: &str) -> DriverResult<Entry> {
        self.files.stat(&RunId::sandbox(id), path)
    }

    fn mkdir(&self, id: InstanceId, path: &str) -> DriverResult<()> {
        self.files.mkdir(&RunId::sandbox(id), path)
    }

    fn remove(&self, id: InstanceId, path: &str) -> DriverResult<()> {
        self.files.remove(&RunId::sandbox(id), path)
    }

    fn open_channel(
        &self,
        id: InstanceId,
        spec: &InstanceSpec,
        to: Endpoint,
    ) -> DriverResult<OpenedChannel> {
        self.had_channel.lock().insert(id);
        let disk = (self.scratch_dir(id), disk_limit(spec).0);
        self.files.open(&RunId::sandbox(id), to, disk)
    }

    fn disk_used(&self, id: InstanceId, spec: &InstanceSpec) -> Option<u64> {
        self.files
            .disk_used((self.scratch_dir(id), disk_limit(spec).0))
    }

    fn has_disk(&self, id: InstanceId) -> bool {
        self.scratch_dir(id).exists()
    }

    fn link_disk(&self, id: InstanceId, link: &Path) -> io::Result<()> {
        link_directory(&self.scratch_dir(id), link)
    }
}

impl SnapshotFacet for NativeHost {
    fn save(&self, id: InstanceId, archive: &Path) -> DriverResult<SnapshotSize> {
        self.require_disks()?;
        self.archive_disk(&self.scratch_dir(id), archive)
    }

    fn save_for_fork(
        &self,
        id: InstanceId,
        spec: &InstanceSpec,
        archive: &Path,
    ) -> DriverResult<SnapshotSize> {
        self.require_disks()?;
        self.capture_fork(id, disk_limit(spec), archive)
    }
}
