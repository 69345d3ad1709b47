//! A server's part in the cluster's switch to the named data format.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prism_control::LeaderWatch;
use prism_state::{Command, DataFormat, State, decode_meta, meta_key};
use prism_store::Store;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Delays the start of a server that leads a legacy store until its first round has had the chance
/// to upgrade it. A new cluster need not wait here: its API opens after its first token is committed.
pub(crate) async fn await_first_round(seats: &LeaderWatch) {
    let is_legacy = |s: &State| s.cluster().is_some() && s.data_format() == DataFormat::Legacy;
    if let Some(control) = seats.here()
        && control.read(is_legacy).await
    {
        // Proposals are answered after the first round. The leader task reports its own failures.
        let _ = control.propose(Command::Tick, None).await;
    }
}

/// Raises the data directory's version once the cluster has switched. An older Raft follower
/// would otherwise start and replicate records that it cannot read, including the deny list.
pub(crate) async fn mark_directory(data: PathBuf, store: Arc<dyn Store>, stop: CancellationToken) {
    let pause = |time| stop.run_until_cancelled(tokio::time::sleep(time));
    while stop.run_until_cancelled(is_named(&*store)).await != Some(true) {
        if pause(POLL_INTERVAL).await.is_none() {
            return;
        }
    }
    loop {
        let data = data.clone();
        let raised = tokio::task::spawn_blocking(move || crate::format::raise(&data));
        let Ok(Err(why)) = raised.await else { return };
        tracing::warn!(%why, "cannot update the data directory's format version; will retry");
        if pause(RETRY_INTERVAL).await.is_none() {
            return;
        }
    }
}

async fn is_named(store: &dyn Store) -> bool {
    let Ok(Some(item)) = store.get(meta_key().as_bytes(), None).await else {
        return false;
    };
    decode_meta(&item.key, &item.value).is_ok_and(|meta| meta.data_format == DataFormat::Named)
}
