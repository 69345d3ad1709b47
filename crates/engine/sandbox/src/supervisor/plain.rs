//! Starts unsandboxed programs without forking when they need no files, terminal or new directory.
//! `child::plain` handles the rest.

use std::fs::{File, OpenOptions};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use prism_runtime::{Launch, Program, Scratch};
use prism_sys::start_error::StartError;
use prism_sys::table::Entry;
use prism_sys::vfork::{Setup, VforkHandle, VforkStep};
use prism_types::Bytes;

use super::state::Supervisor;
use crate::child::{self, ProcessLimits, Stdio, own_directory};
use crate::slots::Slot;

/// Memory that the kernel may take in the group for a process that has not yet left this one's memory, beside its arguments.
/// Were it killed for want of it, this process would be killed with it.
const SPARE: u64 = 1 << 20;

/// A program that shares this process's memory until it begins.
#[derive(Debug)]
pub struct VforkChild {
    start: VforkHandle,
    name: String,
    /// Where it is looked for.
    path: String,
    /// Its working directory.
    dir: String,
}

impl VforkChild {
    /// Whether its program has begun, or it is over.
    pub fn has_left(&self) -> bool {
        self.start.has_left()
    }

    /// Why it could not begin, if so.
    pub fn failure(&self) -> Option<StartError> {
        let (step, error) = self.start.failure()?;
        let what = match step {
            VforkStep::Join => "join the cgroup",
            VforkStep::Limit => "set resource limits",
            VforkStep::Directory => "enter working directory",
            VforkStep::Streams => "redirect a standard stream",
            VforkStep::Exec => {
                return Some(child::why(
                    (&self.name, &self.path),
                    Path::new(&self.dir),
                    &error,
                ));
            }
        };
        Some(format!("{what}: {error}").into())
    }
}

/// Its working directory, if it can just be entered.
fn directory(program: &Program) -> Option<File> {
    let dir = Path::new(&program.cwd);
    let flags = libc::O_PATH | libc::O_DIRECTORY;
    dir.is_absolute()
        .then(|| OpenOptions::new().read(true).custom_flags(flags).open(dir))?
        .ok()
}

impl Supervisor {
    /// Starts a plain program this way; `None` where it has to be forked.
    pub(super) fn start_apart(
        &self,
        entry: &'static Entry,
        launch: &Launch,
        slot: &Slot,
        stdio: &Stdio,
    ) -> Option<std::io::Result<(VforkChild, u32)>> {
        let program = launch.program.as_ref()?;
        let is_sent =
            !launch.files.is_empty() || !launch.layers.is_empty() || !launch.volumes.is_empty();
        if self.launcher.is_some() || program.tty.is_some() || is_sent {
            return None;
        }
        // It has to be killed for memory before the server is, and processes that share memory have one score for that.
        if self.driver.is_none() && crate::oom_score::of_work().is_some() {
            return None;
        }
        let own;
        let program = match &launch.scratch {
            Scratch::Memory { .. } => program,
            Scratch::Disk {
                dir,
                bytes: Bytes(0),
            } => {
                own = own_directory::make(dir, launch, program).ok()?;
                &own
            }
            Scratch::Disk { .. } => return None,
        };
        let directory = directory(program)?;
        let plan = child::plan(program).ok()?;
        let grouped = self.driver.as_deref().zip(slot.group.as_ref());
        let (mut joins, mut into) = (Vec::new(), None);
        if let Some((driver, group)) = grouped {
            let needed = group.held() + plan.bytes() as u64 + SPARE;
            if launch.limits.memory.0 != 0 && launch.limits.memory.0 < needed {
                return None;
            }
            into = driver.clone_into(group);
            joins = driver.joins(group);
        }
        let null = self.null.as_fd();
        let end = |end| Option::as_ref(end).map_or(null, OwnedFd::as_fd);
        let setup = Setup {
            joins,
            into,
            limits: ProcessLimits::plain(&launch.limits).list(self.driver.is_some()),
            directory: directory.as_fd(),
            streams: [end(&stdio.input), end(&stdio.output), end(&stdio.error)],
            umask: child::own_umask(),
            // Without a control group, what it has started is known by that.
            own_session: grouped.is_none(),
        };
        let name = program.argv.first().cloned().unwrap_or_default();
        let (path, dir) = (child::path_of(program).to_owned(), program.cwd.clone());
        let begun = VforkHandle::begin(self.proof, plan, &setup, entry);
        Some(begun.map(|(start, pid)| {
            (
                VforkChild {
                    start,
                    name,
                    path,
                    dir,
                },
                pid,
            )
        }))
    }
}
