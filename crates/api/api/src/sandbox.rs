//! API types for sandboxes.

use prism_types::{InstanceId, InstanceState, Labels, NodeId, Reason, Resources, TimeMs};

wire! {
    /// Request to create a sandbox.
    #[request]
    pub struct SandboxCreate {
        /// Name, unique among active sandboxes.
        pub name: Option<String>,
        /// Owning namespace. Default: `default`.
        pub namespace: Option<String>,
        /// Root file system: `host` (the default) or an image name.
        pub image: Option<String>,
        /// Snapshot to start from.
        pub snapshot: Option<String>,
        /// Resource requests and limits.
        pub resources: Option<Resources>,
        /// Maximum number of processes and threads.
        pub pids: Option<u32>,
        /// Environment of every exec.
        pub env: Option<Labels>,
        /// Lifetime, such as `30m`, or `0` for no limit. Default: `1h`.
        pub timeout: Option<String>,
        /// Labels for filtering.
        pub labels: Option<Labels>,
    }

    /// A sandbox.
    pub struct SandboxView {
        /// Unique ID.
        pub id: InstanceId,
        /// Sandbox name.
        pub name: Option<String>,
        /// Owning namespace.
        pub namespace: String,
        /// The rights that a token needs to start, fork or enter it; absent if it needs none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub required_rights: Option<Vec<prism_types::Right>>,
        /// Name of the creator's token, if known.
        pub owner: Option<String>,
        /// ID of the creator's token.
        pub owner_token: Option<prism_types::TokenId>,
        /// Current state.
        pub status: InstanceState,
        /// Whether the sandbox is paused. Its `status` is then `RUNNING`, and it does not expire.
        #[serde(default)]
        pub paused: bool,
        /// Whether the driver on the sandbox's node can pause it.
        #[serde(default)]
        pub pausable: bool,
        /// When the current pause began. A pause continues if the sandbox stops, until it runs again.
        pub paused_at: Option<TimeMs>,
        /// When the sandbox is deleted if it stays paused.
        pub paused_until: Option<TimeMs>,
        /// Whether the sandbox pauses when its lifetime expires.
        #[serde(default)]
        pub pause_on_timeout: bool,
        /// The time without use after which the sandbox pauses, in milliseconds.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub pause_idle_ms: Option<u64>,
        /// Whether a command, file operation or forwarded port resumes the sandbox.
        #[serde(default)]
        pub wake_on_request: bool,
        /// The longest pause before the sandbox is deleted, in milliseconds.
        pub pause_retention_ms: Option<u64>,
        /// Root file system.
        pub image: String,
        /// `sandbox` or `microvm`.
        pub isolation: Option<String>,
        /// Snapshot that the sandbox was created from.
        pub snapshot: Option<String>,
        /// Resource requests and limits.
        pub resources: Resources,
        /// The memory that the sandbox reserves on its node, in bytes, while it is active.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub reserved_memory_bytes: Option<u64>,
        /// Maximum number of processes and threads.
        pub pids: u32,
        /// ID of the sandbox's node.
        pub node_id: Option<NodeId>,
        /// Name of the sandbox's node.
        pub node: Option<String>,
        /// Key-value labels.
        pub labels: Labels,
        /// Free-form data of clients, if any.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub annotations: Option<Labels>,
        /// The variables of the spec, if requested with `env=true`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub env: Option<Labels>,
        /// Submission time.
        pub created: TimeMs,
        /// Start time.
        pub started: Option<TimeMs>,
        /// Finish time.
        pub finished: Option<TimeMs>,
        /// Expiry time.
        pub expires: Option<TimeMs>,
        /// Why the sandbox is not running.
        pub reason: Option<Reason>,
        /// Human-readable explanation of `reason`.
        pub message: Option<String>,
        /// `true` if the sandbox has stopped and can be restarted with its files.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub kept: Option<bool>,
        /// Time at which a stopped sandbox's files expire, if they do.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub kept_until: Option<TimeMs>,
        /// The guest of a running microVM.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub guest: Option<crate::GuestView>,
        /// The sandbox's `network`, `publish`, `secrets`, `volumes` and `devices`, if any.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub attached: Option<serde_json::Value>,
    }

    /// Request to change a sandbox. Omitted settings keep their values.
    #[request]
    pub struct SandboxUpdate {
        /// Replaces all `network` rules. An empty list blocks outgoing connections.
        pub network: Option<Vec<String>>,
        /// The longest pause before the sandbox is deleted, such as `24h`, or `0` for no limit.
        pub pause_retention: Option<String>,
    }

    /// The current resource usage of a sandbox.
    pub struct SandboxUsage {
        /// Time of the reading.
        pub at: TimeMs,
        /// CPU use over the last 200 ms, in thousandths of a CPU.
        pub cpu_millis: u64,
        /// CPU time since the start, in microseconds.
        pub cpu_us: u64,
        /// Memory use in bytes.
        pub memory_bytes: u64,
        /// Disk space of the sandbox's own files in bytes, if the driver measures it.
        pub disk_bytes: Option<u64>,
        /// Number of processes.
        pub pids: u32,
        /// The sandbox's limits.
        pub limits: Resources,
    }

    /// The result of a fork.
    pub struct SandboxForks {
        /// The copies.
        pub items: Vec<SandboxView>,
    }

    /// Request to reset a sandbox's lifetime, counted from now.
    #[request]
    pub struct TimeoutBody {
        /// New lifetime, such as `30m`. No limit if omitted or `0`.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub timeout: Option<String>,
    }
}

impl SandboxView {
    /// The status to show to people, which can also be `PAUSED`.
    pub fn shown_status(&self) -> &'static str {
        if self.paused {
            "PAUSED"
        } else {
            self.status.as_str()
        }
    }
}

impl SandboxCreate {
    /// Creates a request with all defaults.
    pub const fn empty() -> Self {
        Self {
            name: None,
            namespace: None,
            image: None,
            snapshot: None,
            resources: None,
            pids: None,
            env: None,
            timeout: None,
            labels: None,
        }
    }
}
