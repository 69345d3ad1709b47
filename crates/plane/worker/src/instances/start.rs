//! Starts a run: stages its attachments, has the driver prepare it, saves the record and starts it.

use std::sync::Arc;

use prism_driver::{DiskSource, StagedInstance};
use prism_lifecycle::StartRequest;
use prism_spec::ImageRef;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::handle::{ExecutorInbox, ExecutorMessage};
use super::operations::blocking;
use super::{MAIN_LOG, log_target};
use crate::service::{snapshot_image, unpinned, use_snapshot};
use crate::session::WorkerShared;
use crate::staging::secrets::{self, SecretSource};

pub(super) async fn run(
    shared: Arc<WorkerShared>,
    inbox: ExecutorInbox,
    request: StartRequest,
    is_restart: bool,
    cancel: CancellationToken,
) -> Result<(), String> {
    let (id, spec) = (request.id, &*request.spec);
    let registered = shared.drivers.find(spec).map_err(|e| e.to_string())?;
    let source = match is_restart && secrets::are_staged(&shared.config, id.0, &spec.attached) {
        true => SecretSource::Staged,
        false => SecretSource::Leader,
    };
    let queue = if request.fresh && (spec.snapshot().is_some() || spec.image().digest().is_some()) {
        &registered.slow_starts
    } else if source == SecretSource::Leader && !spec.attached.secrets.is_empty() {
        &registered.secret_starts
    } else {
        &registered.quick_starts
    };
    let needs_io = spec.needs_staging() || spec.snapshot().is_some();
    let (permit, staged) = if needs_io {
        let permit = cancel.run_until_cancelled(queue.acquire()).await;
        let permit = permit.ok_or("the sandbox was stopped before it started")?;
        let request = request.clone();
        (
            permit,
            blocking(&shared, move |shared| stage(shared, &request, source)).await??,
        )
    } else {
        // Not cancelled, so that a sandbox that is stopped at once has a disk to start from.
        (
            queue.acquire().await,
            without_attachments(&shared, &request),
        )
    };
    let prepared = registered.driver.prepare(id, spec, &staged).await;
    let pinned_image = prepared.map_err(|e| e.to_string())?;
    drop(permit);
    if request.fresh {
        let (reply, saved) = oneshot::channel();
        inbox.send(ExecutorMessage::Prepared(id, pinned_image, reply));
        let saved = saved.await.map_err(|e| e.to_string())?;
        saved.map_err(|e| format!("cannot save the sandbox record: {e}"))?;
    }
    let started = registered.driver.start(id, request.generation).await;
    started.map_err(|e| e.to_string())
}

fn without_attachments(shared: &WorkerShared, request: &StartRequest) -> StagedInstance {
    let disk = match request.fresh {
        true => DiskSource::Empty,
        false => DiskSource::Existing,
    };
    let log = if request.spec.is_sandbox() {
        "init"
    } else {
        MAIN_LOG
    };
    StagedInstance {
        image: request.pinned_image.clone(),
        ..StagedInstance::new(disk, log_target(&shared.config, request.id, log))
    }
}

/// Blocking, for as long as a pull or the leader takes.
fn stage(
    shared: &WorkerShared,
    request: &StartRequest,
    source: SecretSource,
) -> Result<StagedInstance, String> {
    let (id, spec, data_dir) = (request.id, &*request.spec, &shared.config.data_dir);
    let mut base = without_attachments(shared, request);
    if let Some(snapshot) = spec.snapshot().filter(|_| request.fresh) {
        let archive = use_snapshot(data_dir, snapshot)
            .ok_or_else(|| format!("there is no snapshot {snapshot:?} on this node"))?;
        base.disk = DiskSource::Snapshot(archive);
        // The snapshot's exact image applies unless the spec names another.
        base.image = snapshot_image(data_dir, snapshot)
            .filter(|image| unpinned(image) == unpinned(spec.image()));
    }
    // Only an image that the spec names by digest comes from a registry.
    let exact = base
        .image
        .as_ref()
        .filter(|_| spec.image().digest().is_some());
    let image = exact.unwrap_or(spec.image());
    let mut staged = crate::staging::stage(shared, id.0, image, &spec.attached, source)?;
    let has_image = *image != ImageRef::Host;
    let gpus = shared
        .gpus
        .reserve_instance(id, spec.resources.gpu, has_image);
    let gpus = gpus.map_err(|e| e.to_string())?.ok_or(
        "this node's free GPU capacity is split across several GPUs or in use by a local run; try again when other work has finished",
    )?;
    staged.volumes.extend(gpus.volumes);
    staged.devices.extend(gpus.devices);
    Ok(StagedInstance {
        layers: staged.layers,
        volumes: staged.volumes,
        devices: staged.devices,
        network: staged.network,
        env: shared.gpus.instance_env(id, spec, staged.env),
        ..base
    })
}
