//! Runs file operations with the access that they need. A daemon without root cannot read a file
//! of mode 000 or of another sandbox user, so a denied operation is repeated in a child process
//! that is root in a user namespace.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use prism_sys::process::{SingleThread, unshare};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::DirectoryOptions;
use crate::capture::{SpooledObject, copy_changes};
use crate::error::{CheckpointError, Result};
use crate::index::DirectoryIndex;
use crate::restore::apply_metadata;
use crate::scan::DirectoryTree;
use crate::selection::FileSelection;
use crate::update::IndexUpdate;
use crate::{unsaved, workdir};

const COMMAND: &str = "access-agent-directory";

/// Whether this program handles [`COMMAND`].
static HAS_COMMAND: AtomicBool = AtomicBool::new(false);

/// Each operation can be repeated after a failure.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum FileOperation {
    Remove,
    ApplyMetadata(Option<(u32, u32)>),
    RestoreWorkdir,
    ScanWorkdir,
    FindUnsaved,
    Compare,
    /// Copies the changes of a frozen program, and watches its files.
    Capture,
    /// Records the changes of a running program in the index, as its observed ones.
    Observe,
    FindOverwritten,
    KeepOverwritten,
    ApplyDeferred(Option<workdir::deferred::StepKey>),
    RemoveStaged,
    FindChanged,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct FoundChanges {
    pub(crate) has_changed: bool,
    pub(crate) update: IndexUpdate,
    pub(crate) chunks: Vec<SpooledObject>,
    pub(crate) warnings: Vec<String>,
    pub(crate) changed_paths: Vec<String>,
    pub(crate) overwritten: Vec<usize>,
}

#[derive(Serialize, Deserialize)]
enum HelperReply {
    Done(Box<(DirectoryIndex, FileSelection, FoundChanges)>),
    Limit(String),
    Failed(String),
}

impl FileOperation {
    pub(crate) fn run(
        self,
        options: &DirectoryOptions,
        selection: &mut FileSelection,
        index: &mut DirectoryIndex,
        spool: Option<&File>,
    ) -> Result<FoundChanges> {
        // IDs mean something else outside the sandboxes' user namespace.
        let maps_owner = matches!(self, Self::ApplyMetadata(Some(_))) && options.users.is_some();
        let mut result = match maps_owner {
            true => Err(io::Error::from(ErrorKind::PermissionDenied).into()),
            false => self.run_here(&options.path, selection, index, spool),
        };
        if matches!(
            (self, &result),
            (Self::Capture, Err(CheckpointError::Io(_)))
        ) && selection.watcher.suspend()
        {
            result = self.run_here(&options.path, selection, index, spool);
        }
        match result {
            Err(CheckpointError::Io(error))
                if error.kind() == ErrorKind::PermissionDenied
                    && HAS_COMMAND.load(Ordering::Relaxed) =>
            {
                self.run_in_child(options, selection, index, spool)
            }
            result => result,
        }
    }

    fn run_here(
        self,
        path: &Path,
        selection: &mut FileSelection,
        index: &mut DirectoryIndex,
        spool: Option<&File>,
    ) -> Result<FoundChanges> {
        let mut found = FoundChanges::default();
        let invalid = || io::Error::from(ErrorKind::InvalidInput);
        match self {
            Self::Remove => {
                let (parent, name) = path.parent().zip(path.file_name()).ok_or_else(invalid)?;
                prism_sys::beneath::remove_tree(File::open(parent)?, name)?;
            }
            Self::ApplyMetadata(owner) => {
                apply_metadata(&DirectoryTree::open(path)?, index, owner)?
            }
            Self::RestoreWorkdir => {
                let (root, deferred) = (selection.root.as_ref(), &mut selection.workdir.deferred);
                found.warnings = workdir::restore(path, root, &index.manifest(), deferred)?
            }
            Self::ApplyDeferred(step) => workdir::replay::apply(path, selection, step)?,
            Self::RemoveStaged => workdir::remove(&workdir::staging::location(path))?,
            Self::FindChanged => found.changed_paths = unsaved::changed(path, selection, index)?,
            Self::ScanWorkdir => selection.scan_workdir(index)?,
            Self::FindOverwritten => {
                found.overwritten = workdir::overwritten::find(selection, &index.manifest())?
            }
            Self::KeepOverwritten => {
                workdir::overwritten::keep(path, selection, &index.manifest())?
            }
            Self::FindUnsaved => found.warnings = unsaved::find(path, selection, index)?,
            Self::Compare => {
                let (files, watcher) = (selection.list(path, index)?, &mut selection.watcher);
                found.has_changed = index.differs(&files)? || {
                    watcher.confirm(watcher.look());
                    watcher.has_raced()
                };
            }
            Self::Capture => {
                let (files, watcher) = (selection.list(path, index)?, &mut selection.watcher);
                let spool = spool.ok_or_else(invalid)?;
                (found.update, found.chunks) = copy_changes(&files, index, Some(watcher), spool)?;
                watcher.watch_unread_files(&files);
            }
            Self::Observe => {
                let (files, sink) = (selection.list(path, index)?, spool.ok_or_else(invalid)?);
                index.observed = copy_changes(&files, index, None, sink)?.0;
            }
        }
        Ok(found)
    }

    /// The child's standard input is a socket for the request and reply. Its output is the spool.
    fn run_in_child(
        self,
        options: &DirectoryOptions,
        selection: &mut FileSelection,
        index: &mut DirectoryIndex,
        spool: Option<&File>,
    ) -> Result<FoundChanges> {
        let (socket, child_socket) = UnixStream::pair()?;
        let spool = spool.map(File::try_clone).transpose()?;
        let mut child = Command::new("/proc/self/exe")
            .arg(COMMAND)
            .arg(&options.path)
            .args(&options.users)
            // A thread of a preloaded library would prevent the change of namespace.
            .env_remove("LD_PRELOAD")
            .stdin(OwnedFd::from(child_socket))
            .stdout(spool.map_or_else(Stdio::null, Stdio::from))
            .spawn()?;
        let reply = send(&socket, &(self, &*selection, &*index)).and_then(|()| receive(&socket));
        drop(socket);
        let status = child.wait()?;
        match reply.map_err(|_| io::Error::other(format!("{COMMAND} ended with {status}")))? {
            HelperReply::Done(done) => {
                // The watches know nothing of what the child has found.
                let (mut watcher, found) = (std::mem::take(&mut selection.watcher), done.2);
                watcher.suspend();
                (*index, *selection) = (done.0, done.1);
                selection.watcher = watcher;
                Ok(found)
            }
            HelperReply::Limit(message) => Err(CheckpointError::Limit(message)),
            HelperReply::Failed(message) => Err(io::Error::other(message).into()),
        }
    }
}

/// Runs one operation on an agent's directory and exits, if the command line asks for that. Call
/// it in `main` before any thread exists.
pub fn maybe_directory_helper() {
    HAS_COMMAND.store(true, Ordering::Relaxed);
    let mut args = std::env::args_os().skip(1);
    if args.next().is_some_and(|command| command == COMMAND)
        && let Some(path) = args.next()
    {
        let served = serve(path.as_ref(), args.next().as_ref().map(Path::new));
        std::process::exit(i32::from(served.is_err()));
    }
}

fn serve(path: &Path, users: Option<&Path>) -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let spool = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let (operation, mut selection, mut index): (FileOperation, FileSelection, DirectoryIndex) =
        receive(&socket)?;
    let result = enter_namespace(users)
        .map(|()| operation.run_here(path, &mut selection, &mut index, Some(&spool)));
    let reply = match result {
        Ok(Ok(found)) => HelperReply::Done(Box::new((index, selection, found))),
        Ok(Err(CheckpointError::Limit(message))) => HelperReply::Limit(message),
        Ok(Err(CheckpointError::Io(error))) => HelperReply::Failed(error.to_string()),
        Ok(Err(error)) => HelperReply::Failed(error.to_string()),
        Err(error) => HelperReply::Failed(format!(
            "permission denied, and entering a user namespace failed: {error}"
        )),
    };
    send(&socket, &reply)
}

/// Without `users`, this account owns all files, so a namespace that maps only it is enough.
fn enter_namespace(users: Option<&Path>) -> io::Result<()> {
    if let Some(users) = users {
        let kind = Some(LinkNameSpaceType::User);
        return Ok(move_into_link_name_space(File::open(users)?.as_fd(), kind)?);
    }
    let (uid, gid) = (rustix::process::geteuid(), rustix::process::getegid());
    unshare(
        SingleThread::prove()?,
        UnshareFlags::NEWUSER.bits().cast_signed(),
    )?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("0 {} 1", uid.as_raw()))?;
    fs::write("/proc/self/gid_map", format!("0 {} 1", gid.as_raw()))
}

fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    socket.write_all(&postcard::to_vec(message).map_err(io::Error::other)?)?;
    socket.shutdown(Shutdown::Write)
}

fn receive<T: DeserializeOwned>(mut socket: &UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    socket.read_to_end(&mut bytes)?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}
