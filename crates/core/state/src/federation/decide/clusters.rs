//! Handles the commands that add or remove a remote cluster, to which jobs can be sent, and that
//! mark one as unreachable.

use prism_types::{Millis, Name, Reason, Rejection, TimeMs};

use super::moves;
use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, ClusterRecord, FederationChange, SecretRecord, Subject};

/// Maximum number of remote clusters.
const CLUSTERS_MAX: usize = 64;

pub(super) fn put(
    d: &mut ChangeBuilder<'_>,
    new: &ClusterRecord,
    encrypted_token: &[u8],
) -> Result<(), Rejection> {
    d.state.require_named_format("other clusters")?;
    let (name, old) = (&new.name, d.state.remote_cluster(&new.name));
    if old.is_none() && d.state.clusters().count() >= CLUSTERS_MAX {
        let message = format!("the limit of {CLUSTERS_MAX} clusters is reached; remove one first");
        return Err(Rejection::new(Reason::LimitReached, message));
    }
    for namespace in &new.namespaces {
        let everything = crate::Visibility::everything();
        d.state.find_namespace(namespace.as_str(), &everything)?;
    }
    let record = ClusterRecord {
        created: old.map_or(d.now, |old| old.created),
        updated: old.map_or(d.now, |old| d.now.max(old.updated.after(Millis(1)))),
        ..new.clone()
    };
    let (namespace, secret) = ClusterRecord::token_secret(name);
    d.push(AccessChange::Secret(SecretRecord {
        namespace,
        name: secret,
        sealed: encrypted_token.to_vec(),
        updated: record.updated,
        vault: None,
    }));
    let message = format!("cluster {name} set to {}", record.url);
    d.event("cluster.remote_set", Subject::Cluster, None, message);
    super::push(d, FederationChange::Cluster(Box::new(record)));
    Ok(())
}

pub(super) fn remove(d: &mut ChangeBuilder<'_>, name: &Name, force: bool) -> Result<(), Rejection> {
    let state = d.state;
    state.find_cluster(name.as_str())?;
    let copies = || state.copies().filter(|copy| copy.cluster == *name);
    let active = state.jobs_on_cluster(name).count();
    let in_use = match (active, copies().any(|copy| copy.secrets > 0)) {
        (0, false) => state
            .sent_services()
            .find(|it| it.cluster == *name)
            .map(|it| format!("runs {it} of namespace {}", it.namespace)),
        (0, true) => Some("still stores secrets that are waiting to be deleted".to_owned()),
        _ => Some(format!("has active jobs of this cluster ({active})")),
    };
    if let Some(why) = in_use.filter(|_| !force) {
        let message = format!("cluster {name} {why}; wait, or use --force to abandon them");
        return Err(Rejection::new(Reason::Conflict, message));
    }
    for job in state.jobs_on_cluster(name) {
        let message = format!("cluster {name} was removed, and the job may still be running there");
        moves::lose(d, job, message);
    }
    super::forget_services(d, |it| it.cluster == *name);
    for copy in copies() {
        super::push(d, FederationChange::CopyRemoved(copy.key));
    }
    let (namespace, secret) = ClusterRecord::token_secret(name);
    d.push(AccessChange::SecretRemoved(namespace, secret));
    super::push(d, FederationChange::ClusterRemoved(name.clone()));
    let message = format!("cluster {name} removed");
    d.event("cluster.remote_removed", Subject::Cluster, None, message);
    Ok(())
}

pub(super) fn set_unreachable(
    d: &mut ChangeBuilder<'_>,
    name: &Name,
    outage: Option<&(TimeMs, String)>,
) {
    let state = d.state;
    for job in state.jobs_on_cluster(name) {
        let outage = outage.filter(|_| job.needs_cluster());
        let Some(run) = super::run_mut(d, job.id()) else {
            continue;
        };
        // Update only when reachability changes, so that a new leader preserves the time at which the outage started.
        if run.unknown_since.is_some() == outage.is_some() {
            continue;
        }
        (run.unknown_since, run.error) = outage.cloned().unzip();
        let (kind, message) = match outage {
            Some((_, why)) => (
                "job.unknown",
                format!("cluster {name} is unreachable: {why}"),
            ),
            None if job.needs_cluster() => ("job.known", format!("cluster {name} answers again")),
            None => continue,
        };
        d.event(kind, Subject::Job(job.id()), None, message);
    }
}
