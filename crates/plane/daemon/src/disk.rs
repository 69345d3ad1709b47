//! Monitors a server's free disk space. A reserve is kept for the results of accepted work; a leader that
//! reaches it transfers leadership.

use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_control::LeaderWatch;
use prism_gateway::{DiskGauge, DiskRoom};
use prism_state::quorum;
use prism_types::Bytes;
use tokio_util::sync::CancellationToken;

use crate::peer_dialer::PeerDialer;
use crate::servers;
use crate::store_backend::StoreBackend;

/// Free space that is kept for what was accepted, at most; less on a small disk.
const DISK_KEPT: Bytes = Bytes(256 << 20);
/// The same for files.
const FILES_KEPT: u64 = 1_000;
/// How often a leader looks.
const LOOK: Duration = Duration::from_secs(1);

fn kept(total: u64) -> u64 {
    (total / 20).min(DISK_KEPT.0)
}

/// Tells the gateway how much room there is.
pub(crate) fn gauge(data: &Path, store: &StoreBackend, node: &str) -> DiskGauge {
    let (data, store, node) = (data.to_owned(), store.clone(), node.to_owned());
    DiskGauge::new(move || match &store {
        // The state is not on this disk, and work can go to others.
        StoreBackend::Etcd(on) if on.servers().len() > 1 => DiskRoom::Enough,
        _ => room(&data, &store, &node),
    })
}

fn room(data: &Path, store: &StoreBackend, node: &str) -> DiskRoom {
    if store.is_disk_full() {
        return DiskRoom::Full(format!("the data disk of {node} is full"));
    }
    let Some(prism_worker::Disk { bytes, files }) = prism_worker::Disk::of(data) else {
        return DiskRoom::Enough;
    };
    let (total, free) = (bytes.total, bytes.free);
    if files.total > 0 && files.free < (files.total / 20).min(FILES_KEPT) {
        return DiskRoom::Low(format!(
            "the data disk of {node} has only {} free inodes, which are reserved for accepted work",
            files.free
        ));
    }
    if free >= kept(total) {
        return DiskRoom::Enough;
    }
    let (free, total) = (free >> 20, total >> 20);
    DiskRoom::Low(format!(
        "the data disk of {node} has {free} of {total} MiB left, which is reserved for accepted work"
    ))
}

/// Until it is told to stop. Reads nothing of the state, which is locked while a commit waits for room.
pub(crate) async fn hand_over_when_full(
    data: PathBuf,
    store_backend: StoreBackend,
    (seats, peer_dialer): (LeaderWatch, PeerDialer),
    stop: CancellationToken,
) {
    let (StoreBackend::Raft(store), Some(listener)) = (&store_backend, peer_dialer.listener())
    else {
        return;
    };
    while stop
        .run_until_cancelled(tokio::time::sleep(LOOK))
        .await
        .is_some()
    {
        if !store.standing().borrow().leading
            || matches!(room(&data, &store_backend, ""), DiskRoom::Enough)
        {
            continue;
        }
        let measured = |number| {
            let readings = seats.here()?.readings(listener.server(number)?)?.readings;
            let total = readings.disk_total?;
            Some(total.saturating_sub(readings.disk_used?) >= 2 * kept(total))
        };
        // One that can write nothing at all hears of no other's disk, and any is as good.
        let has_room = |number| measured(number).unwrap_or_else(|| store.is_disk_full());
        if let Some(next) = quorum::successor(&servers::replicas(store), store.number(), has_room) {
            tracing::warn!(
                to = next,
                "this server's data disk is nearly full; transferring leadership"
            );
            store.hand_over_to(next).await;
        }
    }
}
