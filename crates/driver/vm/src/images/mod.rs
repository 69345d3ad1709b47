//! The cache of cloud images, which root disks share as backing files.
//!
//! An image is the file `ALGORITHM-HEX`, whose modification time is its last known use. The
//! directory `ALGORITHM-HEX.users` lists its disks, which the worker deletes without notice.

mod download;
pub(crate) mod header;
#[cfg(test)]
mod tests;

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use prism_content::entries;
use prism_driver::{DriverError, DriverResult};
use prism_spec::{DiskFormat, ImageDigest, VmImage};
use prism_types::Bytes;

use crate::files::{self, PathContext, open_regular};
use crate::locks::KeyedLocks;
use crate::roots::StorageRoots;
use download::ImageDownload;
use header::DiskHeader;

#[derive(Debug)]
pub(crate) struct ImageCache {
    dir: PathBuf,
    max_size: Bytes,
    roots: StorageRoots,
    locks: KeyedLocks<PathBuf>,
}

/// A verified image.
#[derive(Debug)]
pub(crate) struct BaseImage {
    pub path: PathBuf,
    pub digest: ImageDigest,
    pub format: DiskFormat,
    pub size: u64,
    roots: StorageRoots,
}

impl ImageCache {
    pub(crate) fn new(dir: PathBuf, max_size: Bytes, roots: StorageRoots) -> Self {
        Self {
            dir,
            max_size,
            roots,
            locks: KeyedLocks::new(),
        }
    }

    /// Downloads the image unless it is cached, for as long as `is_wanted`.
    pub(crate) fn fetch(
        &self,
        image: &VmImage,
        is_wanted: &dyn Fn() -> bool,
    ) -> DriverResult<BaseImage> {
        let path = self.dir.join(format!(
            "{}-{}",
            image.digest.algorithm(),
            image.digest.hex()
        ));
        let _exclusive = self.locks.lock(path.clone());
        if !path.exists() {
            fs::create_dir_all(&self.dir).context("create", &self.dir)?;
            files::create_with(&path, |new| {
                let file = open_regular(new, true).context("open", new)?;
                ImageDownload {
                    image,
                    max_size: self.max_size,
                    is_wanted,
                }
                .write_to(&file)?;
                inspect(new, image, &self.roots)?;
                file.set_permissions(Permissions::from_mode(0o444))
                    .context("protect", new)
            })?;
        }
        mark_used(&path);
        inspect(&path, image, &self.roots)
    }

    /// Any doubt keeps the image, because its disks are unreadable without it.
    fn may_have_users(&self, image: &Path) -> bool {
        let is_stale = |entry: fs::DirEntry| {
            let disk = self.roots.read::<PathBuf>(&entry.path());
            matches!(disk, Ok(Some(disk)) if self.roots.is_deleted(&disk))
        };
        match fs::read_dir(users_dir(image)) {
            Ok(mut users) => !users.all(|entry| entry.is_ok_and(is_stale)),
            Err(e) => e.kind() != std::io::ErrorKind::NotFound,
        }
    }

    /// Removes images and partial downloads that nothing has used for `retention`.
    pub(crate) fn clean(&self, retention: Duration) {
        for (_, path) in entries(&self.dir).filter(|(_, path)| path.is_file()) {
            let Some(_exclusive) = self.locks.try_lock(path.clone()) else {
                continue;
            };
            let age = fs::metadata(&path)
                .ok()
                .and_then(|found| found.modified().ok()?.elapsed().ok());
            if self.may_have_users(&path) {
                mark_used(&path);
            } else if age.is_some_and(|age| age >= retention) {
                files::discard(&users_dir(&path));
                files::discard(&path);
            }
        }
    }
}

impl BaseImage {
    /// Keeps the image for as long as `disk` exists.
    pub(crate) fn add_user(&self, disk: &Path) -> DriverResult<()> {
        let dir = users_dir(&self.path);
        let entry = dir.join(files::name_for(disk));
        if self
            .roots
            .read::<PathBuf>(&entry)
            .is_ok_and(|known| known.as_deref() == Some(disk))
        {
            return Ok(());
        }
        self.roots.write(&entry, &disk.to_path_buf())?;
        files::sync(&dir)
    }
}

fn users_dir(image: &Path) -> PathBuf {
    image.with_extension("users")
}

fn mark_used(image: &Path) {
    if let Err(error) = File::open(image).and_then(|file| file.set_modified(SystemTime::now())) {
        tracing::debug!(path = %image.display(), %error, "could not record the use of an image");
    }
}

fn inspect(path: &Path, image: &VmImage, roots: &StorageRoots) -> DriverResult<BaseImage> {
    let header = File::open(path)
        .and_then(|file| DiskHeader::read(&file))
        .context("read", path)?;
    let refuse = |problem| DriverError::Invalid(format!("image: the file {problem}"));
    let format = header.image_format().map_err(refuse)?;
    if let Some(stated) = image.format.filter(|stated| *stated != format) {
        return Err(DriverError::Invalid(format!(
            "image.format: the file is {}, not {}; remove `format`",
            format.as_str(),
            stated.as_str()
        )));
    }
    Ok(BaseImage {
        path: path.to_owned(),
        roots: roots.clone(),
        digest: image.digest.clone(),
        format,
        size: header.checked_size(format, false).map_err(refuse)?,
    })
}
