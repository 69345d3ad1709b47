//! Validates a backup and stores its objects, before the leader commits its state.

use std::collections::BTreeMap;
use std::io::Seek;
use std::time::Duration;

use prism_control::restore::{
    ITEM_BYTES_MAX, RestoreOutcome, SeekableBackup, VerifiedBackup, internal_error, invalid,
};
use prism_control::{Control, Digests};
use prism_state::{
    BACKUP_PREFIXES, COLD_PREFIX, DataFormat, Origin, State, decode_blob, decode_results,
};
use prism_state_file::{Item, Reader};
use prism_types::Rejection;
use tokio::runtime::Handle;

use super::directory::DirectoryRestore;
use super::{blobs, gaps, programs};

/// Maximum total size of the events, in bytes. A cluster retains a bounded number of small events.
const EVENT_BYTES_MAX: usize = 256 << 20;

/// Restores a backup into this cluster, which must be empty. A backup that is invalid, corrupt or
/// too new changes nothing.
pub(crate) async fn restore(
    control: &Control,
    source: Box<dyn SeekableBackup>,
    origin: Option<Origin>,
    directory: Option<DirectoryRestore>,
) -> Result<RestoreOutcome, Rejection> {
    control.read(prism_state::is_restorable).await?;
    let (blobs, own) = (control.blobs(), control.clone());
    // Nothing references the restored agent data until the last commit.
    let suspension = Box::new(blobs.suspend_collection().await);
    let backup = prism_spawn::blocking(move || load(source, &own, directory));
    let backup = backup.await.unwrap_or_else(|_| Err(internal_error()))?;
    control.restore(backup, origin, suspension).await
}

/// A new server answers requests before its node, which stores agents' files, has connected.
async fn wait_for_own_node(control: &Control) {
    for _ in 0..300 {
        if control.own_node_id().is_some() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Validates the whole backup, retaining the parts that are not read again. Stores the agent data of a valid backup.
fn load(
    mut source: Box<dyn SeekableBackup>,
    control: &Control,
    directory: Option<DirectoryRestore>,
) -> Result<VerifiedBackup, Rejection> {
    source.rewind().map_err(invalid)?;
    let mut reader = Reader::open(&mut source).map_err(invalid)?;
    let header = reader.head().clone();
    let (mut state, mut events, mut bytes) = (Vec::new(), BTreeMap::new(), 0usize);
    let (mut has_objects, mut has_cold, mut files) = (false, false, Digests::new());
    while let Some(Item { key, value }) = reader.next().map_err(invalid)? {
        if key.starts_with(blobs::PREFIX.as_bytes()) {
            blobs::decode(Item { key, value })
                .ok_or_else(|| invalid("it contains damaged agent data"))?;
            has_objects = true;
            continue;
        }
        if key.starts_with(programs::PREFIX.as_bytes()) {
            let (namespace, piece) = programs::decode(&Item { key, value })
                .ok_or_else(|| invalid("it contains damaged program files"))?;
            files.insert((namespace, piece.sha256));
            continue;
        }
        check_storable(&key, &value)?;
        if key.starts_with(b"events/") {
            bytes += key.len() + value.len();
            if bytes > EVENT_BYTES_MAX {
                return Err(invalid("its events exceed the size limit of the event log"));
            }
            prism_state::decode_event(&key, &value).map_err(invalid)?;
            events.insert(key, value);
        } else if key.starts_with(b"results/") {
            decode_results(&key, &value).map_err(invalid)?;
        } else if key.starts_with(b"blobs/") {
            decode_blob(&key, &value).map_err(invalid)?;
        } else if key.starts_with(COLD_PREFIX.as_bytes()) {
            // The leader decodes the cold records once they are in the store.
            has_cold = true;
        } else {
            state.push((key, value));
        }
    }
    let mut state = State::load(state).map_err(invalid)?;
    if has_cold && state.data_format() < DataFormat::Turns {
        return Err(invalid("its data format does not allow its cold records"));
    }
    let is_file = directory.is_none();
    if has_objects || !files.is_empty() {
        Handle::current().block_on(wait_for_own_node(control));
    }
    if has_objects {
        source.rewind().map_err(invalid)?;
        blobs::import(&control.blobs(), &mut source)?;
    }
    if !files.is_empty() {
        source.rewind().map_err(invalid)?;
        programs::import(control, &mut source)?;
    }
    if let Some(directory) = directory {
        files = directory.import(control, &mut state)?;
    }
    Ok(VerifiedBackup {
        warnings: Box::new(move |state| gaps::restore_warnings(state, &files, is_file)),
        source,
        header,
        state,
        has_cold,
        events,
    })
}

fn check_storable(key: &[u8], value: &[u8]) -> Result<(), Rejection> {
    let is_known = |key: &str| BACKUP_PREFIXES.iter().any(|it| key.starts_with(it));
    if !str::from_utf8(key).is_ok_and(is_known) {
        let shown: String = String::from_utf8_lossy(key).chars().take(100).collect();
        return Err(invalid(format!("it contains the unexpected key {shown:?}")));
    }
    if key.len() + value.len() > ITEM_BYTES_MAX {
        return Err(invalid(
            "it contains a value that exceeds the store's size limit",
        ));
    }
    Ok(())
}
