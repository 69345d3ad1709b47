//! Limits on user input, which error messages quote.

use prism_types::{Bytes, MilliCpu, Millis};

/// Largest request body in bytes.
pub const BODY_MAX: usize = 24 << 20;
/// Most text that a document comes to after aliases are followed, in bytes.
pub const TEXT_MAX: usize = 64 << 20;
/// Largest spec file (YAML or JSON) in bytes; what it names (scripts, data, map lines) is counted apart.
pub const DOCUMENT_MAX: usize = 16 << 20;
/// Largest TOML spec file in bytes (its parser holds every token at once).
pub const TOML_MAX: usize = 4 << 20;
/// Deepest nesting of lists and tables.
pub const DEPTH_MAX: usize = 64;
/// Most values in a spec file, after aliases are followed.
pub const FILE_VALUES_MAX: usize = 2_000_000;
/// Most values in a request body.
pub const BODY_VALUES_MAX: usize = 8_000_000;
/// Most values of a request or JSON file that are kept at once; long lists are read value by value and do not count.
pub const KEPT_VALUES_MAX: usize = 100_000;
/// A list of JSON values that is longer than this is read value by value. More than any list but tasks and lines may have.
pub const KEPT_LIST_MAX: usize = 12_000;
/// Largest sum of the contents of the files of one job, in bytes.
pub const CONTENTS_MAX: u64 = 16 << 20;
/// Most files of one list.
pub const FILES_MAX: usize = 1_000;
/// Longest time that a task which is ended has to save its work.
pub const GRACE_MAX: Millis = Millis(24 * 3_600_000);
/// Longest path of a file, in bytes.
pub const PATH_MAX: usize = 1_024;
/// Most folders of the machine that one job shows its tasks.
pub const VOLUMES_MAX: usize = 32;
/// Most listed tasks or map lines.
pub const LISTED_MAX: usize = 1_000_000;
/// What all listed tasks together may take in memory, in bytes: about 150 for each with a short command.
pub const TASKS_BYTES_MAX: usize = 16 << 20;
/// Longest map line, in bytes.
pub const LINE_MAX: usize = 64 << 10;
/// Largest sum of the map lines, in bytes.
pub const LINES_BYTES_MAX: usize = 16 << 20;
/// Most arguments of a command, the program included.
pub const ARGS_MAX: usize = 1_024;
/// Largest sum of a command's arguments, in bytes.
pub const ARGS_BYTES_MAX: usize = 128 << 10;
/// Longest single argument or value of a variable, in bytes (the kernel's limit, less room for a name).
pub const ARG_MAX: usize = 120 << 10;
/// Most environment variables of one list.
pub const ENV_MAX: usize = 256;
/// Largest sum of names and values of one list of environment variables, in bytes.
pub const ENV_BYTES_MAX: usize = 64 << 10;
/// Most labels.
pub const LABELS_MAX: usize = 64;
/// Longest label value, in bytes.
pub const LABEL_VALUE_MAX: usize = 256;
/// Total size of the keys and values of a sandbox's annotations.
pub const ANNOTATION_BYTES_MAX: usize = 16 << 10;
/// Longest task text, in characters.
pub const TASK_TEXT_MAX: usize = 4_096;
/// Most `after:` entries.
pub const AFTER_MAX: usize = 256;
/// Most processor time that one task or sandbox may ask for.
pub const CPU_MAX: MilliCpu = MilliCpu(4_096_000);
/// Most points of a sweep.
pub const POINTS_MAX: u32 = 1_000_000;
/// Most points of a sweep that keeps each of them: one with a list or conditions, and one that was extended.
pub const PLANNED_MAX: usize = 100_000;
/// What those may take as JSON, in bytes.
pub const PLANNED_BYTES_MAX: usize = 16 << 20;
/// Most beams of a search that learns.
pub const LEARNED_MAX: u32 = 10_000;
/// Most parameters of a search space.
pub const PARAMETERS_MAX: usize = 256;
/// Most values of one choice.
pub const CHOICES_MAX: usize = 10_000;
/// Most runners of a sweep.
pub const RUNNERS_MAX: usize = 64;
/// Most processes and threads that a task may ask for.
pub const PIDS_MAX: u32 = 100_000;

/// The memory of what asks for none.
pub const MEMORY_USUAL: Bytes = Bytes::mib(256);
/// Most files of an uploaded folder, and of a task's outputs.
pub const TREE_FILES_MAX: usize = 500_000;
/// Largest list of them, in bytes.
pub const MANIFEST_MAX: u64 = 128 << 20;
/// Most entries of `network`, `publish`, `ports`, `routes`, `secrets`, `outputs` and similar lists.
pub const ATTACHED_MAX: usize = 256;
/// Largest secret, in bytes.
pub const SECRET_MAX: usize = 64 << 10;
/// Most seeds of `repeat`.
pub const REPEAT_MAX: u32 = 1_000;
/// Most replicas of a workload.
pub const REPLICAS_MAX: u32 = 20_000;
/// Most replicas of a workload with node data, whose record lists the node of each replica.
pub const REPLICAS_WITH_DATA_MAX: u32 = 1_000;
/// Default limit on an instance's processes and threads. Servers often use one per connection.
pub const WORKLOAD_PIDS_DEFAULT: u32 = 4_096;
/// Most values of one constraint.
pub const CONSTRAINT_VALUES_MAX: usize = 64;
/// Longest `revision_id`, in bytes.
pub const REVISION_ID_MAX: usize = 256;
/// Longest `update.drain`.
pub const DRAIN_MAX: Millis = Millis(24 * 3_600_000);
/// Longest host name, in bytes.
pub const HOST_NAME_MAX: usize = 253;
/// Most volumes and read-only mounts of a stack's service, together.
pub const MOUNTS_MAX: usize = 128;
/// Most inline text that one workload mounts, in bytes. Every revision stores it.
pub const MOUNT_TEXT_MAX: usize = 256 << 10;
/// Largest sum of a service's Docker-only settings, in bytes.
pub const DOCKER_OPTIONS_MAX: usize = 128 << 10;
/// Least memory of a VM or microVM.
pub const GUEST_MEMORY_MIN: Bytes = Bytes::mib(64);
/// Most virtual CPUs of a VM or microVM.
pub const VCPUS_MAX: u32 = 255;
/// Most disks of a VM, including its root disk.
pub const VM_DISKS_MAX: usize = 16;
/// Largest disk of a VM, in GiB.
pub const VM_DISK_GIB_MAX: u32 = 64 << 10;
/// Most network interfaces of a VM.
pub const VM_NETWORKS_MAX: usize = 4;
/// Most SSH keys of a VM's `login`.
pub const SSH_KEYS_MAX: usize = 32;
/// Largest cloud-init user data after decoding, in bytes. Every revision stores it.
pub const CLOUD_INIT_MAX: usize = 256 << 10;
