//! Backs up the cluster state at a single revision without blocking writes.

use std::collections::BTreeMap;
use std::io::Write;

use prism_control::{Control, ReadMode, live_roots, program_trees};
use prism_state::BACKUP_PREFIXES;
use prism_state_file::{BackupHeader, Summary, Writer};
use prism_store::{Item, KeyRange, SnapshotPin, StoreError, is_disk_key};
use prism_types::{Reason, Rejection};

use super::{blobs, programs};

/// Number of items read from the store per page.
const PAGE_SIZE: usize = 1024;
/// Size of the values at which a page ends early, in bytes.
const PAGE_BYTES: usize = 1 << 20;

pub(crate) fn read_failed(why: &StoreError) -> Rejection {
    let why = format!("cannot read the cluster state for a backup: {why}; try again");
    Rejection::retryable(Reason::NotLeader, why)
}

/// Writes a backup to `sink`, which should be as fast as a disk: until the backup finishes, the store
/// cannot reuse the disk space of overwritten values, and agents' unused blobs are not collected.
///
/// The backup contains no credentials: tokens, join tokens, members and keys are omitted. Also
/// returns a warning if agents' program files are unavailable.
///
/// # Errors
/// Fails if writing fails or this server is no longer the leader.
pub(crate) async fn back_up<W>(
    control: &Control,
    sink: W,
    version: &str,
) -> Result<(Summary, W, Option<String>), Rejection>
where
    W: Write + Send + 'static,
{
    let (ms, cluster) = (control.now().0, control.read(|s| s.cluster()).await);
    let cluster = cluster.ok_or_else(|| {
        Rejection::retryable(Reason::NotLeader, "the cluster has no id yet; try again")
    })?;
    let blobs = control.blobs();
    let suspension = blobs.suspend_collection().await;
    // This read excludes commits, so the roots belong to the pinned revision.
    let read = control.read(|s| (control.store().snapshot(), live_roots(s), program_trees(s)));
    let (pin, roots, trees) = ReadMode::BetweenRounds.scope(read).await;
    let pin = pin.map_err(|why| read_failed(&why))?;
    let roots = control.load_roots(roots).await?;
    let _suspension = (!roots.is_empty()).then_some(suspension);
    // Confirm that the snapshot is authoritative, because another server may have become leader.
    control.confirm().await?;
    let header = BackupHeader {
        cluster: cluster.to_string(),
        revision: pin.revision.0,
        made_ms: ms,
        prism: version.to_owned(),
    };
    let own = control.clone();
    let written = prism_spawn::blocking(move || {
        let mut writer = Writer::new(sink, header).map_err(write_failed)?;
        copy(pin, &mut writer)?;
        blobs::export(&blobs, &roots, &mut writer)?;
        let missing = programs::export(&own, trees, &mut writer)?;
        writer
            .finish()
            .map(|done| (done, missing))
            .map_err(write_failed)
    });
    let ((summary, sink), missing) = written.await.unwrap_or_else(|_| {
        let why = "the backup failed with an internal error; nothing was changed";
        Err(Rejection::new(Reason::Internal, why))
    })?;
    let warning = control
        .read(|s| programs::missing_warning(s, &missing))
        .await;
    Ok((summary, sink, warning))
}

pub(crate) fn write_failed(why: std::io::Error) -> Rejection {
    let why = format!("the backup cannot be written: {why}; nothing was changed");
    Rejection::retryable(Reason::Pressure, why)
}

/// Writes the store's keys. A pin keeps every later commit in memory, so it is released before the
/// first write: the resident values are shared with the store, and the others are read from disk.
pub(crate) fn copy<W: Write>(pin: SnapshotPin, writer: &mut Writer<W>) -> Result<(), Rejection> {
    let disk = pin.detach_disk_keys().map_err(|why| read_failed(&why))?;
    let mut resident = BTreeMap::new();
    for prefix in (BACKUP_PREFIXES.iter()).filter(|it| !is_disk_key(it.as_bytes())) {
        let items: &mut Vec<Item> = resident.entry(prefix).or_default();
        read_pages(&pin, prefix, |page| {
            items.extend(page);
            Ok(())
        })?;
    }
    drop(pin);
    let mut write = |items: Vec<Item>| {
        let put = |item: &Item| writer.put(&item.key, &item.value);
        items.iter().try_for_each(put).map_err(write_failed)
    };
    for prefix in BACKUP_PREFIXES {
        match resident.remove(prefix) {
            Some(items) => write(items)?,
            None => read_pages(&disk, prefix, &mut write)?,
        }
    }
    Ok(())
}

fn read_pages(
    pin: &SnapshotPin,
    prefix: &str,
    mut visit: impl FnMut(Vec<Item>) -> Result<(), Rejection>,
) -> Result<(), Rejection> {
    let mut range = KeyRange::prefix(prefix);
    loop {
        let page = pin.range_within(&range, PAGE_SIZE, PAGE_BYTES);
        let page = page.map_err(|why| read_failed(&why))?;
        if let Some(last) = page.items.last() {
            range = range.after(&last.key);
        }
        visit(page.items)?;
        if !page.more {
            return Ok(());
        }
    }
}
