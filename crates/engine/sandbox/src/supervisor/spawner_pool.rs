//! Pool of spawner processes. Grows on demand and shrinks to one when idle.

use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use prism_sys::first::Record;
use prism_sys::process::{self, ChildExit, Fork};
use prism_sys::table::State;
use prism_types::RunId;
use rustix::net::{AddressFamily, Shutdown, SocketFlags, SocketType, socketpair};

use super::run::{Run, RunKind, RunPhase};
use super::state::{MAX_RUNS, Supervisor, TimerAction};
use crate::child::Stdio;
use crate::spawner::{self, SpawnFds, SpawnWork, SpawnerContext};

/// Most makers. Each has a record of the table, after those of the runs.
pub const MOST: usize = 32;

/// How long they stay without work, but for one.
const STAY: Duration = Duration::from_secs(2);

/// How soon a run that is to be killed is looked at again while it has no process yet.
const NO_PROCESS_YET: Duration = Duration::from_millis(5);

/// One of them.
#[derive(Debug)]
struct Spawner {
    pid: u32,
    socket: OwnedFd,
    /// Its last order.
    order: Option<(usize, RunId)>,
    /// The number of the template that it has.
    template: u64,
}

/// All of them.
#[derive(Debug, Default)]
pub struct SpawnerPool {
    list: Vec<Option<Spawner>>,
    used: Option<Instant>,
}

impl SpawnerPool {
    /// When those that have nothing to do go.
    pub fn due(&self) -> Option<Instant> {
        (self.list.iter().flatten().count() > 1).then_some(self.used? + STAY)
    }
}

impl Supervisor {
    /// Gives a maker its order; `false` if it could not be given.
    pub(super) fn order(
        &self,
        n: usize,
        index: usize,
        work: SpawnWork<'_>,
        brought: &SpawnFds<'_>,
        stdio: &Stdio,
    ) -> bool {
        let Some(Some(spawner)) = self.spawners.list.get(n) else {
            return false;
        };
        let own = &self.table[MAX_RUNS + n];
        own.reset();
        match spawner::order(spawner.socket.as_fd(), index, work, brought, stdio) {
            Some(Ok(())) => true,
            None => {
                own.running(0);
                false
            }
            // It is dying; its end is told by a signal.
            Some(Err(_)) => false,
        }
    }

    /// Notes who has the order of a run.
    pub(super) fn ordered(&mut self, n: usize, index: usize, id: &RunId) {
        if let Some(Some(spawner)) = self.spawners.list.get_mut(n) {
            spawner.order = Some((index, id.clone()));
        }
        self.spawners.used = Some(Instant::now());
    }

    /// One that has nothing to do, made if need be. `None` if none is to be had: then what it would make is to be forked.
    pub(super) fn free_spawner(&mut self) -> Option<usize> {
        self.programs.as_ref()?;
        let most = MOST.min(4 * super::launch::preparing_at_once());
        let free = |n: &usize| {
            let record = &self.table[MAX_RUNS + n];
            let spawner = self.spawners.list[*n].as_ref();
            spawner.is_some_and(|spawner| spawner.template == self.template.number)
                && matches!(record.state(), State::Running(_))
        };
        if let Some(n) = (0..self.spawners.list.len()).find(free) {
            return Some(n);
        }
        let n = match self.spawners.list.iter().position(Option::is_none) {
            Some(n) => n,
            None if self.spawners.list.len() < most => {
                self.spawners.list.push(None);
                self.spawners.list.len() - 1
            }
            None => return None,
        };
        let made = self.start_spawner(n).ok()?;
        self.spawners.list[n] = Some(made);
        Some(n)
    }

    /// The numbers of all of them.
    pub(super) fn spawner_pids(&self) -> impl Iterator<Item = u32> {
        self.spawners
            .list
            .iter()
            .flatten()
            .map(|spawner| spawner.pid)
    }

    fn start_spawner(&self, n: usize) -> std::io::Result<Spawner> {
        let kind = SocketType::SEQPACKET;
        let (ours, theirs) = socketpair(AddressFamily::UNIX, kind, SocketFlags::CLOEXEC, None)?;
        let own = &self.table[MAX_RUNS + n];
        own.reset();
        match process::fork(self.proof, 0, None)? {
            Fork::Parent(pid) => Ok(Spawner {
                pid,
                socket: ours,
                order: None,
                template: self.template.number,
            }),
            Fork::Child => {
                drop(ours);
                let Some([idle, waiting]) = &self.programs else {
                    process::exit(1)
                };
                let tools = SpawnerContext {
                    proof: self.proof,
                    own,
                    table: &self.table[..MAX_RUNS],
                    context: self.context(0),
                    wake: self.wake.as_fd(),
                    news: self.news[1].as_fd(),
                    programs: [idle.as_fd(), waiting.as_fd()],
                };
                spawner::serve(&tools, &theirs)
            }
        }
    }

    /// Lets those go that have had nothing to do for a while, but for one of the present template.
    pub(super) fn retire_spawners(&mut self, now: Instant) {
        if self.spawners.due().is_some_and(|due| due <= now) && self.starting.is_empty() {
            // Without its socket each ends by itself.
            let all = self.spawners.list.iter().enumerate();
            let live = all.filter_map(|(n, spawner)| Some((n, spawner.as_ref()?)));
            let mut live: Vec<_> = live.collect();
            live.sort_by_key(|(_, spawner)| spawner.template != self.template.number);
            for (n, spawner) in live.into_iter().skip(1) {
                // No longer free, whatever it said last.
                self.table[MAX_RUNS + n].reset();
                let _gone_already = rustix::net::shutdown(&spawner.socket, Shutdown::Both);
            }
            self.spawners.used = None;
        }
    }

    /// A child has ended: says whether it was a maker. What it was ordered and had not begun is over.
    pub(super) fn spawner_ended(&mut self, pid: u32) -> bool {
        let is_it = |spawner: &Option<Spawner>| spawner.as_ref().is_some_and(|m| m.pid == pid);
        let Some(n) = self.spawners.list.iter().position(is_it) else {
            return false;
        };
        let order = self.spawners.list[n]
            .take()
            .and_then(|spawner| spawner.order);
        if let Some((index, id)) = order
            && self.run(index).is_some_and(|run| run.id == id)
            && self.has_no_process(index)
        {
            let why = "the sandbox spawner was killed before the program started";
            self.table[index].failed(why);
            self.hear_children();
        }
        true
    }

    fn has_no_process(&mut self, index: usize) -> bool {
        let made = self.table[index].made();
        made == 0 && self.run(index).is_some_and(|run| is_unmade(run))
    }

    /// Learns the numbers of processes that makers have made.
    pub(super) fn note_made(&mut self) {
        for at in 0..self.starting.len() {
            self.note_one_made(self.starting[at]);
        }
    }

    /// Learns the number of a run's process, if a maker has made it since.
    pub(super) fn note_one_made(&mut self, index: usize) {
        let pid = self.table[index].made();
        let Some(run) = self.run(index) else {
            return;
        };
        if pid == 0 || !is_unmade(run) {
            return;
        }
        if matches!(run.kind, RunKind::Exec(_)) {
            run.helper = Some(pid);
            self.helpers.insert(pid, index);
        } else {
            run.pid = pid;
            self.by_pid.insert(pid, index);
        }
        self.busy.insert(pid);
    }

    /// Ends what could not be made.
    pub(super) fn end_unmade(&mut self) {
        for index in self.starting.clone() {
            if matches!(self.table[index].state(), State::Failed(_)) && self.has_no_process(index) {
                let nothing = ChildExit {
                    pid: 0,
                    status: 0,
                    cpu_us: 0,
                    peak: 0,
                };
                self.finish(index, nothing);
            }
        }
    }

    /// A run is to be killed that has no process: it is looked at again soon. Says whether it is such a one.
    pub(super) fn kill_when_made(&mut self, index: usize) -> bool {
        self.note_made();
        if !self.has_no_process(index) {
            return false;
        }
        let Some(id) = self.run(index).map(|run| run.id.clone()) else {
            return false;
        };
        self.alarm(id, NO_PROCESS_YET, TimerAction::Kill);
        true
    }

    /// Takes in what waiting first processes tell of their programs.
    pub(super) fn hear_news(&mut self) {
        let mut buffer = std::mem::take(&mut self.buffer);
        let whole = buffer.len() / Record::SIZE * Record::SIZE;
        while let Ok(n) = rustix::io::read(&self.news[0], &mut buffer[..whole]) {
            let records = buffer[..n].chunks_exact(Record::SIZE);
            for record in records.filter_map(Record::read) {
                self.hear(&record);
            }
            if n < whole {
                break;
            }
        }
        self.buffer = buffer;
    }

    fn hear(&mut self, record: &Record) {
        let Some((index, in_memory)) = spawner::read_tag(record.tag) else {
            return;
        };
        let (Some(entry), Some(status)) = (self.table[..MAX_RUNS].get(index), record.status) else {
            return;
        };
        if in_memory {
            entry.keep_room(record.room);
        }
        if record.others {
            entry.left(status, record.cpu_us, record.peak);
            self.note_left(index);
        } else {
            entry.ended(status, record.cpu_us, record.peak);
        }
    }
}

/// Whether no process of it is known.
fn is_unmade(run: &Run) -> bool {
    match run.kind {
        RunKind::Task | RunKind::Sandbox => run.pid == 0,
        RunKind::Exec(_) => run.helper.is_none() && run.phase == RunPhase::Starting,
        RunKind::Plain => false,
    }
}
