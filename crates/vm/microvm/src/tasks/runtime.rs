//! The [`Runtime`] that the worker uses. Runs without a guest pass straight through.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_driver::{DriverError, DriverResult};
use prism_jail::with_shutdown_time;
use prism_runtime::{BootMs, Capability, Exec, Isolation, Launch, RunObservation, Runtime, Usage};
use prism_types::{Millis, RunId, StopCause};

use super::{TaskLauncher, UnsentTask};

const PREPARE_WAIT: Duration = Duration::from_secs(10);

pub(super) struct TaskRuntime(pub(super) Arc<TaskLauncher>);

fn needs_guest(launch: &Launch) -> bool {
    launch.isolation == Isolation::MicroVm
}

impl Runtime for TaskRuntime {
    fn launch(&self, batch: Vec<Launch>) -> DriverResult<()> {
        if !batch.iter().any(needs_guest) {
            return self.0.inner.launch(batch);
        }
        let (mut direct, mut guests, mut replays) = (Vec::new(), Vec::new(), Vec::new());
        let mut unsent = self.0.unsent.lock();
        for launch in batch {
            if let Some(task) = unsent.get(&launch.id) {
                replays.extend(task.exit_event());
            } else if needs_guest(&launch) && !self.0.jails.registry.contains(&launch.id) {
                guests.push(launch);
            } else {
                // For a known guest, the supervisor only replays the last event.
                direct.push(launch);
            }
        }
        if !direct.is_empty() {
            self.0.inner.launch(direct)?;
        }
        self.0.emit_later(replays)?;
        let added: Vec<_> = guests
            .iter()
            .map(|launch| (launch.id.clone(), UnsentTask::new(launch)))
            .collect();
        self.0.in_background(move |launcher| {
            guests.iter().for_each(|launch| launcher.start(launch))
        })?;
        unsent.extend(added);
        Ok(())
    }

    fn stop(&self, ids: &[RunId], grace: Millis) -> DriverResult<()> {
        let (mut direct, mut guests, mut exits) = (Vec::new(), Vec::new(), Vec::new());
        let registry = &self.0.jails.registry;
        for id in ids {
            match self.0.unsent.lock().get_mut(id) {
                Some(task) if task.is_pending() => exits
                    .extend(task.finish(StopCause::Requested, "stopped before its guest started")),
                None if grace.0 > 0 && registry.contains(id) => {
                    registry.dir(id).announce_stop(grace);
                    guests.push(id.clone());
                }
                _ => direct.push(id.clone()),
            }
        }
        let emitted = self.0.emit_later(exits);
        if !guests.is_empty() {
            self.0.inner.stop(&guests, with_shutdown_time(grace))?;
        }
        self.0.inner.stop(&direct, grace).and(emitted)
    }

    fn renew(&self, ids: &[RunId], until: BootMs) -> DriverResult<()> {
        let mut unsent = self.0.unsent.lock();
        for id in ids {
            if let Some(lease) = unsent.get_mut(id).and_then(|task| task.lease.as_mut()) {
                *lease = until.max(*lease);
            }
        }
        drop(unsent);
        self.0.inner.renew(ids, until)
    }

    fn set_time_limit(&self, ids: &[RunId], limit: Option<Millis>) -> DriverResult<()> {
        let mut unsent = self.0.unsent.lock();
        for id in ids {
            if let Some(task) = unsent.get_mut(id) {
                task.timeout = limit;
            }
        }
        drop(unsent);
        self.0.inner.set_time_limit(ids, limit)
    }

    fn can_change_time_limits(&self) -> bool {
        self.0.inner.can_change_time_limits()
    }

    fn freeze(&self, id: &RunId) -> DriverResult<()> {
        // The supervisor does not know a task whose guest is still being prepared.
        let deadline = Instant::now() + PREPARE_WAIT;
        while self
            .0
            .unsent
            .lock()
            .get(id)
            .is_some_and(UnsentTask::is_pending)
        {
            if Instant::now() > deadline {
                return Err(DriverError::Busy("its guest is still starting".to_owned()));
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        self.0.inner.freeze(id)
    }

    fn hold(&self, id: &RunId, held: bool) -> DriverResult<()> {
        self.0.inner.hold(id, held)
    }

    fn supports_pausing(&self) -> bool {
        self.0.inner.supports_pausing()
    }

    fn thaw(&self, id: &RunId) -> DriverResult<bool> {
        self.0.inner.thaw(id)
    }

    fn forget(&self, ids: &[RunId]) -> DriverResult<()> {
        self.0.inner.forget(ids)?;
        let mut unsent = self.0.unsent.lock();
        if !unsent.is_empty() || !self.0.jails.registry.is_empty() {
            for id in ids {
                // The thread that prepares an unsent task also removes its directory.
                if unsent.remove(id).is_none() {
                    self.0.jails.detach(id);
                }
            }
        }
        if !self.0.jails.unused.lock().is_empty() {
            let _retried_at_the_next_call = self.0.in_background(TaskLauncher::discard_unused);
        }
        Ok(())
    }

    fn observe(&self) -> DriverResult<Vec<RunObservation>> {
        // In this order, a task that is launched meanwhile is found twice instead of never.
        let mut unsent: BTreeMap<_, _> = self
            .0
            .unsent
            .lock()
            .iter()
            .map(|(id, task)| (id.clone(), task.run.clone()))
            .collect();
        let mut runs = self.0.inner.observe()?;
        for run in &mut runs {
            unsent.remove(&run.id);
            if let Some(report) = &mut run.exited {
                self.0.jails.amend(&run.id, report);
            }
        }
        runs.extend(unsent.into_values());
        Ok(runs)
    }

    fn capabilities(&self) -> Vec<Capability> {
        self.0.inner.capabilities()
    }

    fn exec(&self, exec: Exec) -> DriverResult<()> {
        self.0.inner.exec(exec)
    }

    fn input(&self, id: &RunId, bytes: &[u8], eof: bool) -> DriverResult<()> {
        self.0.inner.input(id, bytes, eof)
    }

    fn signal(&self, id: &RunId, signal: i32) -> DriverResult<()> {
        self.0.inner.signal(id, signal)
    }

    fn resize(&self, id: &RunId, rows: u16, columns: u16) -> DriverResult<()> {
        self.0.inner.resize(id, rows, columns)
    }

    fn usage(&self, id: &RunId) -> DriverResult<Usage> {
        self.0.inner.usage(id)
    }

    fn usages(&self, ids: &[RunId]) -> Vec<Option<Usage>> {
        self.0.inner.usages(ids)
    }

    fn root(&self, id: &RunId) -> DriverResult<PathBuf> {
        self.0.inner.root(id)
    }

    fn root_to_inspect(&self, id: &RunId) -> DriverResult<PathBuf> {
        self.0.inner.root_to_inspect(id)
    }

    fn supports_workloads(&self) -> bool {
        self.0.inner.supports_workloads()
    }

    fn supports_file_mounts(&self) -> bool {
        self.0.inner.supports_file_mounts()
    }

    fn supports_metering(&self) -> bool {
        self.0.inner.supports_metering()
    }

    fn group(&self) -> Option<PathBuf> {
        self.0.inner.group()
    }

    fn narrows_affinity(&self) -> bool {
        self.0.inner.narrows_affinity()
    }

    fn file_access_namespace(&self) -> Option<PathBuf> {
        self.0.inner.file_access_namespace()
    }

    fn user_namespace(&self) -> Option<PathBuf> {
        self.0.inner.user_namespace()
    }

    fn shutdown(&self) {
        self.0.inner.shutdown();
    }
}
