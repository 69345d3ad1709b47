//! The optional parts of a driver. Their methods block, so async callers use blocking threads.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_runtime::{Entry, OpenedChannel, SnapshotSize, Usage};
use prism_spec::{ImageRef, InstanceSpec};
use prism_types::agent::LayerListing;
use prism_types::{BootMs, DiskSnapshot, Endpoint, InstanceId, Millis, Name};

use crate::{DriverError, DriverResult, LogTarget, StagedEnv};

/// A command to run inside an instance.
#[derive(Clone, Debug)]
pub struct ExecCommand {
    /// Unique within the instance; characters from `[a-z0-9.-]`.
    pub id: String,
    /// Program and arguments.
    pub argv: Vec<String>,
    /// The image that [`crate::Driver::prepare`] returned.
    pub image: Option<ImageRef>,
    /// The instance's staged variables.
    pub staged_env: StagedEnv,
    /// Variables that override all others.
    pub env: Vec<(String, String)>,
    /// Working directory; the instance's by default.
    pub cwd: Option<String>,
    /// Whether standard input stays open for [`ExecFacet::input`].
    pub stdin: bool,
    /// Rows and columns of the terminal to allocate, if any.
    pub tty: Option<(u16, u16)>,
    /// The command is killed after this time.
    pub timeout: Option<Millis>,
    /// Whether this is a login command; see [`prism_types::Login`]. Only sandboxes get them.
    pub login: bool,
    /// Receives the output.
    pub logs: LogTarget,
}

impl ExecCommand {
    /// A command without input, extra variables or a time limit.
    pub fn new(id: String, argv: Vec<String>, logs: LogTarget) -> Self {
        Self {
            id,
            argv,
            image: None,
            staged_env: StagedEnv::default(),
            env: Vec::new(),
            cwd: None,
            stdin: false,
            tty: None,
            timeout: None,
            login: false,
            logs,
        }
    }
}

/// Runs commands inside running instances.
pub trait ExecFacet: Send + Sync {
    /// Starts a command. Its start and exit arrive as [`crate::DriverEvent::Exec`].
    fn spawn(&self, id: InstanceId, spec: &InstanceSpec, command: ExecCommand) -> DriverResult<()>;

    /// Writes to standard input, then closes it if `eof` is set. `Busy` while the buffer is full.
    fn input(&self, id: InstanceId, exec: &str, bytes: &[u8], eof: bool) -> DriverResult<()>;

    /// Asks for the PID of a command whose start event had none.
    fn pid(&self, _id: InstanceId, _exec: &str) -> Option<u32> {
        None
    }

    /// Signals a command.
    fn signal(&self, id: InstanceId, exec: &str, signal: i32) -> DriverResult<()>;

    /// Resizes a command's terminal.
    fn resize(&self, id: InstanceId, exec: &str, rows: u16, columns: u16) -> DriverResult<()>;

    /// Forgets a finished command.
    fn release_exec(&self, id: InstanceId, exec: &str) -> DriverResult<()>;
}

/// Accesses the files of running instances. Paths are untrusted and must not escape the instance.
/// A missing path is `NotFound`.
pub trait FilesFacet: Send + Sync {
    /// Reads up to `max` bytes from `offset` and reports whether the file ends there.
    fn read(
        &self,
        id: InstanceId,
        path: &str,
        offset: u64,
        max: usize,
    ) -> DriverResult<(Vec<u8>, bool)>;

    /// Creates or replaces a file and its parent directories, within the spec's disk limit.
    fn write(
        &self,
        id: InstanceId,
        spec: &InstanceSpec,
        path: &str,
        data: &[u8],
        mode: u32,
    ) -> DriverResult<()>;

    /// Lists a directory, sorted by name.
    fn list(&self, id: InstanceId, path: &str) -> DriverResult<Vec<Entry>>;

    /// Returns a path's metadata without following a final symbolic link.
    fn stat(&self, id: InstanceId, path: &str) -> DriverResult<Entry>;

    /// Creates a directory and its parents if they are missing.
    fn mkdir(&self, id: InstanceId, path: &str) -> DriverResult<()>;

    /// Removes a file or a directory tree.
    fn remove(&self, id: InstanceId, path: &str) -> DriverResult<()>;

    /// Opens a byte stream to a file, an archive or a port.
    fn open_channel(
        &self,
        id: InstanceId,
        spec: &InstanceSpec,
        to: Endpoint,
    ) -> DriverResult<OpenedChannel>;

    /// Whether the instance, running or not, has a disk that outlasts a stop.
    fn has_disk(&self, id: InstanceId) -> bool;

    /// The bytes that this disk takes on the node. `None` if unknown.
    fn disk_used(&self, _id: InstanceId, _spec: &InstanceSpec) -> Option<u64> {
        None
    }

    /// Creates a symbolic link through which an operator can rescue that disk.
    fn link_disk(&self, _id: InstanceId, _link: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Archives disks. [`crate::DiskSource::Snapshot`] restores them.
pub trait SnapshotFacet: Send + Sync {
    /// Archives the disk of a running or stopped instance. A failure leaves no partial archive.
    fn save(&self, id: InstanceId, archive: &Path) -> DriverResult<SnapshotSize>;

    /// Archives the disk and memory of a run, which stays running or paused as it was. A run from
    /// this archive continues the processes, unpaused and with its own clock, entropy and identity.
    fn save_memory(&self, _id: InstanceId, _archive: &Path) -> DriverResult<SnapshotSize> {
        let problem = "this sandbox's driver cannot save memory; create the sandbox with `isolation: microvm`";
        Err(DriverError::Unsupported(problem.to_owned()))
    }

    /// Saves a run for copies on this node, with its memory where possible. The file needs to stay
    /// valid only on this node, and is removed once the copies have started.
    fn save_for_fork(
        &self,
        id: InstanceId,
        _spec: &InstanceSpec,
        archive: &Path,
    ) -> DriverResult<SnapshotSize> {
        match self.save_memory(id, archive) {
            Err(DriverError::Unsupported(_)) => self.save(id, archive),
            saved => saved,
        }
    }
}

/// Freezes runs. A paused run keeps its reservation, counts as running, and stays paused across daemon
/// restarts. [`crate::Driver::stop`] must work on it.
pub trait PauseFacet: Send + Sync {
    /// Returns once the run is frozen. Idempotent; `NotFound` if the instance is not running.
    fn pause(&self, id: InstanceId) -> DriverResult<()>;

    /// Returns once the run continues with the right time. Idempotent; `NotFound` as for `pause`.
    fn resume(&self, id: InstanceId) -> DriverResult<()>;

    /// Whether the run is known to have a TCP connection to another host, which a pause may break.
    fn has_connections(&self, _id: InstanceId) -> DriverResult<bool> {
        Ok(false)
    }
}

/// Stops a run's writes for a moment, so that its data can be captured at one instant.
pub trait FreezeFacet: Send + Sync {
    /// Calls `work`, which returns within `limit`, while the run and its commands are frozen.
    /// Returns whether they stayed frozen, or `NotFound` without calling `work` if there is no run.
    /// The run continues even if the daemon dies meanwhile. A paused run stays paused.
    fn while_frozen(
        &self,
        id: InstanceId,
        limit: Duration,
        work: &mut dyn FnMut(),
    ) -> DriverResult<bool>;
}

/// Runs agents. A driver with this facet enforces [`crate::StagedInstance::lease`].
pub trait AgentFacet: Send + Sync {
    /// Sets the leases of those instances that are running. Does not block.
    fn renew(&self, ids: &[InstanceId], until: BootMs) -> DriverResult<()>;

    /// Returns once the run and its commands are frozen; `NotFound` if it is not running. Unlike a
    /// pause, a freeze ends with the daemon.
    fn freeze(&self, id: InstanceId) -> DriverResult<()>;

    /// Lets the run continue, and returns whether it was still frozen; `NotFound` as for `freeze`.
    fn thaw(&self, id: InstanceId) -> DriverResult<bool>;

    /// CPU time of the run and its commands; `NotFound` as for `freeze`.
    fn cpu_time(&self, id: InstanceId) -> DriverResult<Millis>;

    /// The writable layer of the run's root, unless it is in memory. A caller may create it and
    /// then prepare the run with [`crate::DiskSource::Existing`].
    fn upper_layer(&self, id: InstanceId) -> Option<PathBuf>;

    /// Whether a finished command left a process running, or `None` if the node's `/proc` shows that.
    fn has_background_process(&self, _id: InstanceId) -> Option<bool> {
        None
    }

    /// Lists the run's changes to these directories of its root, except those in [`Self::upper_layer`].
    fn list_changes(
        &self,
        _id: InstanceId,
        _directories: &[Vec<u8>],
    ) -> DriverResult<LayerListing> {
        Ok(LayerListing::default())
    }

    /// Makes the run see what the node has changed in its working directory; `NotFound` as for `freeze`.
    fn refresh_workdir(&self, _id: InstanceId) -> DriverResult<()> {
        Ok(())
    }
}

/// Attaches to serial consoles.
pub trait ConsoleFacet: Send + Sync {
    /// Returns a non-blocking stream socket that carries input and new output. Closing it detaches.
    /// A socket that is not read must block neither the instance nor a later attachment.
    fn attach(&self, id: InstanceId) -> DriverResult<OwnedFd>;
}

/// Named snapshots that are stored with an instance's disks and restored in place. The instance
/// may be running or released, and the daemon may have restarted since its last `prepare`.
pub trait DiskSnapshotFacet: Send + Sync {
    /// Snapshots all writable disks. The caller has checked that the name is free.
    fn create(&self, id: InstanceId, name: &Name) -> DriverResult<DiskSnapshot>;

    /// Lists the snapshots, oldest first.
    fn list(&self, id: InstanceId) -> DriverResult<Vec<DiskSnapshot>>;

    /// Reverts the disks and keeps all snapshots. `Busy` while the instance has a run, and
    /// `NotFound` for an unknown name. A concurrent `prepare` must wait for it.
    fn restore(&self, id: InstanceId, name: &Name) -> DriverResult<()>;

    /// Deletes a snapshot; `NotFound` for an unknown name.
    fn remove(&self, id: InstanceId, name: &Name) -> DriverResult<()>;
}

/// Reads the resource usage of many runs in one call.
pub trait UsageFacet: Send + Sync {
    /// The usage of each instance, or `None` for one that is not running. Blocking.
    fn usages(&self, ids: &[InstanceId]) -> Vec<Option<Usage>>;
}
