//! Starts commands in a running sandbox's cgroup and namespaces, as children of the supervisor.

use std::time::{Duration, Instant};

use prism_runtime::{Exec, Limits};
use prism_sys::process::{self, Fork};
use prism_types::{Bytes, MilliCpu, RunId, RunReport, StopCause};

use super::launch::{check_program, fresh};
use super::run::{RunKind, RunPhase};
use super::shortage::{NOT_STARTED, PendingStart};
use super::state::{Supervisor, now};
use super::streams::{StreamEnds, streams};
use crate::cgroup::{Driver, Group};
use crate::child::{self, ExecTarget};
use crate::slots::{Slot, group_name};
use crate::spawner::{SpawnFds, SpawnWork};

/// So long the output of a command is kept whole for whoever asked for it and is about to read it.
pub(super) const READER_COMES: Duration = Duration::from_secs(5);

impl Supervisor {
    /// Takes in a program for a sandbox, which may be starting or frozen.
    pub(super) fn accept_exec(&mut self, exec: Exec) {
        if self.early.iter().any(|e| e.id == exec.id) {
            return;
        }
        if self.knows(&exec.id) {
            self.tell_again(&exec.id);
            return;
        }
        let must_wait = match self.by_id.get(&exec.inside) {
            Some(index) => self.runs[*index]
                .as_ref()
                .is_some_and(|r| r.phase == RunPhase::Starting || r.freeze.is_some()),
            None => self.queue.contains(&exec.inside),
        };
        if must_wait {
            self.early.push(exec);
        } else {
            match self.exec(&exec) {
                Ok(refused) => self
                    .shortage
                    .keep(exec.id.clone(), PendingStart::Exec(exec, refused)),
                Err(why) => self.not_executed(exec, why),
            }
        }
    }

    /// Begins the programs that waited for this sandbox (or tells that it is not there).
    pub(super) fn exec_early(&mut self, inside: RunId) {
        let (now_possible, later) = std::mem::take(&mut self.early)
            .into_iter()
            .partition(|e| e.inside == inside);
        self.early = later;
        let now_possible: Vec<Exec> = now_possible;
        now_possible.into_iter().for_each(|e| self.accept_exec(e));
    }

    /// Stops programs that wait for their sandbox, or for room.
    pub(super) fn stop_early(&mut self, ids: &[RunId]) {
        let waiting = std::mem::take(&mut self.early).into_iter();
        let (stopped, others) = waiting.partition(|exec| ids.contains(&exec.id));
        self.early = others;
        let stopped: Vec<Exec> = stopped;
        for exec in stopped {
            let report = RunReport {
                cause: StopCause::Requested,
                ..RunReport::not_started(now(), NOT_STARTED)
            };
            self.refuse(exec.id, exec.logs, report);
        }
    }

    /// Answers how many processes the sandbox was refused before.
    fn exec(&mut self, exec: &Exec) -> Result<u64, String> {
        check_program(&exec.program)?;
        let parent = *self
            .by_id
            .get(&exec.inside)
            .ok_or_else(|| format!("sandbox {} is not running", exec.inside))?;
        self.look_for_room(parent);
        let sandbox = self.runs[parent]
            .as_ref()
            .ok_or("the sandbox no longer exists")?;
        // A main program that exits at once can be reaped before its start is announced.
        let has_ended = sandbox.ending.is_some() || !self.by_pid.contains_key(&sandbox.pid);
        if !matches!(sandbox.kind, RunKind::Sandbox | RunKind::Task) || has_ended {
            return Err(format!("{} is not a running sandbox", exec.inside));
        }
        let inside = ExecTarget {
            init: sandbox.pid,
            limits: super::write_blocking::limits_in(sandbox),
            workload: sandbox.process_settings.clone(),
            uses_host_files: sandbox.uses_host_files,
        };
        let driver = self.driver.as_deref();
        let open = sandbox.slot.as_ref().and_then(|slot| slot.group.as_ref());
        let open = open.filter(|group| group.is_open());
        let made = match driver.zip(sandbox.slot.as_ref()) {
            Some((driver, slot)) if open.is_none() => {
                Some(enter_group(driver, slot, &sandbox.limits)?)
            }
            _ => None,
        };
        let grouped = driver.zip(made.as_ref().or(open));
        let kills = grouped.map_or(0, |(d, g)| d.kills(g));
        let ooms = grouped.and_then(|(d, g)| d.ooms(g));
        let refused = grouped.map_or(0, |(d, g)| d.refused(g));
        let index = self
            .place()
            .ok_or("too many tasks and sandboxes are running on this node")?;
        let begun = self.start_inside((index, parent), &inside, made.as_ref(), exec);
        let (ends, pid) = match begun {
            Ok(begun) => begun,
            Err(e) => {
                self.free.push(index);
                return Err(format!("start a process: {e}"));
            }
        };
        self.keep_group(parent, made);
        if let Some(sandbox) = self.run(parent) {
            sandbox.inner.push(index);
        }
        let limits = Limits {
            timeout: exec.timeout,
            ..no_limits(exec.log_bytes)
        };
        let (id, kind) = (exec.id.clone(), RunKind::Exec(parent));
        let mut run = fresh(id, kind, ends, &exec.logs, &limits);
        run.kills_before = kills;
        run.ooms_before = ooms.unwrap_or(0);
        run.refused_before = refused;
        self.adopt(index, run, pid, exec.timeout);
        Ok(refused)
    }

    /// Makes the streams of a program in a sandbox, and the helper that starts it: by a maker, or by a fork. `made` is the
    /// sandbox's cgroup if this program is its first.
    fn start_inside(
        &mut self,
        (index, parent): (usize, usize),
        inside: &ExecTarget,
        made: Option<&Group>,
        exec: &Exec,
    ) -> std::io::Result<(StreamEnds, u32)> {
        let (mut ends, stdio) = streams(Some(&exec.program), &exec.logs, exec.log_bytes)?;
        self.leave_files(&stdio)?;
        let soon = Instant::now() + READER_COMES;
        for stream in ends.streams.iter_mut().flatten() {
            stream.expect_reader(soon);
        }
        let spawner = self.free_spawner();
        let slot = self.runs[parent].as_ref().and_then(|run| run.slot.as_ref());
        let group = made.or_else(|| slot.and_then(|slot| slot.group.as_ref()));
        let grouped = self.driver.as_deref().zip(group);
        let brought = SpawnFds {
            net: None,
            user: None,
            into: grouped.and_then(|(driver, group)| driver.clone_into(group)),
            joins: grouped.map_or_else(Vec::new, |(driver, group)| driver.joins(group)),
        };
        let work = SpawnWork::Exec(inside, &exec.program);
        if let Some(n) = spawner.filter(|n| self.order(*n, index, work, &brought, &stdio)) {
            self.ordered(n, index, &exec.id);
            return Ok((ends, 0));
        }
        // What the child needs is named here: runs are not there after a fork.
        let ctx = self.context(index);
        match process::fork(self.proof, 0, brought.into)? {
            Fork::Parent(pid) => Ok((ends, pid)),
            Fork::Child => child::exec(&ctx, inside, &brought.joins, &exec.program, stdio),
        }
    }

    /// A sandbox's first program made its cgroup.
    fn keep_group(&mut self, sandbox: usize, group: Option<Group>) {
        let slot = self.run(sandbox).and_then(|run| run.slot.as_mut());
        if let (Some(slot), Some(mut group)) = (slot, group)
            && slot.group.is_none()
        {
            group.close();
            slot.group = Some(group);
        }
    }
}

/// The cgroup of a sandbox, open for a program to join; made, with its limits, if this is the first.
fn enter_group(driver: &dyn Driver, slot: &Slot, limits: &Limits) -> Result<Group, String> {
    let name = group_name(slot.index);
    let mut group = driver
        .make(&name)
        .map_err(|e| format!("open the sandbox's cgroup: {e}"))?;
    match &slot.group {
        Some(known) => {
            group.take_limits(known);
            driver
                .open_joins(&mut group)
                .map_err(|e| format!("open the sandbox's cgroup: {e}"))?;
        }
        None => driver.apply(&mut group, limits)?,
    }
    Ok(group)
}

fn no_limits(log_bytes: u64) -> Limits {
    Limits {
        cpu: MilliCpu(0),
        memory: Bytes(0),
        pids: 0,
        nofile: 0,
        io_bytes_per_s: 0,
        timeout: None,
        log_bytes,
    }
}
