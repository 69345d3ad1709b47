//! Reads task, exec and instance output, optionally waiting for more.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use prism_protocol::{Chunk, LogOf, NodeError, Stream};
use prism_types::{Id, InstanceId, Reason, Rejection, RunId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::followers::LogFollowers;
use super::{Service, disk_error, not_found};
use crate::instances::{ExecRecord, InstanceTable, MAIN_LOG};
use crate::launch;
use crate::lease::boot_now;
use crate::redact::Redactor;

/// First and longest pause between two looks for new output; the end of a command interrupts it.
const LOOK: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));
/// From this pause on a command's output is watched; most commands are over before.
const WATCH_FROM: Duration = Duration::from_millis(4);
/// What every other reader that looks often adds to the pause, so that looking costs the node the same with many.
const LOOK_EACH: Duration = Duration::from_micros(250);

/// Where output is kept, its length when nothing will be added, and what tells that this has changed.
struct LogSource {
    dir: PathBuf,
    over: Option<u64>,
    ended: Option<watch::Receiver<ExecRecord>>,
}

/// How many readers look often: those that do not wait for long yet.
#[derive(Debug, Default)]
pub struct FastPollers(AtomicU32);

impl FastPollers {
    /// One more, until what is returned is dropped; how many did before it.
    pub fn one_more(&self) -> (FastPollGuard<'_>, u32) {
        let before = self.0.fetch_add(1, Ordering::Relaxed);
        (FastPollGuard(self), before)
    }
}

#[derive(Debug)]
#[doc(hidden)]
pub struct FastPollGuard<'a>(&'a FastPollers);

impl Drop for FastPollGuard<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn name_of(stream: Stream) -> &'static str {
    match stream {
        Stream::Stdout => "stdout",
        Stream::Stderr => "stderr",
    }
}

/// The owner of the secrets that may not yet be redacted on disk.
fn secret_owner(table: &InstanceTable, of: &LogOf, over: Option<u64>) -> Option<Id> {
    match (of, over) {
        (LogOf::Task(task), None) => Some(task.job.0),
        (LogOf::Instance(id), _) => Some(id.0),
        (LogOf::Agent(agent), _) => table.run_of(*agent).map(|run| run.0),
        _ => None,
    }
}

impl Service {
    fn log_source(&self, of: &LogOf, stream: Stream) -> Result<LogSource, NodeError> {
        let data_dir = &self.shared.config.data_dir;
        match of {
            LogOf::Task(task) => {
                let live = self
                    .shared
                    .live
                    .lock()
                    .expect("no holder of this lock panics")
                    .contains(task);
                Ok(LogSource {
                    dir: launch::task_logs(data_dir, *task),
                    over: (!live).then_some(u64::MAX),
                    ended: None,
                })
            }
            LogOf::Instance(id) => Ok(LogSource {
                dir: launch::exec_logs(data_dir, *id, MAIN_LOG),
                over: (!self.shared.table.is_active(*id)).then_some(u64::MAX),
                ended: None,
            }),
            LogOf::Agent(agent) => {
                let table = &self.shared.table;
                let is_active = table.run_of(*agent).is_some_and(|run| table.is_active(run));
                Ok(LogSource {
                    dir: launch::exec_logs(data_dir, InstanceId(agent.0), MAIN_LOG),
                    over: (!is_active).then_some(u64::MAX),
                    ended: None,
                })
            }
            LogOf::Exec(sandbox, exec) => {
                RunId::exec(*sandbox, exec)
                    .map_err(|e| Rejection::new(Reason::Invalid, e.to_string()))?;
                let dir = launch::exec_logs(data_dir, *sandbox, exec);
                let ended = self.shared.table.exec(*sandbox, exec);
                let over = match &ended {
                    Some(record) => record.borrow().report.as_ref().map(|report| match stream {
                        Stream::Stdout => report.stdout_bytes,
                        Stream::Stderr => report.stderr_bytes,
                    }),
                    None if dir.exists() => Some(u64::MAX),
                    None => {
                        return Err(not_found(format!("sandbox {sandbox} has no exec {exec:?}")));
                    }
                };
                Ok(LogSource { dir, over, ended })
            }
        }
    }

    pub(super) async fn read_output(
        &self,
        of: LogOf,
        stream: Stream,
        offset: u64,
        max: usize,
        wait: Option<Duration>,
    ) -> Result<Chunk, NodeError> {
        let reads = |ended| {
            if let LogOf::Exec(sandbox, exec) = &of {
                self.shared
                    .table
                    .reads(*sandbox, (exec.clone(), stream), ended);
            }
        };
        if max == 0 && wait.is_none() {
            let (dir, followers) = (self.log_source(&of, stream)?.dir, self.followers.clone());
            let leaves = move || followers.leaves((&dir, name_of(stream)), offset, boot_now());
            let _else_its_time_runs_out = prism_spawn::blocking(leaves).await;
        }
        reads(false);
        let chunk = self.next_output(&of, stream, (offset, max), wait).await?;
        reads(chunk.end);
        Ok(chunk)
    }

    async fn next_output(
        &self,
        of: &LogOf,
        stream: Stream,
        (offset, max): (u64, usize),
        wait: Option<Duration>,
    ) -> Result<Chunk, NodeError> {
        let mut watch = None;
        let deadline = wait.map(|w| Instant::now() + w);
        let mut pause = LOOK.0;
        loop {
            let task_ended = self.shared.task_ended.notified();
            // First whether it is over, then what there is: the other way round the last bytes could be missed.
            let LogSource { dir, over, ended } = self.log_source(of, stream)?;
            if over.is_some_and(|length| length != u64::MAX && offset >= length) {
                return Ok(Chunk {
                    offset,
                    end: true,
                    ..Chunk::default()
                });
            }
            if watch.is_none() && ended.is_some() && over.is_none() && pause >= WATCH_FROM {
                for missing in dir.parent().into_iter().chain([&*dir]) {
                    let _there_already = tokio::fs::create_dir(missing).await;
                }
                watch = self.changes.watch(&dir);
            }
            let keep = self.shared.config.log_bytes;
            // A slow reader must not block a service's output.
            let holds_output = wait.is_some() && matches!(of, LogOf::Task(_) | LogOf::Exec(..));
            let followers = (holds_output && over.is_none()).then(|| self.followers.clone());
            let shared = self.shared.clone();
            let owner = secret_owner(&shared.table, of, over);
            let read = move || {
                let redactor = owner.map(|owner| Redactor::of_owner(&shared.config, owner));
                let redactor = redactor.unwrap_or_default();
                let follows = followers.as_deref().map(|all| (all, keep));
                read_at(&redactor, &dir, stream, (offset, max), over, follows)
            };
            let mut chunk = prism_spawn::blocking(read)
                .await
                .map_err(|e| {
                    Rejection::new(Reason::Internal, format!("reading output failed: {e}"))
                })?
                .map_err(|e| disk_error("read the output", &e))?;
            let next = chunk.offset + chunk.data.len() as u64;
            chunk.end = match over {
                Some(u64::MAX) => chunk.data.len() < max,
                // Of what the disk did not take nothing comes any more.
                Some(length) => next >= length || chunk.data.is_empty() && max > 0,
                None => false,
            };
            if !chunk.data.is_empty() || chunk.end || deadline.is_none_or(|d| Instant::now() >= d) {
                return Ok(chunk);
            }
            let hurries = (pause < LOOK.1).then(|| self.readers.one_more());
            let before = hurries.as_ref().map_or(0, |(_, before)| *before);
            let look = pause.max((LOOK_EACH * before).min(LOOK.1));
            match ended {
                Some(mut ended) => {
                    tokio::select! {
                        _ = tokio::time::timeout(look, ended.changed()) => {}
                        Some(()) = async { watch.as_mut()?.changed().await } => {}
                    }
                }
                None if hurries.is_some() => drop(tokio::time::timeout(look, task_ended).await),
                None => tokio::time::sleep(look).await,
            }
            pause = (pause * 2).min(LOOK.1);
        }
    }
}

/// Reads a piece of a stream whose length is `over` by now; for a reader that follows, with what it still wants kept for it.
fn read_at(
    redactor: &Redactor,
    dir: &Path,
    stream: Stream,
    (offset, max): (u64, usize),
    over: Option<u64>,
    follows: Option<(&LogFollowers, u64)>,
) -> std::io::Result<Chunk> {
    let moves = |to| {
        let noted = follows
            .map(|(all, keep)| all.moves((dir, name_of(stream)), (offset, to), (keep, boot_now())));
        match noted {
            // Whoever frees a full disk must see what is printed; a gap shows in the offsets.
            Some(Err(e))
                if !matches!(e.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                Err(e)
            }
            _ => Ok(()),
        }
    };
    moves(offset)?;
    let mut chunk = redactor.read(dir, stream, offset, max)?;
    let next = chunk.offset + chunk.data.len() as u64;
    if next > offset {
        moves(next)?;
    } else if let Some(length) = over.filter(|length| *length != u64::MAX && !dir.exists()) {
        // All of it has made room for later output.
        chunk.offset = length;
    }
    Ok(chunk)
}
