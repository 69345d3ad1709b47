//! The interface through which a worker starts, monitors and stops runs: tasks, sandboxes and
//! execs.

#![forbid(unsafe_code)]

mod build_op;
mod build_step;
pub mod byte_string;
pub mod checksummed;
mod container;
mod files;
pub mod guest_net;
#[cfg(target_os = "linux")]
mod inode_placement;
mod layers;
pub mod listener_list;
pub mod log_times;
mod own_group;
mod readers;
mod service_link;
mod sessions;
mod volume;
pub mod work_paths;

pub use build_op::{BuildContext, BuildOp, BuildReport, ContextEntry, StepInputs};
pub use build_step::{BuildMount, BuildMountSource, BuildSettings};
pub use container::{
    ContainerSettings, HOST_GATEWAY, MemoryMount, NO_FILE_MOUNTS, ProcessSettings, ResourceLimit,
};
pub use files::{
    Entry, EntryKind, HostFiles, ImageInfo, OpenedChannel, PULLED_PREFIX, SnapshotSize,
};
#[cfg(target_os = "linux")]
pub use inode_placement::spread_subdirectories;
pub use layers::{LAYER_LIST, LayerOp, LayerReport, UPPER_DIR};
pub use own_group::create_dir_with_own_group;
pub use prism_types::BootMs;
pub use readers::{min_reader_offset, readers_file, readers_text};
pub use service_link::{ServiceLink, member_address};
pub use sessions::has_orphaned_session;
pub use volume::Volume;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use prism_types::{Bytes, Env, MilliCpu, Millis, Resources, RunId, RunReport, TimeMs};
use serde::{Deserialize, Serialize};

/// Source of a run's root file system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Image {
    /// A minimal root with the host's `/usr` mounted read-only.
    Host,
    /// Unpacked image layers on this host, topmost first.
    Layers(Vec<PathBuf>),
    /// Unpacked image layers, topmost first, on top of [`Self::Host`].
    OverHost(Vec<PathBuf>),
}

impl Image {
    /// An image with these layers, topmost first.
    pub fn from_layers(layers: Vec<PathBuf>, has_host_base: bool) -> Self {
        match has_host_base {
            true => Self::OverHost(layers),
            false => Self::Layers(layers),
        }
    }

    /// The layers, topmost first, without the host's files.
    pub fn layers(&self) -> &[PathBuf] {
        match self {
            Self::Host => &[],
            Self::Layers(layers) | Self::OverHost(layers) => layers,
        }
    }

    /// Whether the root has the host's `/usr`.
    pub fn has_host_base(&self) -> bool {
        !matches!(self, Self::Layers(_))
    }
}

/// Storage for the files that a run writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scratch {
    /// In memory. Counts against the run's memory limit and is discarded on exit.
    Memory {
        /// Upper bound in bytes.
        bytes: Bytes,
    },
    /// A directory that persists until its owner removes it. Snapshots archive this overlay upper
    /// layer.
    Disk {
        /// The directory. Created if missing; an existing upper layer is reused.
        dir: PathBuf,
        /// Size limit, or 0 for none. It also allows one file per 4 KiB and is checked about once a
        /// second. A task over the limit fails with `disk_exceeded`; a sandbox's writes fail
        /// instead.
        bytes: Bytes,
    },
}

impl Scratch {
    /// The size limit of a disk-backed run that requests none.
    pub const DEFAULT_DISK: Bytes = Bytes::mib(10 << 10);
}

/// Isolation level of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Isolation {
    /// All isolation that the host supports: namespaces, a private root, seccomp, Landlock and
    /// limits.
    Sandboxed,
    /// An unsandboxed child in its own process group. The node must allow this.
    Plain,
    /// A guest with its own kernel. Only the microVM driver starts such runs. The guest always
    /// writes to a disk of the [`Scratch`] size, and [`Scratch::Disk`] also receives a task's `/work`.
    MicroVm,
}

impl Isolation {
    /// Whether the run has its own root file system and network.
    pub fn is_isolated(self) -> bool {
        self != Self::Plain
    }
}

/// Hard limits. 0 means unlimited unless a field documents otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// CPU quota.
    pub cpu: MilliCpu,
    /// Memory limit, without swap.
    pub memory: Bytes,
    /// The reserved memory, if the run may use more. Above it, the run's processes may be killed
    /// when the node runs out of memory.
    #[serde(default, with = "prism_types::named::only")]
    pub memory_reserved: Option<Bytes>,
    /// Maximum number of processes and threads.
    pub pids: u32,
    /// Open files per process.
    pub nofile: u32,
    /// Block I/O bandwidth in bytes per second, each way.
    pub io_bytes_per_s: u64,
    /// Wall-clock limit, after which the run is killed with cause `timeout`.
    pub timeout: Option<Millis>,
    /// Bytes retained per output stream. Older output is dropped in whole segments.
    pub log_bytes: u64,
}

impl Limits {
    /// The smallest memory limit. Not even a shell starts with less.
    pub const MIN_MEMORY: Bytes = Bytes::mib(8);

    /// The limits for a spec's resources, without a timeout.
    pub fn new(resources: &Resources, pids: u32, log_bytes: u64) -> Self {
        Self {
            cpu: resources.cpu,
            memory: resources.memory.max(Self::MIN_MEMORY),
            memory_reserved: None,
            pids,
            // Databases ask for this many. The daemon's own limit caps it.
            nofile: 65_536,
            io_bytes_per_s: 0,
            timeout: None,
            log_bytes,
        }
    }
}

/// A file that is put into the run's working directory before it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineFile {
    /// Path relative to the working directory.
    pub path: String,
    /// Content.
    #[serde(with = "byte_string")]
    pub content: Arc<[u8]>,
    /// Permission bits, masked with `0o777`.
    pub mode: u32,
}

/// A program to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// Program and arguments; the program is looked up in the sandbox's PATH if it has no slash. Never empty.
    pub argv: Vec<String>,
    /// The complete environment; nothing is inherited. Names must not contain `=` or NUL.
    pub env: Env,
    /// Absolute working directory inside the sandbox, created if missing.
    pub cwd: String,
    /// Whether standard input is a pipe fed by [`Runtime::input`] (else `/dev/null`).
    pub stdin: bool,
    /// Rows and columns of the terminal to allocate, if any. A terminal merges stderr into stdout.
    pub tty: Option<(u16, u16)>,
}

/// Runs a sandboxed instance's main program by container conventions. The program and its execs
/// can select a user with [`prism_types::with_user`], and that user has no capabilities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadOptions {
    /// Sent to the main program by [`Runtime::stop`]. Its descendants get it once it has exited.
    pub stop_signal: i32,
    /// Whether PID 1 is an init that forwards signals and reaps orphans, or the program itself.
    pub init: bool,
    /// Mount paths of the volumes to fill from the image if they are empty.
    pub seed: Vec<PathBuf>,
    /// Service dependencies, which determine the stop order when the runtime shuts down. If set,
    /// the run gets its full grace period during that shutdown.
    #[serde(default)]
    pub relations: Option<Box<prism_types::ServiceRelations>>,
    /// Container settings that modify the sandbox.
    #[serde(default)]
    pub container: Box<ContainerSettings>,
}

/// Settings of a sandbox that contains a virtual machine monitor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitorOptions {
    /// Whether to create the link that [`guest_net`] describes.
    pub tap: bool,
}

/// A request to start a task or a sandbox. A sandbox has no main program and runs until stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Launch {
    /// Permanent ID of the run.
    pub id: RunId,
    /// Isolation level of a run.
    pub isolation: Isolation,
    /// Root file system.
    pub image: Image,
    /// Read-only overlay directories, topmost first, with uploaded files in `<layer>/work`. An
    /// unsandboxed run with its own directory gets copies.
    pub layers: Vec<PathBuf>,
    /// Host files and directories to mount.
    #[serde(default)]
    pub volumes: Vec<Volume>,
    /// Device files under `/dev` that the run may use.
    #[serde(default)]
    pub devices: Vec<PathBuf>,
    /// Configuration directory of the network relay. Without one, a sandboxed run has only loopback.
    #[serde(default)]
    pub network: Option<PathBuf>,
    /// Set if the run joins the service network. Needs a sandbox and [`Runtime::supports_workloads`].
    #[serde(default)]
    pub service: Option<ServiceLink>,
    /// Storage for written files. For an unsandboxed run, [`Scratch::Disk`] provides the working
    /// directory but does not confine writes.
    pub scratch: Scratch,
    /// The main program, or `None` for a sandbox.
    pub program: Option<Program>,
    /// Settings for a workload's main program.
    #[serde(default)]
    pub workload: Option<WorkloadOptions>,
    /// Files to create in `/work`, or in the working directory of an unsandboxed process.
    pub files: Vec<InlineFile>,
    /// Limits for all the run's processes together.
    pub limits: Limits,
    /// Host name inside the sandbox.
    pub hostname: String,
    /// Directory for log segments, created on first output. Segments are named `stdout.<offset>`
    /// and `stderr.<offset>`, with 20-digit offsets. Output that a reader in [`readers_file`] still
    /// needs is retained.
    pub logs: PathBuf,
    /// Number of task slots: how many tasks of this job may run at once. The latest value applies
    /// to the whole job, and 0 starts the task immediately. Extra tasks queue in order so that the
    /// next starts without a round trip. Tasks that wait too long produce [`RunEvent::Returned`].
    pub lanes: u32,
    /// Optional deadline, extended by [`Runtime::renew`]. When it passes, the runtime kills the run
    /// with cause `lease_expired`, even if the daemon has died.
    pub lease: Option<BootMs>,
    /// Whether an unsandboxed task may take over the empty scratch directory of an earlier task of
    /// its job. The earlier task then has none after it exits.
    #[serde(default)]
    pub reuses_scratch: bool,
    /// Forbids setting setuid bits, setgid bits and file capabilities anywhere in the sandbox,
    /// because the host would honour them in one of its volumes.
    #[serde(default)]
    pub forbids_setuid: bool,
    /// Set if the main program runs a virtual machine. The sandbox is then never reused, and a stop
    /// signals only that program, which shuts the guest down.
    #[serde(default)]
    pub monitor: Option<MonitorOptions>,
}

impl Launch {
    /// Whether its program selects a user with [`prism_types::with_user`].
    pub fn selects_user(&self) -> bool {
        self.program
            .as_ref()
            .is_some_and(|program| prism_types::split_user(&program.argv).0.is_some())
    }

    /// The signal for the main program, if a stop signals only that program.
    pub fn stop_signal(&self) -> Option<i32> {
        const SIGTERM: i32 = 15;
        let configured = self.workload.as_ref().map(|options| options.stop_signal);
        configured.or(self.monitor.map(|_| SIGTERM))
    }

    /// The container settings, if the run is a workload.
    pub fn container(&self) -> Option<&ContainerSettings> {
        self.workload.as_ref().map(|options| &*options.container)
    }

    /// Set if the run is a step of an image build.
    pub fn build_step(&self) -> Option<&BuildSettings> {
        self.container()?.build.as_ref()
    }

    /// Whether a volume holds a single file.
    pub fn has_file_mounts(&self) -> bool {
        self.container()
            .is_some_and(|it| !it.file_mounts.is_empty())
    }

    /// See [`ProcessSettings::docker_defaults`].
    pub fn has_docker_defaults(&self) -> bool {
        self.container()
            .is_some_and(|it| it.process.docker_defaults)
    }

    /// Whether the run is a sandbox or a workload. A workload has a main program and an instance's
    /// run ID. After [`Runtime::forget`], an instance can be launched again with the same ID, files
    /// and logs. Log offsets then continue; each report counts only its own run's output.
    pub fn is_instance(&self) -> bool {
        self.program.is_none() || self.id.is_instance()
    }
}

/// A program to run inside a running sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exec {
    /// Permanent ID of the run.
    pub id: RunId,
    /// Sandbox ID.
    pub inside: RunId,
    /// What to run.
    pub program: Program,
    /// Wall-clock limit, after which the run is killed with cause `timeout`.
    pub timeout: Option<Millis>,
    /// As in [`Launch::logs`].
    pub logs: PathBuf,
    /// As in [`Limits::log_bytes`].
    pub log_bytes: u64,
}

/// An event from a runtime, delivered in order. A reopened runtime first replays `Started` for
/// active runs and `Exited` for finished runs not yet passed to [`Runtime::forget`], so both can
/// arrive more than once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunEvent {
    /// The run started.
    Started {
        /// Run ID.
        id: RunId,
        /// Start time.
        at: TimeMs,
        /// Host PID of the first process. For a sandboxed run this is the sandbox's PID 1, which
        /// holds its root.
        pid: u32,
        /// PID of an exec inside its sandbox.
        #[serde(default, with = "prism_types::named::only")]
        inner_pid: Option<u32>,
    },
    /// The run finished, or failed to start with cause `start_failed`.
    Exited {
        /// Run ID.
        id: RunId,
        /// Exit status and resource usage.
        report: RunReport,
    },
    /// The runtime's process died and was replaced. All its runs are dead or being killed, and each
    /// gets an `Exited` with cause `lost`.
    Restarted,
    /// The task waited too long for a concurrency slot. It never started and can be launched on any
    /// node.
    Returned {
        /// Run ID.
        id: RunId,
    },
}

/// Current state of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunObservation {
    /// Run ID.
    pub id: RunId,
    /// Start time.
    pub started: TimeMs,
    /// Host PID of the first process; 0 after exit.
    pub pid: u32,
    /// Log directory.
    pub logs: PathBuf,
    /// Exit report, once finished.
    pub exited: Option<RunReport>,
}

/// Which tasks run unsandboxed if the sandbox that they request is unavailable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UnsandboxedFallback {
    /// No task. They wait for a node that can create a sandbox.
    #[default]
    None,
    /// Tasks with files on disk.
    WithDisk,
    /// Tasks that use the `host` image.
    OnHostImage,
    /// All tasks.
    All,
}

/// Number of user and group IDs that a sandbox maps.
pub const IDS_PER_SLOT: u32 = 65_536;

/// A build step that root starts also maps the IDs from [`IDS_PER_SLOT`] up to this number. The host
/// ID of each is this much higher.
pub const HIGH_ID_OFFSET: u32 = 1 << 31;

/// Name of the capability to create disk-backed sandboxes.
pub const DISK_SANDBOX_CAPABILITY: &str = "sandbox-on-disk";

/// Name of the capability to run the host's programs in a sandbox. Reported only when missing.
pub const HOST_IMAGE_CAPABILITY: &str = "host-image";

/// Returns the failed check of a host that runs sandboxes only from other images than `host`.
pub fn missing_host_image(capabilities: &[Capability]) -> Option<&Capability> {
    capabilities
        .iter()
        .find(|c| c.name == HOST_IMAGE_CAPABILITY && !c.works)
}

/// Name of the capability to limit a run's total memory, including in-memory files. Reported only when missing.
pub const CGROUPS_CAPABILITY: &str = "cgroups";

/// Result of probing one host feature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capability {
    /// Short name: `user-namespaces`, `cgroup-memory`, `seccomp`, …
    pub name: String,
    /// Whether the feature worked when tried. Version numbers are not consulted.
    pub works: bool,
    /// Details from the probe.
    pub found: String,
    /// Impact of the missing feature and how to enable it; empty if it works.
    pub lost: String,
    /// Whether sandboxes require the feature.
    pub required: bool,
}

/// Resource usage of an active run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Usage {
    /// CPU time so far in microseconds.
    pub cpu_us: u64,
    /// Current memory use in bytes. For a held run, only the part that the kernel cannot reclaim.
    pub memory: u64,
    /// Current number of processes.
    pub pids: u32,
}

/// An error from a runtime.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{0}")]
pub enum RuntimeError {
    /// No such run.
    NotFound(String),
    /// The request is invalid. Nothing was changed.
    Invalid(String),
    /// The host lacks a required feature.
    Unsupported(String),
    /// The runtime failed or is unreachable. The request's outcome is unknown.
    Unavailable(String),
    /// The runtime is busy. Nothing was changed; retry the request.
    Busy(String),
    /// The image file to load cannot be opened. Nothing was changed.
    ImageUnreadable(String),
}

/// Receives ordered event batches on the runtime's thread. Must not block for long.
pub type EventSink = Box<dyn Fn(Vec<RunEvent>) + Send + Sync>;

/// Runs tasks and sandboxes on this host. Calls are synchronous and brief; later results arrive
/// through the [`EventSink`]. Runs outlive the daemon, and a runtime reopened on the same directory
/// adopts them.
pub trait Runtime: Send + Sync + 'static {
    /// Returns the host's capabilities.
    fn capabilities(&self) -> Vec<Capability>;

    /// Starts a batch. Each run produces `Started`, or `Exited` with cause `start_failed`.
    /// Launching a known ID only replays its last event.
    ///
    /// # Errors
    /// Fails only if the runtime is unreachable. The batch's state is then unknown until
    /// [`Runtime::observe`].
    fn launch(&self, batch: Vec<Launch>) -> Result<(), RuntimeError>;

    /// Starts a program in a running sandbox, with the same events as a launch.
    ///
    /// # Errors
    /// See [`Runtime::launch`].
    fn exec(&self, exec: Exec) -> Result<(), RuntimeError>;

    /// Writes to standard input, then closes it if `eof` is set. Buffers up to 1 MiB per run when
    /// the pipe is full.
    ///
    /// # Errors
    /// `NotFound`, or `Invalid` if the run has no standard input or the buffer is full.
    fn input(&self, id: &RunId, bytes: &[u8], eof: bool) -> Result<(), RuntimeError>;

    /// Signals a run's first process. For an exec, terminating and stopping signals also reach its
    /// descendants.
    ///
    /// # Errors
    /// `NotFound` if the run is not active; `Invalid` for an unknown signal.
    fn signal(&self, id: &RunId, signal: i32) -> Result<(), RuntimeError>;

    /// Resizes a run's terminal.
    ///
    /// # Errors
    /// `NotFound` if the run is not active; `Invalid` if it has no terminal.
    fn resize(&self, id: &RunId, rows: u16, columns: u16) -> Result<(), RuntimeError>;

    /// Sends SIGTERM to all processes of each run, then SIGKILL after `grace` (immediately if
    /// zero). Stopping a sandbox also stops its execs. See also [`WorkloadOptions::stop_signal`].
    ///
    /// # Errors
    /// Fails only if the runtime is unreachable.
    fn stop(&self, ids: &[RunId], grace: Millis) -> Result<(), RuntimeError>;

    /// Extends the leases that tasks have, and sets those of instances. Ignores runs that are
    /// stopping or have finished.
    ///
    /// # Errors
    /// Fails only if the runtime is unreachable.
    fn renew(&self, ids: &[RunId], until: BootMs) -> Result<(), RuntimeError>;

    /// Replaces the time limit of tasks, counted from the start of each. Ignores runs that are
    /// stopping or have finished.
    ///
    /// # Errors
    /// `Unsupported` without [`Self::can_change_time_limits`], or the runtime is unreachable.
    fn set_time_limit(&self, _ids: &[RunId], _limit: Option<Millis>) -> Result<(), RuntimeError> {
        Err(RuntimeError::Unsupported(
            "this runtime cannot change time limits".to_owned(),
        ))
    }

    /// Whether [`Self::set_time_limit`] works. An older supervisor keeps the limit of the launch.
    fn can_change_time_limits(&self) -> bool {
        false
    }

    /// Blocks until all processes of a run are frozen. New execs wait, and kills still
    /// work. The run thaws by itself if this process dies. Each success needs its own thaw.
    ///
    /// # Errors
    /// `NotFound` if the run is not active; `Busy` if it does not freeze in time, and continues.
    fn freeze(&self, _id: &RunId) -> Result<(), RuntimeError> {
        Err(RuntimeError::Unsupported(
            "this runtime cannot freeze runs".to_owned(),
        ))
    }

    /// Unfreezes a run, and returns whether it was still frozen.
    ///
    /// # Errors
    /// `NotFound` if the run is not active.
    fn thaw(&self, _id: &RunId) -> Result<bool, RuntimeError> {
        Ok(false)
    }

    /// Calls `work` while a run is frozen, and returns whether it stayed frozen.
    ///
    /// # Errors
    /// As for [`Self::freeze`].
    fn while_frozen(&self, id: &RunId, work: &mut dyn FnMut()) -> Result<bool, RuntimeError> {
        self.freeze(id)?;
        work();
        match self.thaw(id) {
            // A run that is killed while frozen does not execute again.
            Err(RuntimeError::NotFound(_)) => Ok(true),
            thawed => thawed,
        }
    }

    /// Marks a sandboxed run as paused (held), or clears the mark. While the run is held, its
    /// execs' timeouts are suspended, and a frozen run stays frozen even after [`Self::thaw`] or
    /// the exit of this process. Stopping the run clears the mark.
    ///
    /// # Errors
    /// `NotFound` if the run is not active.
    fn hold(&self, _id: &RunId, _held: bool) -> Result<(), RuntimeError> {
        Err(RuntimeError::Unsupported(
            "this runtime cannot pause runs".to_owned(),
        ))
    }

    /// Whether [`Self::hold`] and [`Self::freeze`] work.
    fn supports_pausing(&self) -> bool {
        false
    }

    /// Discards the records of finished runs. The caller must have stored their reports durably.
    ///
    /// # Errors
    /// Fails only if the runtime is unreachable.
    fn forget(&self, ids: &[RunId]) -> Result<(), RuntimeError>;

    /// Lists active runs and finished runs that are not yet forgotten.
    ///
    /// # Errors
    /// Fails only if the runtime is unreachable.
    fn observe(&self) -> Result<Vec<RunObservation>, RuntimeError>;

    /// Returns a run's resource usage.
    ///
    /// # Errors
    /// `NotFound` if the run is not active.
    fn usage(&self, id: &RunId) -> Result<Usage, RuntimeError>;

    /// Returns the usage of each run, or `None` for one that cannot be read.
    fn usages(&self, ids: &[RunId]) -> Vec<Option<Usage>> {
        Vec::from_iter(ids.iter().map(|id| self.usage(id).ok()))
    }

    /// Returns the host path of a sandbox's root (`/proc/<pid>/root`).
    ///
    /// # Errors
    /// `NotFound` if the sandbox is not running; `Unsupported` for an unsandboxed workload.
    fn root(&self, id: &RunId) -> Result<PathBuf, RuntimeError>;

    /// Like [`Self::root`], for a caller that neither writes files nor enters the sandbox.
    ///
    /// # Errors
    /// As for [`Self::root`].
    fn root_to_inspect(&self, id: &RunId) -> Result<PathBuf, RuntimeError> {
        self.root(id)
    }

    /// Whether workloads work as [`Launch::is_instance`] describes. A supervisor adopted from an older
    /// release runs them as tasks: it overwrites their logs and does not keep their files durable.
    fn supports_workloads(&self) -> bool {
        true
    }

    /// Whether a volume can hold a single file. An older supervisor would mount it as a directory.
    fn supports_file_mounts(&self) -> bool {
        true
    }

    /// Whether relays meter model calls and check request rules. An older supervisor starts the
    /// relay of its own version, which would ignore the meter.
    fn supports_metering(&self) -> bool {
        true
    }

    /// Whether [`Limits::memory_reserved`] is enforced.
    fn guards_memory(&self) -> bool {
        false
    }

    /// Returns the parent cgroup (v2) of all runs, if any.
    fn group(&self) -> Option<PathBuf> {
        None
    }

    /// Whether this process's CPU affinity is currently restricted to avoid busy runs.
    fn narrows_affinity(&self) -> bool {
        false
    }

    /// Like [`Self::user_namespace`], but also if it maps only this account. A process in it can
    /// access sandbox files regardless of their modes.
    fn file_access_namespace(&self) -> Option<PathBuf> {
        self.user_namespace()
    }

    /// Returns the user namespace that owns sandbox files, if it differs from this process's.
    fn user_namespace(&self) -> Option<PathBuf> {
        None
    }

    /// Stops all runs and the runtime's own processes. Later calls return `Unavailable`.
    fn shutdown(&self);
}

/// Command-line argument that starts this program as a run's network relay.
pub const RELAY: &str = "network-relay";

/// A run's own address on the relay's interface.
pub const RELAY_RUN_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 2);

/// The source address with which a run's connections reach the relay's listener.
pub const RELAY_TRANSLATED_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 4);

/// Directory of Prism's helper programs inside a sandbox. It is first on `PATH`.
pub const TOOLS: &str = "/run/prism/bin";
