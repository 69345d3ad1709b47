//! Unpacks a layer and verifies its digest and size in the same pass, before publishing it.
//! Requires the store lock.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use prism_faults::point;

use super::error::{ArchiveViolation, ImageError};
use super::implied;
use super::limits::{Budget, Limits};
use super::manifest::{Layer, mismatch};
use super::metadata::OwnerMapping;
use super::source::Source;
use super::stream::{MeteredReader, Slice, plain};
use super::unpack::{UnpackRules, Unpacker};

/// Where the layer with this unpacked digest lives.
pub(super) fn directory(store: &Path, diff: &str) -> PathBuf {
    store.join("layers").join(diff).join("fs")
}

/// Stores an image's layers. If one is refused, deletes those that this call added.
pub(super) fn ensure_all(
    store: &Path,
    source: &Source,
    layers: &[Layer],
    limits: Limits,
) -> Result<(), ImageError> {
    let diffs = layers.iter().map(|layer| layer.diff.as_str());
    let new: Vec<&str> = diffs
        .filter(|diff| !directory(store, diff).is_dir())
        .collect();
    let mut budget = Budget::on_disk(limits, store);
    let result = layers
        .iter()
        .try_for_each(|layer| ensure(store, source, layer, &mut budget));
    if result.is_err() {
        for diff in new {
            // Renamed first, so that a crash cannot leave a partial layer published.
            if fs::rename(
                store.join("layers").join(diff),
                store.join("tmp").join(diff),
            )
            .is_ok()
            {
                discard(store, diff);
            }
        }
    }
    result
}

/// The entries and bytes of a stored layer. Older releases did not record them.
fn usage(published: &Path) -> Option<(u64, u64)> {
    let text = fs::read_to_string(published.join("usage")).ok()?;
    let (entries, bytes) = text.split_once(' ')?;
    Some((entries.parse().ok()?, bytes.parse().ok()?))
}

/// Makes sure the layer is in the store.
fn ensure(
    store: &Path,
    source: &Source,
    layer: &Layer,
    budget: &mut Budget,
) -> Result<(), ImageError> {
    let published = store.join("layers").join(&layer.diff);
    let there = published.join("fs").is_dir();
    if there && implied::is_known(&published) {
        // Cached layers count too, or the limits would depend on earlier pulls.
        let (entries, bytes) = usage(&published).unwrap_or_default();
        return budget
            .count(entries, bytes)
            .map_err(|why| ImageError::Archive {
                file: source.label.clone(),
                error: why.whole(),
            });
    }
    let work = store.join("tmp").join(&layer.diff);
    let made = make(source, layer, &work, budget).and_then(|()| match there {
        true => implied::complete(&work, &published),
        false => publish(&work, &published),
    });
    if made.is_err() || there {
        discard(store, &layer.diff);
    }
    made
}

/// Makes sure that a layer of our own making, which `fill` makes in an empty directory, is in the store.
pub(super) fn put(
    store: &Path,
    name: &str,
    fill: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), ImageError> {
    let published = store.join("layers").join(name);
    if published.join("fs").is_dir() {
        return Ok(());
    }
    let work = store.join("tmp").join(name);
    let made = fs::create_dir_all(work.join("fs"))
        .and_then(|()| fill(&work))
        .map_err(|error| ImageError::store("cannot create", &work, error))
        .and_then(|()| publish(&work, &published));
    if made.is_err() {
        discard(store, name);
    }
    made
}

fn make(
    source: &Source,
    layer: &Layer,
    work: &Path,
    budget: &mut Budget,
) -> Result<(), ImageError> {
    let Some(blob) = source.blob(&layer.blob)? else {
        return Err(source.wrong(&layer.blob, "missing"));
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
    let root = work.join("fs");
    let refuse = |error: io::Error| ImageError::store("cannot create", &root, error);
    point!("image.layer.before_unpack")
        .and_then(|()| fs::create_dir_all(&root))
        .map_err(refuse)?;
    let opened = OwnedFd::from(File::open(&root).map_err(refuse)?);
    let (entries, bytes) = (budget.entries(), budget.bytes());
    let implied = unpack(source, layer, blob, opened, budget)?;
    let usage = format!("{} {}", budget.entries() - entries, budget.bytes() - bytes);
    fs::write(work.join("usage"), usage).map_err(refuse)?;
    implied::write(work, &implied).map_err(refuse)
}

fn unpack(
    source: &Source,
    layer: &Layer,
    blob: Slice,
    root: OwnedFd,
    budget: &mut Budget,
) -> Result<Vec<Vec<u8>>, ImageError> {
    let refuse = |error| ImageError::Archive {
        file: format!("{}: {}", source.label, layer.blob.escape_debug()),
        error,
    };
    let again = blob.clone();
    let stream_max = budget.stream_max();
    let stream = plain(blob, budget.limits, stream_max).map_err(|why| refuse(why.whole()))?;
    let (metered, unpacked) = MeteredReader::new(stream.reader);
    let rules = UnpackRules {
        owners: owners(),
        snapshot: false,
    };
    let done = Unpacker::new(root, rules, budget).run(BufReader::with_capacity(64 << 10, metered));
    let implied = match done {
        Ok(implied) => implied,
        Err(error) => {
            // A damaged blob shows as some parse error first; its digest says what really happened.
            check_stored(source, layer, again)?;
            return Err(refuse(error));
        }
    };
    if let Some((digest, size)) = &layer.stored {
        if stream.stored.bytes() != *size {
            let why = "unexpected data after the compressed stream".to_owned();
            return Err(refuse(ArchiveViolation::Damaged(why).whole()));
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
    Ok(implied)
}

/// Reads the blob to its end only for its digest.
fn check_stored(source: &Source, layer: &Layer, blob: Slice) -> Result<(), ImageError> {
    let Some((digest, _)) = &layer.stored else {
        return Ok(());
    };
    let (mut metered, meter) = MeteredReader::new(blob);
    io::copy(&mut metered, &mut io::sink())
        .map_err(|error| source.wrong(&layer.blob, format!("cannot read it: {error}")))?;
    let found = meter.hex();
    if found == *digest {
        return Ok(());
    }
    Err(mismatch(source, &layer.blob, "digest", &found, digest))
}

/// As root the image's own ids, which the isolation maps into the sandbox's range when mounting.
fn owners() -> OwnerMapping {
    if rustix::process::geteuid().is_root() {
        OwnerMapping::Offset(0)
    } else {
        OwnerMapping::Caller
    }
}

fn publish(work: &Path, published: &Path) -> Result<(), ImageError> {
    let refuse = |error: io::Error| ImageError::store("cannot publish", published, error);
    let opened = File::open(work).map_err(refuse)?;
    // The name must never outlive the content in a power cut.
    point!("image.layer.before_sync")
        .and_then(|()| Ok(rustix::fs::syncfs(&opened)?))
        .map_err(refuse)?;
    match point!("image.layer.before_rename").and_then(|()| fs::rename(work, published)) {
        Ok(()) => {}
        Err(_) if published.join("fs").is_dir() => {}
        Err(error) => return Err(refuse(error)),
    }
    match published.parent() {
        Some(layers) => sync_directory(layers)
            .and_then(|()| point!("image.layer.after"))
            .map_err(refuse),
        None => Ok(()),
    }
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn discard(store: &Path, diff: &str) {
    let tmp = store.join("tmp");
    if let Ok(opened) = File::open(&tmp) {
        // What cannot be deleted now is deleted by the next holder of the lock.
        let _ = prism_sys::beneath::remove_tree(&opened, diff.as_ref());
    }
}
