//! An agent's directory on a node, and its relation to the committed version.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prism_agent_blobs::{BlobRef, WORKDIR_CHANGES};
use prism_types::Digest;
use prism_types::agent::LayerListing;

use crate::error::Result;
use crate::helper::{FileOperation, FoundChanges};
use crate::index::DirectoryIndex;
use crate::restore::write_files;
use crate::scan::{DirectoryTree, below};
use crate::selection::FileSelection;
use crate::workdir::deferred::{NO_STEP, StepKey};
use crate::workdir::overwritten;
use crate::{BlobClient, Capture, RootLayout, paging, unsaved};

/// The location and ownership of an agent's directory.
#[derive(Clone, Debug)]
pub struct DirectoryOptions {
    /// The directory. Its parent must be private to the daemon, and also holds the spool.
    pub path: PathBuf,
    /// The program's user and group, unless it runs as root. They own all restored files.
    pub owner: Option<(u32, u32)>,
    /// The sandboxes' user namespace, if it differs from the daemon's.
    pub users: Option<PathBuf>,
}

/// The directory of one run.
#[derive(Debug)]
pub struct AgentDirectory {
    options: DirectoryOptions,
    /// The last confirmed version and the number of its capture, or 0 for a restored one.
    committed: Option<(u64, DirectoryIndex)>,
    selection: FileSelection,
    may_page: bool,
    /// Present from a restore until the first step, while the program may be replaying.
    replay_blobs: Option<BlobClient>,
    captures: u64,
    /// The number of the capture whose upload began last.
    last_upload: Arc<AtomicU64>,
}

fn step_key(effect_key: &str) -> StepKey {
    Digest::of(effect_key.as_bytes()).short()
}

/// The committed index if changes can be relative to it, and otherwise the empty one.
fn base_or<'a>(
    committed: &'a mut Option<(u64, DirectoryIndex)>,
    has_base: bool,
    empty: &'a mut DirectoryIndex,
) -> &'a mut DirectoryIndex {
    let base = committed.as_mut().filter(|_| has_base);
    base.map_or(empty, |(_, index)| index)
}

impl AgentDirectory {
    /// Replaces the directory with a version, or with an empty one. No program may be using it.
    pub fn restore(
        options: DirectoryOptions,
        version: Option<BlobRef>,
        blobs: &BlobClient,
    ) -> Result<Self> {
        let (mut index, mut selection) = (DirectoryIndex::default(), FileSelection::default());
        if options.path.try_exists()? {
            FileOperation::Remove.run(&options, &mut selection, &mut index, None)?;
        }
        FileOperation::RemoveStaged.run(&options, &mut selection, &mut index, None)?;
        let downloaded = version.map(|version| paging::download(version, blobs));
        let (manifest, pages) = downloaded.transpose()?.unwrap_or_default();
        index = DirectoryIndex::new(&manifest, pages);
        prism_fs::private_dir(&options.path)?;
        write_files(&DirectoryTree::open(&options.path)?, &manifest, blobs)?;
        // An account without subordinate IDs cannot assign files to another user.
        let has_users = options.users.is_some() || rustix::process::geteuid().is_root();
        let owner = options.owner.filter(|_| has_users);
        FileOperation::ApplyMetadata(owner).run(&options, &mut selection, &mut index, None)?;
        Ok(Self {
            committed: Some((0, index)),
            selection,
            replay_blobs: version.map(|_| blobs.clone()),
            ..Self::adopt(options)
        })
    }

    /// Sets the ignore patterns, and moves the saved changes to the working directory into the root
    /// of a sandbox that has yet to start. Call it once, after [`Self::restore`]. Returns warnings.
    pub fn select(&mut self, ignore: Vec<String>, root: Option<RootLayout>) -> Result<Vec<String>> {
        self.selection = FileSelection::new(ignore, root);
        if let Some((_, index)) = &self.committed {
            self.selection.workdir.set_saved(index);
        }
        let mut warnings = self.selection.invalid_patterns();
        warnings.extend(self.run(FileOperation::RestoreWorkdir)?.warnings);
        self.run(FileOperation::ScanWorkdir)?;
        self.leave_steps();
        self.selection.store(&self.options.path)?;
        Ok(warnings)
    }

    /// Whether restored changes to the files of setup code are waiting for [`Self::apply_deferred`].
    pub fn has_deferred(&self) -> bool {
        self.selection.workdir.deferred.pending.is_some()
    }

    /// Applies the deferred changes of a step that the program has reached, and all the others if
    /// its code is about to run. `root` finds the running sandbox's root.
    pub fn apply_deferred(
        &mut self,
        effect_key: &str,
        will_run: bool,
        root: impl FnOnce() -> std::io::Result<PathBuf>,
    ) -> Result<()> {
        let (step, pending) = (
            step_key(effect_key),
            &self.selection.workdir.deferred.pending,
        );
        if !pending
            .as_ref()
            .is_some_and(|it| will_run || it.contains_key(&step))
        {
            return Ok(());
        }
        self.selection.mounted_root = root()?;
        self.run(FileOperation::ApplyDeferred(Some(step)))?;
        if will_run {
            self.run(FileOperation::ApplyDeferred(None))?;
            // A concurrent change can fail the scan, which the step's start repeats.
            _ = self.run(FileOperation::ScanWorkdir);
            self.selection.store(&self.options.path)?;
            self.run(FileOperation::RemoveStaged)?;
        }
        Ok(())
    }

    /// Names the step whose replay will apply the deferred changes that are found from now on.
    pub fn set_step(&mut self, effect_key: &str) {
        self.selection.workdir.deferred.step = step_key(effect_key);
    }

    /// Like [`Self::leave_steps`], but later changes are still saved. New directories are deferred,
    /// because setup code may have created them.
    pub fn leave_steps_to_background(&mut self) {
        self.selection.workdir.in_background = true;
        self.selection.workdir.deferred.step = NO_STEP;
    }

    /// Names the first few files that were written since the last save.
    pub fn changed_files(&mut self) -> Result<Vec<String>> {
        Ok(self.run(FileOperation::FindChanged)?.changed_paths)
    }

    /// Attributes later changes in the working directory to steps, which means that they are saved.
    pub fn enter_step(&mut self) {
        if !self.selection.workdir.outside_steps && !self.selection.workdir.in_background {
            return;
        }
        if let Err(error) = self.keep_overwritten() {
            tracing::warn!(%error, "cannot keep the saved files that a replay has overwritten");
        }
        self.replay_blobs = None;
        let mut result = self.run(FileOperation::ScanWorkdir).map(drop);
        self.selection.workdir.outside_steps = false;
        self.selection.workdir.in_background = false;
        if self.selection.workdir.deferred.assign_to_step() {
            self.selection.watcher.require_workdir_scan();
        }
        if std::mem::take(&mut self.selection.workdir.setup_changed) {
            result = result.and(self.selection.store(&self.options.path));
        }
        if let Err(error) = result {
            // At worst, more files are saved.
            tracing::debug!(%error, "cannot record the files that precede a step");
        }
    }

    fn keep_overwritten(&mut self) -> Result<()> {
        let Some(blobs) = self.replay_blobs.clone() else {
            return Ok(());
        };
        let positions = self.run(FileOperation::FindOverwritten)?.overwritten;
        if let Some((_, index)) = &self.committed
            && !positions.is_empty()
        {
            overwritten::download(&self.options.path, &index.manifest(), &positions, &blobs)?;
            self.selection.watcher.require_workdir_scan();
            self.run(FileOperation::KeepOverwritten)?;
        }
        Ok(())
    }

    /// Reverses [`Self::enter_step`]. The last step's changes must have been checked or captured.
    pub fn leave_steps(&mut self) {
        self.selection.workdir.outside_steps = true;
    }

    /// Returns a bounded list of warnings that name files which no save will include.
    pub fn unsaved_files(&mut self) -> Result<Vec<String>> {
        self.unsaved_files_with(|_| LayerListing::default())
    }

    /// Like [`Self::unsaved_files`], for a run that may be a guest. `list_guest` lists directories
    /// of the writable layer on the guest's own disk.
    pub fn unsaved_files_with(
        &mut self,
        list_guest: impl Fn(&[Vec<u8>]) -> LayerListing,
    ) -> Result<Vec<String>> {
        let mut warnings = self.run(FileOperation::FindUnsaved)?.warnings;
        warnings.extend(unsaved::find_in_guest(&self.selection, list_guest));
        Ok(unsaved::shorten(warnings))
    }

    /// A digest of what a save would change now. The program can keep running, but a concurrent
    /// change can result in `None`.
    pub fn fingerprint(&mut self) -> Option<Digest> {
        let sink = File::options().write(true).open("/dev/null").ok()?;
        let (mut empty, has_base) = (DirectoryIndex::default(), self.base().is_some());
        let index = base_or(&mut self.committed, has_base, &mut empty);
        if !has_base {
            self.selection.watcher.restart();
        }
        FileOperation::Observe
            .run(&self.options, &mut self.selection, index, Some(&sink))
            .ok()?;
        index.observed.digest(index)
    }

    fn run(&mut self, operation: FileOperation) -> Result<FoundChanges> {
        let mut empty = DirectoryIndex::default();
        let index = self
            .committed
            .as_mut()
            .map_or(&mut empty, |(_, index)| index);
        operation.run(&self.options, &mut self.selection, index, None)
    }

    /// Takes over a directory after a daemon restart. It counts as changed until its first save.
    pub fn adopt(options: DirectoryOptions) -> Self {
        Self {
            selection: FileSelection::load(&options.path),
            may_page: false,
            replay_blobs: None,
            options,
            committed: None,
            captures: 0,
            last_upload: Arc::default(),
        }
    }

    /// The committed version, unless an upload is unconfirmed. A save that seemed to fail may have
    /// been committed, and the servers then collect the previous version's chunks.
    fn base(&mut self) -> Option<&mut DirectoryIndex> {
        let (number, index) = self.committed.as_mut()?;
        (*number >= self.last_upload.load(Ordering::Relaxed)).then_some(index)
    }

    /// Whether the directory may differ from the committed version. The program can keep running;
    /// every write that finished before this call is noticed.
    pub fn has_changed(&mut self) -> bool {
        // A concurrent change can cause an error. A lasting error also fails the capture.
        self.base().is_none()
            || !self
                .run(FileOperation::Compare)
                .is_ok_and(|found| !found.has_changed)
    }

    /// Whether the next check has much more to do than the previous one.
    pub fn has_many_events(&self) -> bool {
        self.selection.watcher.has_many_events()
    }

    /// Whether a capture would pay for its freeze by making later checks cheaper, even if nothing
    /// has changed. Only a capture can watch the files that the program has opened.
    pub fn is_worth_a_capture(&self) -> bool {
        self.selection.watcher.is_worth_a_freeze()
    }

    /// The number of times that checks and captures have read an entry's metadata.
    pub fn examined_entries(&self) -> u64 {
        self.selection.watcher.examined()
    }

    /// Makes the next few checks scan, as if watching had failed.
    #[doc(hidden)]
    pub fn suspend_watching(&mut self) {
        self.selection.watcher.suspend();
    }

    /// Lets later versions have paged manifests, which need data format 5.
    pub fn allow_pages(&mut self) {
        self.may_page = true;
    }

    /// Copies the changes while the program is frozen or has exited. Returns `None` if the
    /// directory equals the committed version.
    pub fn capture(&mut self) -> Result<Option<Capture>> {
        let has_base = self.base().is_some();
        match has_base {
            true => self.keep_overwritten()?,
            false => self.selection.watcher.restart(),
        }
        let spool = tempfile::tempfile_in(self.options.path.with_file_name("."))?;
        let (base, mut empty) = (self.committed_number(), DirectoryIndex::default());
        let index = base_or(&mut self.committed, has_base, &mut empty);
        self.captures += 1;
        self.selection.workdir.forget_sizes();
        let FoundChanges { update, chunks, .. } =
            FileOperation::Capture.run(&self.options, &mut self.selection, index, Some(&spool))?;
        let look = self.selection.watcher.look();
        if has_base && update.saved_changes(index).next().is_none() {
            update.apply(index);
            self.selection.watcher.confirm(look);
            return Ok(None);
        }
        Ok(Some(Capture {
            number: self.captures,
            last_upload: self.last_upload.clone(),
            base: has_base.then_some(base),
            look,
            version: paging::encode(index, &update, self.may_page)?,
            update,
            spool,
            chunks,
        }))
    }

    /// Whether changes to the sandbox's root can be saved or reported.
    pub fn has_root(&self) -> bool {
        self.selection.root.is_some()
    }

    /// A number that changes whenever a capture is committed.
    pub fn committed_number(&self) -> u64 {
        self.committed.as_ref().map_or(0, |(number, _)| *number)
    }

    /// Records that the leader committed the capture. Captures must commit in order.
    pub fn committed(&mut self, capture: Capture) {
        let mut index = match (capture.base, self.committed.take()) {
            (None, _) => DirectoryIndex::default(),
            (Some(base), Some((number, index))) if base == number => index,
            // The capture's base is gone, so the next save assumes nothing.
            _ => return self.selection.watcher.restart(),
        };
        let may_have_new_paths = capture.base.is_none()
            || capture.update.0.iter().any(|(path, file)| {
                below(WORKDIR_CHANGES, path).is_some()
                    && file.is_some() != index.get(path).is_some()
            });
        capture.update.apply(&mut index);
        index.pages = capture.version.pages;
        self.selection.watcher.confirm(capture.look);
        if may_have_new_paths
            && self.selection.workdir.set_saved(&index)
            && let Err(error) = self.selection.store(&self.options.path)
        {
            tracing::debug!(%error, "cannot record the saved paths for the next daemon");
        }
        self.committed = Some((capture.number, index));
    }
}
