//! RPCs for content, images, volumes and keys, and a worker's requests to the leader.

use std::collections::BTreeSet;

use bytes::Bytes as Blob;
use prism_agent_blobs::{BlobAnswer, BlobCall, BlobError, BlobRequest};
use prism_spec::{ContentRange, ImageRef, InstanceSpec};
use prism_types::model::{Admission, AdmissionRequest, MeterSnapshot, UsageReceipt};
use prism_types::{Bytes, Id, InstanceId, JobId, Name, NodeId, ResolvedImage, TaskRef};
use serde::{Deserialize, Serialize};

use crate::SnapshotPart;

/// Bytes that are redacted in logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedactedBytes(pub Blob);

prism_types::opaque_debug!(RedactedBytes);

/// A read of a content scope, which one node may request from another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentQuery {
    /// Looks up a digest and returns [`DataAnswer::Size`].
    Size(String),
    /// Reads a batch of ranges and returns [`DataAnswer::Bytes`].
    Read(Vec<ContentRange>),
}

/// The images and trees that the retained revisions of all workloads need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RetainedInputs {
    /// Pinned references of any kind, as `NAME@sha256:HEX`.
    pub images: BTreeSet<String>,
    /// Namespaces and tree digests.
    pub trees: BTreeSet<(Name, String)>,
}

impl RetainedInputs {
    /// Adds the image and the trees of a spec.
    pub fn add(&mut self, spec: &InstanceSpec) {
        if let Some(ImageRef::Named(reference)) = &spec.resolved.image {
            self.images.insert(reference.clone());
        }
        for digest in spec.tree_digests() {
            self.trees
                .insert((spec.namespace.clone(), digest.to_owned()));
        }
    }
}

/// The resource usage of a running instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceUsage {
    /// The instance.
    pub id: InstanceId,
    /// Time of the reading, in milliseconds on the node's boot clock.
    pub sampled_ms: u64,
    /// CPU time of the current run in microseconds. A restart resets it.
    pub cpu_us: u64,
    /// Memory use in bytes.
    pub memory: u64,
    /// Number of processes.
    pub pids: u32,
}

/// A closed group of node calls. Add new calls to [`crate::rpc`] instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataCall {
    /// Returns the digests that a namespace lacks, as [`DataAnswer::Missing`].
    Missing(Name, Vec<String>),
    /// Stores a batch of content.
    Write(Name, Vec<ContentRange>, RedactedBytes),
    /// Queries a content scope.
    Content(String, ContentQuery),
    /// Fetches these trees completely and pins them for the job, if given.
    Hold(Name, Vec<String>, Option<JobId>),
    /// Returns a task's output manifest as [`DataAnswer::Bytes`].
    Outputs(TaskRef),
    /// Returns part of an output file as [`DataAnswer::Bytes`].
    Output(JobId, ContentRange),
    /// Resolves an image name to [`DataAnswer::Image`]. The flag forces a registry lookup.
    Resolve(String, bool),
    /// Pulls a resolved image.
    Pull(String),
    /// Returns the downloaded and total bytes of each active pull as [`DataAnswer::Usage`].
    Pulls,
    /// Removes an image.
    RemoveImage(String),
    /// Creates the managed volume with this key if it does not exist.
    CreateVolume(String, Bytes),
    /// Removes an unused volume.
    RemoveVolume(String),
    /// Returns the usage and limit of each managed volume as [`DataAnswer::Usage`].
    Volumes,
    /// Returns a server's secret encryption key by ID, as [`DataAnswer::Bytes`].
    Key(u64),
    /// Stores a secret encryption key on a server.
    KeepKey(u64, RedactedBytes),
    /// Resolves a workload's image anew, without changing the digest that jobs get. Returns
    /// [`DataAnswer::Resolved`] or [`DataAnswer::StillPulling`].
    ResolveImage {
        /// The instance kind that will run the image.
        kind: String,
        /// The image name as written in the spec.
        name: String,
    },
    /// Returns [`DataAnswer::InstanceUsage`] for those of the instances that are running and can
    /// be read within a few seconds.
    InstanceUsage(Vec<InstanceId>),
    /// Replaces the images and trees that cleanup spares. Fetches nothing.
    Retain(RetainedInputs),
    /// Deletes a workload's disks from the storage pools.
    RemoveDisks(prism_types::WorkloadId),
    /// Reads a step's streamed text as [`DataAnswer::AgentStream`].
    AgentStream {
        /// The agent.
        agent: prism_types::AgentId,
        /// The step's name.
        step: String,
        /// The attempt that `offset` refers to. A newer attempt is returned from its start.
        attempt: Option<u32>,
        /// The first byte to return.
        offset: u64,
    },
    /// Calls a server's store of agent data.
    Blobs(BlobCall),
    /// Sums the CPU time of those attempts that are running, as [`DataAnswer::CpuMicros`].
    TaskCpu(Vec<prism_types::TaskRef>),
    /// Reads part of a snapshot as [`DataAnswer::Bytes`].
    ReadSnapshot(String, SnapshotPart),
    /// Stores a borrowed worker's logs and outputs on a server.
    StoreResults(Box<crate::RelayedUpload>),
    /// Inspects or prepares a stack's relative binds. Since data format 4.
    Binds(crate::BindCall),
    /// Looks up the ports that are in use on the host, and announces them in the node's offers.
    /// Returns [`DataAnswer::HostPorts`]. Only for nodes with data format 5 or later.
    HostPorts,
}

/// A node's record of the attempt that wrote a stream. It outlasts the step in the journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamWriter {
    /// Distinguishes the steps that reuse a name after a stash, if known.
    pub effect_key: Option<Id>,
    /// Whether the attempt reported a result or an error. `None` if it has reported neither.
    pub succeeded: Option<bool>,
}

/// Part of a step's streamed text.
#[derive(Debug)]
pub struct StreamPiece {
    /// The newest attempt on the node, or 0 if there is none.
    pub attempt: u32,
    /// The byte offset of `text`.
    pub offset: u64,
    /// The text.
    pub text: String,
    /// Absent if an older version wrote the stream.
    pub writer: Option<StreamWriter>,
}

/// Response to a [`DataCall`] or a [`DataRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataAnswer {
    /// Success with no data.
    Done,
    /// The requested bytes.
    Bytes(RedactedBytes),
    /// A number of bytes.
    Size(u64),
    /// Digests, each with the offset of its first missing byte.
    Missing(Vec<(String, u64)>),
    /// `NAME@sha256:DIGEST`
    Image(String),
    /// Names, each with current and total bytes.
    Usage(Vec<(String, u64, u64)>),
    /// A pinned image and its settings.
    Resolved(Box<ResolvedImage>),
    /// The node is still resolving the image; repeat the call.
    StillPulling,
    /// The usage of instances.
    InstanceUsage(Vec<InstanceUsage>),
    /// Part of a step's streamed text.
    AgentStream {
        /// The newest attempt on the node, or 0 if there is none.
        attempt: u32,
        /// The byte offset of `text`.
        offset: u64,
        /// The text.
        text: String,
        /// Absent if an older version wrote the stream.
        #[serde(default, with = "prism_types::named::only")]
        writer: Option<StreamWriter>,
    },
    /// The result of an operation on agent data.
    Blobs(Result<BlobAnswer, BlobError>),
    /// CPU time in microseconds.
    CpuMicros(u64),
    /// Part of a snapshot, and the node that has the rest.
    SnapshotPart(NodeId, RedactedBytes),
    /// The status of each requested host path. Since data format 4.
    Paths(Vec<crate::PathStatus>),
    /// The changes that a sync would skip. Since data format 4.
    Skipped(Vec<crate::SkippedPaths>),
    /// A node that has the objects, and the route to their stream. Since protocol version 11.
    Source(NodeId, crate::StreamRoute),
    /// The ports that are in use on the host.
    HostPorts(std::collections::BTreeSet<u16>),
    /// The decision about a route's visitor. Since data format 5.
    Visitor(Box<prism_services::VisitorAnswer>),
    /// The terms and prices for a node's model meters. Since data format 5.
    ModelUsage(Box<UsageReceipt>),
    /// The decision about a model call. Since data format 5.
    ModelCall(Admission),
    /// Part of a job input. Since data format 5.
    InputPage(Box<crate::InputPage>),
    /// The reason why a job input cannot be read, which is retryable if waiting may help. Since
    /// data format 5.
    InputUnavailable(Box<prism_types::Rejection>),
}

impl DataAnswer {
    /// Creates a response that carries bytes.
    pub fn bytes(bytes: impl Into<Blob>) -> Self {
        Self::Bytes(RedactedBytes(bytes.into()))
    }

    /// Returns the bytes, or an empty buffer for other variants.
    pub fn into_bytes(self) -> Blob {
        match self {
            Self::Bytes(bytes) => bytes.0,
            _ => Blob::new(),
        }
    }
}

/// A request from a worker to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataRequest {
    /// Requests a secret for a job or sandbox scheduled on this worker.
    Secret(Id, String),
    /// Requests content from another node. An image digest selects a node that has that image.
    Content(String, Option<String>, ContentQuery),
    /// Asks another node to pull the image of this job or sandbox.
    Image(Id),
    /// Accesses agent data in the namespace of a run on this worker.
    Blobs(InstanceId, BlobRequest),
    /// Reads the snapshot of an instance on this worker, from the given node or any that has it.
    Snapshot(InstanceId, Option<NodeId>, SnapshotPart),
    /// Saves a borrowed worker's logs and outputs on the servers.
    SaveResults(Box<crate::UploadPart>),
    /// Requests a [`DataAnswer::Source`]. After [`DataAnswer::Done`], the worker must read in
    /// chunks instead. Since protocol version 11.
    Fetch(Box<crate::ObjectSet>, crate::FetchHistory),
    /// Requests a [`DataAnswer::Visitor`]. Since data format 5.
    Visitor(Box<prism_services::VisitorQuery>),
    /// Reports model meters, and requests a [`DataAnswer::ModelUsage`]. Since data format 5.
    ModelUsage(Vec<MeterSnapshot>),
    /// Requests a [`DataAnswer::ModelCall`]. Since data format 5.
    ModelCall(Box<AdmissionRequest>),
    /// Lists or reads the outputs that a job takes as an input. Since data format 5.
    JobInput(Box<crate::InputQuery>),
}

impl DataCall {
    /// Builds a [`DataCall::Hold`] for a job's trees.
    pub fn hold(spec: &prism_spec::JobSpec, job: Option<JobId>) -> Self {
        let trees = spec.project.trees.iter().map(|tree| tree.sha256.clone());
        Self::Hold(spec.namespace.clone(), trees.collect(), job)
    }
}
