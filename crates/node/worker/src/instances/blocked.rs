//! Collects the destinations that the `network` rules blocked for workload instances. An instance
//! with rules has a relay, which records them. Without rules, only its DNS queries leave a trace.

use std::sync::Arc;
use std::time::Duration;

use prism_background::{CallFailure, LoopRunner};
use prism_lifecycle::{Input, SavedInstance};
use prism_proxy::ProxyClient;
use prism_types::{BLOCKED_MAX, ConditionKind, InstanceId, RunId};

use super::handle::ExecutorInbox;
use crate::redact::Redactor;
use crate::session::WorkerShared;
use crate::staging::secrets;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

fn is_watched(record: &SavedInstance) -> bool {
    record.replica.is_some() && record.blocked.len() < BLOCKED_MAX
}

/// The input for the destinations that the record lacks, if there are any. Reads a small file.
pub(super) fn find_new(shared: &WorkerShared, record: &SavedInstance) -> Option<Input> {
    let (config, id) = (&shared.config, record.id);
    let mut found = match record.spec.attached.has_network() {
        _ if !is_watched(record) => return None,
        true => prism_egress::read_refusals(&secrets::dir(config, id.0), &RunId::sandbox(id)),
        false => shared.membership.proxy.as_ref()?.blocked_names(id),
    };
    // A name without a dot is a missing service, which no rule would allow.
    found.retain(|it| it.contains(['.', ':']) && !record.blocked.contains(it));
    if found.is_empty() {
        return None;
    }
    let redactor = Redactor::for_owner(config, id.0);
    for destination in &mut found {
        redactor.0.text(destination);
    }
    Some(Input::Blocked(id, found))
}

/// Polls the running instances. Port scans and exits also look, so that no rollout ends before it
/// can name them.
pub(super) async fn watch(shared: Arc<WorkerShared>, inbox: ExecutorInbox) {
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("blocked connections"))
        .every(POLL_INTERVAL);
    loop {
        runner.pause().await;
        let watched: Vec<(InstanceId, bool)> = shared.table.select(|record| {
            let has_relay = record.spec.attached.has_network();
            (record.is_running() && is_watched(record)).then_some((record.id, has_relay))
        });
        let shared = Arc::clone(&shared);
        let round = async {
            if watched.is_empty() {
                return Ok(Vec::new());
            }
            let inputs = prism_spawn::blocking(move || {
                let proxy = shared.membership.proxy.as_ref();
                let listed = proxy
                    .map(ProxyClient::blocked_instances)
                    .unwrap_or_default();
                let records = watched
                    .into_iter()
                    .filter(|(id, has_relay)| *has_relay || listed.contains(id))
                    .filter_map(|(id, _)| shared.table.get(id));
                Vec::from_iter(records.filter_map(|record| find_new(&shared, &record)))
            });
            inputs.await.map_err(CallFailure::later)
        };
        for input in runner.round(round).await.unwrap_or_default() {
            inbox.input(input);
        }
    }
}
