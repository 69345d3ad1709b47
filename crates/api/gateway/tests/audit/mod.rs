//! Calls every route other than `GET`, and checks which audit events each call writes.

mod agents;
mod auditor;
mod cluster;
mod data;
pub mod fakes;
mod instances;
mod jobs;
mod users;
mod volume_data;

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use prism_api::ROUTES;

#[tokio::test]
async fn every_writing_route_is_audited_as_designed() {
    let scenarios = [
        agents::lifecycle().boxed_local(),
        agents::messages().boxed_local(),
        agents::tasks().boxed_local(),
        agents::program_calls().boxed_local(),
        cluster::access().boxed_local(),
        cluster::backups().boxed_local(),
        cluster::keys_and_certificates().boxed_local(),
        cluster::members().boxed_local(),
        cluster::nodes_and_pools().boxed_local(),
        cluster::remote_clusters().boxed_local(),
        data::builds().boxed_local(),
        data::storage().boxed_local(),
        data::webhooks().boxed_local(),
        instances::agent_io().boxed_local(),
        instances::apps().boxed_local(),
        instances::sandbox_io().boxed_local(),
        instances::sandbox_lifecycle().boxed_local(),
        instances::stacks().boxed_local(),
        instances::task_io().boxed_local(),
        instances::workloads().boxed_local(),
        jobs::jobs_and_sweeps().boxed_local(),
        jobs::model_limits().boxed_local(),
        jobs::pipelines().boxed_local(),
        jobs::schedules().boxed_local(),
        users::logins().boxed_local(),
        volume_data::operations().boxed_local(),
        volume_data::schedules().boxed_local(),
    ];
    let (mut checked, mut failures) = (Vec::new(), 0);
    for scenario in scenarios {
        match AssertUnwindSafe(scenario).catch_unwind().await {
            Ok(ops) => checked.extend(ops),
            Err(_) => failures += 1,
        }
    }
    assert_eq!(failures, 0, "see the panics above");
    // Only a dashboard session can call this, so the end-to-end test of route logins checks its event.
    checked.push(prism_api::Op::RouteLoginCreate);
    let missing = ROUTES
        .iter()
        .filter(|route| route.is_mutating() && !checked.contains(&route.op));
    let missing = Vec::from_iter(missing.map(|route| route.op.name()));
    assert!(missing.is_empty(), "no scenario calls {missing:?}");
}
