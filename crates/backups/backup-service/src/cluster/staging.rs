//! Collects the cluster's own data in a directory on the leader.
//!
//! The directory normally stays on the data disk, so that the next backup adds only what is new.
//! A full disk is when a backup is most wanted, so the data then goes to memory instead.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use prism_types::{Name, NodeId, Reason, Rejection};
use tempfile::TempDir;
use tokio::sync::Mutex;

use super::{MANIFEST, Manifest, backup_directory, blocking, disk_error, images};
use crate::Operation;
use crate::cluster_state::directory;
use crate::cluster_state::space::{BackupSpace, MEMORY};

/// The thread of a cancelled backup may still be writing.
static WRITING: Mutex<()> = Mutex::const_new(());

pub(super) struct StagingDirectory {
    root: PathBuf,
    pub space: BackupSpace,
    _in_memory: Option<TempDir>,
}

impl StagingDirectory {
    fn on_disk(root: PathBuf) -> io::Result<Self> {
        Ok(Self {
            space: BackupSpace::on_disk(&root)?,
            root,
            _in_memory: None,
        })
    }

    fn in_memory(prefix: &str) -> io::Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix(prefix)
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir_in(MEMORY)?;
        Ok(Self {
            root: dir.path().to_owned(),
            space: BackupSpace::in_memory(Path::new(MEMORY))?,
            _in_memory: Some(dir),
        })
    }

    /// The files to back up.
    pub fn path(&self) -> PathBuf {
        self.root.join("current")
    }

    fn unfinished_marker(&self) -> PathBuf {
        self.root.join("unfinished")
    }

    /// Objects are written without a sync, so those of an unfinished backup cannot be trusted.
    fn discard_unfinished(&self) -> io::Result<()> {
        if self.unfinished_marker().try_exists()? {
            for part in ["agents", "images", "uploads"] {
                prism_fs::if_found(fs::remove_dir_all(self.path().join(part)))?;
            }
        }
        Ok(())
    }

    fn begin(&self) -> io::Result<()> {
        self.discard_unfinished()?;
        self.space.admit(0)?;
        prism_fs::replace(&self.unfinished_marker(), b"")?;
        prism_fs::private_dir(&self.path())?;
        fs::create_dir_all(self.path().join(images::LAYERS))
    }

    /// Call this after the capture, which syncs the file system.
    pub fn finish(&self) -> Result<(), Rejection> {
        fs::remove_file(self.unfinished_marker()).map_err(disk_error)
    }
}

/// A directory with the cluster's data, and descriptions of the data that it lacks.
type StagedData = (Arc<StagingDirectory>, Vec<String>);

pub(super) async fn stage(
    op: &Operation,
    node: NodeId,
    repository: &Name,
) -> Result<StagedData, Rejection> {
    let prefix = format!("prism-cluster-backup-{node}-");
    remove_leftovers(&prefix).await;
    match stage_on_disk(op, node, repository).await {
        Err(on_disk) if on_disk.reason == Reason::Pressure => {
            let in_memory = async {
                let dir = StagingDirectory::in_memory(&prefix).map_err(disk_error)?;
                fill(op, Arc::new(dir), repository).await
            };
            in_memory.await.map_err(|mut error| {
                error.message =
                    format!("{}; in memory instead: {}", on_disk.message, error.message);
                error
            })
        }
        staged => staged,
    }
}

/// Frees the memory of a backup that a crash interrupted.
async fn remove_leftovers(prefix: &str) {
    let _guard = WRITING.lock().await;
    for (_, path) in prism_fs::entries(Path::new(MEMORY)).filter(|it| it.0.starts_with(prefix)) {
        let _retried_by_the_next_backup = fs::remove_dir_all(path);
    }
}

async fn stage_on_disk(
    op: &Operation,
    node: NodeId,
    repository: &Name,
) -> Result<StagedData, Rejection> {
    let root = backup_directory(&op.service, node).await?;
    let dir = Arc::new(StagingDirectory::on_disk(root).map_err(disk_error)?);
    let staged = fill(op, dir.clone(), repository).await;
    if staged
        .as_ref()
        .is_err_and(|it| it.reason == Reason::Pressure)
    {
        blocking(move || dir.discard_unfinished()).await?;
    }
    staged
}

async fn fill(
    op: &Operation,
    dir: Arc<StagingDirectory>,
    repository: &Name,
) -> Result<StagedData, Rejection> {
    op.set_phase("copying the state and uploads");
    let guard = WRITING.lock().await;
    let (control, target) = (op.service.control.clone(), dir.clone());
    let (written, previous, _guard) = blocking(move || {
        target.begin()?;
        let written = directory::back_up(&control, &target.path(), &target.space);
        Ok((written, Manifest::read(&target.path()), guard))
    })
    .await?;
    let mut written = written?;
    op.set_phase("copying images");
    let previous = previous.map(|it| it.images).unwrap_or_default();
    let manifest = Manifest {
        repository: repository.clone(),
        images: images::collect(&op.service, &dir, previous, &mut written).await?,
        missing: written.missing.clone(),
    };
    let path = dir.path();
    blocking(move || {
        prism_fs::replace(&path.join(MANIFEST), &serde_json::to_vec(&manifest)?)?;
        images::remove_unused(&path, &manifest.images)
    })
    .await?;
    Ok((dir, written.missing))
}
