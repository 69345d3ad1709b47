//! Starts commands in a running sandbox's cgroup and namespaces, as children of the supervisor.

use std::time::{Duration, Instant};

use prism_runtime::{Exec, Limits};
use prism_sys::process::{self, Fork};
use prism_types::{Bytes, MilliCpu, RunId, RunNote, RunReport, StopCause};

use super::error::LaunchError;
use super::launch::{check_program, new_run};
use super::run::{RunKind, RunPhase};
use super::shortage::{NOT_STARTED, PendingStart};
use super::state::{Supervisor, now};
use super::streams::{StreamEnds, streams};
use crate::cgroup::{Driver, Group};
use crate::child::{self, ExecTarget};
use crate::slots::{Slot, group_name};
use crate::spawner::{SpawnFds, SpawnWork};
use crate::step::During;

/// How long a command's output is retained in full while waiting for its client to start reading.
pub(super) const READER_WAIT: Duration = Duration::from_secs(5);

impl Supervisor {
    /// Accepts a command, deferring it if its sandbox is queued, starting or frozen.
    pub(super) fn accept_exec(&mut self, exec: Exec) {
        if self.deferred_execs.iter().any(|e| e.id == exec.id) {
            return;
        }
        if self.has_run(&exec.id) {
            self.replay_event(&exec.id);
            return;
        }
        let must_wait = match self.by_id.get(&exec.inside) {
            Some(index) => self.runs[*index]
                .as_ref()
                .is_some_and(|r| r.phase == RunPhase::Starting || r.freeze.is_some()),
            None => self.queue.contains(&exec.inside),
        };
        if must_wait {
            self.deferred_execs.push(exec);
        } else {
            match self.exec(&exec) {
                Ok(pids_rejected) => self
                    .start_retries
                    .insert(exec.id.clone(), PendingStart::Exec(exec, pids_rejected)),
                Err(why) => self.on_exec_error(exec, why.to_string()),
            }
        }
    }

    /// Starts the commands deferred for this sandbox, or fails them if it is gone.
    pub(super) fn start_deferred_execs(&mut self, sandbox: RunId) {
        let (ready, later) = std::mem::take(&mut self.deferred_execs)
            .into_iter()
            .partition(|e| e.inside == sandbox);
        self.deferred_execs = later;
        let ready: Vec<Exec> = ready;
        ready.into_iter().for_each(|e| self.accept_exec(e));
    }

    /// Cancels commands that are waiting for their sandbox or for capacity.
    pub(super) fn cancel_deferred_execs(&mut self, ids: &[RunId]) {
        let waiting = std::mem::take(&mut self.deferred_execs).into_iter();
        let (stopped, others) = waiting.partition(|exec| ids.contains(&exec.id));
        self.deferred_execs = others;
        let stopped: Vec<Exec> = stopped;
        for exec in stopped {
            let report = RunReport {
                cause: StopCause::Requested,
                ..RunReport::not_started(now(), NOT_STARTED)
            };
            self.reject(exec.id, exec.logs, report);
        }
    }

    /// Starts a command. Returns the number of forks that the sandbox's PID limit had rejected beforehand.
    fn exec(&mut self, exec: &Exec) -> Result<u64, LaunchError> {
        check_program(&exec.program)?;
        let parent = *self
            .by_id
            .get(&exec.inside)
            .ok_or_else(|| LaunchError::UnknownSandbox(exec.inside.clone()))?;
        self.recheck_full_disk(parent);
        let sandbox = self.runs[parent].as_ref().ok_or(LaunchError::SandboxGone)?;
        // A main program that exits at once can be reaped before its start is announced.
        let has_ended = sandbox.stop_cause.is_some() || !self.by_pid.contains_key(&sandbox.pid);
        if !matches!(sandbox.kind, RunKind::Sandbox | RunKind::Task) || has_ended {
            return Err(LaunchError::NotSandbox(exec.inside.clone()));
        }
        let is_overcommitted = sandbox.is_overcommitted_sandbox();
        let target = ExecTarget {
            init: sandbox.pid,
            limits: super::write_blocking::sandbox_process_limits(sandbox),
            workload: sandbox.process_settings.clone(),
            uses_host_files: sandbox.uses_host_files,
            forbids_setuid: sandbox.forbids_setuid,
            oom_score: sandbox.oom_score(),
        };
        let driver = self.cgroup_driver.as_deref();
        let open = sandbox.slot.as_ref().and_then(|slot| slot.group.as_ref());
        let open = open.filter(|group| group.is_open());
        let opened_group = match driver.zip(sandbox.slot.as_ref()) {
            Some((driver, slot)) if open.is_none() => {
                Some(open_cgroup(driver, slot, &sandbox.limits)?)
            }
            _ => None,
        };
        let cgroup = driver.zip(opened_group.as_ref().or(open));
        let kills = cgroup.map_or(0, |(d, g)| d.oom_kills(g));
        let ooms = cgroup.and_then(|(d, g)| d.oom_events(g));
        let pids_rejected = cgroup.map_or(0, |(d, g)| d.pids_rejected(g));
        let index = self.allocate_index().ok_or(LaunchError::TooManyRuns)?;
        let started = self.spawn_command((index, parent), &target, opened_group.as_ref(), exec);
        let (ends, pid) = started
            .during("start a process")
            .inspect_err(|_| self.free_indexes.push(index))?;
        self.store_cgroup(parent, opened_group);
        let mut unreported_kill = None;
        if let Some(sandbox) = self.run(parent) {
            sandbox.execs.push(index);
            unreported_kill = sandbox.unreported_kill.take();
        }
        if is_overcommitted {
            self.memory_guard.start();
        }
        let limits = Limits {
            timeout: exec.timeout,
            ..no_limits(exec.log_bytes)
        };
        let (id, kind) = (exec.id.clone(), RunKind::Exec(parent));
        let mut run = new_run(id, kind, ends, &exec.logs, &limits);
        run.problem = unreported_kill.map(|why| (RunNote::ProcessKilled.into(), why));
        run.oom_kills_before = kills;
        run.ooms_before = ooms.unwrap_or(0);
        run.pids_rejected_before = pids_rejected;
        self.register_run(index, run, pid, exec.timeout);
        Ok(pids_rejected)
    }

    /// Creates a command's streams and the helper that starts it, using a spawner or a fork.
    /// `opened_group` is the sandbox's cgroup if it was opened for this command.
    fn spawn_command(
        &mut self,
        (index, parent): (usize, usize),
        target: &ExecTarget,
        opened_group: Option<&Group>,
        exec: &Exec,
    ) -> std::io::Result<(StreamEnds, u32)> {
        let (mut ends, stdio) = streams(Some(&exec.program), &exec.logs, exec.log_bytes)?;
        self.check_fd_headroom(&stdio)?;
        let reader_deadline = Instant::now() + READER_WAIT;
        for stream in ends.streams.iter_mut().flatten() {
            stream.expect_reader(reader_deadline);
        }
        let spawner = self.free_spawner();
        let slot = self.runs[parent].as_ref().and_then(|run| run.slot.as_ref());
        let group = opened_group.or_else(|| slot.and_then(|slot| slot.group.as_ref()));
        let cgroup = self.cgroup_driver.as_deref().zip(group);
        let spawn_fds = SpawnFds {
            net: None,
            user: None,
            into: cgroup.and_then(|(driver, group)| driver.clone_into(group)),
            joins: cgroup.map_or_else(Vec::new, |(driver, group)| driver.join_files(group)),
        };
        let work = SpawnWork::Exec(target, &exec.program);
        if let Some(n) =
            spawner.filter(|n| self.send_to_spawner(*n, index, work, &spawn_fds, &stdio))
        {
            self.record_spawn_request(n, index, &exec.id);
            return Ok((ends, 0));
        }
        // Collect what the child needs now, because `self.runs` is not available after a fork.
        let ctx = self.context(index);
        match process::fork(self.single_thread, 0, spawn_fds.into)? {
            Fork::Parent(pid) => Ok((ends, pid)),
            Fork::Child => child::exec(&ctx, target, &spawn_fds.joins, &exec.program, stdio),
        }
    }

    /// Stores the cgroup created for a sandbox's first command.
    fn store_cgroup(&mut self, sandbox: usize, group: Option<Group>) {
        let slot = self.run(sandbox).and_then(|run| run.slot.as_mut());
        if let (Some(slot), Some(mut group)) = (slot, group)
            && slot.group.is_none()
        {
            group.close();
            slot.group = Some(group);
        }
    }
}

/// Opens a sandbox's cgroup for a command to join. For the first command, creates it and applies the limits.
fn open_cgroup(driver: &dyn Driver, slot: &Slot, limits: &Limits) -> Result<Group, LaunchError> {
    let name = group_name(slot.index);
    let mut group = driver.create(&name).during("open the sandbox's cgroup")?;
    match &slot.group {
        Some(known) => {
            group.copy_limits_from(known);
            driver
                .open_join_files(&mut group)
                .during("open the sandbox's cgroup")?;
        }
        None => driver.apply(&mut group, limits)?,
    }
    Ok(group)
}

fn no_limits(log_bytes: u64) -> Limits {
    Limits {
        cpu: MilliCpu(0),
        memory: Bytes(0),
        memory_reserved: None,
        pids: 0,
        nofile: 0,
        io_bytes_per_s: 0,
        timeout: None,
        log_bytes,
    }
}
