//! Warns of the data that a cluster uses and its backup does not contain.

use prism_control::{Digests, program_trees};
use prism_state::State;

use super::programs::missing_warning;

/// Lists the omitted kinds of data, if the cluster has any.
fn omitted(state: &State) -> Option<String> {
    let programs = || {
        state
            .retained_revisions()
            .map(|(_, revision)| &*revision.spec)
    };
    let has_volumes = state.volumes().next().is_some()
        || state
            .nodes()
            .any(|node| !node.record().offers.managed_volumes.is_empty());
    let has_uploads = programs().any(|spec| !spec.tree_digests().is_empty())
        || state.has_job_trees()
        || (state.deferred_specs()).any(|(_, _, spec)| !spec.project.trees.is_empty());
    let has_outputs = state.has_job_outputs()
        || state
            .deferred_specs()
            .any(|(_, _, spec)| spec.has_outputs());
    let has_keys = state.secrets().next().is_some() || state.webhooks().next().is_some();
    let kinds = [
        (has_volumes, "the contents of volumes"),
        (programs().any(|spec| spec.has_pool_disks()), "VM disks"),
        (
            state.sandboxes().next().is_some(),
            "sandbox files and snapshots",
        ),
        (state.built_images().next().is_some(), "built images"),
        (has_uploads, "uploaded projects of jobs and workloads"),
        (
            state
                .agent_specs()
                .any(|spec| spec.written_image().is_some()),
            "agents' images",
        ),
        (has_outputs, "output files"),
        (has_keys, "the keys that decrypt secrets (worker/keys)"),
    ];
    let used = Vec::from_iter(kinds.iter().filter(|kind| kind.0).map(|kind| kind.1));
    (!used.is_empty()).then(|| used.join(", "))
}

/// The warning for a backup of this state, if it omits data in use.
pub(crate) fn backup_warning(state: &State) -> Option<String> {
    omitted(state).map(|kinds| {
        format!("the backup omits {kinds}; copy those from the nodes' data directories")
    })
}

fn agent_warnings(state: &State) -> Vec<String> {
    let table = state.agents();
    let cold = table.cold_classes().filter(|(class, _)| class.can_continue);
    let resident = table.resident().filter(|agent| agent.can_continue());
    let count = resident.count() + cold.map(|(_, count)| count).sum::<usize>();
    let agents = match count {
        0 => return Vec::new(),
        1 => "1 agent".to_owned(),
        _ => format!("{count} agents"),
    };
    vec![
        format!("{agents} will park before each step that may have run since the backup; record a step that did with `prismctl agent resume NAME --result JSON`, then run `prismctl agent release NAME` (or --all)"),
        "a backup has no tokens, so a restored agent can submit new jobs only after you take it over with `prismctl agent upgrade`".to_owned(),
    ]
}

/// `files` are the program files that the backup contains.
pub(crate) fn restore_warnings(state: &State, files: &Digests, is_file: bool) -> Vec<String> {
    let data = omitted(state).filter(|_| is_file).map(|kinds| {
        format!("the backup omitted {kinds}; keep a copy of the old data directories, because nodes delete the files of unknown work after a week")
    });
    let has_fences = state.active_jobs().any(|job| job.spec().single_instance);
    let fences = has_fences.then(|| {
        "restored single_instance jobs can repeat the old cluster's PRISM_FENCE values; cancel and resubmit them to get higher ones".to_owned()
    });
    let programs = missing_warning(state, &(&program_trees(state) - files));
    data.into_iter()
        .chain(fences)
        .chain(programs)
        .chain(agent_warnings(state))
        .collect()
}
