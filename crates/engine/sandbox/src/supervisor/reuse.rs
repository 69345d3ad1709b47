//! Creates, assigns and retires sandboxes that are reused for a job's short tasks.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use prism_runtime::{Launch, Scratch};
use prism_sys::process::{self, ChildExit, Fork};
use prism_sys::table::{Entry, State};
use prism_sys::{mounts, stdio};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

use super::state::{MAX_RUNS, Supervisor};
use crate::child::{self, SlotHandles, Stdio};
use crate::slots::Slot;
use crate::spawner::{self, SpawnFds, SpawnWork};

/// How long one waits for its next task.
const IDLE: Duration = Duration::from_millis(100);

/// One with volumes takes no task after so long: their paths may lead elsewhere by then.
const WITH_VOLUMES: Duration = Duration::from_secs(2);

/// Descriptors that its first process needs.
const OPEN_FILES: u32 = 64;

/// One of them.
#[derive(Debug)]
pub struct ReusableSandbox {
    pid: u32,
    socket: OwnedFd,
    /// The namespace of its host name, from its second task on.
    names: Option<OwnedFd>,
    /// What it was built for, from which template, and when.
    first: Launch,
    template: u64,
    built: Instant,
    /// The processor time and the largest process of its earlier tasks, which the kernel counts at the end of its first process.
    earlier: (u64, u64),
}

/// Those that have no task.
#[derive(Debug, Default)]
pub struct Pool {
    /// Each with when it goes, in that order.
    idle: Vec<(Box<ReusableSandbox>, Slot, Instant)>,
    /// The slots of those that were killed, by their first process.
    dying: HashMap<u32, Slot>,
    /// The namespace of this process's host name, if it may come back to that; looked for at need.
    own_names: std::cell::OnceCell<Option<File>>,
}

impl Pool {
    /// When the next one goes.
    pub fn due(&self) -> Option<Instant> {
        self.idle.first().map(|(.., until)| *until)
    }
}

impl ReusableSandbox {
    /// Whether a new sandbox for this task would be built the same.
    fn suits(&self, launch: &Launch) -> bool {
        fn shape(it: &Launch) -> impl PartialEq {
            let job = it.id.as_task().map(|task| task.job);
            let cwd = it.program.as_ref().map(|program| &program.cwd);
            let mounts = (&it.image, &it.layers, &it.volumes, &it.scratch);
            (job, cwd, mounts, &it.limits)
        }
        shape(&self.first) == shape(launch)
            && (self.built.elapsed() < WITH_VOLUMES || launch.volumes.is_empty())
    }

    /// Notes what a task has used that is over.
    pub fn count(&mut self, entry: &Entry) {
        if let State::Exited { cpu_us, peak, .. } = entry.state() {
            self.earlier = (self.earlier.0 + cpu_us, self.earlier.1.max(peak));
        }
    }

    /// The end of its first process, as that of the task that it had then. A peak below an earlier one is not known.
    pub fn of_last_task(&self, ended: ChildExit, entry: &Entry) -> ChildExit {
        let (cpu_us, peak) = self.earlier;
        ChildExit {
            pid: ended.pid,
            status: if entry.has_succeeded() {
                0
            } else {
                ended.status
            },
            cpu_us: ended.cpu_us.saturating_sub(cpu_us),
            peak: if ended.peak > peak { ended.peak } else { 0 },
        }
    }

    /// Gives it a task; answers its first process.
    pub fn order(&self, index: usize, launch: &Launch, stdio: &Stdio) -> io::Result<u32> {
        let (socket, work) = (self.socket.as_fd(), SpawnWork::First(0, launch));
        let sent = spawner::send_request(socket, index, work, &SpawnFds::default(), stdio);
        sent.ok_or(io::ErrorKind::FileTooLarge)?.map(|()| self.pid)
    }
}

impl Supervisor {
    /// Whether a task may run in one. Another attempt never does: it is to owe nothing to where the last one failed.
    pub(super) fn may_reuse(&self, launch: &Launch) -> bool {
        child::skips_start_wakeup(launch) && launch.network.is_none() && launch.devices.is_empty()
            && launch.service.is_none()
            && launch.monitor.is_none()
            // A reused sandbox starts its tasks as root, and writes their files where they start.
            && !launch.selects_user()
            && launch.program.as_ref().is_some_and(|it| matches!(&*it.cwd, "" | "/work"))
            && launch.id.as_task().is_some_and(|task| task.attempt == 1)
            && launch
                .program
                .as_ref()
                .is_some_and(|it| !it.stdin && it.tty.is_none())
            && matches!(launch.scratch, Scratch::Memory { .. })
            && !(1..OPEN_FILES).contains(&launch.limits.nofile)
            // Its first process may have no power over the modes of files left when it writes these.
            && (self.user.is_none() || launch.files.is_empty() || launch.volumes.iter().all(|it| it.read_only))
            && !self.template.shares_proc
            && spawner::fits(launch)
            && self.own_names().is_some()
    }

    fn own_names(&self) -> Option<&File> {
        let open = || {
            // A normal user may enter only a namespace of its own making. Its plain programs, the launcher's, keep the host's.
            if self.launcher.is_some() {
                process::unshare(self.proof, libc::CLONE_NEWUTS).ok()?;
            }
            let own = File::open("/proc/self/ns/uts").ok()?;
            process::join(self.proof, own.as_fd(), libc::CLONE_NEWUTS).ok()?;
            Some(own)
        };
        self.reusable.own_names.get_or_init(open).as_ref()
    }

    /// Makes one in a slot, and gives it its first task.
    pub(super) fn build_reusable(
        &self,
        (index, launch): (usize, &Launch),
        slot: &Slot,
        stdio: &Stdio,
    ) -> io::Result<(Box<ReusableSandbox>, u32)> {
        let kind = SocketType::SEQPACKET;
        let (socket, theirs) = socketpair(AddressFamily::UNIX, kind, SocketFlags::CLOEXEC, None)?;
        let mut made = Box::new(ReusableSandbox {
            pid: 0,
            socket,
            names: None,
            first: launch.clone(),
            template: self.template.number,
            built: Instant::now(),
            earlier: (0, 0),
        });
        made.order(index, launch, stdio)?;
        let driver = self.driver.as_deref();
        let flags = u64::from(libc::CLONE_NEWPID.cast_unsigned());
        let Fork::Parent(pid) = process::fork(self.proof, flags, SpawnFds::of(driver, slot).into)?
        else {
            let tasks = (theirs, &self.table[..MAX_RUNS]);
            child::reused::init(
                &self.context(index),
                &SlotHandles::of(driver, slot),
                launch,
                tasks,
            )
        };
        made.pid = pid;
        Ok((made, pid))
    }

    /// One that waits and suits a task, made ready for it.
    pub(super) fn take_reusable(
        &mut self,
        launch: &Launch,
    ) -> Option<(Box<ReusableSandbox>, Slot)> {
        let suits = |it: &ReusableSandbox| it.template == self.template.number && it.suits(launch);
        let at = self.reusable.idle.iter().position(|(it, ..)| suits(it))?;
        let (mut found, mut slot, _) = self.reusable.idle.remove(at);
        if slot.reset_for_reuse(self.driver.as_deref(), &launch.limits)
            && self.rename(&mut found, &launch.hostname).is_ok()
        {
            return Some((found, slot));
        }
        self.retire(&found, slot);
        None
    }

    fn rename(&self, sandbox: &mut ReusableSandbox, name: &str) -> io::Result<()> {
        if sandbox.names.is_none() {
            sandbox.names = stdio::receive_fd(sandbox.socket.as_fd())?;
        }
        let both = sandbox.names.as_ref().zip(self.own_names());
        let (theirs, own) = both.ok_or(io::ErrorKind::NotFound)?;
        process::join(self.proof, theirs.as_fd(), libc::CLONE_NEWUTS)?;
        let named = mounts::set_hostname(name);
        process::join(self.proof, own.as_fd(), libc::CLONE_NEWUTS).and(named)
    }

    /// A task's program is over and its first process stays, so no exit will tell of that.
    pub(super) fn finish_in_reusable(&mut self, index: usize) {
        let Some(run) = self.run(index) else {
            return;
        };
        let pid = run.pid;
        if run.stop_cause.is_some() {
            // Signals for it may be on their way, which must not meet the next.
            return self.kill(index);
        }
        self.by_pid.remove(&pid);
        self.announce(index, pid);
        self.finish(
            index,
            ChildExit {
                pid,
                status: 0,
                cpu_us: 0,
                peak: 0,
            },
        );
    }

    /// Keeps one for the next task.
    pub(super) fn keep_reusable(&mut self, sandbox: Box<ReusableSandbox>, slot: Slot) {
        self.reusable
            .idle
            .push((sandbox, slot, Instant::now() + IDLE));
    }

    /// Ends one that has no task.
    pub(super) fn retire(&mut self, sandbox: &ReusableSandbox, slot: Slot) {
        self.signal_all(&[sandbox.pid], libc::SIGKILL);
        self.reusable.dying.insert(sandbox.pid, slot);
    }

    /// Ends those that have waited in vain.
    pub(super) fn retire_idle(&mut self, now: Instant) {
        while self.reusable.due().is_some_and(|due| due <= now) {
            let (sandbox, slot, _) = self.reusable.idle.remove(0);
            self.retire(&sandbox, slot);
        }
    }

    /// Ends all, and waits until their slots are free.
    pub(super) fn clear_reusable(&mut self) {
        self.retire_idle(Instant::now() + IDLE);
        for (pid, slot) in std::mem::take(&mut self.reusable.dying) {
            let _ = process::reap(Some(pid), true);
            self.may_exit_soon.remove(&pid);
            self.slots.release(slot, self.driver.as_deref());
        }
    }

    /// A child has ended: says whether it was the first process of one without a task.
    pub(super) fn reusable_ended(&mut self, pid: u32) -> bool {
        let Pool { idle, dying, .. } = &mut self.reusable;
        let at = idle.iter().position(|(it, ..)| it.pid == pid);
        let slot = dying.remove(&pid).or_else(|| Some(idle.remove(at?).1));
        slot.map(|slot| self.slots.release(slot, self.driver.as_deref()))
            .is_some()
    }
}
