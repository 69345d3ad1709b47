//! Limits on user input, which error messages quote.

use prism_types::{Bytes, MilliCpu, Millis};

/// Largest request body in bytes.
pub const BODY_MAX: usize = 24 << 20;
/// Maximum text size of a document after alias expansion, in bytes.
pub const TEXT_MAX: usize = 64 << 20;
/// Maximum size of a YAML or JSON spec file, in bytes. Referenced scripts, data and map lines are counted separately.
pub const DOCUMENT_MAX: usize = 16 << 20;
/// Largest TOML spec file in bytes (its parser holds every token at once).
pub const TOML_MAX: usize = 4 << 20;
/// Maximum nesting depth of lists and tables.
pub const DEPTH_MAX: usize = 64;
/// Maximum number of values in a spec file after alias expansion.
pub const FILE_VALUES_MAX: usize = 2_000_000;
/// Maximum number of values in a request body.
pub const BODY_VALUES_MAX: usize = 8_000_000;
/// Maximum number of values of a request or JSON file in memory at once. Long lists are streamed and do not count.
pub const BUFFERED_VALUES_MAX: usize = 100_000;
/// JSON lists longer than this are streamed. It exceeds the limit of every list except tasks and lines.
pub const BUFFERED_LIST_MAX: usize = 12_000;
/// Maximum total size of a job's files, in bytes.
pub const CONTENTS_MAX: u64 = 16 << 20;
/// Maximum number of entries in a `files` list.
pub const FILES_MAX: usize = 1_000;
/// Maximum grace period for a stopped task.
pub const GRACE_MAX: Millis = Millis(24 * 3_600_000);
/// Longest path of a file, in bytes.
pub const PATH_MAX: usize = 1_024;
/// Maximum number of host volumes per job.
pub const VOLUMES_MAX: usize = 32;
/// Maximum number of listed tasks or map lines.
pub const LISTED_MAX: usize = 1_000_000;
/// Maximum memory for all listed tasks, in bytes. A task with a short command takes about 150.
pub const TASKS_BYTES_MAX: usize = 16 << 20;
/// Longest map line, in bytes.
pub const LINE_MAX: usize = 64 << 10;
/// Maximum total size of the map lines, in bytes.
pub const LINES_BYTES_MAX: usize = 16 << 20;
/// Maximum number of arguments, including the program.
pub const ARGS_MAX: usize = 1_024;
/// Maximum total size of a command's arguments, in bytes.
pub const ARGS_BYTES_MAX: usize = 128 << 10;
/// Maximum size of one argument or variable value, in bytes: the kernel's limit minus space for a name.
pub const ARG_MAX: usize = 120 << 10;
/// Maximum total size of the names and values in an `env` table, in bytes.
pub const ENV_BYTES_MAX: usize = 64 << 10;
/// Maximum number of labels.
pub const LABELS_MAX: usize = 64;
/// Longest label value, in bytes.
pub const LABEL_VALUE_MAX: usize = 256;
/// Total size of the keys and values of a sandbox's annotations.
pub const ANNOTATION_BYTES_MAX: usize = 16 << 10;
/// Longest task text, in characters.
pub const TASK_TEXT_MAX: usize = 4_096;
/// Maximum number of `after:` entries.
pub const AFTER_MAX: usize = 256;
/// Maximum number of stages in a pipeline.
pub const STAGES_MAX: usize = 100;
/// Maximum CPU request of a task or sandbox.
pub const CPU_MAX: MilliCpu = MilliCpu(4_096_000);
/// Maximum number of points in a sweep.
pub const POINTS_MAX: u32 = 1_000_000;
/// Maximum number of points in a sweep that stores them explicitly: one that has a list or
/// conditions, or was extended.
pub const PLANNED_MAX: usize = 100_000;
/// Maximum JSON size of a sweep's stored points, in bytes.
pub const PLANNED_BYTES_MAX: usize = 16 << 20;
/// Maximum number of beams in an adaptive search.
pub const ADAPTIVE_BEAMS_MAX: u32 = 10_000;
/// Maximum number of parameters in a search space.
pub const PARAMETERS_MAX: usize = 256;
/// Maximum number of values in a choice.
pub const CHOICES_MAX: usize = 10_000;
/// Maximum number of runners in a sweep.
pub const RUNNERS_MAX: usize = 64;
/// Maximum number of processes and threads that a task may request.
pub const PIDS_MAX: u32 = 100_000;

/// Default memory request.
pub const MEMORY_DEFAULT: Bytes = Bytes::mib(256);

/// The memory that a sandbox reserves if it states none.
pub const SANDBOX_RESERVE_DEFAULT: Bytes = Bytes::mib(64);
/// Maximum number of files in an uploaded directory or in a task's outputs.
pub const TREE_FILES_MAX: usize = 500_000;
/// Maximum size of a file tree's manifest, in bytes.
pub const MANIFEST_MAX: u64 = 128 << 20;
/// Maximum number of entries in `network`, `publish`, `ports`, `routes`, `secrets`, `outputs` and similar lists.
pub const ATTACHED_MAX: usize = 256;
/// Largest secret, in bytes.
pub const SECRET_MAX: usize = 64 << 10;
/// Maximum number of seeds for `repeat`.
pub const REPEAT_MAX: u32 = 1_000;
/// Maximum number of replicas of a workload.
pub const REPLICAS_MAX: u32 = 20_000;
/// Maximum number of replicas of a workload with node data, whose record lists the node of each replica.
pub const REPLICAS_WITH_DATA_MAX: u32 = 1_000;
/// Default limit on an instance's processes and threads. Servers often use one per connection.
pub const WORKLOAD_PIDS_DEFAULT: u32 = 4_096;
/// Maximum number of values in a constraint.
pub const CONSTRAINT_VALUES_MAX: usize = 64;
/// Longest `revision_id`, in bytes.
pub const REVISION_ID_MAX: usize = 256;
/// Longest `update.drain`.
pub const DRAIN_MAX: Millis = Millis(24 * 3_600_000);
/// Longest host name, in bytes.
pub const HOST_NAME_MAX: usize = 253;
/// Maximum combined number of volumes and read-only mounts of a stack's service.
pub const MOUNTS_MAX: usize = 128;
/// Maximum inline text that one workload mounts, in bytes. Every revision stores it.
pub const MOUNT_TEXT_MAX: usize = 256 << 10;
/// Maximum total size of a service's Docker-only settings, in bytes.
pub const DOCKER_OPTIONS_MAX: usize = 128 << 10;
/// Minimum memory of a VM or microVM.
pub const GUEST_MEMORY_MIN: Bytes = Bytes::mib(64);
/// Maximum number of virtual CPUs of a VM or microVM.
pub const VCPUS_MAX: u32 = 255;
/// Maximum number of disks of a VM, including its root disk.
pub const VM_DISKS_MAX: usize = 16;
/// Largest disk of a VM, in GiB.
pub const VM_DISK_GIB_MAX: u32 = 64 << 10;
/// Maximum number of network interfaces of a VM.
pub const VM_NETWORKS_MAX: usize = 4;
/// Maximum number of SSH keys in a VM's `login`.
pub const SSH_KEYS_MAX: usize = 32;
/// Largest cloud-init user data after decoding, in bytes. Every revision stores it.
pub const CLOUD_INIT_MAX: usize = 256 << 10;
