//! Reads ranges, objects and directories. Downloads appear complete or not at all.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Read, Seek};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::SystemTime;

use prism_fs::{AtomicWrite, Durability};
use prism_http as http;
use prism_spec::limits::TREE_FILES_MAX;
use prism_types::Bytes;
use rusty_s3::S3Action;

use super::{Bucket, SIGNED_FOR};
use crate::error::invalid;

/// The totals of a download.
#[derive(Clone, Copy, Debug, Default)]
pub struct DownloadSummary {
    /// The size in bytes.
    pub size: u64,
    /// The last write to any of the objects, if the bucket reports it.
    pub modified: Option<SystemTime>,
}

fn check_size(size: u64, limit: u64) -> io::Result<()> {
    if size <= limit {
        return Ok(());
    }
    let message = format!("the download is larger than the {} available", Bytes(limit));
    Err(io::Error::new(ErrorKind::StorageFull, message))
}

/// Never recreates `root`, so that deleting it cancels a download.
fn create_parents(root: &Path, name: &str) -> io::Result<()> {
    for (end, _) in name.match_indices('/') {
        let directory = root.join(&name[..end]);
        if !directory.is_dir() {
            fs::create_dir(&directory)?;
            fs::set_permissions(&directory, Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}

impl Bucket {
    pub(super) fn open_object(&self, key: &str, range: Option<&str>) -> io::Result<http::Response> {
        let full_key = self.full_key(key)?;
        let response = self.request(|signer| {
            let url = self.bucket.get_object(signer, &full_key).sign(SIGNED_FOR);
            let mut request = self.agent.get(url.as_str());
            if let Some(range) = range {
                request = request.header("range", range);
            }
            request.call()
        });
        match response {
            // S3 reports a missing object as 403 unless the caller may list the bucket.
            Err(e) if matches!(http::error_status(&e), Some(403 | 404)) => self
                .in_legacy(|legacy| legacy.open_object(key, range))?
                .ok_or(e),
            other => other,
        }
    }

    /// Reads at most `length` bytes of an object, starting at `offset`.
    ///
    /// # Errors
    /// `NotFound`, or the failure of the request.
    pub fn get(&self, key: &str, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let last = offset.saturating_add(length.max(1) - 1);
        let range = format!("bytes={offset}-{last}");
        self.retrying(|| {
            let response = self.open_object(key, Some(range.as_str()))?;
            if offset > 0 && response.status() != 206 {
                return Err(invalid("the bucket does not support range requests"));
            }
            http::body(response, length)
        })
    }

    /// Saves an object as a world-readable file.
    ///
    /// # Errors
    /// `NotFound`, `StorageFull` above `limit` bytes, or the failure of the request or disk.
    pub fn download(&self, key: &str, to: &Path, limit: u64) -> io::Result<DownloadSummary> {
        let partial = AtomicWrite::new(to)
            .exact_mode(0o644)
            .durability(Durability::Contents)
            .begin()?;
        let mut file = partial.file();
        let (size, modified) = self.retrying(|| {
            let response = self.open_object(key, None)?;
            check_size(response.body().content_length().unwrap_or(0), limit)?;
            file.set_len(0)?;
            file.rewind()?;
            let modified = http::header(&response, "last-modified")
                .and_then(|date| httpdate::parse_http_date(date).ok());
            let body = response.into_body().into_reader();
            io::copy(&mut body.take(limit.saturating_add(1)), &mut file)
                .map(|size| (size, modified))
        })?;
        check_size(size, limit)?;
        partial.commit()?;
        Ok(DownloadSummary { size, modified })
    }

    /// Saves every object under a directory.
    ///
    /// # Errors
    /// As [`Self::download`], and if the keys are too many or are not valid paths.
    pub fn download_all(
        &self,
        directory: &str,
        to: &Path,
        limit: u64,
    ) -> io::Result<DownloadSummary> {
        let (mut names, mut listed) = (Vec::new(), 0_u64);
        // Merging both prefixes would add outdated files to a job's input.
        self.list_current(directory, |object| {
            self.full_key(&object.name)?;
            if names.len() >= TREE_FILES_MAX {
                return Err(invalid(format!(
                    "more than {TREE_FILES_MAX} objects have this prefix"
                )));
            }
            listed = listed.saturating_add(object.size);
            names.push(object.name);
            check_size(listed, limit)
        })?;
        if names.is_empty() {
            return self
                .in_legacy(|legacy| legacy.download_all(directory, to, limit))?
                .ok_or_else(|| io::Error::new(ErrorKind::NotFound, "no object has this prefix"));
        }
        let partial = tempfile::tempdir_in(to.parent().ok_or(ErrorKind::InvalidInput)?)?;
        let (root, mut total) = (partial.path(), DownloadSummary::default());
        for name in &names {
            let (key, path) = (format!("{directory}/{name}"), root.join(name));
            let saved = create_parents(root, name)
                .and_then(|()| self.download(&key, &path, limit - total.size));
            let saved = saved.map_err(|e| io::Error::new(e.kind(), format!("{name}: {e}")))?;
            total.size += saved.size;
            total.modified = total.modified.max(saved.modified);
        }
        fs::set_permissions(root, Permissions::from_mode(0o755))?;
        fs::rename(root, to)?;
        Ok(total)
    }
}
