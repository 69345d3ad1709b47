//! Declares each node call with its fields, its response and its first protocol version.
//!
//! The names are sent, so never rename a call or a field. Give a new field a default.

#![allow(missing_docs, reason = "each call's comment describes its fields")]

use std::time::Duration;

use bytes::Bytes;
use prism_types::image_build::{BuildBase, BuildOutput, StageRoot, StepOutcome};
use prism_types::metering::{MeterReading, MeteredRun};
use prism_types::model::{CallList, CallQuery, MeterSnapshot};
use prism_types::workload_metrics::{MetricSample, TrafficReport};
use prism_types::{Id, InstanceId, TimeMs, WorkloadId};

use super::declare::node_calls;
use crate::data_tasks::{CopyCommit, DataPhase, DataRef, DataTaskSpec, DataTaskStatus, InputChunk};
use crate::logs::{LinePage, LogBlock, LogFilter, LogListing, LogRange};
use crate::versions::{NAMED, STREAMS};
use crate::{
    ChannelAnswer, ChannelCall, Chunk, DataAnswer, DataCall, ExecRequest, FileEntry,
    InstanceAnswer, InstanceCall, LogOf, SnapshotInfo, Stream,
};

node_calls! {
    /// Starts an exec, or finds the one with this ID. Returns once it runs or has failed to start.
    Exec { sandbox: InstanceId, exec: ExecRequest } -> crate::ExecInfo,
        since NAMED;
    /// Returns an exec's status. With `wait`, blocks until the exec finishes or the time passes.
    ExecInfo { sandbox: InstanceId, exec: String, wait: Option<Duration> } -> crate::ExecInfo,
        since NAMED;
    /// Lists a sandbox's execs, oldest first.
    Execs { sandbox: InstanceId } -> Vec<crate::ExecInfo>, since NAMED;
    /// Writes to standard input; `eof` closes it. A node without data format 5 ignores `position`.
    ExecInput {
        sandbox: InstanceId,
        exec: String,
        data: Bytes,
        eof: bool,
        #[serde(default, with = "prism_types::named::only")]
        position: Option<Box<crate::InputPosition>>
    } -> (), since NAMED;
    /// Sends a signal.
    ExecSignal { sandbox: InstanceId, exec: String, signal: i32 } -> (), since NAMED;
    /// Changes the size of the terminal.
    ExecResize { sandbox: InstanceId, exec: String, rows: u16, columns: u16 } -> (), since NAMED;
    /// Reads up to `max` bytes of output from `offset`. With `wait`, blocks until there is output,
    /// the stream ends or the time passes. Reading zero bytes without `wait` unregisters a follower.
    Output { of: LogOf, stream: Stream, offset: u64, max: usize, wait: Option<Duration> } -> Chunk,
        since NAMED;
    /// Reads up to `max` bytes of a file.
    FileRead { sandbox: InstanceId, path: String, offset: u64, max: usize } -> Chunk, since NAMED;
    /// Creates or replaces a file.
    FileWrite { sandbox: InstanceId, path: String, data: Bytes, mode: u32 } -> (), since NAMED;
    /// Lists a directory sorted by name, or returns a file's own entry.
    FileList { sandbox: InstanceId, path: String } -> Vec<FileEntry>, since NAMED;
    /// Returns the metadata of a path.
    FileStat { sandbox: InstanceId, path: String } -> FileEntry, since NAMED;
    /// Creates a directory and its parents.
    FileMkdir { sandbox: InstanceId, path: String } -> (), since NAMED;
    /// Removes a file or a directory tree.
    FileRemove { sandbox: InstanceId, path: String } -> (), since NAMED;
    /// Saves the file system of a sandbox.
    Snapshot { sandbox: InstanceId } -> SnapshotInfo, since NAMED;
    /// Lists the snapshots of one sandbox, or all snapshots.
    Snapshots { sandbox: Option<InstanceId> } -> Vec<SnapshotInfo>, since NAMED;
    /// Loads an image from an archive or layout directory on the node and returns its name.
    ImageLoad { path: String, name: Option<String> } -> String, since NAMED;
    /// Lists the names of loaded images.
    Images -> Vec<String>, since NAMED;
    /// The group of calls on channels into a sandbox.
    Channel { sandbox: InstanceId, call: ChannelCall } -> ChannelAnswer, since NAMED;
    /// The group of calls on named snapshots.
    SnapshotCall { call: crate::SnapshotCall } -> Vec<crate::Snapshot>, since NAMED;
    /// Whether a sandbox is stopped. Fails with `not_found` if its files are not on this node.
    IsStopped { sandbox: InstanceId } -> bool, since NAMED;
    /// The group of calls for content, outputs, images, volumes and keys.
    Data { call: DataCall } -> DataAnswer, since NAMED;
    /// The group of calls that only some drivers support.
    Instance { id: InstanceId, call: InstanceCall } -> InstanceAnswer, since NAMED;
    /// Lets another node collect a stream from this one. Returns `None` without a listener.
    OfferStream { stream: Box<crate::StreamRequest> } -> Option<crate::DirectTarget>, since STREAMS;
    /// Lists the problems of the node's background loops. Sent only if its heartbeat reports some.
    Conditions -> Vec<prism_types::Condition>, since STREAMS;
    /// Starts a data task, unless its ID exists. The task is cancelled if it is not polled for a minute.
    StartDataTask { task: Id, spec: Box<DataTaskSpec> } -> (), since STREAMS;
    /// Returns a data task's status once it has left the phase `seen` or finished, or after `wait`.
    PollDataTask { task: Id, seen: DataPhase, wait: Duration } -> Box<DataTaskStatus>, since STREAMS;
    /// Lets a sender make its last pass.
    ContinueDataTask { task: Id } -> (), since STREAMS;
    /// Stops and forgets a data task, if it exists. A complete staged copy remains.
    CancelDataTask { task: Id } -> (), since STREAMS;
    /// Writes to a data task's input. Blocks until the task has taken the bytes.
    WriteDataTask { task: Id, chunk: InputChunk } -> (), since STREAMS;
    /// Reads a data task's output once. Returns no bytes if it is idle, and `None` if it has succeeded.
    ReadDataTask { task: Id, offset: u64 } -> Option<Bytes>, since STREAMS;
    /// Makes a stream a data task's input. Returns `false` if the node cannot use the route.
    ConnectDataTask { task: Id, route: crate::StreamRoute } -> bool, since STREAMS;
    /// Commits a staged copy atomically, unless the data is in use. Repeating it changes nothing.
    CommitCopy { commit: Box<CopyCommit> } -> (), since STREAMS;
    /// Removes a staged copy and cancels its task, if they exist.
    DiscardCopy { copy: Id } -> (), since STREAMS;
    /// Deletes the node's outdated copy of a replica's disks or a sandbox's files, unless it is in use.
    RemoveOldCopy { data: DataRef } -> (), since STREAMS;
    /// Replaces the node's data guards. Its offers list them once they are in effect.
    /// `unchecked` names those whose repository this leader has not listed yet. It is `None` before
    /// data format 5.
    SetDataGuards {
        guards: prism_types::offer::DataGuards,
        #[serde(default, with = "prism_types::named::only")]
        unchecked: Option<std::collections::BTreeSet<String>>
    } -> (), since STREAMS;
    /// Lists the logs of some workloads and agents, or of all. Waits up to 20 s while the
    /// listing's version is `seen`.
    LogList { owners: Option<Vec<prism_types::Id>>, seen: Option<u64> } -> LogListing, since STREAMS;
    /// Returns the offset from which to read a range and, with `tail`, the number of lines found.
    LogSeek { range: Box<LogRange>, filter: LogFilter, tail: Option<u64> } -> (u64, u64), since STREAMS;
    /// Reads about `max` bytes of matching lines.
    LogLines { range: Box<LogRange>, filter: LogFilter, max: usize } -> LinePage, since STREAMS;
    /// Reads the start of a range, to copy it to another node.
    LogCopyRead { range: Box<LogRange> } -> LogBlock, since STREAMS;
    /// Durably stores a block of another node's log.
    LogCopyWrite { range: Box<LogRange>, block: LogBlock } -> (), since STREAMS;
    /// Takes the requests counted since the previous call. Returns `None` if no proxy counts them.
    TakeTraffic -> Option<Vec<TrafficReport>>, since STREAMS;
    /// Adds measurements to a server's metrics. `at` is the leader's time. Must not be repeated.
    AppendMetrics { at: TimeMs, samples: Vec<(WorkloadId, MetricSample)> } -> (), since STREAMS;
    /// Replaces the minutes that are more complete in `copy`.
    RepairMetrics { at: TimeMs, workload: WorkloadId, copy: Vec<MetricSample> } -> (), since STREAMS;
    /// Removes the metrics of all other workloads.
    RetainMetrics { workloads: Vec<WorkloadId> } -> (), since STREAMS;
    /// Returns a workload's metrics by minute, oldest first.
    ReadMetrics { workload: WorkloadId, start: TimeMs } -> Vec<MetricSample>, since STREAMS;
    /// Creates the directory in which a server keeps the files of cluster backups, and returns its path.
    BackupDirectory -> String, since STREAMS;
    /// Returns the directory of the image layers, and the loaded images.
    StoredImages -> (String, Vec<prism_types::StoredImage>), since STREAMS;
    /// Adds a loaded image, given the staged copy of each layer that the node lacks.
    InstallImage { image: Box<prism_types::StoredImage>, layers: Vec<(String, Id)> } -> (), since STREAMS;
    /// Returns the counters of active runs, and of instances' runs that finished and are not forgotten.
    ReadMeters -> Vec<MeterReading>, since STREAMS;
    /// Discards final readings that are in the usage ledger.
    ForgetMeters { runs: Vec<MeteredRun> } -> (), since STREAMS;
    /// Lets execs and channels reach a running task as [`InstanceId::task_alias`]. `point` is the
    /// JSON of the parameters that an adaptive search chose.
    EnterTask { task: prism_types::TaskRef, point: Option<Bytes> } -> (), since STREAMS;
    /// Stores a built image durably, fetching missing blobs from other nodes.
    HoldImage { digest: String } -> Box<prism_types::BuiltImage>, since STREAMS;
    /// Lists built images by digest: `true` for a durable copy, `false` for a cached or partial one.
    ImageInventory -> std::collections::BTreeMap<String, bool>, since STREAMS;
    /// Deletes built images, except those that are in use or were stored in the last minute.
    ReleaseImages { digests: Vec<String> } -> (), since STREAMS;
    /// Stores pieces of image blobs from a backup.
    WriteImageBlobs { batch: Vec<prism_spec::ContentRange>, data: crate::RedactedBytes } -> (), since STREAMS;
    /// Loads the archive or layout directory at `path` in an uploaded tree, and returns its name.
    ImportImage { namespace: prism_types::Name, tree: String, path: String, name: Option<String> } -> String,
        since STREAMS;
    /// Opens an image for a build, or the host image. This and the next three calls return `None`
    /// if the work is still in progress after 15 s. Repeating the call continues to wait.
    OpenBuildBase { build: Id, image: Option<String>, refresh: bool } -> Option<BuildBase>, since STREAMS;
    /// Finds a step in the cache, carries it out, or reports that it needs a sandbox.
    ApplyBuildStep { build: Id, step: Box<crate::BuildStepRequest> } -> Option<StepOutcome>, since STREAMS;
    /// Turns the changes of a `RUN` step's sandbox into a layer.
    CommitBuildStep { build: Id, step: String, sandbox: InstanceId } -> Option<StageRoot>, since STREAMS;
    /// Writes an image's manifest and adds its blobs to the node's image cache.
    FinishBuild { build: Id, root: Box<StageRoot>, config: Box<prism_dockerfile::ImageConfig> }
        -> Option<BuildOutput>, since STREAMS;
    /// Aborts a build's calls, deletes its files and trims the step cache.
    ReleaseBuild { build: Id } -> (), since STREAMS;
    /// Lists what an instance has written outside volumes, if its driver can tell. Files are grouped
    /// by the paths in `groups`. This and the next two calls need a node with data format 5.
    SurveyOwnFiles { id: InstanceId, groups: Vec<String> } -> Option<prism_types::OwnFiles>, since STREAMS;
    /// Whether a managed volume is empty and unused, and reserved for no instance other than `source`.
    CanInheritFiles { key: String, source: InstanceId } -> bool, since STREAMS;
    /// Reserves a managed volume for the files that `source` has at `at` once it has stopped.
    InheritFiles { key: String, source: InstanceId, at: String, is_file: bool } -> (), since STREAMS;
    /// Stores the generation of a backup with a volume or a VM's disks, unless they have a lower
    /// one than `known`. The node's offers then list a volume's. Needs a node with data format 5.
    SetBackupGeneration { data: DataRef, known: u64, generation: u64 } -> (), since STREAMS;
    /// Lists the instances whose start waits for an image, a snapshot or other data. Needs a node
    /// with data format 5.
    LoadingInstances -> Vec<InstanceId>, since STREAMS;
    /// Returns a sandbox's CPU time in microseconds, or `None` while it has a running command or an
    /// open connection. Needs a node with data format 5.
    UnusedSandboxCpu { sandbox: InstanceId } -> Option<u64>, since STREAMS;
    /// Returns the model meters whose final totals are not committed. This and the next call need a
    /// node with data format 5.
    ReadModelMeters -> Vec<MeterSnapshot>, since STREAMS;
    /// Lists the records of the model calls that were made on the node, newest first.
    ListModelCalls { query: Box<CallQuery> } -> CallList, since STREAMS;
    /// Whether the supervisor can change the time limit of running tasks. Needs a node with data format 5.
    CanChangeTimeLimits -> bool, since STREAMS;
    /// Returns a digest of each task's saved outputs, or `None` if the node lacks any of its files.
    /// This and the next three calls need a node with data format 5.
    CheckOutputs { tasks: Vec<prism_types::TaskRef> } -> Vec<Option<prism_types::Digest>>, since STREAMS;
    /// Gives the tasks of `job` with these indexes the logs and outputs of earlier tasks, as their
    /// first attempt. Returns `false` for a task whose outputs could not be linked.
    LinkOutputs { job: prism_types::JobId, tasks: Vec<(u32, prism_types::TaskRef)>, has_outputs: bool }
        -> Vec<bool>, since STREAMS;
    /// Returns a digest of the current version of a bucket input.
    BucketVersion { namespace: prism_types::Name, key: String } -> prism_types::Digest, since STREAMS;
    /// Returns the time since a program or library of the image `host` was installed.
    HostProgramsAge -> prism_types::Millis, since STREAMS;
}

impl NodeRequest {
    /// Reduces the number of bytes that a read requests to at most `limit`.
    pub fn limit_read(&mut self, limit: usize) {
        if let Self::Output { max, .. } | Self::FileRead { max, .. } = self {
            *max = limit.min(*max);
        }
    }
}
