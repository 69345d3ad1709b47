//! Warns of the data that a cluster uses and its backup does not contain.

use prism_state::State;

/// Lists the omitted kinds of data, if the cluster has any.
fn omitted(state: &State) -> Option<String> {
    let programs = || {
        state
            .retained_revisions()
            .map(|(_, revision)| &*revision.spec)
            .chain(state.agent_specs())
    };
    let jobs = || {
        state
            .jobs()
            .map(|job| &**job.spec())
            .chain(state.scheduled_specs())
    };
    let has_volumes = state.volumes().next().is_some()
        || state
            .nodes()
            .any(|node| !node.record().offers.managed_volumes.is_empty());
    let has_uploads = programs().any(|spec| !spec.tree_digests().is_empty())
        || jobs().any(|spec| !spec.project.trees.is_empty());
    let has_keys = state.secrets().next().is_some() || state.webhooks().next().is_some();
    let kinds = [
        (has_volumes, "the contents of volumes"),
        (programs().any(|spec| spec.has_pool_disks()), "VM disks"),
        (
            state.sandboxes().next().is_some(),
            "sandbox files and snapshots",
        ),
        (has_uploads, "uploaded projects"),
        (jobs().any(|spec| spec.has_outputs()), "output files"),
        (has_keys, "the keys that decrypt secrets (worker/keys)"),
    ];
    let used = Vec::from_iter(kinds.iter().filter(|kind| kind.0).map(|kind| kind.1));
    (!used.is_empty()).then(|| used.join(", "))
}

/// The warning for a backup of this state, if it omits data in use.
pub fn backup_warning(state: &State) -> Option<String> {
    omitted(state).map(|kinds| {
        format!("the backup omits {kinds}; copy those from the nodes' data directories")
    })
}

pub(crate) fn restore_warnings(state: &State) -> Vec<String> {
    let data = omitted(state).map(|kinds| {
        format!("the backup omitted {kinds}; keep a copy of the old data directories, because nodes delete the files of unknown work after a week")
    });
    let has_fences = state
        .jobs()
        .any(|job| job.spec().single_instance && !job.record().state.is_final());
    let fences = has_fences.then(|| {
        "restored single_instance jobs can repeat the old cluster's PRISM_FENCE values; cancel and resubmit them to get higher ones".to_owned()
    });
    data.into_iter().chain(fences).collect()
}
