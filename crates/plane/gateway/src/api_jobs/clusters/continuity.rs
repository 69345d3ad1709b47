//! Checks that a cluster's new settings still reach the jobs that were sent to it. Otherwise
//! those jobs would appear lost while they keep running.

use std::collections::BTreeMap;

use prism_state::State;
use prism_types::{JobId, Name, Reason};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::remote::{LinkError, RemoteLink};

/// Active jobs to try in each namespace. Some may have been deleted on the other cluster.
const SAMPLES: usize = 8;

/// For each remote namespace that has jobs or secrets of this cluster, some active jobs' IDs there.
fn samples(state: &State, cluster: &Name) -> BTreeMap<Name, Vec<JobId>> {
    let mut samples: BTreeMap<Name, Vec<JobId>> = BTreeMap::new();
    for copy in state.copies().filter(|copy| copy.cluster == *cluster) {
        let job = state.job_of_copy(copy.key);
        let accepted = job.and_then(|job| job.remote()?.1.job);
        if accepted.is_none() && copy.secrets == 0 {
            continue;
        }
        let active = samples.entry(copy.namespace.clone()).or_default();
        if active.len() < SAMPLES && job.is_some_and(|job| !job.record().state.is_final()) {
            active.extend(accepted);
        }
    }
    samples
}

async fn reaches_any(
    link: &dyn RemoteLink,
    namespace: &Name,
    jobs: &[JobId],
) -> Result<(), LinkError> {
    let mut outcome = link.probe(&format!("/namespaces/{namespace}")).await;
    for job in jobs {
        outcome = link.probe(&format!("/jobs/{job}")).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

pub(super) async fn check(app: &App, cluster: &Name, link: &dyn RemoteLink) -> ApiResult<()> {
    for (namespace, jobs) in app.control.read(|s| samples(s, cluster)).await {
        reaches_any(link, &namespace, &jobs).await.map_err(|error| {
            let message = format!(
                "the new settings do not reach the jobs that were sent to namespace {namespace} of cluster {cluster}: {error}; use a token that covers them, or run `prismctl cluster rm {cluster}` first"
            );
            ApiError::new(Reason::Conflict, message)
        })?;
    }
    Ok(())
}
