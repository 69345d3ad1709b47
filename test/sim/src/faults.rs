//! Injects faults of the kinds enabled by the seed, and reverts them when the cluster is healed.

use crate::disk::Disk;
use crate::log::Config;
use crate::server::Clock;
use crate::server::Server;
use crate::setup::Kinds;
use crate::sim::{Addr, Event, Sim, Timer};
use crate::worker::Worker;
use crate::world::World;

/// An action that injects or reverts a fault.
#[derive(Clone, Debug)]
pub enum FaultAction {
    /// Cuts or restores one direction of a link.
    Cut(Addr, Addr, bool),
    /// A server crashes.
    Crash(u32),
    /// A server crashes at the given upcoming sync.
    CrashAtSync(u32, u32),
    /// A worker's daemon crashes.
    DaemonCrash(usize),
    /// A worker's supervisor dies.
    SupervisorCrash(usize),
    /// A worker's daemon and supervisor both die.
    BothCrash(usize),
    /// A worker's machine loses power.
    PowerLoss(usize),
    /// A node freezes for the given duration.
    Pause(Addr, u64),
    /// A wall clock jumps by the given offset.
    ClockJump(Addr, i64),
    /// A disk slows down by the given factor.
    SlowDisk(u32, u64),
    /// The next sync of a disk fails.
    SyncFailure(u32),
    /// A disk becomes full, or has space again.
    FullDisk(u32, bool),
    /// A server loses its disk and is replaced by a new server.
    ReplaceServer(u32),
    /// A worker loses its disk and is replaced by a new worker.
    ReplaceWorker(usize),
    /// The loop of a worker's daemon stalls for the given duration.
    Stall(usize, u64),
    /// A server crashes right after its next vote.
    CrashAfterVote(u32),
    /// A server crashes while writing its next snapshot.
    CrashInSnapshot(u32),
    /// A session's connection breaks.
    Sever,
    /// The leader is asked to transfer leadership.
    Transfer,
    /// All faults are reverted.
    Heal,
}

impl World {
    /// Injects a random fault and schedules the next one.
    pub fn inject(&mut self) {
        if self.healed {
            return;
        }
        let wait = self.sim.rng.within(1, 2 * self.sim.setup.fault_interval_ms);
        self.sim.after(wait, Event::NextFault);
        let kinds = self.sim.setup.kinds;
        let all = injectors(&kinds);
        let Some(inject) = self.sim.rng.pick(&all) else {
            return;
        };
        inject(self);
    }

    fn schedule_fault(&mut self, after: u64, act: FaultAction) {
        self.sim.after(after, Event::Fault(act));
    }

    fn random_server(&mut self) -> u32 {
        // Prefer the leader, where faults have the most impact.
        let leading = self
            .servers
            .iter()
            .find(|s| s.control.is_some())
            .map(|s| s.id);
        let any = self.sim.rng.pick(&self.sim.servers).unwrap_or(0);
        leading
            .filter(|_| self.sim.rng.permille(500))
            .unwrap_or(any)
    }

    fn random_worker(&mut self) -> usize {
        self.sim.rng.index(self.workers.len())
    }

    fn random_node(&mut self) -> Addr {
        match self.sim.rng.permille(500) {
            true => Addr::Server(self.random_server()),
            false => {
                let index = self.random_worker();
                self.workers[index].addr()
            }
        }
    }

    fn partition(&mut self) {
        let target = self.random_node();
        // Some partitions outlast a lease.
        let duration = match self.sim.rng.permille(400) {
            true => self.sim.rng.within(18_000, 45_000),
            false => self.sim.rng.within(500, 25_000),
        };
        let (inbound, outbound) = match self.sim.rng.below(4) {
            0 => (true, false),
            1 => (false, true),
            _ => (true, true),
        };
        if inbound != outbound {
            self.sim.sometimes("a one-way partition");
        }
        let mut others: Vec<Addr> = self.sim.servers.iter().map(|s| Addr::Server(*s)).collect();
        if self.sim.rng.permille(700) {
            others.extend(self.workers.iter().map(Worker::addr));
            others.extend((0..self.sim.setup.clients).map(Addr::Client));
        }
        let is_partial = self.sim.rng.permille(400);
        for other in others {
            if other == target || is_partial && self.sim.rng.permille(500) {
                continue;
            }
            for (from, to) in [(other, target)]
                .into_iter()
                .filter(|_| inbound)
                .chain([(target, other)].into_iter().filter(|_| outbound))
            {
                self.act(FaultAction::Cut(from, to, true));
                self.schedule_fault(duration, FaultAction::Cut(from, to, false));
            }
        }
    }

    fn flap(&mut self) {
        let (target, other) = (self.random_node(), Addr::Server(self.random_server()));
        let period = self.sim.rng.within(100, 1_500);
        for n in 0..self.sim.rng.within(4, 16) {
            let cut = n % 2 == 0;
            self.schedule_fault(n * period, FaultAction::Cut(target, other, cut));
            self.schedule_fault(n * period, FaultAction::Cut(other, target, cut));
        }
        self.schedule_fault(17 * period, FaultAction::Cut(target, other, false));
        self.schedule_fault(17 * period, FaultAction::Cut(other, target, false));
    }

    fn crash_server(&mut self) {
        let server = self.random_server();
        let at_sync = self.sim.rng.permille(600);
        if self.sim.rng.permille(250) {
            return self.act(FaultAction::CrashInSnapshot(server));
        }
        match at_sync {
            true => {
                let nth = u32::try_from(self.sim.rng.within(1, 12)).unwrap_or(1);
                self.act(FaultAction::CrashAtSync(server, nth));
            }
            false => self.act(FaultAction::Crash(server)),
        }
    }

    /// Restarts all servers at once, then crashes each one right after it votes.
    fn crash_voters(&mut self) {
        let wait = self.sim.rng.within(100, 1_000);
        for id in self.sim.servers.clone() {
            let server = &mut self.servers[id as usize];
            server.crash(&mut self.sim);
            server.timer(&mut self.sim, wait, Timer::Start);
            self.act(FaultAction::CrashAfterVote(id));
        }
    }

    fn blackout(&mut self) {
        for server in self.sim.servers.clone() {
            let wait = self.sim.rng.below(20);
            self.schedule_fault(wait, FaultAction::Crash(server));
        }
        self.sim.sometimes("all servers fell at once");
    }

    fn pause(&mut self) {
        let node = self.random_node();
        let long = self.sim.rng.permille(400);
        let duration = match long {
            true => self.sim.rng.within(8_000, 30_000),
            false => self.sim.rng.within(100, 4_000),
        };
        self.act(FaultAction::Pause(node, duration));
    }

    /// Applies a fault action.
    pub fn act(&mut self, act: FaultAction) {
        if self.healed {
            return;
        }
        let sim = &mut self.sim;
        match act {
            FaultAction::Cut(from, to, on) => {
                sim.note("net.cut", [from.number(), to.number(), u64::from(on)]);
                match on {
                    true => sim.net.cut.insert((from, to)),
                    false => sim.net.cut.remove(&(from, to)),
                };
            }
            FaultAction::Pause(node, duration) => {
                sim.note("fault.pause", [node.number(), duration, 0]);
                sim.sometimes("somebody stood still");
                let until = (sim.now + duration).min(sim.setup.fault_phase_ms);
                // Never shorten an existing pause: events deferred to its original end would be
                // delivered after newer ones.
                let paused = sim.paused.entry(node).or_default();
                *paused = until.max(*paused);
            }
            FaultAction::Sever => {
                let ids: Vec<u64> = sim.conns.keys().copied().collect();
                let newest = ids.last().copied().filter(|_| sim.rng.permille(400));
                if let Some(id) = newest.or_else(|| sim.rng.pick(&ids)) {
                    sim.note("net.severs", [id, 0, 0]);
                    sim.sometimes("a session broke");
                    sim.sever(id);
                }
            }
            FaultAction::Heal => self.heal(),
            FaultAction::ReplaceServer(id) => self.replace_server(id),
            FaultAction::ReplaceWorker(index) => self.replace_worker(index),
            FaultAction::Transfer => {
                if let Some(server) = self.servers.iter_mut().find(|s| s.up && s.raft.is_leader()) {
                    sim.sometimes("a leader was asked to hand over");
                    server.raft.transfer();
                    server.process_pending(sim);
                }
            }
            FaultAction::Stall(index, duration) => {
                sim.sometimes("a daemon was stuck");
                let until = (sim.now + duration).min(sim.setup.fault_phase_ms);
                self.workers[index].stuck_until = until;
            }
            FaultAction::DaemonCrash(_)
            | FaultAction::SupervisorCrash(_)
            | FaultAction::BothCrash(_)
            | FaultAction::PowerLoss(_) => {
                self.apply_to_worker(&act);
            }
            FaultAction::ClockJump(..) => self.jump_clock(&act),
            _ => self.apply_to_server(&act),
        }
    }

    fn jump_clock(&mut self, act: &FaultAction) {
        let FaultAction::ClockJump(node, offset) = act else {
            return;
        };
        let clock = match node {
            Addr::Server(id) => self.servers.get_mut(*id as usize).map(|s| &mut s.clock),
            Addr::Worker(no) => self
                .workers
                .iter_mut()
                .find(|w| w.no == *no)
                .map(|w| &mut w.clock),
            Addr::Client(_) => None,
        };
        if let Some(clock) = clock {
            clock.offset += offset;
            self.sim.sometimes("a wall clock jumped");
        }
    }

    fn apply_to_worker(&mut self, act: &FaultAction) {
        let (FaultAction::DaemonCrash(index)
        | FaultAction::SupervisorCrash(index)
        | FaultAction::BothCrash(index)
        | FaultAction::PowerLoss(index)) = act
        else {
            return;
        };
        let sim = &mut self.sim;
        let worker = &mut self.workers[*index];
        let restarts_quickly = sim.rng.permille(300);
        let wait = if restarts_quickly {
            20
        } else {
            sim.rng.within(50, 12_000)
        };
        match act {
            FaultAction::DaemonCrash(_) => {
                sim.sometimes("a daemon fell while its runs went on");
                worker.crash(sim);
            }
            FaultAction::SupervisorCrash(_) => worker.on_supervisor_death(sim),
            FaultAction::BothCrash(_) => {
                worker.crash(sim);
                worker.on_supervisor_death(sim);
            }
            _ => worker.lose_power(sim),
        }
        let (addr, boot) = (worker.addr(), worker.boot);
        sim.timer(addr, boot, wait, Timer::Daemon);
    }

    fn apply_to_server(&mut self, act: &FaultAction) {
        let (FaultAction::Crash(id)
        | FaultAction::CrashAtSync(id, _)
        | FaultAction::CrashAfterVote(id)
        | FaultAction::CrashInSnapshot(id)
        | FaultAction::SlowDisk(id, _)
        | FaultAction::SyncFailure(id)
        | FaultAction::FullDisk(id, _)) = act
        else {
            return;
        };
        let sim = &mut self.sim;
        let Some(server) = self.servers.get_mut(*id as usize).filter(|s| !s.destroyed) else {
            return;
        };
        match act {
            FaultAction::Crash(_) if server.up => {
                server.crash(sim);
                let wait = sim.rng.within(100, 8_000);
                server.timer(sim, wait, Timer::Start);
            }
            FaultAction::CrashAtSync(_, nth) if server.up => server.crash_at_sync = Some(*nth),
            FaultAction::CrashInSnapshot(_) => server.crash_in_snapshot = true,
            FaultAction::CrashAfterVote(_) => server.crash_after_vote = true,
            FaultAction::SlowDisk(_, times) => {
                sim.sometimes("a disk was slow");
                server.disk.slow = *times;
            }
            FaultAction::SyncFailure(_) => server.disk.fails = true,
            FaultAction::FullDisk(_, on) => {
                sim.note("disk.full", [u64::from(*id), u64::from(*on), 0]);
                server.disk.full = *on;
                if *on {
                    sim.sometimes("a disk was full");
                } else if server.up {
                    server.process_pending(sim);
                }
            }
            _ => {}
        }
    }

    /// Replaces a voter and its disk with a new server, provided that the others form a majority with all the data.
    fn replace_server(&mut self, id: u32) {
        // Replace one disk at a time, as an operator would: no server may know of a pending membership change.
        let voters = &self.sim.servers;
        let is_current = |s: &Server| {
            let config = &s.raft.config;
            config.learners.is_empty()
                && config.voters.len() == voters.len()
                && voters.iter().all(|id| config.voters.contains(id))
        };
        let alive = self.servers.iter().filter(|s| !s.destroyed);
        let enough = self.sim.setup.servers >= 3 && alive.clone().all(is_current);
        let settled = alive.clone().any(|s| s.up && s.raft.is_ready_leader());
        let sim = &mut self.sim;
        if !enough || !settled || self.servers[id as usize].destroyed {
            return;
        }
        let server = &mut self.servers[id as usize];
        server.crash(sim);
        server.destroyed = true;
        let new = u32::try_from(self.servers.len()).unwrap_or(u32::MAX);
        sim.servers.retain(|s| *s != id);
        sim.servers.push(new);
        sim.note("server.replaced", [u64::from(id), u64::from(new), 0]);
        sim.sometimes("a server was replaced");
        let clock = clock(sim);
        let server = Server::new(new, Disk::default(), clock, sim);
        self.servers.push(server);
    }

    fn replace_worker(&mut self, index: usize) {
        let sim = &mut self.sim;
        let old = &mut self.workers[index];
        old.lose_power(sim);
        sim.sometimes("a worker was replaced");
        let (no, boot, incarnation) = (old.no, old.boot, old.incarnation);
        let clock = clock(sim);
        let mut new = Worker::new(no, clock, sim);
        // Advance the generations so that the old worker's timers are ignored.
        new.up = false;
        (new.boot, new.incarnation) = (boot + 1, incarnation + 1);
        new.start(sim);
        self.workers[index] = new;
    }

    /// Acts as the operator, making one membership change at a time. New servers join as learners first.
    pub fn reconcile_raft_membership(&mut self) {
        self.sim.after(1_000, Event::Operator);
        let gone: Vec<u32> = self
            .servers
            .iter()
            .filter(|s| s.destroyed)
            .map(|s| s.id)
            .collect();
        let now = self.sim.now;
        let desired = self.sim.servers.clone();
        let paused = &self.sim.paused;
        let leader = self.servers.iter_mut().find(|s| {
            s.up && s.raft.is_ready_leader()
                && paused.get(&Addr::Server(s.id)).is_none_or(|u| *u <= now)
        });
        let Some(leader) = leader else {
            return;
        };
        let config = &leader.raft.config;
        let known = |id: &u32| config.voters.contains(id) || config.learners.contains(id);
        let mut next: Config = config.clone();
        if let Some(new) = desired.iter().find(|id| !known(id)) {
            next.learners.insert(*new);
        } else if let Some(ready) = config
            .learners
            .iter()
            .find(|id| leader.raft.has_caught_up(**id))
        {
            next.learners.remove(ready);
            next.voters.insert(*ready);
            self.sim.sometimes("a learner became a voter");
        } else if let Some(old) = gone.iter().find(|id| config.voters.contains(*id))
            && config.voters.len() > self.sim.setup.servers as usize
        {
            next.voters.remove(old);
        }
        if next != *config && leader.raft.change_membership(next, now) {
            leader.process_pending(&mut self.sim);
        }
    }

    /// Reverts all faults and stops injecting new ones.
    fn heal(&mut self) {
        self.healed = true;
        let sim = &mut self.sim;
        sim.note("fault.heal", [0; 3]);
        sim.setup.outbox = crate::setup::OUTBOX_CAPACITY;
        sim.net.heal();
        sim.paused.clear();
        for server in self.servers.iter_mut().filter(|s| !s.destroyed) {
            server.disk.slow = 1;
            server.disk.full = false;
            server.disk.fails = false;
            server.crash_at_sync = None;
            server.crash_after_vote = false;
            server.crash_in_snapshot = false;
            match server.up {
                true => server.process_pending(sim),
                false => server.start(sim),
            }
        }
        for worker in &mut self.workers {
            worker.powered = true;
            worker.stuck_until = 0;
            worker.start(sim);
        }
        for client in &mut self.clients {
            client.closing = true;
        }
    }
}

/// Creates a clock, with random skew and drift if clock faults are enabled.
pub fn clock(sim: &mut Sim) -> Clock {
    if !sim.setup.kinds.clocks {
        return Clock::default();
    }
    Clock {
        offset: clock_skew(sim),
        drift: i64::try_from(sim.rng.below(1_000)).unwrap_or(0) - 500,
    }
}

fn clock_skew(sim: &mut Sim) -> i64 {
    let limit = sim.setup.clock_skew;
    sim.rng.below(2 * u64::from(limit)).cast_signed() - i64::from(limit)
}

type Injector = fn(&mut World);

/// The injectors for the enabled kinds of fault.
fn injectors(kinds: &Kinds) -> Vec<Injector> {
    let all: [(bool, Injector); 19] = [
        (kinds.clocks && kinds.transfers, |w| {
            w.act(FaultAction::Transfer)
        }),
        (kinds.partitions, World::partition),
        (kinds.flapping, World::flap),
        (kinds.breaks, |w| w.act(FaultAction::Sever)),
        (kinds.server_crashes, World::crash_server),
        (kinds.server_crashes, World::crash_voters),
        (kinds.stalls, |w| {
            let busiest =
                (0..w.workers.len()).max_by_key(|index| w.workers[*index].outstanding().0);
            let any = w.random_worker();
            let index = busiest.filter(|_| w.sim.rng.permille(700)).unwrap_or(any);
            let duration = w.sim.rng.within(1_000, 40_000);
            w.act(FaultAction::Stall(index, duration));
        }),
        (kinds.blackouts, World::blackout),
        (kinds.pauses, World::pause),
        (kinds.transfers, |w| w.act(FaultAction::Transfer)),
        (kinds.daemon_crashes, |w| {
            let index = w.random_worker();
            w.act(FaultAction::DaemonCrash(index));
        }),
        (kinds.supervisor_deaths, |w| {
            let index = w.random_worker();
            let both = w.sim.rng.permille(400);
            w.act(if both {
                FaultAction::BothCrash(index)
            } else {
                FaultAction::SupervisorCrash(index)
            });
        }),
        (kinds.machine_crashes, |w| {
            let index = w.random_worker();
            w.act(FaultAction::PowerLoss(index));
        }),
        (kinds.clocks, |w| {
            let node = w.random_node();
            let offset = clock_skew(&mut w.sim);
            w.act(FaultAction::ClockJump(node, offset));
        }),
        (kinds.slow_disks, |w| {
            let (id, times) = (w.random_server(), w.sim.rng.within(5, 400));
            w.act(FaultAction::SlowDisk(id, times));
            let duration = w.sim.rng.within(500, 10_000);
            w.schedule_fault(duration, FaultAction::SlowDisk(id, 1));
        }),
        (kinds.failing_disks, |w| {
            let id = w.random_server();
            w.act(FaultAction::SyncFailure(id));
        }),
        (kinds.full_disks, |w| {
            let (id, duration) = (w.random_server(), w.sim.rng.within(500, 25_000));
            w.act(FaultAction::FullDisk(id, true));
            w.schedule_fault(duration, FaultAction::FullDisk(id, false));
        }),
        (kinds.server_replacements, |w| {
            let id = w.random_server();
            w.act(FaultAction::ReplaceServer(id));
        }),
        (kinds.worker_replacements, |w| {
            let index = w.random_worker();
            w.act(FaultAction::ReplaceWorker(index));
        }),
    ];
    all.into_iter()
        .filter(|(on, _)| *on)
        .map(|(_, inject)| inject)
        .collect()
}
