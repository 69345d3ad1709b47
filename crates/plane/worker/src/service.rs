//! Serves gateway requests for execs, output, files, snapshots and images. Shares the sandbox and
//! exec tables with the session loop.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes as Blob;

use prism_protocol::{
    BoxFuture, ChannelAnswer, ChannelCall, Chunk, ExecInfo, ExecRequest, FileEntry, FileKind,
    LogOf, NodeError, NodeRpc, Snapshot, SnapshotCall, SnapshotInfo, Stream, not_found,
};
use prism_runtime::{Entry, EntryKind, Exec, Program, RuntimeError};
use prism_types::{FailureCause, InstanceId, Millis, Reason, Rejection, RunId};

use crate::launch;
use crate::sandboxes::{ExecRecord, Phase};
use crate::session::{Shared, now};

mod changes;
mod data;
mod followers;
mod output;
mod snapshots;

pub(crate) use snapshots::{snapshot_file, snapshot_image, sweep_snapshots};

/// How long an exec may take to be started before the answer says that it is not known.
const START_WAIT: Duration = Duration::from_secs(30);

/// For so long input waits for a program that reads slowly before it is to be sent again, and how often it is looked.
const INPUT_WAIT: Duration = Duration::from_secs(10);
const INPUT_LOOK: Duration = Duration::from_millis(20);

/// Answers for one node.
pub(crate) struct Service {
    shared: Arc<Shared>,
    /// Readers that look for output often.
    readers: output::Readers,
    /// Wakes readers of commands.
    changes: changes::Changes,
    /// Readers for whom output is kept.
    followers: Arc<followers::Followers>,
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

fn disk_error(what: &str, e: &std::io::Error) -> NodeError {
    Rejection::retryable(Reason::Internal, format!("the node cannot {what}: {e}"))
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
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            readers: output::Readers::default(),
            followers: Arc::default(),
            changes: changes::Changes::default(),
        }
    }

    /// Runs blocking work on a thread that may wait.
    fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> Result<T, NodeError> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, NodeError>> {
        let shared = self.shared.clone();
        Box::pin(async move {
            tokio::task::spawn_blocking(move || work(&shared)).await.unwrap_or_else(|e| {
                Err(Rejection::unknown(Reason::Internal, format!("the node's worker thread failed: {e}; the outcome of the request is not known")))
            })
        })
    }

    /// Blocking work inside a sandbox that must be running.
    fn inside<T: Send + 'static>(
        &self,
        sandbox: InstanceId,
        work: impl FnOnce(&Shared, &RunId) -> Result<T, RuntimeError> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, NodeError>> {
        self.blocking(move |shared| {
            running(shared, sandbox)?;
            work(shared, &RunId::sandbox(sandbox)).map_err(rejection)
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
            // A repeat finds its exec after the sandbox's end too.
            if let Some(known) = shared.table.exec(sandbox, &request.id)
                && known.borrow().request == request
            {
                return Ok(known);
            }
            running(&shared, sandbox)?;
            let run = RunId::exec(sandbox, &request.id)
                .map_err(|e| Rejection::new(Reason::Invalid, format!("exec id: {e}")))?;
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
            launch_exec(&shared, sandbox, run, request)?;
            Ok(receiver)
        };
        let mut receiver = tokio::task::spawn_blocking(work).await.map_err(|e| {
            Rejection::new(
                Reason::Internal,
                format!("the node's worker thread failed: {e}"),
            )
        })??;
        let up = |r: &ExecRecord| r.started.is_some() || r.report.is_some();
        match tokio::time::timeout(START_WAIT, receiver.wait_for(up)).await {
            Ok(Ok(record)) => Ok(record.info()),
            Ok(Err(_)) => Err(gone(sandbox)),
            Err(_) => Err(Rejection::retryable(
                Reason::Internal,
                "the exec did not start within 30 s; retry with the same exec id",
            )),
        }
    }
}

fn gone(sandbox: InstanceId) -> NodeError {
    Rejection::new(
        Reason::WrongState,
        format!("sandbox {sandbox} is no longer running"),
    )
}

pub(crate) fn running(
    shared: &Shared,
    sandbox: InstanceId,
) -> Result<prism_spec::SandboxSpec, NodeError> {
    match shared.table.get(sandbox) {
        Some((spec, Some(_))) => Ok(spec),
        Some(_) if !shared.table.holds(sandbox) => Err(gone(sandbox)),
        Some((_, None)) => Err(Rejection::retryable(
            Reason::WrongState,
            format!("sandbox {sandbox} is still starting"),
        )),
        None => Err(not_found(format!(
            "there is no sandbox {sandbox} on this node"
        ))),
    }
}

/// Refuses what cannot be meant.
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
    if request.env.len() > 256
        || request
            .env
            .iter()
            .any(|(k, v)| !name_ok(k) || v.contains('\0'))
    {
        return bad(
            "env: expected at most 256 variables, with no = in names and no NUL in names or values",
        );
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

fn launch_exec(
    shared: &Shared,
    sandbox: InstanceId,
    run: RunId,
    request: ExecRequest,
) -> Result<(), NodeError> {
    let (spec, _) = shared.table.get(sandbox).ok_or_else(|| gone(sandbox))?;
    let has_user = prism_types::split_user(&request.argv).0.is_some();
    let mut env =
        launch::exec_env(shared, sandbox, &spec, request.env, has_user).map_err(rejection)?;
    if request.tty.is_some() {
        env.set_default("TERM", "xterm");
    }
    let exec = Exec {
        id: run,
        inside: RunId::sandbox(sandbox),
        program: Program {
            argv: request.argv,
            env,
            cwd: request.cwd.unwrap_or_else(|| "/work".to_owned()),
            stdin: request.stdin,
            tty: request.tty,
        },
        timeout: request.timeout_ms.map(Millis),
        logs: launch::exec_logs(&shared.config.data_dir, sandbox, &request.id),
        log_bytes: shared.config.log_bytes,
    };
    shared.runtime.exec(exec).map_err(rejection)
}

type Answer<'a, T> = BoxFuture<'a, Result<T, NodeError>>;

impl NodeRpc for Service {
    fn exec(&self, sandbox: InstanceId, exec: ExecRequest) -> Answer<'_, ExecInfo> {
        Box::pin(self.start_exec(sandbox, exec))
    }

    fn exec_info(
        &self,
        sandbox: InstanceId,
        exec: String,
        wait: Option<Duration>,
    ) -> Answer<'_, ExecInfo> {
        Box::pin(async move {
            let mut receiver = self
                .shared
                .table
                .exec(sandbox, &exec)
                .ok_or_else(|| not_found(format!("sandbox {sandbox} has no exec {exec:?}")))?;
            if let Some(wait) = wait {
                let over = receiver.wait_for(|r| r.report.is_some());
                if let Ok(Err(_)) = tokio::time::timeout(wait, over).await {
                    return Err(gone(sandbox));
                }
            }
            let info = receiver.borrow().info();
            Ok(info)
        })
    }

    fn execs(&self, sandbox: InstanceId) -> Answer<'_, Vec<ExecInfo>> {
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
    ) -> Answer<'_, ()> {
        Box::pin(async move {
            let until = Instant::now() + INPUT_WAIT;
            loop {
                let (exec, data) = (exec.clone(), data.clone());
                let taken = self.blocking(move |s| {
                    let run = exec_run(sandbox, &exec)?;
                    Ok(s.runtime.input(&run, &data, eof))
                });
                match taken.await? {
                    // The program has yet to read what it was sent before.
                    Err(RuntimeError::Busy(_)) if Instant::now() < until => {
                        tokio::time::sleep(INPUT_LOOK).await;
                    }
                    taken => return taken.map_err(rejection),
                }
            }
        })
    }

    fn exec_signal(&self, sandbox: InstanceId, exec: String, signal: i32) -> Answer<'_, ()> {
        self.blocking(move |s| {
            s.runtime
                .signal(&exec_run(sandbox, &exec)?, signal)
                .map_err(rejection)
        })
    }

    fn exec_resize(
        &self,
        sandbox: InstanceId,
        exec: String,
        rows: u16,
        columns: u16,
    ) -> Answer<'_, ()> {
        self.blocking(move |s| {
            s.runtime
                .resize(&exec_run(sandbox, &exec)?, rows, columns)
                .map_err(rejection)
        })
    }

    fn output(
        &self,
        of: LogOf,
        stream: Stream,
        offset: u64,
        max: usize,
        wait: Option<Duration>,
    ) -> Answer<'_, Chunk> {
        Box::pin(self.read_output(of, stream, offset, max, wait))
    }

    fn file_read(
        &self,
        sandbox: InstanceId,
        path: String,
        offset: u64,
        max: usize,
    ) -> Answer<'_, Chunk> {
        self.inside(sandbox, move |s, id| {
            let (data, end) = s.files.read(id, &path, offset, max)?;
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
    ) -> Answer<'_, ()> {
        self.blocking(move |s| {
            let (spec, id) = (running(s, sandbox)?, RunId::sandbox(sandbox));
            let before = s.files.stat(&id, &path).map_or(0, |old| old.size);
            if let more @ 1.. = (data.len() as u64).saturating_sub(before) {
                let disk = launch::scratch_and_limit(&s.config.data_dir, &id, &spec);
                s.files.take_room(disk, more).map_err(rejection)?;
            }
            s.files.write(&id, &path, &data, mode).map_err(rejection)
        })
    }

    fn file_list(&self, sandbox: InstanceId, path: String) -> Answer<'_, Vec<FileEntry>> {
        self.inside(sandbox, move |s, id| {
            Ok(s.files.list(id, &path)?.into_iter().map(entry).collect())
        })
    }

    fn file_stat(&self, sandbox: InstanceId, path: String) -> Answer<'_, FileEntry> {
        self.inside(sandbox, move |s, id| s.files.stat(id, &path).map(entry))
    }

    fn file_mkdir(&self, sandbox: InstanceId, path: String) -> Answer<'_, ()> {
        self.inside(sandbox, move |s, id| s.files.mkdir(id, &path))
    }

    fn file_remove(&self, sandbox: InstanceId, path: String) -> Answer<'_, ()> {
        self.inside(sandbox, move |s, id| s.files.remove(id, &path))
    }

    fn snapshot(&self, sandbox: InstanceId) -> Answer<'_, SnapshotInfo> {
        self.blocking(move |s| Ok(snapshots::take(s, sandbox, None)?.info))
    }

    fn snapshots(&self, sandbox: Option<InstanceId>) -> Answer<'_, Vec<SnapshotInfo>> {
        self.blocking(move |s| {
            let all = snapshots::list(s)?
                .into_iter()
                .map(|snapshot| snapshot.info);
            Ok(all
                .filter(|info| sandbox.is_none_or(|id| info.sandbox == id))
                .collect())
        })
    }

    fn snapshot_call(&self, call: SnapshotCall) -> Answer<'_, Vec<Snapshot>> {
        self.blocking(move |s| match call {
            SnapshotCall::Take(sandbox, name) => Ok(vec![snapshots::take(s, sandbox, name)?]),
            SnapshotCall::Unused(age) => snapshots::unused(s, age),
            SnapshotCall::List => snapshots::list(s),
            SnapshotCall::Remove(id) => Ok(vec![snapshots::remove(s, &id)?]),
        })
    }

    fn channel(&self, sandbox: InstanceId, call: ChannelCall) -> Answer<'_, ChannelAnswer> {
        Box::pin(crate::channels::call(self.shared.clone(), sandbox, call))
    }

    fn is_stopped(&self, sandbox: InstanceId) -> Answer<'_, bool> {
        self.blocking(move |s| {
            let scratch = launch::scratch(&s.config.data_dir, &RunId::sandbox(sandbox));
            match s.table.phase(sandbox) {
                Some(Phase::Live) => Ok(false),
                Some(Phase::Stopped) if scratch.exists() => Ok(true),
                _ => Err(not_found(format!(
                    "the files of sandbox {sandbox} are not on its node any more"
                ))),
            }
        })
    }

    fn image_load(&self, path: String, name: Option<String>) -> Answer<'_, String> {
        self.blocking(move |s| {
            let loaded = s
                .files
                .image_load(Path::new(&path), name.as_deref())
                .map_err(rejection)?;
            s.offers_changed.notify_one();
            Ok(loaded)
        })
    }

    fn images(&self) -> Answer<'_, Vec<String>> {
        self.blocking(move |s| {
            Ok(s.files
                .images()
                .map_err(rejection)?
                .into_iter()
                .chain(crate::staging::images::pulled(s))
                .collect())
        })
    }

    fn data(&self, call: prism_protocol::DataCall) -> Answer<'_, prism_protocol::DataAnswer> {
        self.blocking(move |s| data::answer(s, call))
    }
}

fn exec_run(sandbox: InstanceId, exec: &str) -> Result<RunId, NodeError> {
    RunId::exec(sandbox, exec).map_err(|e| Rejection::new(Reason::Invalid, e.to_string()))
}
