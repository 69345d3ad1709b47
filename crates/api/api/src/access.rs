//! API types for tokens, events, images, health checks and explanations.

use prism_types::{FailureCause, Name, Noun, Outcome, Reason, TimeMs, TokenId, Verb};
use serde_json::Value;

words! {
    /// A token's role. Each role includes the permissions of the roles before it.
    pub enum Role {
        /// Read-only access.
        Viewer = "viewer",
        /// Run jobs, sweeps, sandboxes and workloads.
        Submitter = "submitter",
        /// Manage nodes and images.
        Operator = "operator",
        /// Manage tokens and access.
        Admin = "admin",
    }
}

/// Key in the `details` of a node's [`ExplainView`]: a list of sentences about the node's outages
/// and task failures in the last hour.
pub const RECENT_TROUBLE: &str = "recent_trouble";

wire! {
    /// Request to create a token.
    #[request]
    pub struct TokenCreate {
        /// Name that describes the credential's purpose.
        pub name: String,
        /// Granted role.
        pub role: Role,
        /// Allowed namespaces. Default: all.
        pub namespaces: Option<Vec<Name>>,
        /// Allowed resource types. Default: all.
        pub resources: Option<Vec<Noun>>,
        /// Allowed actions. Default: all that the role permits.
        pub verbs: Option<Vec<Verb>>,
        /// Lifetime, such as `90d`. By default the token never expires.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub expires_in: Option<String>,
        /// The holder's rights to access outside a sandbox.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub allow: Option<Vec<prism_types::Right>>,
        /// Whether the holder has every right, and so the privileges of the node's own account.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub allow_plain: Option<bool>,
    }

    /// A token, without its secret.
    pub struct TokenView {
        /// Unique ID.
        pub id: TokenId,
        /// Name that describes the credential's purpose.
        pub name: String,
        /// Granted role.
        pub role: Role,
        /// Allowed namespaces; `null` means all.
        pub namespaces: Option<Vec<Name>>,
        /// Allowed resource types; `null` means all.
        pub resources: Option<Vec<Noun>>,
        /// Allowed actions; `null` means all that the role permits.
        pub verbs: Option<Vec<Verb>>,
        /// The holder's rights to access outside a sandbox.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub allow: Option<Vec<prism_types::Right>>,
        /// Whether the holder has every right, and so the privileges of the node's own account.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub allow_plain: Option<bool>,
        /// Name of the creator's token, if known.
        pub owner: Option<String>,
        /// ID of the creator's token.
        pub owner_token: Option<TokenId>,
        /// Creation time.
        pub created: TimeMs,
        /// Expiry time; `null` if the token never expires.
        pub expires: Option<TimeMs>,
    }

    /// A new token. This is the only response that includes its secret.
    pub struct TokenCreated {
        /// Unique ID.
        pub id: TokenId,
        /// Value for `Authorization: Bearer`. The server does not store it, so a replayed request
        /// returns `null`.
        pub token: Option<String>,
        /// Name that describes the credential's purpose.
        pub name: String,
        /// Granted role.
        pub role: Role,
        /// Allowed namespaces; `null` means all.
        pub namespaces: Option<Vec<Name>>,
        /// Allowed resource types; `null` means all.
        pub resources: Option<Vec<Noun>>,
        /// Allowed actions; `null` means all that the role permits.
        pub verbs: Option<Vec<Verb>>,
        /// Expiry time; `null` if the token never expires.
        pub expires: Option<TimeMs>,
        /// Whether `expires` moves towards the requested time while the identity provider confirms the user.
        pub renews: Option<bool>,
    }

    /// An entry in the event log.
    pub struct EventView {
        /// Increasing sequence number. Pass it as `since` to get later events.
        pub seq: u64,
        /// Time of the event.
        pub at: TimeMs,
        /// Event kind, such as `job.completed`.
        pub kind: String,
        /// ID of the affected resource.
        pub subject: String,
        /// The affected work, build, volume or node as `KIND/NAME`, such as `job/train`.
        pub resource: Option<String>,
        /// Human-readable description.
        pub message: String,
        /// Failure reason, if any.
        pub reason: Option<Reason>,
        /// Namespace of the event, if any.
        pub namespace: Option<Name>,
        /// Caller details, for audit events.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub audit: Option<AuditView>,
    }

    /// A page of events.
    pub struct EventPage {
        /// The events, oldest first.
        pub items: Vec<EventView>,
        /// Value to pass as `cursor` for the next page; `null` on the last page.
        pub next: Option<String>,
        /// Present if the retention policy deleted events after `since` or the cursor.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub removed: Option<RemovedEvents>,
    }

    /// Summary of the events of all kinds deleted from the requested namespaces.
    pub struct RemovedEvents {
        /// Total number of deleted events.
        pub count: u64,
        /// Highest deleted sequence number.
        pub last: u64,
        /// Time of the latest deletion.
        pub at: TimeMs,
    }

    /// Audit record of a change made through the API.
    pub struct AuditView {
        /// ID of the caller's token, if one was used.
        pub token: Option<TokenId>,
        /// Name of the token or of the certificate.
        pub actor: String,
        /// Name of the API operation.
        pub op: String,
        /// Remote address.
        pub from: String,
        /// Request ID, as in the server log.
        pub request_id: String,
        /// Whether the change was applied. Rejected requests are not recorded.
        pub outcome: Outcome,
        /// SHA-256 of the previous stored audit event, in hex.
        pub prev: String,
    }

    /// Result of verifying the audit log.
    pub struct AuditCheck {
        /// Whether the hash chain is intact and complete.
        pub ok: bool,
        /// Number of retained audit events.
        pub events: u64,
        /// Number of audit events deleted because of their age.
        pub removed: Option<u64>,
        /// Sequence number of the first event.
        pub first: Option<u64>,
        /// Sequence number of the last event.
        pub last: Option<u64>,
        /// SHA-256 of the last event. Store it elsewhere to detect a replacement of the whole log.
        pub head: String,
        /// Sequence number at which verification failed.
        pub broken_at: Option<u64>,
        /// Description of the verification failure.
        pub why: Option<String>,
    }

    /// Request to load an image from a node's file system.
    #[request]
    pub struct ImageLoad {
        /// Absolute path of an OCI archive or layout directory.
        pub path: String,
        /// Image name. Default: the name in the archive.
        pub name: Option<String>,
        /// Node name or ID. Default: all connected nodes.
        pub node: Option<String>,
    }

    /// An image stored on one or more nodes.
    pub struct ImageView {
        /// Image name.
        pub name: String,
        /// Nodes that have the image.
        pub nodes: Vec<String>,
        /// Set if the cluster built the image.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub built: Option<BuiltImageView>,
        /// Work that keeps the image from being removed. Set only when a caller who may remove it gets this one image.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub used_by: Option<String>,
    }

    /// An image that the cluster built.
    pub struct BuiltImageView {
        /// Owning namespace.
        pub namespace: Name,
        /// The value for a spec's `image` that selects exactly this version.
        pub reference: String,
        /// Stored size in bytes.
        pub bytes: u64,
        /// Whether it was built on `host`, and so needs a node's `/usr`.
        pub host_base: bool,
        /// When it was first built.
        pub created: TimeMs,
        /// All names of this version. Not set in lists.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub names: Option<Vec<String>>,
        /// Work that keeps the last name from being removed. Set only when a caller who may remove it gets this one image.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub used_by: Option<String>,
    }

    /// Request to load an image from uploaded files.
    #[request]
    pub struct ImageImport {
        /// SHA-256 of the uploaded tree's manifest.
        pub tree: String,
        /// Name of the archive in the tree. Default: the tree is an OCI layout.
        pub file: Option<String>,
        /// Image name. Default: the name in the archive.
        pub name: Option<String>,
        /// Node name or ID. Default: all connected nodes.
        pub node: Option<String>,
    }

    /// Liveness and readiness of a server.
    pub struct HealthView {
        /// Whether the server is responding.
        pub live: bool,
        /// Whether the server can accept work.
        pub ready: bool,
        /// Reasons why the server is not ready.
        pub reasons: Vec<String>,
        /// Prism version.
        pub version: String,
    }

    /// Explanation of a resource's state or an error code.
    pub struct ExplainView {
        /// The resource or code being explained.
        pub subject: String,
        /// `job`, `task`, `sandbox`, `workload`, `node` or `code`.
        pub kind: String,
        /// Current state.
        pub status: String,
        /// One-sentence explanation.
        pub summary: String,
        /// Suggested next step; may be empty.
        pub advice: String,
        /// Scheduling assessment of each node.
        pub candidates: Vec<CandidateView>,
        /// For a job that is waiting or running, the pools that it opted in to.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub pools: Option<Vec<crate::PoolCandidateView>>,
        /// For a job, the other cluster that it runs on, or why it has not moved to one yet.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cluster: Option<String>,
        /// Object with further details, depending on `kind`.
        pub details: Value,
    }

    /// A node considered for scheduling.
    pub struct CandidateView {
        /// Node name.
        pub node: String,
        /// Whether the node can run the work now.
        pub fits: bool,
        /// Scheduling score; lower is better.
        pub score: Option<f64>,
        /// The weighted terms of `score` that are not zero. Absent in responses of older servers.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub score_terms: Option<Vec<crate::ScoreTermView>>,
        /// Why the work does not fit.
        pub reason: Option<String>,
        /// Machine-readable form of `reason`, if there is one.
        pub cause: Option<FailureCause>,
    }
}

impl Role {
    /// Whether this role includes the permissions of `needed`.
    pub fn satisfies(self, needed: Self) -> bool {
        self >= needed
    }
}

/// Returns the ID if `text` is a full token, and otherwise `text` unchanged.
pub fn without_secret(text: &str) -> &str {
    let parts = text.trim().strip_prefix("pt_");
    let parts = parts.and_then(|rest| rest.split_once('_'));
    parts.map_or(text, |(id, _)| id)
}
