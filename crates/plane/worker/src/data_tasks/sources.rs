//! Resolves a [`DataRef`] to its directories and writers. Blocking.

use std::path::PathBuf;

use prism_protocol::data_tasks::DataRef;
use prism_protocol::{NodeError, not_found};
use prism_types::{InstanceId, Reason, Rejection};

use super::instance_data;
use crate::service::data::io_rejection;
use crate::session::WorkerShared;
use crate::staging::{subpath_guard, volumes};

pub(super) fn volume_name(key: &str) -> &str {
    key.split('.').nth(1).unwrap_or(key)
}

pub(super) fn directory(shared: &WorkerShared, data: &DataRef) -> Result<PathBuf, NodeError> {
    let config = &shared.config;
    match data {
        DataRef::Volume(key) if volumes::is_missing(config, key) => Err(not_found(format!(
            "node {} has no volume {}",
            config.name,
            volume_name(key)
        ))),
        DataRef::Volume(key) => Ok(volumes::dir(config, key)
            .map_err(io_rejection)?
            .join("data")),
        DataRef::Instance(..) => instance_data::source_dir(shared, data),
        DataRef::Directory(path) => Ok(path.into()),
    }
}

/// The parent of work directories on the data's file system.
pub(super) fn work_root(shared: &WorkerShared, data: &DataRef) -> Result<PathBuf, NodeError> {
    match data {
        DataRef::Volume(key) => {
            let dir = volumes::dir(&shared.config, key).map_err(io_rejection)?;
            Ok(dir.with_file_name(".staging"))
        }
        DataRef::Instance(..) => instance_data::work_root(shared, data),
        DataRef::Directory(_) => Ok(shared.config.data_dir.join("spool")),
    }
}

pub(super) fn writers(shared: &WorkerShared, data: &DataRef) -> Vec<InstanceId> {
    match data {
        DataRef::Volume(key) => {
            let runs =
                |id: &InstanceId| shared.table.get(*id).is_some_and(|it| !it.spec.fetch_only);
            shared
                .table
                .writers_of(key)
                .into_iter()
                .filter(runs)
                .collect()
        }
        DataRef::Instance(..) => instance_data::writers(shared, data),
        DataRef::Directory(_) => Vec::new(),
    }
}

pub(super) fn require_no_writer(shared: &WorkerShared, data: &DataRef) -> Result<(), NodeError> {
    if let Some(id) = writers(shared, data).first() {
        return Err(in_use(&format!("instance {id}")));
    }
    if let DataRef::Volume(key) = data
        && let Some(job) =
            subpath_guard::writing_job(shared, &[key.clone()].into()).map_err(io_rejection)?
    {
        return Err(in_use(&format!("job {job}")));
    }
    Ok(())
}

pub(super) fn in_use(user: &str) -> NodeError {
    Rejection::retryable(
        Reason::WrongState,
        format!("{user} is using the data; stop it first"),
    )
}
