//! Finds the workload or agent that keeps a volume, image or secret from being removed.

use std::collections::BTreeSet;

use prism_api::WorkType;
use prism_spec::{Attachments, ImageRef, InstanceSpec, image_volume_name, is_image_volume_of};
use prism_state::{RevisionRecord, State, WorkloadRecord};
use prism_types::Name;

use crate::handler::workload_lookup::{listed_instances, pinned_image};

/// Names a retained revision that passes `uses`, preferring a current one.
fn user(state: &State, uses: impl Fn(&WorkloadRecord, &RevisionRecord) -> bool) -> Option<String> {
    let users = state
        .retained_revisions()
        .filter(|(workload, revision)| uses(workload, revision));
    let (workload, revision) =
        users.max_by_key(|(workload, revision)| revision.number == workload.revision)?;
    Some(match revision.number == workload.revision {
        true => format!("workload {}", workload.name),
        false => format!(
            "revision {} of workload {}, which is kept for a rollback",
            revision.number, workload.name
        ),
    })
}

/// See [`State::agent_type_using`] for `only_current`.
fn agent_user(
    state: &State,
    only_current: bool,
    uses: impl Fn(&InstanceSpec) -> bool,
) -> Option<String> {
    state
        .agent_using(&uses)
        .map(|agent| format!("agent {}", agent.name))
        .or_else(|| state.agent_type_using(only_current, &uses))
}

/// `key` is that of a persistent managed volume.
pub(crate) fn volume_user(state: &State, key: &str) -> Option<String> {
    let (namespace, name) = key.split_once('.')?;
    let mounts = |spec: &InstanceSpec| {
        spec.attached
            .volumes
            .iter()
            .any(|volume| volume.managed.as_deref() == Some(key))
    };
    user(state, |workload, revision| {
        mounts(&revision.spec)
            || workload.namespace.as_str() == namespace
                && uses_image_volume(state, workload, revision, name)
    })
    .or_else(|| agent_user(state, false, mounts))
}

/// The volumes of a slot that was scaled away are not in use.
fn uses_image_volume(
    state: &State,
    workload: &WorkloadRecord,
    revision: &RevisionRecord,
    name: &str,
) -> bool {
    let paths = revision.spec.image_volumes();
    if paths.is_empty() || !is_image_volume_of(&workload.name, name) {
        return false;
    }
    let Some(slot) = name
        .rsplit('-')
        .nth(1)
        .and_then(|slot| slot.parse::<u32>().ok())
    else {
        return false;
    };
    let has_slot = !workload.policy.per_node && slot < workload.replicas
        || listed_instances(state, workload.id).any(|i| i.slot == slot);
    has_slot
        && paths
            .iter()
            .any(|path| image_volume_name(&workload.name, slot, path).as_str() == name)
}

/// A Docker engine has its own copies, so only the other kinds count.
pub(crate) fn image_user(state: &State, matches: impl Fn(&str) -> bool) -> Option<String> {
    let uses = |spec: &InstanceSpec| {
        !spec.kind.has_own_image_store()
            && (spec.written_image().is_some_and(&matches)
                || pinned_image(spec).is_some_and(|name| matches(&name)))
    };
    user(state, |_, revision| uses(&revision.spec)).or_else(|| agent_user(state, false, uses))
}

/// Only the target and the stable revision count, so that a secret can be removed once it is out
/// of use. A rollback to another revision checks its secrets.
fn can_start(workload: &WorkloadRecord, revision: &RevisionRecord) -> bool {
    !workload.deleting
        && (revision.number == workload.revision
            || Some(revision.number) == workload.stable_revision)
}

fn has_secret(attached: &Attachments, name: &str) -> bool {
    attached.secrets.iter().any(|secret| secret.name == name)
}

pub(crate) fn secret_user(state: &State, namespace: &Name, name: &str) -> Option<String> {
    let uses =
        |spec: &InstanceSpec| spec.namespace == *namespace && has_secret(&spec.attached, name);
    user(state, |workload, revision| {
        can_start(workload, revision) && uses(&revision.spec)
    })
    .or_else(|| agent_user(state, true, uses))
}

/// The work that needs a secret whenever it starts or is deployed. Of the agents, it names only one.
pub(crate) fn secret_users(
    state: &State,
    namespace: &Name,
    name: &str,
    may_list: impl Fn(WorkType) -> bool,
) -> BTreeSet<String> {
    let uses =
        |spec: &InstanceSpec| spec.namespace == *namespace && has_secret(&spec.attached, name);
    let workloads = state
        .retained_revisions()
        .filter(|(workload, revision)| can_start(workload, revision) && uses(&revision.spec))
        .map(|(workload, _)| format!("workload {}", workload.name));
    let deferred = state
        .deferred_specs()
        .filter(|(_, _, spec)| spec.namespace == *namespace && has_secret(&spec.attached, name))
        .filter(|(kind, ..)| WorkType::named(kind).is_some_and(&may_list))
        .map(|(kind, holder, _)| format!("{kind} {holder}"));
    let others = [
        agent_user(state, true, uses).filter(|_| may_list(WorkType::Agent)),
        git_user(state, namespace, name),
    ];
    workloads
        .chain(deferred)
        .chain(others.into_iter().flatten())
        .collect()
}

/// The app or stack whose pushes need the secret, which is named `KIND.NAME.git.PURPOSE`.
fn git_user(state: &State, namespace: &Name, secret: &str) -> Option<String> {
    let (kind, name) = secret.split_once(".git.")?.0.split_once('.')?;
    let name = name.parse().ok()?;
    let exists = match kind {
        "app" => state.app(namespace, &name).is_some(),
        "stack" => state.stack(namespace, &name).is_some(),
        _ => false,
    };
    exists.then(|| format!("{kind} {name}"))
}

/// A schedule or pipeline that uses the image, by its pinned reference or its name.
pub(crate) fn schedule_using_image(
    state: &State,
    is_meant: impl Fn(&str) -> bool,
) -> Option<String> {
    let (kind, name, _) = state
        .deferred_specs()
        .find(|(_, _, spec)| match &spec.image {
            ImageRef::Named(own) => is_meant(own) || own.split('@').next().is_some_and(&is_meant),
            ImageRef::Host => false,
        })?;
    Some(format!("{kind} {name}"))
}
