//! Agent data on a node: the client for its runs and, on a server, the store.

use prism_checkpoint::{BlobAnswer, BlobCall, BlobClient, BlobError, BlobRequest, ObjectStore};
use prism_protocol::{DataAnswer, DataRequest};
use prism_types::InstanceId;

use crate::Config;
use crate::disk::{Disk, DiskCapacity};
use crate::session::WorkerShared;

/// Agent data leaves this much free, or a tenth of a small disk. Both reserves exceed the level at
/// which the server refuses new work, so that agents cannot block the rest of the cluster.
const RESERVED_BYTES: u64 = 2 << 30;
const RESERVED_INODES: u64 = 100_000;

/// Serves the leader's call to this server's store. Blocking.
pub(crate) fn serve(config: &Config, call: BlobCall) -> Result<BlobAnswer, BlobError> {
    if matches!(call, BlobCall::Request(_, BlobRequest::Put(_)))
        && let Some(disk) = Disk::of(&config.data_dir)
    {
        check_reserve(disk)?;
    }
    ObjectStore(config.data_dir.join("agent-data")).serve(call)
}

#[doc(hidden)]
pub fn check_reserve(disk: Disk) -> Result<(), BlobError> {
    let is_low =
        |capacity: DiskCapacity, reserve: u64| capacity.free < reserve.min(capacity.total / 10);
    let left = if is_low(disk.bytes, RESERVED_BYTES) {
        format!("{} MiB", disk.bytes.free >> 20)
    } else if is_low(disk.files, RESERVED_INODES) {
        format!("{} inodes", disk.files.free)
    } else {
        return Ok(());
    };
    Err(BlobError::Unavailable(format!(
        "the data disk has only {left} free; remove agents or free space"
    )))
}

/// A client for the namespace of an agent's run. Its calls must not run on an async thread.
pub(crate) fn client(shared: &WorkerShared, run: InstanceId) -> BlobClient {
    let leader = shared.wants.clone();
    BlobClient::new(
        move |request| match leader.ask(DataRequest::Blobs(run, request)) {
            Ok(DataAnswer::Blobs(result)) => result,
            Ok(_) => Err(BlobError::unexpected_answer()),
            Err(error) => Err(BlobError::Unavailable(error.to_string())),
        },
    )
}
