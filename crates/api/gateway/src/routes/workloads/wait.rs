//! Long polls on a workload. Checking one reads all its instances, so the checks of a large
//! workload are spaced out instead of following every commit.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use prism_state::{State, WorkloadRecord};
use prism_types::WorkloadId;

use super::status::summarize;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::watch;
use crate::handler::workload_lookup::listed_instances;

/// The delay between checks grows by one millisecond for this many instance records.
const RECORDS_PER_MS: usize = 100;

/// The pause between checks of a workload with this many records.
pub fn scan_interval(records: usize) -> Duration {
    Duration::from_millis((records / RECORDS_PER_MS) as u64)
}

/// Ends the wait if `is_done`. Otherwise returns the delay before [`watch::until_paced`] scans the instances again.
pub(super) fn after_scan(
    state: &State,
    id: WorkloadId,
    is_done: bool,
) -> ControlFlow<(), Duration> {
    match is_done {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(scan_interval(state.instances_of(id).count())),
    }
}

/// Hashes the fields that clients watch, for `changed_since`. Uses no random seed or timestamps, so
/// that it stays valid after a leader change.
pub fn change_token(state: &State, workload: &WorkloadRecord) -> String {
    let (mut hasher, rollout) = (DefaultHasher::new(), &workload.rollout);
    (
        workload.id,
        workload.version,
        workload.replicas,
        workload.deleting,
        &workload.removal_error,
    )
        .hash(&mut hasher);
    (rollout.phase as u8, rollout.hook_done, &rollout.waiting).hash(&mut hasher);
    for instance in listed_instances(state, workload.id) {
        let record = instance.record;
        (record.id, instance.state(), record.generation, record.node).hash(&mut hasher);
        (record.health as u8, record.restarts, &record.message).hash(&mut hasher);
        record.driver_status.hash(&mut hasher);
        (state.silent_ports(record), &record.blocked).hash(&mut hasher);
        instance.driver_outage(state).hash(&mut hasher);
    }
    for replica in state.set_aside_by(workload) {
        (replica.id, replica.finding.is_some()).hash(&mut hasher);
    }
    format!("{:016x}", hasher.finish())
}

/// Returns `Break` once the rollout has ended and the workload's state is stable. Otherwise returns
/// the delay before the next check.
pub fn check_settled(state: &State, workload: &WorkloadRecord) -> ControlFlow<(), Duration> {
    // The rollout of a stopped workload does not advance.
    let is_rolling = workload.rollout.is_active() && !workload.stopped;
    if workload.removal_error.is_some() {
        ControlFlow::Break(())
    } else if workload.deleting || is_rolling {
        ControlFlow::Continue(Duration::ZERO)
    } else {
        after_scan(
            state,
            workload.id,
            summarize(state, workload).state.is_settled(),
        )
    }
}

/// How long a long poll may wait, if the request is one.
pub fn requested_timeout(request: &ApiRequest) -> ApiResult<Option<Duration>> {
    match (
        request.query.duration("wait"),
        request.query.text("changed_since"),
    ) {
        (None, Some(_)) => Err(ApiError::invalid(
            "query parameter changed_since needs wait, such as wait=30s",
        )
        .detail("field", "changed_since")),
        (limit, _) => Ok(limit),
    }
}

/// Waits according to the query parameters `wait` and `changed_since`.
pub(super) async fn as_requested(
    app: &Arc<App>,
    request: &ApiRequest,
    id: WorkloadId,
) -> ApiResult<()> {
    let client_token = request.query.text("changed_since");
    let Some(limit) = requested_timeout(request)? else {
        return Ok(());
    };
    let check = |s: &State| match (s.workload(id), client_token) {
        (None, _) => ControlFlow::Break(()),
        (Some(w), Some(client_token)) => after_scan(s, id, change_token(s, w) != client_token),
        (Some(w), None) => check_settled(s, w),
    };
    watch::until_paced(app, request, (id.0, limit), check).await
}
