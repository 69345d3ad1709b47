//! A fake node: tasks finish immediately, exec arguments script the output, and files live in a
//! map.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use prism_protocol::{
    BoxFuture, Chunk, ExecInfo, ExecRequest, FileEntry, FileKind, Hello, LogOf, NodeError,
    NodeFacts, NodeFuture, NodeRequest, NodeResponse, NodeRpc, Readings, SnapshotInfo, Stream,
    TaskOutcome, ToControl, ToWorker, WorkerEnd, not_found, serve_calls, too_old,
};
use prism_spec::InstanceOrder;
use prism_types::{
    DesiredState, ExitStatus, InstanceId, InstancePhase, InstanceStatus, Millis, NodeId,
    NodeOffers, Reason, Rejection, Resources, RunReport, StopCause, TaskRef, TimeMs,
};
use tokio_util::sync::CancellationToken;

/// The fake node's fixed ID.
pub fn id() -> NodeId {
    NodeId::new(1_700_000_000_000, 1)
}

/// The report of a short run.
pub fn report(exit: ExitStatus) -> RunReport {
    RunReport {
        exit,
        cause: StopCause::None,
        started: TimeMs(1_700_000_000_000),
        wall: Millis(12),
        cpu_us: 3_400,
        memory_peak: 1 << 20,
        stdout_bytes: 5,
        stderr_bytes: 0,
        detail: String::new(),
        notes: prism_types::RunNotes::NONE,
    }
}

/// A task's outcome: an accuracy that grows with its index. Every seventh task fails.
fn outcome(task: TaskRef) -> TaskOutcome {
    let fails = task.index % 7 == 6;
    TaskOutcome {
        task,
        report: report(ExitStatus::Code(i32::from(fails))),
        result: (!fails).then(|| format!("{{\"accuracy\": {}}}", f64::from(task.index) / 100.0)),
        tail: if fails {
            "it broke\n".to_owned()
        } else {
            String::new()
        },
        digests: None,
    }
}

/// The node's first message in a session.
pub(super) fn hello() -> Hello {
    Hello {
        capacity: Resources {
            cpu: "8".parse().unwrap(),
            memory: "16Gi".parse().unwrap(),
            disk: "100Gi".parse().unwrap(),
            gpu: Default::default(),
        },
        facts: NodeFacts {
            isolation: true,
            cpus: 8,
            data_format: prism_types::DATA_FORMAT,
            ..NodeFacts::default()
        },
        offers: NodeOffers {
            kinds: ["container", "process", "custom"].map(str::to_owned).into(),
            ..NodeOffers::default()
        },
        ..Hello::empty(id(), "n1".parse().unwrap())
    }
}

/// Runs the worker's end of the session.
pub async fn run_session(end: WorkerEnd, stop: CancellationToken) {
    run_session_as(hello(), end, stop).await;
}

pub(super) async fn run_session_as(hello: Hello, end: WorkerEnd, stop: CancellationToken) {
    let WorkerEnd {
        to_control,
        mut from_control,
        ..
    } = end;
    let heartbeat = || ToControl::Heartbeat {
        readings: Readings {
            cpu: Some(0.25),
            ..Readings::default()
        },
        credits: 10_000,
    };
    let _ = to_control.send(ToControl::Hello(Box::new(hello))).await;
    let _ = to_control.send(heartbeat()).await;
    // The tasks of a job with the name `held` keep running.
    let mut held = None;
    let mut ticks = tokio::time::interval(Duration::from_millis(200));
    loop {
        let message = tokio::select! {
            () = stop.cancelled() => return,
            _ = ticks.tick() => { let _ = to_control.send(heartbeat()).await; continue }
            message = from_control.recv() => message,
        };
        let reply = match message {
            None => return,
            Some(ToWorker::Job(bundle)) if bundle.spec.name.as_str() == "held" => {
                held = Some(bundle.job);
                continue;
            }
            Some(ToWorker::Assign { job, tasks, .. }) => {
                let refs: Vec<TaskRef> = tasks
                    .iter()
                    .map(|t| TaskRef {
                        job,
                        index: t.index,
                        attempt: t.attempt,
                    })
                    .collect();
                let started = refs
                    .iter()
                    .map(|t| (*t, TimeMs(1_700_000_000_000)))
                    .collect();
                let _ = to_control.send(ToControl::Started(started)).await;
                if held == Some(job) {
                    continue;
                }
                ToControl::Finished(refs.into_iter().map(outcome).collect())
            }
            Some(ToWorker::Apply(orders)) => {
                for order in orders {
                    let (id, status) = (order.id, status_after(&order));
                    let _ = to_control.send(ToControl::Status { id, status }).await;
                }
                continue;
            }
            Some(_) => continue,
        };
        let _ = to_control.send(reply).await;
    }
}

/// An instance runs until it is stopped, or exits at once with the status in its variable `EXIT`.
fn status_after(order: &InstanceOrder) -> InstanceStatus {
    let status = |phase| InstanceStatus::new(order.generation, phase);
    if order.desired != DesiredState::Running {
        return status(InstancePhase::Exited(report(ExitStatus::Signal(9))));
    }
    let (spec, since) = (order.spec.as_ref().unwrap(), TimeMs(1_700_000_000_000));
    if spec.fetch_only {
        return status(InstancePhase::Exited(report(ExitStatus::Code(0))));
    }
    let Some(code) = spec.env.get("EXIT") else {
        return status(InstancePhase::Running { since });
    };
    let last = report(ExitStatus::Code(code.parse().unwrap()));
    if !spec.restart.allows_restart(code != "0", 0) {
        return status(InstancePhase::Exited(last));
    }
    let retry_at = since.after(Millis(1_000));
    InstanceStatus {
        restarts: 1,
        ..status(InstancePhase::Backoff { last, retry_at })
    }
}

#[derive(Debug, Default)]
struct Exec {
    info: Option<ExecInfo>,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    input: Vec<u8>,
}

/// The fake node's RPC service.
#[derive(Debug, Default)]
pub struct FakeNode {
    execs: Mutex<BTreeMap<(InstanceId, String), Exec>>,
    files: Mutex<BTreeMap<String, Bytes>>,
    pub(super) snapshots: Mutex<Vec<SnapshotInfo>>,
    /// The node's blobs, images and volumes.
    pub data: super::data::FakeData,
    /// The records of model calls.
    pub model_calls: super::model_calls::FakeModelCalls,
    /// The signals that execs have received.
    pub signals: Mutex<Vec<i32>>,
}

impl FakeNode {
    /// Returns the input written to an exec.
    pub fn input_of(&self, exec: &str) -> Vec<u8> {
        let execs = self.execs.lock().unwrap();
        execs
            .iter()
            .find(|((_, id), _)| id == exec)
            .map(|(_, e)| e.input.clone())
            .unwrap_or_default()
    }

    /// Returns the number of started execs.
    pub fn started(&self) -> usize {
        self.execs.lock().unwrap().len()
    }

    fn info(&self, sandbox: InstanceId, exec: &str) -> Result<ExecInfo, NodeError> {
        let execs = self.execs.lock().unwrap();
        let found = execs
            .get(&(sandbox, exec.to_owned()))
            .and_then(|e| e.info.clone());
        found.ok_or_else(|| not_found(format!("there is no exec {exec:?}")))
    }

    /// `say OUT ERR CODE` prints and exits; `cat` runs until its input is closed and prints it.
    fn start(&self, sandbox: InstanceId, exec: ExecRequest) -> Result<ExecInfo, NodeError> {
        let mut execs = self.execs.lock().unwrap();
        let entry = execs.entry((sandbox, exec.id.clone())).or_default();
        if let Some(info) = &entry.info {
            return Ok(info.clone());
        }
        let arg = |i: usize| exec.argv.get(i).cloned().unwrap_or_default();
        if arg(0) == "panic" {
            drop(execs);
            panic!("the played node was told to");
        }
        if arg(0) == "missing" {
            return Err(Rejection::new(
                Reason::StartFailed,
                "there is no program missing",
            ));
        }
        entry.stdout = if arg(1) == "binary" {
            vec![0xff, 0xfe, 0]
        } else {
            arg(1).into_bytes()
        };
        entry.stderr = arg(2).into_bytes();
        let report =
            (arg(0) == "say").then(|| report(ExitStatus::Code(arg(3).parse().unwrap_or(0))));
        let info = ExecInfo {
            id: exec.id.clone(),
            argv: exec.argv,
            started: Some(TimeMs(1)),
            report,
            ..ExecInfo::default()
        };
        entry.info = Some(info.clone());
        Ok(info)
    }

    fn chunk(
        &self,
        of: &LogOf,
        stream: Stream,
        offset: u64,
        max: usize,
    ) -> Result<Chunk, NodeError> {
        let (data, end) = match of {
            LogOf::Task(task) => {
                let text = format!("output of {} attempt {}\n", task.index, task.attempt);
                (text.into_bytes(), true)
            }
            LogOf::Agent(id) => (format!("output of {id}\n").into_bytes(), true),
            LogOf::Instance(id) => (format!("output of {id}\n").into_bytes(), true),
            LogOf::Exec(sandbox, exec) => {
                let execs = self.execs.lock().unwrap();
                let found = execs.get(&(*sandbox, exec.clone()));
                let exec = found.ok_or_else(|| not_found("there is no such exec"))?;
                let has_exited = exec.info.as_ref().is_some_and(|i| i.report.is_some());
                let data = match stream {
                    Stream::Stdout => &exec.stdout,
                    Stream::Stderr => &exec.stderr,
                };
                (data.clone(), has_exited)
            }
        };
        let from = usize::try_from(offset).unwrap().min(data.len());
        let to = (from + max).min(data.len());
        Ok(Chunk {
            offset: from as u64,
            data: Bytes::copy_from_slice(&data[from..to]),
            end: end && to == data.len(),
        })
    }

    fn entry(&self, path: &str) -> Result<FileEntry, NodeError> {
        let files = self.files.lock().unwrap();
        let data = files
            .get(path)
            .ok_or_else(|| not_found(format!("there is no file {path:?}")))?;
        Ok(FileEntry {
            name: path.rsplit('/').next().unwrap_or(path).to_owned(),
            kind: FileKind::File,
            size: data.len() as u64,
            mode: 0o644,
            modified: TimeMs(1),
            target: None,
        })
    }
}

fn ready_future<'a, T: Send + 'a>(value: T) -> BoxFuture<'a, T> {
    Box::pin(std::future::ready(value))
}

impl NodeRpc for FakeNode {
    #[allow(unreachable_patterns, reason = "a new call needs no arm here")]
    fn handle(&self, request: NodeRequest) -> NodeFuture<'_, NodeResponse> {
        serve_calls!(request, {
            Exec { sandbox, exec } => async move { self.start(sandbox, exec) },
            ExecInfo { sandbox, exec, wait } => self.exec_info(sandbox, exec, wait),
            Execs { sandbox } => self.execs(sandbox),
            ExecInput { sandbox, exec, data, eof, .. } => self.exec_input(sandbox, exec, data, eof),
            ExecSignal { sandbox, exec, signal } => self.exec_signal(sandbox, exec, signal),
            EnterTask { .. } => ready_future(Ok(())),
            ExecResize { .. } => ready_future(Ok(())),
            Output { of, stream, offset, max, wait } => self.output(of, stream, offset, max, wait),
            FileRead { sandbox, path, offset, max } => self.file_read(sandbox, path, offset, max),
            FileWrite { sandbox, path, data, mode } => self.file_write(sandbox, path, data, mode),
            FileList { sandbox, path } => self.file_list(sandbox, path),
            FileStat { path, .. } => ready_future(self.entry(&path)),
            FileMkdir { .. } => ready_future(Ok(())),
            FileRemove { sandbox, path } => self.file_remove(sandbox, path),
            Snapshot { sandbox } => self.snapshot(sandbox),
            Snapshots { .. } => ready_future(Ok(self.snapshots.lock().unwrap().clone())),
            ImageLoad { path, name } => ready_future(Ok(name.unwrap_or(path))),
            ImportImage { path, name, .. } => ready_future(Ok(name.unwrap_or(path))),
            Images {} => ready_future(Ok(vec!["host".to_owned()])),
            HostProgramsAge {} => ready_future(Ok(prism_types::Millis(u64::MAX))),
            Channel { call, .. } => ready_future(self.serve_channel(call)),
            SnapshotCall { call } => self.serve_snapshot(call),
            StartDataTask { .. } => ready_future(Ok(())),
            PollDataTask { .. } => ready_future(Ok(Box::new(super::data::finished_task()))),
            IsStopped { .. } => ready_future(Ok(true)),
            SurveyOwnFiles { .. } => ready_future(Ok(None)),
            ListModelCalls { query } => ready_future(self.model_calls.list(&query)),
            Data { call } => self.data.answer(call),
            Instance { call, .. } => ready_future(self.serve_instance(call)),
            ApplyBuildStep { .. } => ready_future(Ok(Some(prism_types::image_build::StepOutcome::NeedsRun(String::new(), Default::default())))),
            FinishBuild { config, .. } => ready_future(Ok(Some(prism_types::image_build::BuildOutput { manifest: prism_types::Digest::of(format!("{config:?}").as_bytes()).to_string(), warnings: Vec::new() }))),
            HoldImage { digest } => ready_future(Ok(Box::new(prism_types::BuiltImage { digest, ..Default::default() }))),
            _ => too_old(),
        })
    }
}

impl FakeNode {
    fn exec_info(
        &self,
        sandbox: InstanceId,
        exec: String,
        wait: Option<Duration>,
    ) -> NodeFuture<'_, ExecInfo> {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + wait.unwrap_or_default();
            loop {
                let info = self.info(sandbox, &exec)?;
                if info.report.is_some() || tokio::time::Instant::now() >= deadline {
                    return Ok(info);
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
    }

    fn execs(&self, sandbox: InstanceId) -> NodeFuture<'_, Vec<ExecInfo>> {
        let execs = self.execs.lock().unwrap();
        let in_sandbox = execs.iter().filter(|((s, _), _)| *s == sandbox);
        ready_future(Ok(in_sandbox.filter_map(|(_, e)| e.info.clone()).collect()))
    }

    fn exec_input(
        &self,
        sandbox: InstanceId,
        exec: String,
        data: Bytes,
        eof: bool,
    ) -> NodeFuture<'_, ()> {
        let mut execs = self.execs.lock().unwrap();
        let Some(entry) = execs.get_mut(&(sandbox, exec)) else {
            return ready_future(Err(not_found("there is no such exec")));
        };
        entry.input.extend_from_slice(&data);
        entry.stdout.extend_from_slice(&data);
        if let (true, Some(info)) = (eof, &mut entry.info) {
            info.report = Some(report(ExitStatus::Code(0)));
        }
        ready_future(Ok(()))
    }

    fn exec_signal(&self, sandbox: InstanceId, exec: String, signal: i32) -> NodeFuture<'_, ()> {
        self.signals.lock().unwrap().push(signal);
        let mut execs = self.execs.lock().unwrap();
        if let Some(info) = execs
            .get_mut(&(sandbox, exec))
            .and_then(|e| e.info.as_mut())
        {
            info.report = Some(report(ExitStatus::Signal(signal)));
        }
        ready_future(Ok(()))
    }

    fn output(
        &self,
        of: LogOf,
        stream: Stream,
        offset: u64,
        max: usize,
        wait: Option<Duration>,
    ) -> NodeFuture<'_, Chunk> {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + wait.unwrap_or_default();
            loop {
                let chunk = self.chunk(&of, stream, offset, max)?;
                if chunk.end || !chunk.data.is_empty() || tokio::time::Instant::now() >= deadline {
                    return Ok(chunk);
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
    }

    fn file_read(
        &self,
        _: InstanceId,
        path: String,
        offset: u64,
        max: usize,
    ) -> NodeFuture<'_, Chunk> {
        let files = self.files.lock().unwrap();
        let Some(data) = files.get(&path) else {
            return ready_future(Err(not_found(format!("there is no file {path:?}"))));
        };
        let from = usize::try_from(offset).unwrap().min(data.len());
        let to = (from + max).min(data.len());
        ready_future(Ok(Chunk {
            offset,
            data: data.slice(from..to),
            end: to == data.len(),
        }))
    }

    fn file_write(&self, _: InstanceId, path: String, data: Bytes, _: u32) -> NodeFuture<'_, ()> {
        self.files.lock().unwrap().insert(path, data);
        ready_future(Ok(()))
    }

    fn file_list(&self, _: InstanceId, _: String) -> NodeFuture<'_, Vec<FileEntry>> {
        let names: Vec<String> = self.files.lock().unwrap().keys().cloned().collect();
        ready_future(names.iter().map(|n| self.entry(n)).collect())
    }

    fn file_remove(&self, _: InstanceId, path: String) -> NodeFuture<'_, ()> {
        let removed = self.files.lock().unwrap().remove(&path);
        ready_future(
            removed
                .map(drop)
                .ok_or_else(|| not_found(format!("there is no file {path:?}"))),
        )
    }

    pub(super) fn snapshot(&self, sandbox: InstanceId) -> NodeFuture<'_, SnapshotInfo> {
        let mut all = self.snapshots.lock().unwrap();
        let info = SnapshotInfo {
            id: format!("snap-{}", all.len()),
            sandbox,
            bytes: 10,
            files: 1,
            created: TimeMs(1),
            upload_failed: false,
        };
        all.push(info.clone());
        ready_future(Ok(info))
    }
}
