//! Pages and actions for workloads.

mod actions;
pub(super) mod address;
pub(super) mod cells;
mod context;
mod edit;
mod failure;
mod history;
mod instances;
mod list;
mod metrics;
pub(super) mod network;
mod settings;
mod show;
mod summary;
#[cfg(test)]
mod tests;
mod values;

use axum::Router;
use axum::routing::{get, post};
use prism_api::WorkloadView;
use prism_types::InstanceId;

use crate::PageContext;

pub(super) use actions::finish_change;
pub(super) use context::ManagedWorkload;
pub(super) use edit::Section;
pub(super) use failure::FailurePanel;
pub(super) use instances::selected_instance;
pub(super) use summary::Summary;

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/workloads", get(list::list))
        .route("/ui/workloads/{name}", get(show::show))
        .route("/ui/workloads/{name}/logs", get(instances::logs))
        .route(
            "/ui/workloads/{name}/edit/{section}",
            get(edit::show).post(edit::submit),
        )
        .route("/ui/workloads/{name}/delete", post(actions::delete))
        .route("/ui/workloads/{name}/{action}", post(actions::change))
}

/// The URL of a workload's page, with `suffix` appended to its path.
pub(super) fn workload_url(cx: &PageContext, workload: &WorkloadView, suffix: &str) -> String {
    cx.url_in(
        &format!("/ui/workloads/{}{suffix}", workload.name),
        &workload.namespace,
    )
}

/// The URL of an instance's `logs` or `terminal` page.
pub(super) fn instance_url(
    cx: &PageContext,
    workload: &WorkloadView,
    page: &str,
    instance: InstanceId,
) -> String {
    let instance = instance.to_string();
    cx.url_with(
        &format!("/ui/workloads/{}/{page}", workload.name),
        &[
            ("namespace", workload.namespace.as_str()),
            ("instance", instance.as_str()),
        ],
    )
}
