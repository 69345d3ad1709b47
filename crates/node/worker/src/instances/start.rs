//! Starts a run: stages its attachments, has the driver prepare it, saves the record and starts it.

use std::sync::Arc;

use prism_driver::{DiskSource, StagedInstance};
use prism_lifecycle::{Input, SavedInstance, StartRequest};
use prism_spec::ImageRef;
use prism_telemetry::trace::Span;
use prism_types::{BootMs, Env};
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

use super::agents::lease::StartLease;
use super::drivers::RegisteredDriver;
use super::error::OperationError;
use super::handle::{ExecutorInbox, ExecutorMessage};
use super::operations::blocking;
use super::{MAIN_LOG, agents, fetch, log_owner, log_target, members, moved, snapshot_download};
use crate::data_tasks::write_gate;
use crate::service::{snapshot_image, unpinned, use_snapshot};
use crate::session::WorkerShared;
use crate::staging::secrets::{self, SecretSource};
use crate::staging::{
    self, StagedInputs, StagingError, cannot, field_error, inheritance, mount_points, mounts,
    resolver, volumes,
};

pub(super) async fn run(
    shared: Arc<WorkerShared>,
    inbox: ExecutorInbox,
    request: StartRequest,
    record: SavedInstance,
    cancel: CancellationToken,
) -> Result<(), OperationError> {
    let (id, spec) = (request.id, &*request.spec);
    let cancelled = || OperationError::Cancelled(super::noun(spec));
    let registered = shared.drivers.find(spec)?;
    let trees = check_and_fetch(&shared, registered, &record, &cancel).await?;
    let trees = trees.ok_or_else(cancelled)?;
    if spec.fetch_only {
        return Ok(());
    }
    crate::log_history::before_start(&shared, &record).await;
    let inherited = inherit_files(&shared, &record, &cancel).await;
    inherited.ok_or_else(cancelled)??;
    let lease = await_lease(&shared, &record, &cancel).await?;
    let (loading, mut _admission) = (shared.loading.enter(id), None);
    if spec.attached.needs_staging() || !spec.is_sandbox() {
        let admit = Box::pin(write_gate::admit(&shared, &record));
        let admitted = cancel.run_until_cancelled(admit).await;
        _admission = Some(admitted.ok_or_else(cancelled)??);
    }
    let mut staged = without_attachments(&shared, &request, lease);
    if spec.is_service_member() {
        let joined = cancel.run_until_cancelled(Box::pin(members::join(&shared, &record)));
        staged.service = joined.await.ok_or_else(cancelled)??;
        staged.service_required = members::must_join(&shared, &record);
    }
    let router_losses = shared.membership.router_losses();
    let (source, queue) = choose_queue(&shared, registered, &record);
    if spec.snapshot().is_some() && staged.disk == DiskSource::Empty {
        let download = snapshot_download::run(&shared, &record, queue, &cancel);
        Box::pin(download).await.ok_or_else(cancelled)??;
    }
    let has_moved = matches!(staged.disk, DiskSource::Snapshot(_));
    let needs_io =
        has_moved || spec.needs_staging() || spec.snapshot().is_some() || staged.service.is_some();
    let mut permit = if needs_io || !spec.is_sandbox() {
        let permit = cancel.run_until_cancelled(queue.acquire());
        permit.await.ok_or_else(cancelled)?.ok()
    } else {
        // Not cancelled, so that a sandbox that is stopped at once has a disk to start from.
        queue.acquire().await.ok()
    };
    if needs_io {
        let _span = Span::child("instance.stage");
        let record = record.clone();
        let work = move |shared: &WorkerShared| stage(shared, &record, staged, source);
        staged = blocking(&shared, work).await??;
    }
    drop(loading);
    staged.layers.extend(trees.layers);
    staged.volumes.extend(trees.volumes);
    add_replica_variables(&record, &mut staged.env.values);
    staged.replica = record.replica;
    if spec.agent.is_some() {
        // Other starts must not queue behind a wait for the leader.
        drop(permit.take());
        stage_agent(&shared, &record, &mut staged, &cancel).await?;
    }
    let _span = Span::child("instance.launch");
    let pinned_image = prepare(&shared, registered, &record, &mut staged, &cancel).await?;
    drop(permit);
    if request.fresh {
        save_record(&shared, &inbox, &record, pinned_image).await?;
    } else if has_moved {
        let removed = blocking(&shared, move |shared| moved::remove_archive(shared, id)).await?;
        removed.map_err(cannot("save the sandbox's files"))?;
    }
    let started = registered.driver.start(id, request.generation).await;
    if shared.membership.router_losses() != router_losses {
        inbox.input(Input::LinkLost(id));
    }
    Ok(started?)
}

/// Returns `None` if the start was cancelled.
async fn inherit_files(
    shared: &Arc<WorkerShared>,
    record: &SavedInstance,
    cancel: &CancellationToken,
) -> Option<Result<(), StagingError>> {
    if record.spec.attached.volumes.is_empty() {
        return Some(Ok(()));
    }
    let _loading = shared.loading.enter(record.id);
    let inherited = cancel.run_until_cancelled(Box::pin(inheritance::wait(shared, record)));
    let failed = cannot("copy the replaced files into a volume");
    Some(inherited.await?.map_err(failed))
}

/// Mounts the compiled copies of the instance's Python directories, where they exist.
async fn use_bytecode(
    shared: &Arc<WorkerShared>,
    record: &SavedInstance,
    staged: &mut StagedInstance,
) -> Result<(), OperationError> {
    if !staging::bytecode::applies_to(&record.spec) {
        return Ok(());
    }
    let (id, spec, mut volumes) = (record.id.0, record.spec.clone(), staged.volumes.clone());
    let replace = move |shared: &WorkerShared| {
        let mounted = (&volumes[..], agents::staging::PYTHON_DIR);
        for mount in staging::bytecode::stage_instance(shared, id, &spec, mounted) {
            mount.apply(&mut volumes);
        }
        volumes
    };
    staged.volumes = blocking(shared, replace).await?;
    Ok(())
}

async fn prepare(
    shared: &Arc<WorkerShared>,
    registered: &RegisteredDriver,
    record: &SavedInstance,
    staged: &mut StagedInstance,
    cancel: &CancellationToken,
) -> Result<Option<ImageRef>, OperationError> {
    let (id, spec) = (record.id, &*record.spec);
    use_bytecode(shared, record, staged).await?;
    let mut prepared = registered.driver.prepare(id, spec, staged).await;
    // Building a guest's boot files can outlast the lease. They are cached for the second try.
    let is_guest_agent = spec.agent.is_some() && spec.is_guest();
    if is_guest_agent && prepared.is_ok() && StartLease::is_stale(staged.lease) {
        let lease = shared.agents.lease.acquire(prism_types::Millis(0));
        staged.lease = cancel.run_until_cancelled(lease).await;
        if cancel.is_cancelled() {
            return Err(OperationError::Cancelled("agent"));
        }
        prepared = registered.driver.prepare(id, spec, staged).await;
    }
    Ok(prepared?)
}

async fn await_lease(
    shared: &WorkerShared,
    record: &SavedInstance,
    cancel: &CancellationToken,
) -> Result<Option<BootMs>, OperationError> {
    if !crate::data_guards::applies_to(shared, record) {
        return Ok(None);
    }
    let needs_secrets = !record.spec.attached.secrets.is_empty()
        && secret_source(shared, record) == SecretSource::Leader;
    let admit = crate::data_guards::admit(shared, record, needs_secrets);
    let admitted = cancel.run_until_cancelled(Box::pin(admit)).await;
    // The cancellation and the new session's lease can arrive together.
    admitted
        .filter(|_| !cancel.is_cancelled())
        .ok_or(OperationError::Cancelled("instance"))
}

/// Returns `None` if the start was cancelled.
async fn check_and_fetch(
    shared: &Arc<WorkerShared>,
    registered: &RegisteredDriver,
    record: &SavedInstance,
    cancel: &CancellationToken,
) -> Result<Option<StagedInputs>, OperationError> {
    let spec = &*record.spec;
    // An outage of the driver must not use up the instance's retries.
    if !registered.is_reachable() {
        let reachable = cancel.run_until_cancelled(registered.until_reachable());
        if reachable.await.is_none() {
            return Ok(None);
        }
    }
    registered.check_privilege(spec)?;
    crate::storage::check_host_access(&shared.config, spec)?;
    let mut trees = Some(StagedInputs::default());
    if !spec.is_sandbox() {
        let _span = Span::child("instance.fetch");
        let _loading = shared.loading.enter(record.id);
        let fetched = cancel.run_until_cancelled(Box::pin(fetch::run(shared, registered, record)));
        trees = fetched.await.transpose()?;
    }
    Ok(trees)
}

async fn stage_agent(
    shared: &Arc<WorkerShared>,
    record: &SavedInstance,
    staged: &mut StagedInstance,
    cancel: &CancellationToken,
) -> Result<(), OperationError> {
    tokio::select! {
        // A new session's lease must not start a run that its handshake has cancelled.
        biased;
        () = cancel.cancelled() => Err(OperationError::Cancelled("agent")),
        result = Box::pin(agents::staging::prepare(shared, record, staged)) => result,
    }
}

async fn save_record(
    shared: &Arc<WorkerShared>,
    inbox: &ExecutorInbox,
    record: &SavedInstance,
    pinned_image: Option<ImageRef>,
) -> Result<(), OperationError> {
    let (reply, saved) = oneshot::channel();
    inbox.send(ExecutorMessage::Prepared(record.id, pinned_image, reply));
    let mut failure = saved.await?;
    // If a power loss took the record, a repeated order would run the agent again with this fence.
    if failure.is_none() && record.spec.agent.is_some() {
        let synced = blocking(shared, |shared| shared.table.sync()).await?;
        failure = synced.err().map(|e| e.to_string());
    }
    let noun = super::noun(&record.spec);
    failure.map_or(Ok(()), |cause| Err(OperationError::Unsaved { noun, cause }))
}

fn secret_source(shared: &WorkerShared, record: &SavedInstance) -> SecretSource {
    let is_restart = record.status().is_some_and(|status| status.restarts > 0);
    match is_restart && secrets::are_staged(&shared.config, record.id.0, &record.spec.attached) {
        true => SecretSource::Staged,
        false => SecretSource::Leader,
    }
}

fn choose_queue<'a>(
    shared: &WorkerShared,
    registered: &'a RegisteredDriver,
    record: &SavedInstance,
) -> (SecretSource, &'a Semaphore) {
    let (spec, source) = (&record.spec, secret_source(shared, record));
    let may_pull = spec.is_sandbox() && spec.image().digest().is_some();
    let queue = if !record.has_disk && (spec.snapshot().is_some() || may_pull) {
        &registered.slow_starts
    } else if source == SecretSource::Leader && !spec.attached.secrets.is_empty() {
        &registered.secret_starts
    } else {
        &registered.quick_starts
    };
    (source, queue)
}

/// Adds the variables that identify a workload's instance.
pub(super) fn add_replica_variables(record: &SavedInstance, env: &mut Env) {
    if let (Some(workload), Some(replica)) = (&record.spec.name, &record.replica) {
        env.set("PRISM_WORKLOAD", workload);
        env.set("PRISM_SLOT", replica.slot);
        env.set("PRISM_REVISION", replica.revision);
        env.set("PRISM_INSTANCE", record.id);
    }
}

fn without_attachments(
    shared: &WorkerShared,
    request: &StartRequest,
    lease: Option<BootMs>,
) -> StagedInstance {
    let disk = match request.fresh {
        true => DiskSource::Empty,
        false => {
            moved::archive(shared, request.id).map_or(DiskSource::Existing, DiskSource::Snapshot)
        }
    };
    let log = if request.spec.is_sandbox() {
        "init"
    } else {
        MAIN_LOG
    };
    let mut logs = log_target(&shared.config, log_owner(request.id, &request.spec), log);
    if let Some(bytes) = request.spec.options.log_bytes {
        logs.max_bytes = bytes.min(shared.config.logs_total).0;
    }
    StagedInstance {
        lease,
        image: request.pinned_image.clone(),
        relations: shared.membership.with_view(shared.config.node, |view| {
            view.table.relations(&request.spec).map(Box::new)
        }),
        ..StagedInstance::new(disk, logs)
    }
}

fn stage_gpus(
    shared: &WorkerShared,
    record: &SavedInstance,
    has_image: bool,
    staged: &mut StagedInputs,
) -> Result<(), StagingError> {
    let wanted = record.spec.resources.gpu;
    // The host's `/usr` has the driver's files already.
    let has_host_base = match record.spec.image() {
        ImageRef::Named(name) if !wanted.is_none() => {
            shared.files.image(name).is_ok_and(|it| it.has_host_base)
        }
        _ => false,
    };
    let gpus = shared.gpus.reserve_instance(
        record.id,
        wanted,
        &record.spec.attached.placement,
        has_image && !has_host_base,
    );
    let gpus = gpus
        .map_err(StagingError::Io)?
        .ok_or(StagingError::GpusBusy)?;
    staged.volumes.extend(gpus.volumes);
    staged.devices.extend(gpus.devices);
    Ok(())
}

/// Blocking, for as long as a pull or the leader takes.
fn stage(
    shared: &WorkerShared,
    record: &SavedInstance,
    mut base: StagedInstance,
    source: SecretSource,
) -> Result<StagedInstance, StagingError> {
    let (id, spec, data_dir) = (record.id, &*record.spec, &shared.config.data_dir);
    if let Some(snapshot) = spec.snapshot().filter(|_| base.disk == DiskSource::Empty) {
        base.disk = use_snapshot(data_dir, snapshot)
            .map(DiskSource::Snapshot)
            .ok_or_else(|| StagingError::SnapshotMissing(snapshot.to_owned()))?;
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
    if spec.is_sandbox() {
        staging::fetch_image(shared, id.0, image)?;
    } else {
        base.seed = record
            .seeded_volumes()
            .into_iter()
            .map(Into::into)
            .collect();
    }
    let mut attached = spec.attached.clone();
    if shared.drivers.manages_network(spec) {
        attached.publish.clear();
    }
    // The image's volumes come first, because other mounts may lie inside them.
    let mut staged = StagedInputs::default();
    volumes::stage_image_volumes(shared, record, &mut staged)
        .map_err(cannot("create the image's volumes"))?;
    volumes::populate(shared, record)?;
    mounts::stage(shared, id.0, spec, &mut staged)?;
    staged.ingress = members::ingress_access(shared, record);
    staged.meter_link = members::join_meter(shared, record).map_err(StagingError::Services)?;
    staging::stage(
        shared,
        staging::StagingOwner::of_instance(record),
        (image, &attached, &spec.options),
        source,
        &mut staged,
    )?;
    if base.service.is_some() && !shared.drivers.manages_network(spec) {
        resolver::stage_gateway(&shared.config, id.0, &spec.options.dns_search, &mut staged)?;
    }
    // Prism's engine creates missing mount points itself.
    if !spec.needs_isolation() {
        mount_points::add_missing(&shared.config, id.0, spec, &mut staged)?;
    }
    let has_image = *image != ImageRef::Host || spec.resolved.image.is_some();
    secrets::apply_access(shared, id.0, spec, has_image).map_err(field_error("secrets"))?;
    stage_gpus(shared, record, has_image, &mut staged)?;
    let build = staging::build_step::stage(shared, id, spec, &mut staged)?;
    Ok(StagedInstance {
        layers: staged.layers,
        volumes: staged.volumes,
        forbids_setuid: staged.forbids_setuid,
        devices: staged.devices,
        disks: crate::storage::stage(shared, record)?,
        secret_dir: (!attached.secrets.is_empty()).then(|| secrets::dir(&shared.config, id.0)),
        network: staged.network,
        build,
        env: shared.gpus.instance_env(id, spec, staged.env),
        ..base
    })
}
