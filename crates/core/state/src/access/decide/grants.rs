//! Changes the host names and ports of a namespace.

use prism_spec::RouteSpec;
use prism_types::{Name, PublishedPort, Reason, Rejection, Right};

use crate::access::grants::ServedAddress;
use crate::decide::draft::ChangeBuilder;
use crate::{
    AccessChange, NamespaceGrants, NamespaceRecord, Reply, State, Subject, Visibility,
    missing_right,
};

/// Maximum number of host names and port ranges in a namespace or request.
const GRANTS_MAX: usize = 256;

/// A change to a namespace's grants.
#[derive(Clone, Debug, Default)]
pub struct GrantUpdate {
    /// Grants to add.
    pub add: NamespaceGrants,
    /// Grants to remove first.
    pub remove: NamespaceGrants,
    /// Proceeds even if work would then use an address that its namespace does not have.
    pub force: bool,
}

pub(crate) fn update(
    d: &mut ChangeBuilder<'_>,
    name: &Name,
    change: &GrantUpdate,
) -> Result<Reply, Rejection> {
    let (state, add) = (d.state, &change.add);
    state.require_format_4("grants")?;
    let old = state.find_namespace(name.as_str(), &Visibility::everything())?;
    let held = super::token::caller_rights(d, name);
    for (right, count) in [
        (Right::Routes, add.hosts.len()),
        (Right::Publish, add.ports.len()),
    ] {
        if count > 0 && !held.contains(right) {
            return Err(missing_right(
                right,
                "a token cannot grant more than it has",
            ));
        }
    }
    check_size(add)?;
    check_size(&change.remove)?;
    if let Some(host) = change.remove.hosts.difference(&old.grants.hosts).next() {
        let message = format!(
            "namespace {name} has no grant {host}; it has {}",
            old.grants
        );
        return Err(Rejection::new(Reason::Invalid, message));
    }
    let grants = old.grants.changed(&change.remove, add);
    if grants == old.grants {
        return Ok(Reply::Ok);
    }
    check_size(&grants)?;
    check_unique(state, name, add)?;
    if !change.force {
        check_unused(state, old, &grants)?;
    }
    let message = format!(
        "namespace {name} is granted {grants}; previously: {}",
        old.grants
    );
    d.push(AccessChange::Namespace(NamespaceRecord {
        grants,
        ..old.clone()
    }));
    d.event(
        "namespace.changed",
        Subject::Namespace(name.clone()),
        None,
        message,
    );
    Ok(Reply::Ok)
}

fn check_size(grants: &NamespaceGrants) -> Result<(), Rejection> {
    if grants.hosts.len() + grants.ports.len() > GRANTS_MAX {
        let message =
            format!("a namespace can have at most {GRANTS_MAX} grants; use wildcards and ranges");
        return Err(Rejection::new(Reason::Invalid, message));
    }
    Ok(())
}

fn check_unique(state: &State, name: &Name, add: &NamespaceGrants) -> Result<(), Rejection> {
    for other in state.namespaces.0.values().filter(|it| it.name != *name) {
        let host = other
            .grants
            .hosts
            .iter()
            .find(|it| add.overlaps(ServedAddress::Host(&it.0)));
        let ports = other.grants.ports.iter().find(|it| {
            add.ports
                .iter()
                .any(|new| new.first.max(it.first) <= new.last.min(it.last))
        });
        if let Some(held) = host
            .map(ToString::to_string)
            .or(ports.map(ToString::to_string))
        {
            let message = format!(
                "{held} is already granted to namespace {}; remove it with `prismctl namespace revoke`",
                other.name
            );
            return Err(Rejection::new(Reason::Conflict, message));
        }
    }
    Ok(())
}

/// Refuses to remove an address that the namespace uses, or to add one that another uses.
fn check_unused(
    state: &State,
    old: &NamespaceRecord,
    new: &NamespaceGrants,
) -> Result<(), Rejection> {
    let check = |kind: &str,
                 work: &dyn std::fmt::Display,
                 namespace: &Name,
                 ports: &[PublishedPort],
                 routes: &[RouteSpec]| {
        let ports = ports
            .iter()
            .map(|it| ServedAddress::Port(it.outside.port()));
        let mut used = ports.chain(routes.iter().map(|it| ServedAddress::Host(&it.host)));
        let affected = used.find(|it| match *namespace == old.name {
            true => old.grants.covers(*it) && !new.covers(*it),
            false => new.overlaps(*it) && !old.grants.overlaps(*it),
        });
        affected.map_or(Ok(()), |address| {
            let message = format!("{kind} {work} in namespace {namespace} uses {address}; change or remove it first, or pass --force, which leaves running work alone");
            Err(Rejection::new(Reason::Conflict, message))
        })
    };
    for it in state.workloads.values().filter(|it| !it.deleting) {
        check(
            "workload",
            &it.name,
            &it.namespace,
            &it.published,
            &it.policy.routes,
        )?;
        // A failed rollout brings back the stable revision's ports and routes.
        let stable = it.stable_revision.filter(|number| *number != it.revision);
        if let Some(stable) = stable.and_then(|number| state.revision(it.id, number)) {
            check(
                "the previous revision of workload",
                &it.name,
                &it.namespace,
                &stable.exposure.published,
                &stable.exposure.routes,
            )?;
        }
    }
    for job in state.active_jobs() {
        let (id, spec) = (job.id(), job.spec());
        check("job", &id, &spec.namespace, &spec.attached.publish, &[])?;
    }
    for (kind, name, spec) in state.deferred_specs() {
        let ports = &spec.attached.publish;
        check(kind, name, &spec.namespace, ports, &[])?;
    }
    for it in state
        .sandboxes()
        .filter(|it| it.is_kept() || !it.state.is_final())
    {
        check(
            "sandbox",
            &it.id,
            &it.spec.namespace,
            &it.spec.attached.publish,
            &[],
        )?;
    }
    Ok(())
}
