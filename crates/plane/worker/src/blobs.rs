//! Agent data on a node: the client for its runs and, on a server, the store.

use prism_checkpoint::{BlobClient, BlobError, ObjectStore};
use prism_protocol::{DataAnswer, DataRequest};
use prism_types::InstanceId;

use crate::Config;
use crate::session::WorkerShared;
use crate::staging::wants::DataRequester;

pub(crate) fn store(config: &Config) -> ObjectStore {
    ObjectStore(config.data_dir.join("agent-data"))
}

/// A client for the namespace of an agent's run. Its calls must not run on an async thread.
pub(crate) fn client(shared: &WorkerShared, run: InstanceId) -> BlobClient {
    let leader = DataRequester(shared.wants.0.clone());
    BlobClient::new(
        move |request| match leader.ask(DataRequest::Blobs(run, request)) {
            Ok(DataAnswer::Blobs(result)) => result,
            Ok(_) => Err(BlobError::unexpected_answer()),
            Err(error) => Err(BlobError::Unavailable(error.to_string())),
        },
    )
}
