//! Runs tasks in microVMs by decorating the supervisor's runtime. Building a root image can take
//! minutes, so guests are prepared on threads, and the decorator answers for them meanwhile.

mod runtime;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use prism_driver::{DriverError, DriverResult};
use prism_jail::{JailRegistry, RunDir};
use prism_runtime::{
    BootMs, EventSink, HostFiles, Launch, Limits, RunEvent, RunObservation, Runtime,
};
use prism_types::{Millis, RunId, RunReport, StopCause, TimeMs};

use crate::MicroVmConfig;
use runtime::TaskRuntime;

/// Converts a task's request to that of its jail.
type PrepareGuest = Box<dyn Fn(&Launch, &RunDir) -> DriverResult<Launch> + Send + Sync>;

/// The tasks that run in microVMs. Pass this to [`crate::MicroVmDriver::task_runtime`].
pub struct TaskGuests {
    jails: Arc<TaskJails>,
}

/// The state that the runtime's event thread uses.
struct TaskJails {
    registry: JailRegistry,
    sink: EventSink,
    /// Directories of runs that the supervisor no longer knows.
    unused: Mutex<Vec<PathBuf>>,
}

impl std::fmt::Debug for TaskGuests {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.jails.registry.fmt(f)
    }
}

impl TaskGuests {
    /// Finds the tasks of an earlier daemon, and returns the sink to open the runtime with.
    ///
    /// # Errors
    /// `Unavailable` if their directory cannot be read.
    pub fn open(config: &MicroVmConfig, sink: EventSink) -> DriverResult<(Self, EventSink)> {
        let jails = Arc::new(TaskJails {
            registry: JailRegistry::open(config.dir("tasks"))?,
            sink,
            unused: Mutex::default(),
        });
        let shared = Arc::clone(&jails);
        Ok((Self { jails }, Box::new(move |batch| shared.forward(batch))))
    }

    pub(crate) fn decorate(
        self,
        inner: Arc<dyn Runtime>,
        files: Arc<dyn HostFiles>,
        prepare: PrepareGuest,
    ) -> Arc<dyn Runtime> {
        let registry = &self.jails.registry;
        let runs = if registry.is_empty() {
            Ok(Vec::new())
        } else {
            inner.observe()
        };
        if let Ok(runs) = runs {
            registry.retain(&runs.into_iter().map(|run| run.id).collect(), &*files);
        }
        Arc::new(TaskRuntime(Arc::new(TaskLauncher {
            inner,
            files,
            prepare,
            jails: self.jails,
            unsent: Mutex::default(),
        })))
    }
}

impl TaskJails {
    fn forward(&self, mut batch: Vec<RunEvent>) {
        if !self.registry.is_empty() {
            for event in &mut batch {
                match event {
                    RunEvent::Exited { id, report } => self.amend(id, report),
                    // The same run may be launched here again.
                    RunEvent::Returned { id } => self.detach(id),
                    _ => {}
                }
            }
        }
        (self.sink)(batch);
    }

    fn amend(&self, id: &RunId, report: &mut RunReport) {
        if self.registry.contains(id) {
            self.registry.dir(id).amend(None, report);
        }
    }

    fn detach(&self, id: &RunId) {
        if let Some(dir) = self.registry.detach(id) {
            self.unused.lock().push(dir);
        }
    }
}

/// A task that is being prepared, or that finished without reaching the supervisor.
struct UnsentTask {
    run: RunObservation,
    lease: Option<BootMs>,
    timeout: Option<Millis>,
}

impl UnsentTask {
    fn new(launch: &Launch) -> Self {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let started = TimeMs(u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
        Self {
            run: RunObservation {
                id: launch.id.clone(),
                started,
                pid: 0,
                logs: launch.logs.clone(),
                exited: None,
            },
            lease: launch.lease,
            timeout: launch.limits.timeout,
        }
    }

    fn is_pending(&self) -> bool {
        self.run.exited.is_none()
    }

    fn exit_event(&self) -> Option<RunEvent> {
        Some(RunEvent::Exited {
            id: self.run.id.clone(),
            report: self.run.exited.clone()?,
        })
    }

    fn finish(&mut self, cause: StopCause, detail: &str) -> Option<RunEvent> {
        self.run.exited = Some(RunReport {
            cause,
            ..RunReport::not_started(self.run.started, detail)
        });
        self.exit_event()
    }
}

struct TaskLauncher {
    inner: Arc<dyn Runtime>,
    files: Arc<dyn HostFiles>,
    prepare: PrepareGuest,
    jails: Arc<TaskJails>,
    /// Locked while a jail is launched, so that a stop or renewal finds the task in one place.
    unsent: Mutex<BTreeMap<RunId, UnsentTask>>,
}

impl TaskLauncher {
    /// Prepares a guest and launches its jail, unless the task is stopped first. Blocking.
    fn start(&self, launch: &Launch) {
        let id = &launch.id;
        if !self
            .unsent
            .lock()
            .get(id)
            .is_some_and(UnsentTask::is_pending)
        {
            return;
        }
        let prepared = self
            .jails
            .registry
            .create(id, &*self.files)
            .and_then(|dir| (self.prepare)(launch, &dir));
        let mut unsent = self.unsent.lock();
        let exit = match (
            unsent.get_mut(id).filter(|task| task.is_pending()),
            prepared,
        ) {
            (Some(task), Ok(jail)) => match self.inner.launch(vec![Launch {
                lease: task.lease,
                limits: Limits {
                    timeout: task.timeout,
                    ..jail.limits
                },
                ..jail
            }]) {
                Ok(()) => {
                    unsent.remove(id);
                    return;
                }
                Err(e) => task.finish(StopCause::Lost, &e.to_string()),
            },
            (Some(task), Err(e)) => task.finish(StopCause::StartFailed, &e.to_string()),
            (None, _) => None,
        };
        drop(unsent);
        self.jails.detach(id);
        self.discard_unused();
        if let Some(exit) = exit {
            (self.jails.sink)(vec![exit]);
        }
    }

    fn discard_unused(&self) {
        let unused = std::mem::take(&mut *self.jails.unused.lock());
        for dir in unused {
            if let Err(e) = self.files.discard(&dir) {
                tracing::warn!(path = %dir.display(), error = %e, "could not remove a task's disk; trying again at the next start");
            }
        }
    }

    /// Runtime calls must be brief, and their caller may be the thread that drains the sink.
    fn in_background(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) + Send + 'static,
    ) -> DriverResult<()> {
        let launcher = Arc::clone(self);
        match std::thread::Builder::new().spawn(move || work(&launcher)) {
            Ok(_) => Ok(()),
            Err(e) => Err(DriverError::Unavailable(format!(
                "cannot start a thread: {e}"
            ))),
        }
    }

    fn emit_later(self: &Arc<Self>, events: Vec<RunEvent>) -> DriverResult<()> {
        if events.is_empty() {
            return Ok(());
        }
        self.in_background(|launcher| (launcher.jails.sink)(events))
    }
}
