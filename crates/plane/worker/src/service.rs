//! Serves gateway requests for execs, output, files, snapshots and images. Shares the sandbox and
//! exec tables with the session loop.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes as Blob;

use prism_driver::{Entry, EntryKind, ExecCommand, ExecFacet, FilesFacet};
use prism_lifecycle::SavedInstance;
use prism_protocol::{
    Chunk, DataAnswer, DataCall, DirectTarget, ExecInfo, ExecRequest, FileEntry, FileKind,
    InstanceAnswer, InstanceCall, NodeError, NodeFuture, NodeRequest, NodeResponse, NodeRpc,
    NodeStream, Snapshot, SnapshotCall, SnapshotInfo, StreamRequest, not_found, serve_calls,
};
use prism_runtime::RuntimeError;
use prism_spec::InstanceSpec;
use prism_types::{DesiredState, FailureCause, InstanceId, Millis, Reason, Rejection};

use crate::builds;
use crate::data_tasks::{self, cluster_files};
use crate::entered_tasks;
use crate::instances::{ExecRecord, ExecutorInbox, base_command};
use crate::session::{WorkerShared, now};
use crate::staging::generations;

mod changes;
pub(crate) mod data;
pub(crate) mod followers;
pub(crate) mod fork_snapshots;
mod image_calls;
mod instance_calls;
mod log_calls;
mod metrics;
pub(crate) mod output;
mod own_files;
mod snapshot_bucket;
mod snapshot_transfer;
mod snapshots;
mod workloads;

pub(crate) use fork_snapshots::sweep_forks;
pub(crate) use snapshot_bucket::SnapshotBucket;
pub(crate) use snapshot_transfer::fetch_snapshot;
use snapshots::SnapshotKind;
pub(crate) use snapshots::{snapshot_image, sweep_snapshots, unpinned, use_snapshot};
pub(crate) use workloads::ImageLookups;

/// How long to wait for an exec to start before returning a retryable error.
const EXEC_START_TIMEOUT: Duration = Duration::from_secs(30);

/// How long input waits for a slow reader before the client has to resend it.
const INPUT_TIMEOUT: Duration = Duration::from_secs(10);
const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(20);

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

fn entry(e: Entry) -> FileEntry {
    let kind = match e.kind {
        EntryKind::File => FileKind::File,
        EntryKind::Dir => FileKind::Dir,
        EntryKind::Symlink => FileKind::Symlink,
        EntryKind::Other => FileKind::Other,
    };
    FileEntry {
        name: e.name,
        kind,
        size: e.size,
        mode: e.mode,
        modified: e.modified,
        target: e.target,
    }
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

    /// Like [`Self::with_files`], but never while the sandbox's volumes are frozen.
    fn change_files(
        &self,
        sandbox: InstanceId,
        work: impl FnOnce(&dyn FilesFacet, &InstanceSpec) -> Result<(), RuntimeError> + Send + 'static,
    ) -> NodeFuture<'_, ()> {
        Box::pin(async move {
            let permit = data_tasks::write_gate::admit_upload(&self.shared, sandbox).await;
            let changed = self.with_files(sandbox, move |files, spec| {
                let _permit = permit;
                work(files, spec)
            });
            changed.await
        })
    }

    /// Runs a blocking file operation in a sandbox, which must be running.
    fn with_files<T: Send + 'static>(
        &self,
        sandbox: InstanceId,
        work: impl FnOnce(&dyn FilesFacet, &InstanceSpec) -> Result<T, RuntimeError> + Send + 'static,
    ) -> NodeFuture<'_, T> {
        self.blocking(move |shared| {
            let spec = running(shared, sandbox)?.spec;
            let files = shared.drivers.files(&spec).map_err(rejection)?;
            work(files, &spec).map_err(rejection)
        })
    }

    async fn start_exec(
        &self,
        sandbox: InstanceId,
        request: ExecRequest,
    ) -> Result<ExecInfo, NodeError> {
        check_exec(&request)?;
        let shared = self.shared.clone();
        let work = move || -> Result<_, NodeError> {
            // A retry finds its exec even after the sandbox has stopped.
            if let Some(known) = shared.table.exec(sandbox, &request.id)
                && known.borrow().request == request
            {
                return Ok(known);
            }
            let spawn = exec_spawner(&shared, sandbox)?;
            let added = shared.table.add_exec(sandbox, &request, now());
            let (new, receiver) = added
                .map_err(|e| disk_error("save the exec record", &e))?
                .ok_or_else(|| not_found(format!("there is no sandbox {sandbox} on this node")))?;
            if !new {
                let same = receiver.borrow().request == request;
                return if same {
                    Ok(receiver)
                } else {
                    Err(Rejection::new(
                        Reason::Conflict,
                        format!(
                            "sandbox {sandbox} has another exec with the id {:?}; choose a new id",
                            request.id
                        ),
                    ))
                };
            }
            spawn(request).map_err(rejection)?;
            Ok(receiver)
        };
        let mut receiver = prism_spawn::blocking(work).await.map_err(|e| {
            Rejection::new(
                Reason::Internal,
                format!("the node's worker thread failed: {e}"),
            )
        })??;
        let has_started = |r: &ExecRecord| r.started.is_some() || r.report.is_some();
        match tokio::time::timeout(EXEC_START_TIMEOUT, receiver.wait_for(has_started)).await {
            Ok(Ok(record)) => Ok(record.info()),
            Ok(Err(_)) => Err(not_running_error(sandbox)),
            Err(_) => Err(Rejection::retryable(
                Reason::Internal,
                "the exec did not start within 30 s; retry with the same exec id",
            )),
        }
    }
}

type ExecSpawner<'a> = Box<dyn FnOnce(ExecRequest) -> Result<(), RuntimeError> + 'a>;

/// Checks that an instance or task can run commands, and returns the function that starts one.
fn exec_spawner(shared: &WorkerShared, id: InstanceId) -> Result<ExecSpawner<'_>, NodeError> {
    if id.is_task_alias() {
        let task = shared.entered_tasks.get(id)?;
        return Ok(Box::new(move |request| task.spawn(shared, request)));
    }
    let record = running(shared, id)?;
    let facet = shared.drivers.exec(&record.spec).map_err(rejection)?;
    Ok(Box::new(move |request| {
        facet.spawn(id, &record.spec, exec_command(shared, &record, request)?)
    }))
}

fn not_running_error(sandbox: InstanceId) -> NodeError {
    Rejection::new(
        Reason::WrongState,
        format!("sandbox {sandbox} is no longer running"),
    )
}

/// The record of an instance that can serve a request.
pub(crate) fn running(shared: &WorkerShared, id: InstanceId) -> Result<SavedInstance, NodeError> {
    reject_paused(shared, id)?;
    running_or_paused(shared, id)
}

fn reject_paused(shared: &WorkerShared, id: InstanceId) -> Result<(), NodeError> {
    match shared.table.get(id) {
        Some(record) if record.paused || record.pause_target == Some(true) => Err(Rejection::new(
            Reason::WrongState,
            format!("sandbox {id} is paused; resume it with: prismctl sandbox resume {id}"),
        )),
        _ => Ok(()),
    }
}

fn running_or_paused(
    shared: &WorkerShared,
    sandbox: InstanceId,
) -> Result<SavedInstance, NodeError> {
    match shared.table.get(sandbox) {
        Some(record) if record.is_running() => Ok(record),
        Some(record) if !record.spec.is_sandbox() => Err(Rejection {
            retryable: record.is_active(),
            ..Rejection::new(
                Reason::WrongState,
                format!("instance {sandbox} is not running"),
            )
        }),
        Some(record) if !record.is_active() => Err(not_running_error(sandbox)),
        Some(_) => Err(Rejection::retryable(
            Reason::WrongState,
            format!("sandbox {sandbox} is still starting"),
        )),
        None => Err(not_found(format!(
            "there is no sandbox {sandbox} on this node"
        ))),
    }
}

/// Validates an exec request.
fn check_exec(request: &ExecRequest) -> Result<(), NodeError> {
    let bad = |message: &str| Err(Rejection::new(Reason::Invalid, message));
    let id = &request.id;
    if !(1..=26).contains(&id.len())
        || !id
            .bytes()
            .all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    {
        return bad("id: expected 1 to 26 characters of a-z, 0-9 and -");
    }
    if request.argv.is_empty() || request.argv.len() > 65_536 {
        return bad("argv: expected 1 to 65536 arguments");
    }
    if request.argv.iter().any(|a| a.contains('\0')) || request.argv[0].is_empty() {
        return bad("argv: the program is empty or an argument contains a NUL");
    }
    let name_ok = |k: &str| !k.is_empty() && !k.contains(['=', '\0']);
    if request
        .env
        .iter()
        .any(|(k, v)| !name_ok(k) || v.contains('\0'))
    {
        return bad("env: expected non-empty names, no = in names and no NUL in names or values");
    }
    let size: usize = request.argv.iter().map(String::len).sum::<usize>()
        + request
            .env
            .iter()
            .map(|(k, v)| k.len() + v.len())
            .sum::<usize>();
    if size > 128 << 10 {
        return bad(
            "argv and env: their total size exceeds 128 KiB; put the command in a script instead",
        );
    }
    if request
        .cwd
        .as_deref()
        .is_some_and(|c| !c.starts_with(['/', '~']) || c.contains('\0') || c.len() > 4096)
    {
        return bad("cwd: expected a path of at most 4096 bytes, without NUL");
    }
    Ok(())
}

pub(crate) fn exec_command(
    shared: &WorkerShared,
    record: &SavedInstance,
    request: ExecRequest,
) -> Result<ExecCommand, RuntimeError> {
    Ok(ExecCommand {
        env: request.env,
        cwd: request.cwd,
        stdin: request.stdin,
        tty: request.tty,
        login: request.login,
        timeout: request.timeout_ms.map(Millis),
        ..base_command(shared, record, request.id, request.argv)?
    })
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

    fn handle(&self, request: NodeRequest) -> NodeFuture<'_, NodeResponse> {
        serve_calls!(request, {
            Exec { sandbox, exec } => self.exec(sandbox, exec),
            ExecInfo { sandbox, exec, wait } => self.exec_info(sandbox, exec, wait),
            EnterTask { task, point } => self.blocking(move |s| entered_tasks::enter(s, task, point)),
            Execs { sandbox } => self.execs(sandbox),
            ExecInput { sandbox, exec, data, eof } => self.exec_input(sandbox, exec, data, eof),
            ExecSignal { sandbox, exec, signal } => self.exec_signal(sandbox, exec, signal),
            ExecResize { sandbox, exec, rows, columns } => self.exec_resize(sandbox, exec, rows, columns),
            Output { of, stream, offset, max, wait } => self.read_output(of, stream, offset, max, wait),
            FileRead { sandbox, path, offset, max } => self.file_read(sandbox, path, offset, max),
            FileWrite { sandbox, path, data, mode } => self.file_write(sandbox, path, data, mode),
            OfferStream { stream } => std::future::ready(Ok(self.shared.data_requester.links().and_then(|it| it.offer(*stream)))),
            Conditions {} => std::future::ready(Ok(prism_background::node_conditions().list())),
            LogList { owners, seen } => self.list_logs(owners, seen),
            LogSeek { range, filter, tail } =>
                self.read_log(*range, filter, move |log, matcher| log.seek(matcher, tail)),
            LogLines { range, filter, max } =>
                self.read_log(*range, filter, move |log, matcher| log.page(matcher, max)),
            LogCopyRead { range } => self.read_log_copy(*range),
            LogCopyWrite { range, block } => self.write_log_copy(*range, block),
            ReadMeters {} => crate::metering::read_all(&self.shared),
            ForgetMeters { runs } => self.forget_meters(runs),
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
            SetDataGuards { guards } =>
                self.blocking(move |s| crate::data_guards::set(s, guards).map_err(data::io_rejection)),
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

impl Service {
    fn exec(&self, sandbox: InstanceId, exec: ExecRequest) -> NodeFuture<'_, ExecInfo> {
        Box::pin(async move {
            let is_login = exec.login;
            let mut info = self.start_exec(sandbox, exec).await?;
            let Some(at) = info.started.filter(|_| is_login && info.pid.is_none()) else {
                return Ok(info);
            };
            self.blocking(move |s| {
                info.pid = exec_facet(s, sandbox, &info.id)?.pid(sandbox, &info.id);
                s.table.exec_started(sandbox, &info.id, at, info.pid);
                Ok(info)
            })
            .await
        })
    }

    fn exec_info(
        &self,
        sandbox: InstanceId,
        exec: String,
        wait: Option<Duration>,
    ) -> NodeFuture<'_, ExecInfo> {
        Box::pin(async move {
            let mut receiver = self
                .shared
                .table
                .exec(sandbox, &exec)
                .ok_or_else(|| not_found(format!("sandbox {sandbox} has no exec {exec:?}")))?;
            if let Some(wait) = wait {
                let finished = receiver.wait_for(|r| r.report.is_some());
                if let Ok(Err(_)) = tokio::time::timeout(wait, finished).await {
                    return Err(not_running_error(sandbox));
                }
            }
            let info = receiver.borrow().info();
            Ok(info)
        })
    }

    fn execs(&self, sandbox: InstanceId) -> NodeFuture<'_, Vec<ExecInfo>> {
        let found = self.shared.table.execs(sandbox);
        let found =
            found.ok_or_else(|| not_found(format!("there is no sandbox {sandbox} on this node")));
        Box::pin(async move { Ok(found?.iter().map(ExecRecord::info).collect()) })
    }

    fn exec_input(
        &self,
        sandbox: InstanceId,
        exec: String,
        data: Blob,
        eof: bool,
    ) -> NodeFuture<'_, ()> {
        Box::pin(async move {
            let deadline = Instant::now() + INPUT_TIMEOUT;
            loop {
                let (exec, data) = (exec.clone(), data.clone());
                let result = self.blocking(move |s| {
                    Ok(exec_facet(s, sandbox, &exec)?.input(sandbox, &exec, &data, eof))
                });
                match result.await? {
                    // The program has not read the earlier input yet.
                    Err(RuntimeError::Busy(_)) if Instant::now() < deadline => {
                        tokio::time::sleep(INPUT_POLL_INTERVAL).await;
                    }
                    result => return result.map_err(rejection),
                }
            }
        })
    }

    fn exec_signal(&self, sandbox: InstanceId, exec: String, signal: i32) -> NodeFuture<'_, ()> {
        self.blocking(move |s| {
            reject_paused(s, sandbox)?;
            exec_facet(s, sandbox, &exec)?
                .signal(sandbox, &exec, signal)
                .map_err(rejection)
        })
    }

    fn exec_resize(
        &self,
        sandbox: InstanceId,
        exec: String,
        rows: u16,
        columns: u16,
    ) -> NodeFuture<'_, ()> {
        self.blocking(move |s| {
            reject_paused(s, sandbox)?;
            exec_facet(s, sandbox, &exec)?
                .resize(sandbox, &exec, rows, columns)
                .map_err(rejection)
        })
    }

    fn file_read(
        &self,
        sandbox: InstanceId,
        path: String,
        offset: u64,
        max: usize,
    ) -> NodeFuture<'_, Chunk> {
        self.with_files(sandbox, move |files, _| {
            let (data, end) = files.read(sandbox, &path, offset, max)?;
            Ok(Chunk {
                offset,
                data: Blob::from(data),
                end,
            })
        })
    }

    fn file_write(
        &self,
        sandbox: InstanceId,
        path: String,
        data: Blob,
        mode: u32,
    ) -> NodeFuture<'_, ()> {
        self.change_files(sandbox, move |files, spec| {
            files.write(sandbox, spec, &path, &data, mode)
        })
    }

    fn file_list(&self, sandbox: InstanceId, path: String) -> NodeFuture<'_, Vec<FileEntry>> {
        self.with_files(sandbox, move |files, _| {
            Ok(files.list(sandbox, &path)?.into_iter().map(entry).collect())
        })
    }

    fn file_stat(&self, sandbox: InstanceId, path: String) -> NodeFuture<'_, FileEntry> {
        self.with_files(sandbox, move |files, _| {
            files.stat(sandbox, &path).map(entry)
        })
    }

    fn file_mkdir(&self, sandbox: InstanceId, path: String) -> NodeFuture<'_, ()> {
        self.change_files(sandbox, move |files, _| files.mkdir(sandbox, &path))
    }

    fn file_remove(&self, sandbox: InstanceId, path: String) -> NodeFuture<'_, ()> {
        self.change_files(sandbox, move |files, _| files.remove(sandbox, &path))
    }

    fn snapshot(&self, sandbox: InstanceId) -> NodeFuture<'_, SnapshotInfo> {
        self.blocking(move |s| Ok(snapshots::take(s, sandbox, None, SnapshotKind::Disk)?.info))
    }

    fn snapshots(&self, sandbox: Option<InstanceId>) -> NodeFuture<'_, Vec<SnapshotInfo>> {
        self.blocking(move |s| {
            let all = snapshots::list(s)?
                .into_iter()
                .map(|snapshot| snapshot.info);
            Ok(all
                .filter(|info| sandbox.is_none_or(|id| info.sandbox == id))
                .collect())
        })
    }

    fn snapshot_call(&self, call: SnapshotCall) -> NodeFuture<'_, Vec<Snapshot>> {
        self.blocking(move |s| match call {
            SnapshotCall::Take(sandbox, name) => {
                Ok(vec![snapshots::take(s, sandbox, name, SnapshotKind::Disk)?])
            }
            SnapshotCall::TakeMemory(id, name) => {
                Ok(vec![snapshots::take(s, id, name, SnapshotKind::Memory)?])
            }
            SnapshotCall::TakeForFork(id) => {
                Ok(vec![snapshots::take(s, id, None, SnapshotKind::Fork)?])
            }
            SnapshotCall::Unused(age) => snapshots::unused(s, age),
            SnapshotCall::List => snapshots::list(s),
            SnapshotCall::EnableBucket(cluster) => {
                snapshot_bucket::enable(&s.config, cluster).map(|()| Vec::new())
            }
            SnapshotCall::ListBucket(unused) => match SnapshotBucket::open(&s.config) {
                Some(bucket) => bucket.list(unused).map_err(snapshot_bucket::bucket_error),
                None => Ok(Vec::new()),
            },
            SnapshotCall::Remove(id) => Ok(vec![snapshots::remove(s, &id)?]),
        })
    }

    fn instance_call(&self, id: InstanceId, call: InstanceCall) -> NodeFuture<'_, InstanceAnswer> {
        match call {
            InstanceCall::SetPaused(paused) => Box::pin(self.set_paused(id, paused)),
            InstanceCall::SetNetwork(rules) => {
                self.blocking(move |s| instance_calls::set_network(s, id, &rules))
            }
            InstanceCall::Usage => Box::pin(self.measure(id)),
            InstanceCall::DiskSnapshots(call) => self.blocking(move |s| {
                instance_calls::disk_snapshots(s, id, call).map(InstanceAnswer::DiskSnapshots)
            }),
        }
    }

    fn is_stopped(&self, sandbox: InstanceId) -> NodeFuture<'_, bool> {
        self.blocking(move |s| {
            let has_disk = |spec: &InstanceSpec| {
                s.drivers
                    .files(spec)
                    .is_ok_and(|files| files.has_disk(sandbox))
                    || crate::instances::moved::archive(s, sandbox).is_some()
            };
            match s
                .table
                .get(sandbox)
                .filter(|record| record.desired != DesiredState::Deleted)
            {
                Some(record) if record.is_active() => Ok(false),
                Some(record) if record.has_disk && has_disk(&record.spec) => Ok(true),
                _ => Err(not_found(format!(
                    "the files of sandbox {sandbox} are not on its node any more"
                ))),
            }
        })
    }

    fn image_load(&self, path: String, name: Option<String>) -> NodeFuture<'_, String> {
        self.blocking(move |s| {
            let loaded = s
                .files
                .image_load(Path::new(&path), name.as_deref())
                .map_err(rejection)?;
            s.offers_changed.notify_one();
            Ok(loaded)
        })
    }

    fn images(&self) -> NodeFuture<'_, Vec<String>> {
        self.blocking(move |s| {
            Ok(s.files
                .images()
                .map_err(rejection)?
                .into_iter()
                .chain(crate::staging::images::pulled(s))
                .collect())
        })
    }

    fn data(&self, call: DataCall) -> NodeFuture<'_, DataAnswer> {
        match call {
            DataCall::ResolveImage { kind, name } => Box::pin(self.resolve_image(kind, name)),
            DataCall::InstanceUsage(ids) => Box::pin(self.instance_usage(ids)),
            DataCall::Retain(retained) => Box::pin(self.retain(retained)),
            call => self.blocking(move |s| data::respond(s, call)),
        }
    }
}

fn exec_facet<'a>(
    shared: &'a WorkerShared,
    sandbox: InstanceId,
    exec: &str,
) -> Result<&'a dyn ExecFacet, NodeError> {
    if sandbox.is_task_alias() {
        // Tasks share their runtime with the driver of this kind.
        let driver = shared
            .drivers
            .ready(prism_spec::ProcessSpec::KIND)
            .map_err(rejection)?;
        return driver
            .exec()
            .ok_or_else(|| not_found(format!("exec {exec} is not running")));
    }
    let record = shared.table.get(sandbox);
    let record = record.ok_or_else(|| not_found(format!("exec {exec} is not running")))?;
    shared.drivers.exec(&record.spec).map_err(rejection)
}
