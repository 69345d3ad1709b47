//! Limits concurrent starts to fit process and open file limits, because a program that fails to
//! fork after starting cannot be rescued.

use std::collections::HashSet;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use prism_sys::creds;
use rustix::process::{Resource, getrlimit};

use super::launch::setup_concurrency;
use super::shortage::ALONE;
use super::state::Supervisor;
use crate::child::Stdio;
use crate::{cgroup, procfs};

/// What a small task has: the first process of its sandbox, a shell, and two that this starts.
const EACH: u64 = 4;

/// Files that are open now and then, and those that each run writes its output to.
const FILES: u64 = 16;
const FILES_EACH: u64 = 2;

/// More runs than this begin without another count.
const MANY: u64 = 10_000;

/// How soon processes are counted again while there is no room; longer where that takes long.
const AGAIN: Duration = Duration::from_millis(20);

/// How long a count holds, and how much longer for each run that may still begin by it.
const HOLDS: Duration = Duration::from_secs(1);
const HOLDS_EACH: Duration = Duration::from_millis(50);

/// What the last count has left.
#[derive(Debug, Default)]
pub struct StartCapacity {
    /// Runs that may begin before the next count.
    left: u64,
    /// When it is too old, and before when there is no other.
    old: Option<Instant>,
    next: Option<Instant>,
    /// Since when there is none.
    pub none_since: Option<Instant>,
}

impl Supervisor {
    /// The most processes and threads that this account may have, if it has such a limit.
    pub(super) fn most_processes(&self) -> Option<u64> {
        let is_root = self.user.is_none() && creds::uid() == 0;
        (!is_root)
            .then(|| getrlimit(Resource::Nproc).current)
            .flatten()
    }

    /// Whether one more run finds room for its processes; else when to ask again.
    pub(super) fn take_room(&mut self, now: Instant) -> Result<(), Instant> {
        if self.capacity.left == 0 || self.capacity.old.is_none_or(|old| old <= now) {
            if let Some(next) = self.capacity.next.filter(|next| *next > now) {
                return Err(next);
            }
            self.capacity.left = self.free_processes().map_or(MANY, |free| free / EACH);
            let soon = AGAIN.max(now.elapsed() * 10);
            let more = HOLDS_EACH * u32::try_from(self.capacity.left.min(MANY)).unwrap_or(0);
            self.capacity.next = Some(now + soon);
            self.capacity.old = Some(now + soon + HOLDS + more);
        }
        if let Some(left) = self.capacity.left.checked_sub(1) {
            (self.capacity.left, self.capacity.none_since) = (left, None);
            return Ok(());
        }
        // Others of this account may make room. If they do not, it is one after the other, and the kernel has the last word.
        let since = *self.capacity.none_since.get_or_insert(now);
        let alone = self.starting.is_empty() && !self.will_give_back();
        match alone && now.duration_since(since) >= ALONE {
            true => Ok(()),
            false => Err(now + AGAIN),
        }
    }

    /// Makes sure that room is left for the files of output when a run has these streams. The kernel gives the lowest number that is
    /// free, so it says how many are in use.
    pub(super) fn leave_files(&self, streams: &Stdio) -> std::io::Result<()> {
        let newest = streams.error.as_ref().or(streams.terminal.as_ref());
        let used = newest.map_or(0, |fd| u64::from(fd.as_raw_fd().unsigned_abs()));
        let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let spare = (FILES + FILES_EACH * self.by_id.len() as u64).min(most / 4);
        match used < most - spare {
            true => Ok(()),
            false => Err(std::io::Error::from_raw_os_error(libc::EMFILE)),
        }
    }

    /// How many more processes there may be once all runs have theirs; nothing where they have no limit.
    fn free_processes(&self) -> Option<u64> {
        let (account, groups) = (self.most_processes(), cgroup::free_processes());
        if account.is_none() && groups.is_none() {
            return None;
        }
        let (live, coming) = self.processes();
        let of_account = account.map_or(u64::MAX, |most| (most - most / 16).saturating_sub(live));
        let spawners = setup_concurrency().saturating_sub(self.spawner_pids().count()) as u64;
        let free = of_account.min(groups.unwrap_or(u64::MAX));
        Some(free.saturating_sub(coming + spawners))
    }

    /// Processes and threads of this account, and how many more its runs are about to start.
    pub(super) fn processes(&self) -> (u64, u64) {
        let mut seen = HashSet::new();
        let (mut live, mut coming) = (0, 0);
        for run in self.runs.iter().flatten() {
            let mut own = procfs::descendants(run.pid);
            own.push(run.pid);
            own.retain(|pid| *pid != 0 && seen.insert(*pid));
            let has: u64 = own.iter().map(|pid| procfs::threads(*pid)).sum();
            live += has;
            if !run.is_instance() {
                coming += EACH.saturating_sub(has);
            }
        }
        let others = procfs::of_user(creds::uid()).filter(|pid| !seen.contains(pid));
        (live + others.map(procfs::threads).sum::<u64>(), coming)
    }
}
