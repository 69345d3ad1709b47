//! Runs file operations inside the sandbox user namespace, because a non-root node cannot otherwise
//! access files owned by its subordinate IDs.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use prism_runtime::RuntimeError;
use prism_sys::process::{self, SingleThread};

use super::{FileOp, FileOutcome};
use crate::supervisor::COMMAND;
use crate::wire;

/// Follows the supervisor's word on the command line.
pub(crate) const WORD: &str = "--files";
/// In place of a namespace's path: create one in which this account is root.
const NEW_NAMESPACE: &str = "new";

/// Does operations where the users of the files are known.
#[derive(Debug, Default)]
pub struct Helpers {
    /// One that waits for the next; others end when they are done.
    idle: Mutex<Option<Helper>>,
}

impl Helpers {
    /// Does one: in `users`, a user namespace, or in this process if there is none that differs.
    ///
    /// # Errors
    /// Those of [`FileOp::run`]; `Unavailable` when the helper fails.
    pub fn run(&self, users: Option<&Path>, op: &FileOp<'_>) -> Result<FileOutcome, RuntimeError> {
        let Some(users) = users else {
            return op.run();
        };
        let idle = self.take().filter(|helper| helper.users == users);
        // It may have ended since.
        if let Some(mut helper) = idle
            && helper.is_there()
        {
            return self.ask(helper, op);
        }
        let helper = Helper::start(users).map_err(failed)?;
        self.ask(helper, op)
    }

    /// Like [`Self::run`], but an account without subordinate IDs also sees its files as root's.
    ///
    /// # Errors
    /// Those of [`Self::run`].
    pub fn run_as_root(
        &self,
        users: Option<&Path>,
        op: &FileOp<'_>,
    ) -> Result<FileOutcome, RuntimeError> {
        let new = (!super::can_chown()).then_some(Path::new(NEW_NAMESPACE));
        self.run(users.or(new), op)
    }

    fn take(&self) -> Option<Helper> {
        self.idle
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
    }

    fn ask(&self, mut helper: Helper, op: &FileOp<'_>) -> Result<FileOutcome, RuntimeError> {
        let answer = helper.ask(op).map_err(failed)?;
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let other = idle.replace(helper);
        drop(idle);
        drop(other);
        answer
    }
}

fn failed(e: io::Error) -> RuntimeError {
    RuntimeError::Unavailable(format!("the sandbox file helper failed: {e}"))
}

#[derive(Debug)]
struct Helper {
    users: PathBuf,
    process: Child,
    to: Option<ChildStdin>,
    from: ChildStdout,
}

impl Helper {
    fn start(users: &Path) -> io::Result<Self> {
        let mut process = Command::new("/proc/self/exe")
            .args([COMMAND, WORD])
            .arg(users)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let (to, from) = (process.stdin.take(), process.stdout.take());
        Ok(Self {
            users: users.to_owned(),
            process,
            to,
            from: from.ok_or(io::ErrorKind::BrokenPipe)?,
        })
    }

    fn is_there(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }

    fn ask(&mut self, op: &FileOp<'_>) -> io::Result<Result<FileOutcome, RuntimeError>> {
        let to = self.to.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        to.write_all(&wire::frame(op, Vec::new())?)?;
        wire::read_frame(&mut self.from)
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        // It ends when nothing more can come, or cannot answer any more.
        self.to = None;
        let _ = io::copy(&mut self.from.by_ref().take(1 << 30), &mut io::sink());
        let _ = self.process.wait();
    }
}

/// The life of a helper: enters the namespace, then does what it is told until its standard input ends.
pub(crate) fn serve(users: &str) -> ! {
    let entered = SingleThread::prove().and_then(|proof| {
        if users == NEW_NAMESPACE {
            let (uid, gid) = (rustix::process::geteuid(), rustix::process::getegid());
            process::unshare(proof, libc::CLONE_NEWUSER)?;
            return crate::slots::map_own(0, uid.as_raw(), 0, gid.as_raw());
        }
        let users = File::open(users)?;
        process::join(proof, users.as_fd(), libc::CLONE_NEWUSER)
    });
    let (mut from, mut to) = (io::stdin().lock(), io::stdout().lock());
    loop {
        let Ok(op) = wire::read_frame::<FileOp<'_>>(&mut from) else {
            process::exit(0)
        };
        let answer = match &entered {
            Ok(()) => op.run(),
            Err(e) => Err(RuntimeError::Unavailable(format!(
                "cannot enter the sandbox user namespace: {e}"
            ))),
        };
        let told = wire::frame(&answer, Vec::new()).and_then(|bytes| {
            to.write_all(&bytes)?;
            to.flush()
        });
        if told.is_err() {
            process::exit(1)
        }
    }
}
