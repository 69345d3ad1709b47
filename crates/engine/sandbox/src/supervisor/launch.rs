//! Starts queued runs: allocates a slot, sets up streams and forks.

use std::cmp::Reverse;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use prism_faults::point;
use prism_runtime::{Isolation, Launch, Limits, Program, RunEvent, Scratch};
use prism_sys::process::{self, Fork};
use prism_types::{GRACE, Millis, RunId, RunReport, grace_of};
use rustix::event::epoll::EventFlags;
use rustix::pipe::{PipeFlags, pipe_with};

use super::cpu_pinning::CpuContention;
use super::disk::DiskAccount;
use super::leases;
use super::plain::VforkChild;
use super::reuse::ReusableSandbox;
use super::run::{Run, RunKind, RunPhase};
use super::shortage::PendingStart;
use super::start_polling::{LOOK, SELDOM};
use super::state::{Supervisor, TimerAction, now};
use super::streams::{StreamEnds, streams};
use super::token::{Token, watch};
use crate::child::{self, Context, SlotHandles, Stdio, WakeChannel};
use crate::slots::{Slot, SlotNeeds};
use crate::spawner::{SpawnFds, SpawnWork};

/// Most launches that wait.
const MAX_QUEUED: usize = 200_000;

/// How many children are prepared at once: enough to keep the processors busy while some wait for the kernel's grace periods.
pub(super) fn preparing_at_once() -> usize {
    static N: OnceLock<usize> = OnceLock::new();
    *N.get_or_init(|| std::thread::available_parallelism().map_or(4, |n| 4 * n.get()))
}

/// A run on its way: our ends, its ends, and its process.
struct StartingRun {
    ends: StreamEnds,
    stdio: Stdio,
    side: Fork,
    apart: Option<VforkChild>,
}

impl Supervisor {
    /// Takes in a batch.
    pub(super) fn accept_launches(&mut self, batch: Vec<Launch>) {
        self.renew_template();
        for launch in batch {
            if self.knows(&launch.id) {
                self.tell_again(&launch.id);
                continue;
            }
            // No fault of the run: the daemon takes it for lost when this process has ended.
            if self.stopping {
                continue;
            }
            if self.queue.len() >= MAX_QUEUED {
                let why = "too many tasks are queued on this node; try again later";
                self.refuse(launch.id, launch.logs, RunReport::not_started(now(), why));
                continue;
            }
            let lease = launch.lease;
            if lease.is_some_and(|until| !self.lease(&launch.id, until)) {
                self.refuse(launch.id, launch.logs, leases::too_late());
                continue;
            }
            self.queue.push(launch);
            self.release();
        }
    }

    /// Answers for a run that is asked for anew: whoever asks may have come after what was told of it.
    pub(super) fn tell_again(&mut self, id: &RunId) {
        if let Some(ended) = self.ended.get(id) {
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

    /// Begins as many queued runs as can be prepared at once; true when more could begin right away.
    pub(super) fn launch_queued(&mut self) -> bool {
        for _ in 0..preparing_at_once() {
            if self.prepares_enough() {
                // Some may have begun long ago.
                self.look_at_all();
            }
            if self.prepares_enough() {
                return false;
            }
            if !self.queue.is_ready() || !self.may_begin() {
                return false;
            }
            let Some((launch, held)) = self.queue.pop() else {
                return false;
            };
            match self.launch(&launch, held) {
                Ok(()) => self
                    .shortage
                    .keep(launch.id.clone(), PendingStart::Launch(launch)),
                Err(why) => self.not_launched(launch, held, why),
            }
        }
        self.queue.is_ready()
    }

    fn prepares_enough(&self) -> bool {
        self.starting.len() - self.queue.held() >= preparing_at_once()
    }

    /// Lets those go on that were held and have a lane now; their time runs from here.
    pub(super) fn release(&mut self) {
        for id in self.queue.take_released() {
            if self.shortage.is_returned(&id) {
                continue;
            }
            let Some(index) = self.by_id.get(&id).copied() else {
                continue;
            };
            let look = if self.queue.prints_much(&id) {
                LOOK
            } else {
                SELDOM
            };
            let Some(run) = self.run(index) else {
                continue;
            };
            (run.started, run.since) = (now(), Instant::now());
            run.look = run.silent.then_some(run.since + look);
            let cpu = run.limits.cpu;
            if let Some(Millis(ms)) = run.limits.timeout {
                self.alarm(id, Duration::from_millis(ms), TimerAction::Timeout);
            }
            self.let_go(index);
            let crowding = self.give_processors(index, cpu);
            self.table[index].release();
            if let Some(run) = self.run(index) {
                run.crowding = crowding;
            }
            self.watch_turns(index);
        }
    }

    fn launch(&mut self, launch: &Launch, held: bool) -> Result<(), String> {
        check(launch)?;
        let sandboxed = launch.isolation == Isolation::Sandboxed;
        if let Some(why) = self.no_namespaces.as_ref().filter(|_| sandboxed) {
            return Err(format!(
                "this host allows no sandboxes ({why}); run `prismctl doctor` to see how to enable them"
            ));
        }
        let index = self
            .place()
            .ok_or("too many tasks and sandboxes are running on this node")?;
        if held {
            self.table[index].hold();
        }
        let found = self.slot_for(launch);
        let (slot, mut reusable) = found.inspect_err(|_| self.free.push(index))?;
        let crowding = match held || launch.is_instance() {
            true => CpuContention::default(),
            false => self.give_processors(index, launch.limits.cpu),
        };
        let StartingRun {
            ends,
            stdio,
            side,
            apart,
        } = match self.start(index, launch, &slot, &mut reusable) {
            Ok(begun) => begun,
            Err(e) => {
                self.take_processors_back(crowding, launch.limits.cpu);
                self.free.push(index);
                if let Some(sandbox) = reusable {
                    // It may have been killed while it waited, which is no fault of this task.
                    self.retire(&sandbox, slot);
                    return self.launch(launch, held);
                }
                self.slots.give_back(slot, self.driver.as_deref());
                return Err(format!("start a process: {e}"));
            }
        };
        let Fork::Parent(pid) = side else {
            self.child(index, launch, &slot, stdio)
        };
        drop(stdio);
        let (id, kind) = (launch.id.clone(), kind_of(launch));
        let mut run = fresh(id, kind, ends, &launch.logs, &launch.limits);
        if let Some(program) = &launch.program {
            run.grace = grace_of(&program.env);
        }
        (run.slot, run.reusable, run.crowding) = (Some(slot), reusable, crowding);
        run.account = DiskAccount::of(launch);
        if let prism_runtime::Scratch::Disk { dir, .. } = &launch.scratch {
            run.scratch = Some(dir.clone());
        }
        run.apart = apart;
        run.uses_host_files = child::uses_host_files(launch);
        run.stop_signal = launch.stop_signal();
        run.relations = launch.workload.as_ref().and_then(|w| w.relations.clone());
        run.process_settings = launch.container().map(|it| Box::new(it.process.clone()));
        if launch.lanes > 0 && run.kind == RunKind::Task {
            self.in_lanes.push(index);
        }
        run.silent = run.apart.is_some() || child::is_silent(launch);
        if run.silent && !held {
            run.look = Some(Instant::now() + LOOK);
        }
        let timeout = launch.limits.timeout.filter(|_| !held);
        self.adopt(index, run, pid, timeout);
        Ok(())
    }

    /// A slot, with the sandbox in it if an earlier task has left one.
    fn slot_for(
        &mut self,
        launch: &Launch,
    ) -> Result<(Slot, Option<Box<ReusableSandbox>>), String> {
        if self.may_reuse(launch)
            && let Some((sandbox, slot)) = self.take_reusable(launch)
        {
            self.queue.note_reused(&launch.id);
            return Ok((slot, Some(sandbox)));
        }
        if launch.workload.is_some() {
            self.slots.expect_bursts();
        }
        let needs = SlotNeeds {
            namespaces: launch.isolation == Isolation::Sandboxed,
            group: launch.program.is_some(),
        };
        let driver = self.driver.as_deref();
        let mut slot = self.slots.take(driver, &launch.limits, needs)?;
        // Only agents and sandboxes are frozen. Other runs avoid the cost of another join.
        let freezable = launch.program.is_none() || launch.lease.is_some() && launch.is_instance();
        if let Some((cgroups, group)) = driver.zip(slot.group.as_mut())
            && let Err(e) = cgroups.set_freezable(group, freezable)
        {
            self.slots.give_back(slot, driver);
            return Err(format!("open the run's cgroup: {e}"));
        }
        Ok((slot, None))
    }

    /// Makes the streams and the process of a run: in a sandbox that is used again, by a maker, without a fork, or by one.
    fn start(
        &mut self,
        index: usize,
        launch: &Launch,
        slot: &Slot,
        reusable: &mut Option<Box<ReusableSandbox>>,
    ) -> std::io::Result<StartingRun> {
        let sandboxed = launch.isolation == Isolation::Sandboxed;
        let keep = launch.limits.log_bytes;
        let (mut ends, mut stdio) = streams(launch.program.as_ref(), &launch.logs, keep)?;
        self.leave_files(&stdio)?;
        if launch.is_instance() {
            for stream in ends.streams.iter_mut().flatten() {
                stream.append_to_existing();
            }
        }
        if let Some(dir) = launch.network.as_deref().filter(|_| sandboxed) {
            self.relays.start(dir, &launch.id)?;
        }
        let mut apart = None;
        let side = if let Some(sandbox) = reusable {
            Fork::Parent(sandbox.order(index, launch, &stdio)?)
        } else if self.may_reuse(launch) && self.queue.bets_on_reuse(&launch.id) {
            let (sandbox, pid) = self.build_reusable((index, launch), slot, &stdio)?;
            *reusable = Some(sandbox);
            Fork::Parent(pid)
        } else if sandboxed {
            // A program that replaces the first process would leak its arguments in a spawner.
            let has_init = launch.workload.as_ref().is_none_or(|options| options.init);
            let spawner = has_init.then(|| self.free_spawner()).flatten();
            let brought = SpawnFds::of(self.driver.as_deref(), slot);
            let work = SpawnWork::First(slot.base, launch);
            match spawner.filter(|n| self.order(*n, index, work, &brought, &stdio)) {
                Some(n) => {
                    self.ordered(n, index, &launch.id);
                    // Its number comes with its first news.
                    Fork::Parent(0)
                }
                None => {
                    let flags = u64::from(libc::CLONE_NEWPID.cast_unsigned());
                    process::fork(self.proof, flags, brought.into)?
                }
            }
        } else {
            let entry = &self.table[index];
            // An emulator makes no process that shares memory.
            let is_invalid = |e: &std::io::Error| e.raw_os_error() == Some(libc::EINVAL);
            let started = self.start_apart(entry, launch, slot, &stdio);
            if let Some(started) = started.filter(|s| !s.as_ref().is_err_and(is_invalid)) {
                let (started, pid) = started?;
                apart = Some(started);
                Fork::Parent(pid)
            } else {
                let (ours, theirs) = pipe_with(PipeFlags::CLOEXEC)?;
                (ends.beginning, stdio.begun) = (Some(ours), Some(theirs));
                self.fork_plain((index, launch), slot, &stdio)?
            }
        };
        Ok(StartingRun {
            ends,
            stdio,
            side,
            apart,
        })
    }

    /// Forks for a plain run, or has the launcher do it.
    fn fork_plain(
        &self,
        run: (usize, &Launch),
        slot: &Slot,
        stdio: &Stdio,
    ) -> std::io::Result<Fork> {
        let brought = SpawnFds::of(self.driver.as_deref(), slot);
        match &self.launcher {
            Some(launcher) => launcher
                .launch(run, self.driver.is_some(), &brought, stdio)
                .map(Fork::Parent),
            None => process::fork(self.proof, 0, brought.into),
        }
    }

    /// The life of a forked child.
    fn child(&self, index: usize, launch: &Launch, slot: &Slot, stdio: Stdio) -> ! {
        let (mut ctx, place) = (
            self.context(index),
            SlotHandles::of(self.driver.as_deref(), slot),
        );
        if launch.isolation == Isolation::Plain {
            child::plain(
                (ctx.proof, ctx.entry, ctx.grouped),
                &place.joins,
                launch,
                stdio,
            )
        }
        let init = match (&self.programs, u32::try_from(index)) {
            (Some([idle, _]), _) if launch.program.is_none() => Some(idle.as_fd()),
            (Some([_, waiting]), Ok(index)) if launch.workload.is_some() => {
                let in_memory = matches!(launch.scratch, Scratch::Memory { .. });
                let tag = crate::spawner::tag(index, in_memory);
                ctx.wake = WakeChannel::News(self.news[1].as_fd(), tag);
                Some(waiting.as_fd())
            }
            _ => None,
        };
        child::init(&ctx, &place, launch, stdio, init)
    }

    pub(super) fn context(&self, index: usize) -> Context<'_> {
        Context {
            proof: self.proof,
            template: &self.template,
            filter: &self.filter,
            landlock: self.landlock,
            wake: WakeChannel::Event(self.wake.as_fd()),
            entry: &self.table[index],
            grouped: self.driver.is_some(),
            user: self.user,
        }
    }

    /// Enters a run whose first child was just made.
    pub(super) fn adopt(&mut self, index: usize, mut run: Run, pid: u32, timeout: Option<Millis>) {
        match run.kind {
            // A maker's process, whose number is not known yet.
            _ if pid == 0 => {}
            RunKind::Task | RunKind::Sandbox | RunKind::Plain => {
                run.pid = pid;
                self.by_pid.insert(pid, index);
            }
            RunKind::Exec(_) => {
                run.helper = Some(pid);
                self.helpers.insert(pid, index);
            }
        }
        if pid != 0 {
            self.busy.insert(pid);
        }
        if let Some(Millis(ms)) = timeout {
            self.alarm(
                run.id.clone(),
                Duration::from_millis(ms),
                TimerAction::Timeout,
            );
        }
        if let Some(pipe) = &run.beginning {
            let token = Token::Beginning(index);
            watch(self.epoll.as_fd(), pipe.as_fd(), token, EventFlags::IN);
        }
        if let Some(socket) = &run.terminal_socket {
            let on = EventFlags::IN;
            watch(
                self.epoll.as_fd(),
                socket.as_fd(),
                Token::Terminal(index),
                on,
            );
        }
        self.note_shared_hits();
        self.by_id.insert(run.id.clone(), index);
        self.starting.push(index);
        if matches!(run.kind, RunKind::Task | RunKind::Plain) {
            self.watch_kills();
        }
        let watched = match run.kind {
            RunKind::Task | RunKind::Plain => index,
            RunKind::Exec(sandbox) => sandbox,
            RunKind::Sandbox => usize::MAX,
        };
        self.runs[index] = Some(run);
        self.watch_disk(watched);
        self.watch_turns(watched);
    }

    /// Sets a timer.
    pub(super) fn alarm(&mut self, id: RunId, after: Duration, what: TimerAction) {
        if let Some(at) = Instant::now().checked_add(after) {
            self.timers.push(Reverse((at, id, what)));
        }
    }
}

fn kind_of(launch: &Launch) -> RunKind {
    match (launch.isolation, &launch.program) {
        (Isolation::Plain, _) => RunKind::Plain,
        (_, Some(_)) => RunKind::Task,
        (_, None) => RunKind::Sandbox,
    }
}

pub(super) fn fresh(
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
        beginning: ends.beginning,
        apart: None,
        silent: false,
        look: None,
        watched: false,
        lane_given: false,
        left: None,
        started: now(),
        since: Instant::now(),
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
        ending: None,
        grace: GRACE,
        saves: false,
        outlived_grace: false,
        cpu_us_when_ended: 0,
        over: None,
        sessions: std::collections::BTreeSet::new(),
        limits: limits.clone(),
        inner: Vec::new(),
        stop_signal: None,
        relations: None,
        process_settings: None,
        uses_host_files: false,
        inner_cpu_us: 0,
        inner_peak: 0,
        account: None,
        scratch: None,
        crowding: CpuContention::default(),
        cut: [None, None],
        trouble: None,
        has_survivors: false,
        freeze: None,
        hold: None,
        had_all_pids: false,
        kills_before: 0,
        ooms_before: 0,
        refused_before: 0,
        hits: super::shared_limits::LimitHits::default(),
        thrashing: super::thrashing::ThrashingState::default(),
    }
}

fn check(launch: &Launch) -> Result<(), String> {
    if launch.isolation == Isolation::MicroVm {
        return Err("`isolation: microvm` needs the microVM driver".into());
    }
    if let Some(program) = &launch.program {
        check_program(program)?;
    } else if launch.isolation == Isolation::Plain {
        return Err("an unsandboxed task needs a program".into());
    }
    if launch.workload.is_some() && !(kind_of(launch) == RunKind::Task && launch.is_instance()) {
        return Err("workload options need a sandboxed instance with a main program".into());
    }
    if launch.service.is_some() && launch.isolation == Isolation::Plain {
        return Err("an unsandboxed task cannot use `services`; remove `isolation: none`".into());
    }
    let host_ok = launch.hostname.len() <= 64 && !launch.hostname.contains('\0');
    if !host_ok {
        return Err("the host name is longer than 64 bytes".into());
    }
    if let Scratch::Disk { dir, .. } = &launch.scratch {
        point!("sup.scratch.before_make")
            .and_then(|()| std::fs::create_dir_all(dir))
            .and_then(|()| point!("sup.scratch.after_make"))
            .map_err(|e| format!("create scratch directory {}: {e}", dir.display()))?;
    }
    Ok(())
}

pub(super) fn check_program(program: &Program) -> Result<(), String> {
    if program.argv.first().is_none_or(String::is_empty) {
        return Err("the program name is empty".into());
    }
    if program
        .env
        .iter()
        .any(|(k, _)| k.is_empty() || k.contains('='))
    {
        return Err("an environment variable name is empty or contains \"=\"".into());
    }
    Ok(())
}
