//! Pages for metered model calls, and the section that other pages show for them.

mod budget;
pub(super) mod cells;
mod list;
mod section;
mod show;
#[cfg(test)]
mod tests;

use axum::Router;
use axum::routing::get;
use prism_api::{ModelCallView, WorkType};

pub(super) use budget::{can_change, is_spent};
pub(super) use section::{ModelSection, fetch_budget};

use crate::PageContext;
use crate::urls::segment;

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/model-calls", get(list::list))
        .route("/ui/model-calls/{id}", get(show::show))
        .route(
            "/ui/model-budgets/{id}",
            get(budget::edit).post(budget::save),
        )
}

pub(super) fn call_url(cx: &PageContext, call: &ModelCallView) -> String {
    let path = format!("/ui/model-calls/{}", segment(&call.id));
    cx.url_in(&path, &call.namespace)
}

/// The address of the form that changes the budget of the work with this ID.
pub(super) fn budget_url(cx: &PageContext, work: &str) -> String {
    cx.url(&format!("/ui/model-budgets/{}", segment(work)))
}

fn work_url(cx: &PageContext, kind: WorkType, work: &str, namespace: &str) -> String {
    let path = format!("/ui/{}/{}", kind.plural(), segment(work));
    cx.url_in(&path, namespace)
}
