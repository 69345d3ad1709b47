//! Starts queued runs: allocates a slot, sets up streams and forks.

use std::cmp::Reverse;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use prism_failpoints::point;
use prism_runtime::{Isolation, Launch, Limits, Program, RunEvent, Scratch};
use prism_sys::process::{self, Fork};
use prism_types::{GRACE, Millis, RunId, RunReport, grace_of};
use rustix::event::epoll::EventFlags;
use rustix::pipe::{PipeFlags, pipe_with};

use super::cpu_pinning::CpuContention;
use super::disk::DiskAccount;
use super::error::LaunchError;
use super::leases;
use super::plain::VforkChild;
use super::reuse::ReusableSandbox;
use super::run::{Run, RunKind, RunPhase};
use super::shortage::PendingStart;
use super::start_polling::{START_POLL_MAX, START_POLL_MIN};
use super::state::{Supervisor, TimerAction, now};
use super::streams::{StreamEnds, streams};
use super::token::{Token, watch};
use crate::child::{self, Context, SlotHandles, Stdio, WakeChannel};
use crate::slots::{Slot, SlotNeeds};
use crate::spawner::{SpawnFds, SpawnWork};
use crate::step::During;

/// Maximum number of queued launches.
const MAX_QUEUED: usize = 200_000;

/// Number of children to set up concurrently: enough to keep the CPUs busy while some wait for RCU grace periods.
pub(super) fn setup_concurrency() -> usize {
    static N: OnceLock<usize> = OnceLock::new();
    *N.get_or_init(|| std::thread::available_parallelism().map_or(4, |n| 4 * n.get()))
}

/// A newly forked run: the supervisor's stream ends, the child's stream ends and the process.
struct StartingRun {
    ends: StreamEnds,
    stdio: Stdio,
    fork: Fork,
    vfork_child: Option<VforkChild>,
}

impl Supervisor {
    /// Queues a batch of launches.
    pub(super) fn accept_launches(&mut self, batch: Vec<Launch>) {
        self.refresh_template();
        for launch in batch {
            if self.has_run(&launch.id) {
                self.replay_event(&launch.id);
                continue;
            }
            // Do not fail the run. The daemon treats it as lost once this process has exited.
            if self.stopping {
                continue;
            }
            if self.queue.len() >= MAX_QUEUED {
                let why = "too many tasks are queued on this node; try again later";
                self.reject(launch.id, launch.logs, RunReport::not_started(now(), why));
                continue;
            }
            let lease = launch.lease;
            if lease.is_some_and(|until| !self.try_grant_lease(&launch.id, until)) {
                self.reject(launch.id, launch.logs, leases::expired_report());
                continue;
            }
            self.queue.push(launch);
            self.release_held_tasks();
        }
    }

    /// Re-emits the latest event of a run that is launched again, since the requester may have
    /// connected after the original event.
    pub(super) fn replay_event(&mut self, id: &RunId) {
        if let Some(ended) = self.finished.get(id) {
            let exited = ended.exited.clone().map(|report| RunEvent::Exited {
                id: id.clone(),
                report,
            });
            self.events.extend(exited);
        } else if let Some(index) = self.by_id.get(id).copied()
            && let Some(run) = self.run(index).filter(|run| run.phase == RunPhase::Running)
        {
            let started = RunEvent::Started {
                id: id.clone(),
                at: run.started,
                inner_pid: run.inner_pid,
                pid: run.pid,
            };
            self.events.push(started);
        }
    }

    /// Starts queued runs up to the setup concurrency limit. Returns true if more could start immediately.
    pub(super) fn launch_queued(&mut self) -> bool {
        for _ in 0..setup_concurrency() {
            if self.is_setup_saturated() {
                // Refresh the statuses, since some runs may have finished setup long ago.
                self.poll_all_starts();
            }
            if self.is_setup_saturated() {
                return false;
            }
            if !self.queue.is_ready() || !self.may_start_run() {
                return false;
            }
            let Some((launch, held)) = self.queue.pop() else {
                return false;
            };
            match self.launch(&launch, held) {
                Ok(()) => self
                    .start_retries
                    .insert(launch.id.clone(), PendingStart::Launch(launch)),
                Err(why) => self.on_launch_error(launch, held, why.to_string()),
            }
        }
        self.queue.is_ready()
    }

    fn is_setup_saturated(&self) -> bool {
        self.starting.len() - self.queue.held() >= setup_concurrency()
    }

    /// Starts the prepared tasks that have now been given a concurrency slot. Their clock starts here.
    pub(super) fn release_held_tasks(&mut self) {
        for id in self.queue.take_released() {
            if self.start_retries.is_returned(&id) {
                continue;
            }
            let Some(index) = self.by_id.get(&id).copied() else {
                continue;
            };
            let poll_delay = if self.queue.may_fill_pipes(&id) {
                START_POLL_MIN
            } else {
                START_POLL_MAX
            };
            let Some(run) = self.run(index) else {
                continue;
            };
            (run.started, run.launched_at) = (now(), Instant::now());
            run.next_poll = run.needs_start_poll.then_some(run.launched_at + poll_delay);
            let cpu = run.limits.cpu;
            if let Some(Millis(ms)) = run.limits.timeout {
                self.set_timer(id, Duration::from_millis(ms), TimerAction::Timeout);
            }
            self.unpin(index);
            let pinning = self.reserve_cpus(index, cpu);
            if let Some(run) = self.runs[index].as_mut() {
                self.pinning
                    .move_init(run.reusable.as_deref_mut(), &pinning);
                run.pinning = pinning;
            }
            self.status_table[index].release();
            self.schedule_cpu_sample(index);
        }
    }

    fn launch(&mut self, launch: &Launch, held: bool) -> Result<(), LaunchError> {
        check_launch(launch)?;
        let sandboxed = launch.isolation == Isolation::Sandboxed;
        if sandboxed {
            self.check_host_support(launch)?;
        }
        let index = self.allocate_index().ok_or(LaunchError::TooManyRuns)?;
        if held {
            self.status_table[index].hold();
        }
        let found = self.acquire_slot(launch);
        let (slot, mut reusable) = found.inspect_err(|_| self.free_indexes.push(index))?;
        let pinning = match held || launch.is_instance() {
            true => CpuContention::default(),
            false => self.reserve_cpus(index, launch.limits.cpu),
        };
        let starts_now = reusable.as_deref_mut().filter(|_| !held);
        self.pinning.move_init(starts_now, &pinning);
        let started = self.start(index, launch, &slot, &mut reusable);
        let StartingRun {
            ends,
            stdio,
            fork,
            vfork_child,
        } = match started.during("start a process") {
            Ok(starting) => starting,
            Err(e) => {
                self.release_unused_cpus(pinning, launch.limits.cpu);
                self.free_indexes.push(index);
                if let Some(sandbox) = reusable {
                    // The idle sandbox may have been killed. That is not this task's fault, so retry.
                    self.retire(&sandbox, slot);
                    return self.launch(launch, held);
                }
                self.slots.release(slot, self.cgroup_driver.as_deref());
                return Err(e.into());
            }
        };
        let Fork::Parent(pid) = fork else {
            self.run_child(index, launch, &slot, stdio)
        };
        drop(stdio);
        let (id, kind) = (launch.id.clone(), kind_of(launch));
        let mut run = new_run(id, kind, ends, &launch.logs, &launch.limits);
        if let Some(program) = &launch.program {
            run.grace = grace_of(&program.env);
        }
        (run.slot, run.reusable, run.pinning) = (Some(slot), reusable, pinning);
        run.disk = DiskAccount::of(launch);
        if let prism_runtime::Scratch::Disk { dir, .. } = &launch.scratch {
            run.scratch = Some(dir.clone());
        }
        run.vfork_child = vfork_child;
        run.uses_host_files = child::uses_host_files(launch);
        run.forbids_setuid = launch.forbids_setuid;
        run.is_build_step = launch.build_step().is_some();
        run.stop_signal = launch.stop_signal();
        run.relations = launch.workload.as_ref().and_then(|w| w.relations.clone());
        run.process_settings = launch.container().map(|it| Box::new(it.process.clone()));
        if launch.lanes > 0 && run.kind == RunKind::Task {
            self.job_slot_users.push(index);
        }
        run.needs_start_poll = run.vfork_child.is_some() || child::skips_start_wakeup(launch);
        if run.needs_start_poll && !held {
            run.next_poll = Some(Instant::now() + START_POLL_MIN);
        }
        let timeout = launch.limits.timeout.filter(|_| !held);
        self.register_run(index, run, pid, timeout);
        Ok(())
    }

    /// Acquires a slot, together with a reusable sandbox if an earlier task left one.
    fn acquire_slot(
        &mut self,
        launch: &Launch,
    ) -> Result<(Slot, Option<Box<ReusableSandbox>>), LaunchError> {
        if self.may_reuse(launch)
            && let Some((sandbox, slot)) = self.take_reusable(launch)
        {
            self.queue.record_reuse(&launch.id);
            return Ok((slot, Some(sandbox)));
        }
        if launch.workload.is_some() {
            self.slots.expect_bursts();
        }
        let needs = SlotNeeds {
            namespaces: launch.isolation == Isolation::Sandboxed,
            group: launch.program.is_some(),
            high_ids: launch.build_step().is_some(),
        };
        let driver = self.cgroup_driver.as_deref();
        let mut slot = self.slots.take(driver, &launch.limits, needs)?;
        // Agents and sandboxes are frozen often. Other runs use signals, and save another join.
        let freezable = launch.program.is_none() || launch.lease.is_some() && launch.is_instance();
        if let Some((cgroups, group)) = driver.zip(slot.group.as_mut())
            && let Err(e) = cgroups
                .set_freezable(group, freezable)
                .during("open the run's cgroup")
        {
            self.slots.release(slot, driver);
            return Err(e.into());
        }
        Ok((slot, None))
    }

    /// Creates a run's streams and process, using a reusable sandbox, a spawner, a vfork or a fork.
    fn start(
        &mut self,
        index: usize,
        launch: &Launch,
        slot: &Slot,
        reusable: &mut Option<Box<ReusableSandbox>>,
    ) -> std::io::Result<StartingRun> {
        let sandboxed = launch.isolation == Isolation::Sandboxed;
        let log_bytes = launch.limits.log_bytes;
        let (mut ends, mut stdio) = streams(launch.program.as_ref(), &launch.logs, log_bytes)?;
        self.check_fd_headroom(&stdio)?;
        if launch.is_instance() {
            for stream in ends.streams.iter_mut().flatten() {
                stream.continue_instance_log();
            }
        }
        if let Some(dir) = launch.network.as_deref().filter(|_| sandboxed) {
            self.relays.start(dir, &launch.id)?;
        }
        let mut vfork_child = None;
        let fork = if let Some(sandbox) = reusable {
            Fork::Parent(sandbox.send_task(index, launch, &stdio)?)
        } else if self.may_reuse(launch) && self.queue.should_build_reusable(&launch.id) {
            let (sandbox, pid) = self.build_reusable((index, launch), slot, &stdio)?;
            *reusable = Some(sandbox);
            Fork::Parent(pid)
        } else if sandboxed {
            // A program that replaces the first process would leak its arguments in a spawner.
            let has_init = launch.workload.as_ref().is_none_or(|options| options.init);
            let spawner = has_init.then(|| self.free_spawner()).flatten();
            let spawn_fds = SpawnFds::of(self.cgroup_driver.as_deref(), slot);
            let work = SpawnWork::First(slot.base, launch);
            match spawner.filter(|n| self.send_to_spawner(*n, index, work, &spawn_fds, &stdio)) {
                Some(n) => {
                    self.record_spawn_request(n, index, &launch.id);
                    // The PID arrives with the child's first status update.
                    Fork::Parent(0)
                }
                None => {
                    let flags = u64::from(libc::CLONE_NEWPID.cast_unsigned());
                    process::fork(self.single_thread, flags, spawn_fds.into)?
                }
            }
        } else {
            let entry = &self.status_table[index];
            // Emulators cannot create a process that shares memory, so fall back to a fork.
            let is_invalid = |e: &std::io::Error| e.raw_os_error() == Some(libc::EINVAL);
            let started = self.start_with_vfork(entry, launch, slot, &stdio);
            if let Some(started) = started.filter(|s| !s.as_ref().is_err_and(is_invalid)) {
                let (started, pid) = started?;
                vfork_child = Some(started);
                Fork::Parent(pid)
            } else {
                let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
                (ends.exec_pipe, stdio.exec_notifier) = (Some(reader), Some(writer));
                self.fork_unsandboxed((index, launch), slot, &stdio)?
            }
        };
        Ok(StartingRun {
            ends,
            stdio,
            fork,
            vfork_child,
        })
    }

    /// Forks an unsandboxed run, through the launcher if there is one.
    fn fork_unsandboxed(
        &self,
        run: (usize, &Launch),
        slot: &Slot,
        stdio: &Stdio,
    ) -> std::io::Result<Fork> {
        let spawn_fds = SpawnFds::of(self.cgroup_driver.as_deref(), slot);
        match &self.launcher {
            Some(launcher) => launcher
                .launch(run, self.cgroup_driver.is_some(), &spawn_fds, stdio)
                .map(Fork::Parent),
            None => process::fork(self.single_thread, 0, spawn_fds.into),
        }
    }

    /// Entry point of a forked child.
    fn run_child(&self, index: usize, launch: &Launch, slot: &Slot, stdio: Stdio) -> ! {
        let (mut ctx, handles) = (
            self.context(index),
            SlotHandles::of(self.cgroup_driver.as_deref(), slot),
        );
        if launch.isolation == Isolation::Plain {
            child::exec_unsandboxed(
                (ctx.single_thread, ctx.entry, ctx.has_cgroups),
                &handles.join_files,
                launch,
                stdio,
            )
        }
        let init = match (&self.init_binaries, u32::try_from(index)) {
            (Some([idle, _]), _) if launch.program.is_none() => Some(idle.as_fd()),
            (Some([_, waiting]), Ok(index)) if launch.workload.is_some() => {
                let in_memory = matches!(launch.scratch, Scratch::Memory { .. });
                let tag = crate::spawner::tag(index, in_memory);
                ctx.wake = WakeChannel::Records(self.init_records[1].as_fd(), tag);
                Some(waiting.as_fd())
            }
            _ => None,
        };
        child::init(&ctx, &handles, launch, stdio, init)
    }

    pub(super) fn context(&self, index: usize) -> Context<'_> {
        Context {
            single_thread: self.single_thread,
            template: &self.template,
            filter: &self.filter,
            landlock: self.landlock_abi,
            wake: WakeChannel::Event(self.wake_fd.as_fd()),
            entry: &self.status_table[index],
            has_cgroups: self.cgroup_driver.is_some(),
            user: self.user,
        }
    }

    /// Registers a run whose first process has just been created.
    pub(super) fn register_run(
        &mut self,
        index: usize,
        mut run: Run,
        pid: u32,
        timeout: Option<Millis>,
    ) {
        match run.kind {
            // Created by a spawner, so the PID is not known yet.
            _ if pid == 0 => {}
            RunKind::Task | RunKind::Sandbox | RunKind::Unsandboxed => {
                run.pid = pid;
                self.by_pid.insert(pid, index);
            }
            RunKind::Exec(_) => {
                run.helper = Some(pid);
                self.helpers.insert(pid, index);
            }
        }
        if pid != 0 {
            self.may_exit_soon.insert(pid);
        }
        if let Some(Millis(ms)) = timeout {
            self.set_timer(
                run.id.clone(),
                Duration::from_millis(ms),
                TimerAction::Timeout,
            );
        }
        if let Some(pipe) = &run.exec_pipe {
            let token = Token::ExecPipe(index);
            watch(self.epoll.as_fd(), pipe.as_fd(), token, EventFlags::IN);
        }
        if let Some(socket) = &run.terminal_socket {
            let events = EventFlags::IN;
            watch(
                self.epoll.as_fd(),
                socket.as_fd(),
                Token::Terminal(index),
                events,
            );
        }
        self.record_shared_limit_hits();
        self.by_id.insert(run.id.clone(), index);
        self.starting.push(index);
        if matches!(run.kind, RunKind::Task | RunKind::Unsandboxed) {
            self.schedule_oom_check();
        }
        let watched = match run.kind {
            RunKind::Task | RunKind::Unsandboxed => index,
            RunKind::Exec(sandbox) => sandbox,
            RunKind::Sandbox => usize::MAX,
        };
        self.runs[index] = Some(run);
        self.schedule_disk_scan(watched);
        self.schedule_cpu_sample(watched);
    }

    /// Sets a timer.
    pub(super) fn set_timer(&mut self, id: RunId, after: Duration, action: TimerAction) {
        if let Some(at) = Instant::now().checked_add(after) {
            self.timers.push(Reverse((at, id, action)));
        }
    }
}

fn kind_of(launch: &Launch) -> RunKind {
    match (launch.isolation, &launch.program) {
        (Isolation::Plain, _) => RunKind::Unsandboxed,
        (_, Some(_)) => RunKind::Task,
        (_, None) => RunKind::Sandbox,
    }
}

pub(super) fn new_run(
    id: RunId,
    kind: RunKind,
    ends: StreamEnds,
    logs: &Path,
    limits: &Limits,
) -> Run {
    Run {
        id,
        kind,
        phase: RunPhase::Starting,
        pid: 0,
        inner_pid: None,
        helper: None,
        exec_pipe: ends.exec_pipe,
        vfork_child: None,
        needs_start_poll: false,
        next_poll: None,
        watched: false,
        job_slot_released: false,
        left: None,
        started: now(),
        launched_at: Instant::now(),
        slot: None,
        reusable: None,
        streams: ends.streams,
        stream_bytes: [0; 2],
        unsaved: Vec::new(),
        input: ends.input,
        terminal_socket: ends.terminal_socket,
        terminal: None,
        logs: logs.to_owned(),
        log_bytes: limits.log_bytes,
        stop_cause: None,
        grace: GRACE,
        terminating: false,
        outlived_grace: false,
        cpu_us_at_stop: 0,
        program_exit: None,
        sessions: std::collections::BTreeSet::new(),
        limits: limits.clone(),
        execs: Vec::new(),
        stop_signal: None,
        relations: None,
        process_settings: None,
        uses_host_files: false,
        forbids_setuid: false,
        is_build_step: false,
        is_oom_marked: false,
        exec_cpu_us: 0,
        exec_peak: 0,
        disk: None,
        scratch: None,
        pinning: CpuContention::default(),
        truncation_notes: [None, None],
        problem: None,
        has_survivors: false,
        freeze: None,
        hold: None,
        hit_pid_limit: false,
        unreported_kill: None,
        oom_kills_before: 0,
        ooms_before: 0,
        pids_rejected_before: 0,
        limit_hits: super::shared_limits::LimitHits::default(),
        thrashing: super::thrashing::ThrashingState::default(),
    }
}

fn check_launch(launch: &Launch) -> Result<(), LaunchError> {
    if launch.isolation == Isolation::MicroVm {
        return Err(LaunchError::MicroVm);
    }
    if let Some(program) = &launch.program {
        check_program(program)?;
    } else if launch.isolation == Isolation::Plain {
        return Err(LaunchError::NoProgram);
    }
    if launch.workload.is_some() && !(kind_of(launch) == RunKind::Task && launch.is_instance()) {
        return Err(LaunchError::NotWorkload);
    }
    if launch.service.is_some() && launch.isolation == Isolation::Plain {
        return Err(LaunchError::UnsandboxedServices);
    }
    let host_ok = launch.hostname.len() <= 64 && !launch.hostname.contains('\0');
    if !host_ok {
        return Err(LaunchError::HostName);
    }
    if let Scratch::Disk { dir, .. } = &launch.scratch {
        point!("sup.scratch.before_make")
            .and_then(|()| std::fs::create_dir_all(dir))
            .and_then(|()| point!("sup.scratch.after_make"))
            .during(format_args!("create scratch directory {}", dir.display()))?;
    }
    Ok(())
}

pub(super) fn check_program(program: &Program) -> Result<(), LaunchError> {
    if program.argv.first().is_none_or(String::is_empty) {
        return Err(LaunchError::EmptyProgram);
    }
    if program
        .env
        .iter()
        .any(|(k, _)| k.is_empty() || k.contains('='))
    {
        return Err(LaunchError::VariableName);
    }
    Ok(())
}
