//! Dispatches the servers' calls to this node. Each module serves one group of calls.

use std::sync::Arc;

use prism_protocol::{
    DirectTarget, NodeError, NodeFuture, NodeRequest, NodeResponse, NodeRpc, NodeStream,
    StreamRequest, serve_calls,
};
use prism_runtime::RuntimeError;
use prism_types::{FailureCause, Reason, Rejection};

use crate::builds;
use crate::data_tasks::{self, cluster_files};
use crate::entered_tasks;
use crate::instances::ExecutorInbox;
use crate::outputs::reuse;
use crate::session::WorkerShared;
use crate::staging::generations;

mod changes;
pub(crate) mod data;
mod exec_calls;
mod exec_input;
mod exec_start;
mod file_calls;
pub(crate) mod followers;
pub(crate) mod fork_snapshots;
mod image_calls;
mod instance_calls;
mod log_calls;
mod metrics;
mod model_calls;
pub(crate) mod output;
mod own_files;
mod run_state;
mod snapshot_bucket;
mod snapshot_calls;
mod snapshot_transfer;
mod snapshots;
mod workloads;

use exec_input::InputChunk;
pub(crate) use exec_start::exec_command;
pub(crate) use fork_snapshots::sweep_forks;
pub(crate) use run_state::running;
pub(crate) use snapshot_bucket::SnapshotBucket;
pub(crate) use snapshot_transfer::fetch_snapshot;
pub(crate) use snapshots::{snapshot_image, sweep_snapshots, unpinned, use_snapshot};
pub(crate) use workloads::ImageLookups;

/// The RPC service of one node.
pub(crate) struct Service {
    shared: Arc<WorkerShared>,
    executor: ExecutorInbox,
    /// Counts the readers that poll for output at short intervals.
    readers: output::FastPollers,
    /// Wakes the readers of exec output.
    changes: changes::ChangeNotifier,
    /// The following readers for which output is retained.
    followers: Arc<followers::LogFollowers>,
}

pub(crate) fn rejection(e: RuntimeError) -> NodeError {
    let (reason, retryable) = match e {
        RuntimeError::NotFound(_) => (Reason::NotFound, false),
        RuntimeError::Invalid(_) => (Reason::Invalid, false),
        RuntimeError::Unsupported(_) => (Reason::Unsupported, false),
        RuntimeError::Unavailable(_) => (Reason::Internal, true),
        RuntimeError::Busy(_) => (Reason::WrongState, true),
        RuntimeError::ImageUnreadable(why) => {
            return Rejection::new(Reason::Invalid, why).with_cause(FailureCause::ImageUnreadable);
        }
    };
    Rejection {
        retryable,
        ..Rejection::new(reason, e.to_string())
    }
}

fn disk_error(action: &str, e: &std::io::Error) -> NodeError {
    Rejection::retryable(Reason::Internal, format!("the node cannot {action}: {e}"))
}

impl Service {
    pub(crate) fn new(shared: Arc<WorkerShared>, executor: ExecutorInbox) -> Self {
        Self {
            shared,
            executor,
            readers: output::FastPollers::default(),
            followers: Arc::default(),
            changes: changes::ChangeNotifier::default(),
        }
    }

    /// Runs `work` on a blocking thread.
    fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&WorkerShared) -> Result<T, NodeError> + Send + 'static,
    ) -> NodeFuture<'_, T> {
        let shared = self.shared.clone();
        Box::pin(async move {
            prism_spawn::blocking(move || work(&shared)).await.unwrap_or_else(|e| {
                Err(Rejection::unknown(Reason::Internal, format!("the node's worker thread failed: {e}; the outcome of the request is not known")))
            })
        })
    }

    /// Like [`Self::blocking`], for work that also sends requests to the executor.
    fn with_executor<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<WorkerShared>, &ExecutorInbox) -> Result<T, NodeError> + Send + 'static,
    ) -> NodeFuture<'_, T> {
        let (shared, executor) = (self.shared.clone(), self.executor.clone());
        self.blocking(move |_| work(&shared, &executor))
    }

    /// A service for the calls that a data task makes to its own node.
    fn for_data_task(&self) -> Arc<Self> {
        Arc::new(Self::new(self.shared.clone(), self.executor.clone()))
    }
}

impl NodeRpc for Service {
    fn stream(&self, request: &StreamRequest, _: Option<DirectTarget>) -> Option<NodeStream> {
        let &StreamRequest::Channel(sandbox, number) = request else {
            return None;
        };
        Some(crate::channels::stream(
            self.shared.clone(),
            sandbox,
            number,
        ))
    }

    fn attach_links(&self, links: std::sync::Weak<dyn prism_protocol::PeerLinks>) {
        self.shared.data_requester.attach_links(links);
    }

    #[allow(clippy::too_many_lines, reason = "one line for each node call")]
    fn handle(&self, request: NodeRequest) -> NodeFuture<'_, NodeResponse> {
        serve_calls!(request, {
            Exec { sandbox, exec } => self.exec(sandbox, exec),
            ExecInfo { sandbox, exec, wait } => self.exec_info(sandbox, exec, wait),
            EnterTask { task, point } => self.blocking(move |s| entered_tasks::enter(s, task, point)),
            Execs { sandbox } => self.execs(sandbox),
            ExecInput { sandbox, exec, data, eof, position } => self.exec_input(sandbox, InputChunk { exec, data, eof, position }),
            ExecSignal { sandbox, exec, signal } => self.exec_signal(sandbox, exec, signal),
            ExecResize { sandbox, exec, rows, columns } => self.exec_resize(sandbox, exec, rows, columns),
            Output { of, stream, offset, max, wait } => self.read_output(of, stream, offset, max, wait),
            FileRead { sandbox, path, offset, max } => self.file_read(sandbox, path, offset, max),
            FileWrite { sandbox, path, data, mode } => self.file_write(sandbox, path, data, mode),
            OfferStream { stream } => std::future::ready(Ok(self.shared.data_requester.links().and_then(|it| it.offer(*stream)))),
            Conditions {} => std::future::ready(Ok(prism_background::node_conditions().list())),
            LoadingInstances {} => std::future::ready(Ok(self.shared.loading.list())),
            CanChangeTimeLimits {} => std::future::ready(Ok(self.shared.runtime.can_change_time_limits())),
            LogList { owners, seen } => self.list_logs(owners, seen),
            LogSeek { range, filter, tail } => self.read_log(*range, filter, move |log, matcher| log.seek(matcher, tail)),
            LogLines { range, filter, max } => self.read_log(*range, filter, move |log, matcher| log.page(matcher, max)),
            LogCopyRead { range } => self.read_log_copy(*range),
            LogCopyWrite { range, block } => self.write_log_copy(*range, block),
            ReadMeters {} => crate::metering::read_all(&self.shared),
            ForgetMeters { runs } => self.forget_meters(runs),
            ReadModelMeters {} => self.read_model_meters(),
            ListModelCalls { query } => self.list_model_calls(query),
            CheckOutputs { tasks } => self.blocking(move |s| Ok(reuse::check_outputs(&s.config, &tasks))),
            LinkOutputs { job, tasks, has_outputs } => self.blocking(move |s| reuse::link_outputs(&s.config, job, &tasks, has_outputs).map_err(data::io_rejection)),
            BucketVersion { namespace, key } => self.blocking(move |s| crate::staging::bucket_inputs::version(&s.config, &namespace, &key).map_err(data::io_rejection)),
            HostProgramsAge {} => self.blocking(|_| Ok(crate::host_programs::age())),
            TakeTraffic {} => self.take_traffic(),
            AppendMetrics { at, samples } => self.write_metrics(move |it| it.append(at, &samples)),
            RepairMetrics { at, workload, copy } => self.write_metrics(move |it| it.repair(at, workload, &copy)),
            RetainMetrics { workloads } => self.write_metrics(move |it| it.retain(&workloads)),
            ReadMetrics { workload, start } => self.read_metrics(workload, start),
            FileList { sandbox, path } => self.file_list(sandbox, path),
            FileStat { sandbox, path } => self.file_stat(sandbox, path),
            FileMkdir { sandbox, path } => self.file_mkdir(sandbox, path),
            FileRemove { sandbox, path } => self.file_remove(sandbox, path),
            Snapshot { sandbox } => self.snapshot(sandbox),
            Snapshots { sandbox } => self.snapshots(sandbox),
            ImageLoad { path, name } => self.image_load(path, name),
            BackupDirectory {} => self.blocking(cluster_files::directory),
            StoredImages {} => self.blocking(cluster_files::images),
            InstallImage { image, layers } => self.blocking(move |s| cluster_files::install_image(s, &image, layers)),
            Images {} => self.images(),
            HoldImage { digest } => self.hold_image(digest),
            ImageInventory {} => self.image_inventory(),
            ReleaseImages { digests } => self.release_images(digests),
            WriteImageBlobs { batch, data } => self.write_image_blobs(batch, data),
            ImportImage { namespace, tree, path, name } => self.import_image(namespace, tree, path, name),
            Channel { sandbox, call } => crate::channels::call(self.shared.clone(), sandbox, call),
            SnapshotCall { call } => self.snapshot_call(call),
            UnusedSandboxCpu { sandbox } => Box::pin(self.unused_cpu(sandbox)),
            IsStopped { sandbox } => self.is_stopped(sandbox),
            Data { call } => self.data(call),
            Instance { id, call } => self.instance_call(id, call),
            StartDataTask { task, spec } => data_tasks::start(&self.shared, self.for_data_task(), task, spec),
            PollDataTask { task, seen, wait } => self.shared.data_tasks.poll(task, seen, wait),
            ContinueDataTask { task } => self.shared.data_tasks.proceed(task),
            CancelDataTask { task } => self.shared.data_tasks.cancel(task),
            WriteDataTask { task, chunk } => data_tasks::write(&self.shared, task, chunk),
            ReadDataTask { task, offset } => data_tasks::read(&self.shared, task, offset),
            ConnectDataTask { task, route } => data_tasks::connect(&self.shared, task, route),
            CommitCopy { commit } => self.with_executor(move |s, inbox| data_tasks::commit(s, inbox, &commit)),
            RemoveOldCopy { data } => self.with_executor(move |s, inbox| data_tasks::remove_old_copy(s, inbox, &data)),
            SetDataGuards { guards, unchecked } => self.blocking(move |s| crate::data_guards::set(s, guards, unchecked).map_err(data::io_rejection)),
            OpenBuildBase { build, image, refresh } => builds::open_base(&self.shared, build, image, refresh),
            ApplyBuildStep { build, step } => builds::apply(&self.shared, build, *step),
            CommitBuildStep { build, step, sandbox } => builds::commit(&self.shared, build, step, sandbox),
            FinishBuild { build, root, config } => builds::finish(&self.shared, build, *root, config),
            ReleaseBuild { build } => self.blocking(move |s| builds::release(s, build)),
            SurveyOwnFiles { id, groups } => self.survey_own_files(id, groups),
            CanInheritFiles { key, source } => self.can_inherit_files(key, source),
            InheritFiles { key, source, at, is_file } => self.inherit_files(key, source, at, is_file),
            SetBackupGeneration { data, known, generation } => self.blocking(move |s| generations::set_for_backup(s, &data, known, generation)),
            DiscardCopy { copy } => self.blocking(move |s| data_tasks::discard(s, copy)),
        })
    }
}
