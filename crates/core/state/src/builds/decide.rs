//! Accepts, cancels and finishes builds, and removes old records.

use prism_types::{Id, Name, Reason, Rejection};

use super::steps;
use crate::access::decide::namespace::admit_instance;
use crate::access::decide::token::check_instance_host_access;
use crate::decide::draft::ChangeBuilder;
use crate::{BuildChange, BuildRecord, BuildReport, BuildSummary, NewBuild, Reply, Subject};

/// Active builds in one namespace.
const ACTIVE_MAX: usize = 64;
/// Finished builds that are retained in one namespace.
const NAMESPACE_RETAINED: usize = 100;
/// Finished builds that are retained in the cluster.
const CLUSTER_RETAINED: usize = 500;

pub(super) fn create(d: &mut ChangeBuilder<'_>, new: &NewBuild) -> Result<Reply, Rejection> {
    let (state, id, namespace) = (d.state, new.id, &new.template.namespace);
    state.require_format_4("builds")?;
    state.check_shared_kernel(
        namespace,
        "builds cannot use them, so build elsewhere and load the image",
    )?;
    check_instance_host_access(d, &new.template)?;
    admit_instance(state, &new.template)?;
    let node = &d.require_node(new.node)?.record.name;
    let active = state
        .builds()
        .filter(|it| it.is_active() && it.namespace == *namespace);
    if active.count() >= ACTIVE_MAX {
        let message = format!(
            "namespace {namespace} has {ACTIVE_MAX} active builds; cancel some or try again later"
        );
        return Err(Rejection::retryable(Reason::Overloaded, message));
    }
    let record = BuildRecord {
        id,
        namespace: namespace.clone(),
        name: new.name.clone(),
        sequence: state
            .builds()
            .map(|it| it.sequence + 1)
            .fold(d.now.0, u64::max),
        owner: d.actor.clone(),
        node: new.node,
        instance: None,
        summary: BuildSummary::default(),
        image: None,
        bytes: None,
        superseded: false,
        error: None,
        created: d.now,
        finished: None,
    };
    emit(
        d,
        &record,
        "build.started",
        &format!("started on node {node}"),
    );
    d.push(BuildChange::Put(Box::new(record)));
    Ok(Reply::OperationCreated { id })
}

pub(super) fn require(d: &ChangeBuilder<'_>, id: Id) -> Result<BuildRecord, Rejection> {
    let record = d.state.build(id).cloned();
    record.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no build {id}")))
}

pub(super) fn cancel(d: &mut ChangeBuilder<'_>, id: Id) -> Result<Reply, Rejection> {
    let mut record = require(d, id)?;
    if record.is_active() {
        let outcome = format!("was cancelled {}", d.by_caller());
        record.error = Some(Rejection::new(
            Reason::Cancelled,
            format!("the build {outcome}"),
        ));
        emit(d, &record, "build.cancelled", &outcome);
        close(d, record);
    }
    Ok(Reply::Ok)
}

pub(super) fn finish(
    d: &mut ChangeBuilder<'_>,
    id: Id,
    report: &BuildReport,
) -> Result<Reply, Rejection> {
    let mut record = require(d, id)?;
    record.summary.clone_from(&report.summary);
    if let Some(log) = &report.log {
        d.push(BuildChange::Log(id, log.clone()));
    }
    if !record.is_active() {
        d.push(BuildChange::Put(Box::new(record)));
        return Ok(Reply::Ok);
    }
    match &report.result {
        Ok(publication) => {
            let has_name = crate::images::decide::publish(d, publication, record.owner.as_ref())?;
            record.superseded = !has_name && publication.assigns_name;
            record.image = Some(publication.image.reference(&record.name));
            record.bytes = Some(publication.image.size().0);
            let outcome = match record.superseded {
                true => "completed, but a newer image keeps the name",
                false => "completed",
            };
            emit(d, &record, "build.completed", outcome);
        }
        Err(error) => {
            record.error = Some(error.clone());
            emit(
                d,
                &record,
                "build.failed",
                &format!("failed: {:.500}", error.message),
            );
        }
    }
    close(d, record);
    Ok(Reply::Ok)
}

fn emit(d: &mut ChangeBuilder<'_>, record: &BuildRecord, kind: &str, outcome: &str) {
    let message = format!(
        "build {} of image {} {outcome}",
        record.id,
        record.short_name()
    );
    let reason = record.error.as_ref().map(|it| it.reason);
    d.event(
        kind,
        Subject::Namespace(record.namespace.clone()),
        reason,
        message,
    );
    d.set_event_resource("build", record.short_name());
}

fn close(d: &mut ChangeBuilder<'_>, mut record: BuildRecord) {
    steps::delete_instance(d, &mut record);
    record.finished = Some(d.now);
    remove_oldest(d, &record.namespace);
    d.push(BuildChange::Put(Box::new(record)));
}

/// Frees a place for one more finished build.
fn remove_oldest(d: &mut ChangeBuilder<'_>, namespace: &Name) {
    let state = d.state;
    let mut finished = Vec::from_iter(state.builds().filter(|it| !it.is_active()));
    if finished
        .iter()
        .filter(|it| it.namespace == *namespace)
        .count()
        >= NAMESPACE_RETAINED
    {
        finished.retain(|it| it.namespace == *namespace);
    } else if finished.len() < CLUSTER_RETAINED {
        return;
    }
    if let Some(oldest) = finished.iter().min_by_key(|it| it.finished) {
        d.push(BuildChange::Removed(oldest.id));
    }
}
