//! Unpacks a container image layer into the store. Verifies its digest and size in the same pass,
//! then publishes it by renaming. Publishing requires the store lock.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use prism_failpoints::{id, point};
use prism_fs::{AtomicWrite, WriteStep};

use super::disk::ReserveCheck;
use super::error::{ArchiveViolation, ImageError};
use super::implied;
use super::incoming::IncomingLayers;
use super::limits::{Budget, Limits};
use super::manifest::{Layer, mismatch};
use super::metadata::OwnerMapping;
use super::source::Source;
use super::stream::{MeteredReader, Slice, decompress};
use super::unpack::{UnpackRules, Unpacker};

/// The root directory of the layer with this uncompressed digest.
pub(super) fn directory(store: &Path, diff_id: &str) -> PathBuf {
    store.join("layers").join(diff_id).join("fs")
}

/// Whether the store has the layer, with everything that this release records about it.
pub(super) fn is_stored(store: &Path, diff_id: &str) -> bool {
    directory(store, diff_id).is_dir() && implied::is_recorded(&store.join("layers").join(diff_id))
}

/// Stores an image's layers, taking them from `incoming` where possible. If one is refused, deletes
/// those that this call added.
pub(super) fn ensure_all(
    store: &Path,
    source: &Source,
    layers: &[Layer],
    (limits, incoming): (Limits, Option<&IncomingLayers>),
) -> Result<(), ImageError> {
    let diff_ids = layers.iter().map(|layer| layer.diff.as_str());
    let new: Vec<&str> = diff_ids
        .filter(|diff_id| !directory(store, diff_id).is_dir())
        .collect();
    let mut budget = Budget::on_disk(limits, store);
    let result = layers
        .iter()
        .try_for_each(|layer| ensure(store, source, layer, incoming, &mut budget));
    if result.is_err() {
        for diff_id in new {
            // Renamed first, so that a crash cannot leave a partial layer published.
            if fs::rename(
                store.join("layers").join(diff_id),
                store.join("tmp").join(diff_id),
            )
            .is_ok()
            {
                discard(store, diff_id);
            }
        }
    }
    result
}

/// The entries and bytes of a stored layer. Older releases did not record them.
pub(super) fn usage(published: &Path) -> Option<(u64, u64)> {
    let text = fs::read_to_string(published.join("usage")).ok()?;
    let (entries, bytes) = text.split_once(' ')?;
    Some((entries.parse().ok()?, bytes.parse().ok()?))
}

/// Charges a layer that is already unpacked in `dir`.
pub(super) fn count(source: &Source, dir: &Path, budget: &mut Budget) -> Result<(), ImageError> {
    let (entries, bytes) = usage(dir).unwrap_or_default();
    budget
        .count(entries, bytes)
        .map_err(|why| ImageError::Archive {
            file: source.label.clone(),
            error: why.in_archive(),
        })
}

/// Makes sure the layer is in the store.
fn ensure(
    store: &Path,
    source: &Source,
    layer: &Layer,
    incoming: Option<&IncomingLayers>,
    budget: &mut Budget,
) -> Result<(), ImageError> {
    let published = store.join("layers").join(&layer.diff);
    let exists = published.join("fs").is_dir();
    if is_stored(store, &layer.diff) {
        // Cached layers count too, or the limits would depend on earlier pulls.
        return count(source, &published, budget);
    }
    let (staging_dir, unpacked) = match incoming.and_then(|it| it.unpacked(&layer.diff)) {
        Some(dir) => (dir.clone(), count(source, &dir, budget)),
        None => {
            let dir = store.join("tmp").join(&layer.diff);
            (dir.clone(), unpack_into(source, layer, &dir, budget))
        }
    };
    let result = unpacked.and_then(|()| match exists {
        true => implied::backfill(&staging_dir, &published),
        false => publish(&staging_dir, &published),
    });
    if result.is_err() || exists {
        discard(store, &layer.diff);
    }
    result
}

/// Ensures that a generated layer is in the store. `fill` populates an empty directory with it.
pub(super) fn put(
    store: &Path,
    name: &str,
    fill: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), ImageError> {
    let published = store.join("layers").join(name);
    if published.join("fs").is_dir() {
        return Ok(());
    }
    let staging_dir = store.join("tmp").join(name);
    let result = fs::create_dir_all(staging_dir.join("fs"))
        .and_then(|()| fill(&staging_dir))
        .map_err(|error| ImageError::store("cannot create", &staging_dir, error))
        .and_then(|()| publish(&staging_dir, &published));
    if result.is_err() {
        discard(store, name);
    }
    result
}

/// Unpacks and verifies a layer. Needs no lock if `staging_dir` belongs to the caller.
pub(super) fn unpack_into(
    source: &Source,
    layer: &Layer,
    staging_dir: &Path,
    budget: &mut Budget,
) -> Result<(), ImageError> {
    let Some(blob) = source.blob(&layer.blob)? else {
        return Err(source.layout_error(&layer.blob, "missing"));
    };
    if let Some((_, size)) = &layer.stored
        && blob.size() != *size
    {
        let found = blob.size().to_string();
        return Err(mismatch(
            source,
            &layer.blob,
            "size",
            &found,
            &size.to_string(),
        ));
    }
    let root = staging_dir.join("fs");
    let to_error = |error: io::Error| ImageError::store("cannot create", &root, error);
    point!("image.layer.before_unpack")
        .and_then(|()| fs::create_dir_all(&root))
        .map_err(to_error)?;
    let opened = OwnedFd::from(File::open(&root).map_err(to_error)?);
    let (entries, bytes) = (budget.entries(), budget.bytes());
    let implied_dirs = unpack(source, layer, blob, (opened, staging_dir), budget)?;
    let usage = (budget.entries() - entries, budget.bytes() - bytes);
    write_summary(staging_dir, usage, &implied_dirs).map_err(to_error)
}

/// Records a layer's entries, bytes and implied directories next to its files.
pub(super) fn write_summary(
    staging_dir: &Path,
    (entries, bytes): (u64, u64),
    implied_dirs: &[Vec<u8>],
) -> io::Result<()> {
    fs::write(staging_dir.join("usage"), format!("{entries} {bytes}"))?;
    implied::write(staging_dir, implied_dirs)
}

fn unpack(
    source: &Source,
    layer: &Layer,
    blob: Slice,
    (root, staging_dir): (OwnedFd, &Path),
    budget: &mut Budget,
) -> Result<Vec<Vec<u8>>, ImageError> {
    let to_error = |error| ImageError::Archive {
        file: format!("{}: {}", source.label, layer.blob.escape_debug()),
        error,
    };
    let blob_copy = blob.clone();
    let stream_max = budget.stream_max();
    let stream =
        decompress(blob, budget.limits, stream_max).map_err(|why| to_error(why.in_archive()))?;
    let (metered, unpacked) = MeteredReader::new(ReserveCheck::new(stream.reader, staging_dir));
    let rules = UnpackRules {
        owners: owners(),
        snapshot: false,
    };
    let result =
        Unpacker::new(root, rules, budget).run(BufReader::with_capacity(64 << 10, metered));
    let implied_dirs = match result {
        Ok(implied_dirs) => implied_dirs,
        Err(error) => {
            // A corrupt blob first surfaces as a parse error. A digest mismatch is the more accurate report.
            verify_blob_digest(source, layer, blob_copy)?;
            return Err(to_error(error));
        }
    };
    if let Some((digest, size)) = &layer.stored {
        if stream.stored.bytes() != *size {
            let why = "unexpected data after the compressed stream".to_owned();
            return Err(to_error(ArchiveViolation::Damaged(why).in_archive()));
        }
        let found = stream.stored.hex();
        if found != *digest {
            return Err(mismatch(source, &layer.blob, "digest", &found, digest));
        }
    }
    let found = unpacked.hex();
    if found != layer.diff {
        return Err(mismatch(
            source,
            &layer.blob,
            "unpacked digest",
            &found,
            &layer.diff,
        ));
    }
    Ok(implied_dirs)
}

/// Reads the whole blob to verify its digest.
fn verify_blob_digest(source: &Source, layer: &Layer, blob: Slice) -> Result<(), ImageError> {
    let Some((digest, _)) = &layer.stored else {
        return Ok(());
    };
    let (mut metered, meter) = MeteredReader::new(blob);
    io::copy(&mut metered, &mut io::sink())
        .map_err(|error| source.layout_error(&layer.blob, format!("cannot read it: {error}")))?;
    let found = meter.hex();
    if found == *digest {
        return Ok(());
    }
    Err(mismatch(source, &layer.blob, "digest", &found, digest))
}

/// As root, keeps the image's own IDs, which are mapped into the sandbox's range at mount time.
pub(super) fn owners() -> OwnerMapping {
    // An account without subordinate IDs is root in a user namespace that has no other user.
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    let is_only_user = map.split_whitespace().skip(2).eq(["1"]);
    if rustix::process::geteuid().is_root() && !is_only_user {
        OwnerMapping::Offset(0)
    } else {
        OwnerMapping::Caller
    }
}

fn publish(staging_dir: &Path, published: &Path) -> Result<(), ImageError> {
    AtomicWrite::new(published)
        .failpoint(WriteStep::Sync, id!("image.layer.before_sync"))
        .failpoint(WriteStep::Rename, id!("image.layer.before_rename"))
        .failpoint(WriteStep::Return, id!("image.layer.after"))
        .publish(staging_dir)
        .map_err(|error| ImageError::store("cannot publish", published, error))
}

fn discard(store: &Path, diff_id: &str) {
    let tmp = store.join("tmp");
    if let Ok(opened) = File::open(&tmp) {
        // The next holder of the store lock deletes anything that remains.
        let _ = prism_sys::beneath::remove_tree(&opened, diff_id.as_ref());
    }
}
