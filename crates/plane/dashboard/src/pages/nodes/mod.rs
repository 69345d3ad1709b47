//! Node pages, and the actions that cordon, drain and reopen a node.

pub(super) mod facts;
mod list;
mod show;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{DrainBody, Op};

use crate::{FormData, PageContext, PageResult, urls};

/// Allocations change with the work, not with the node's record.
const TOPICS: &str = "nodes jobs workloads sandboxes";

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/nodes", get(list::page))
        .route("/ui/nodes/{id}", get(show::page))
        .route("/ui/nodes/{id}/cordon", post(cordon))
        .route("/ui/nodes/{id}/uncordon", post(uncordon))
        .route("/ui/nodes/{id}/drain", post(drain))
}

async fn cordon(cx: PageContext) -> PageResult {
    cx.api(Op::NodeCordon, &[cx.param("id")]).send().await?;
    back_to_node(&cx)
}

async fn uncordon(cx: PageContext) -> PageResult {
    cx.api(Op::NodeUncordon, &[cx.param("id")]).send().await?;
    back_to_node(&cx)
}

async fn drain(cx: PageContext, form: FormData) -> PageResult {
    let deadline = match form.get("minutes") {
        "" => None,
        _ => Some(format!("{}m", form.parse::<u32>("minutes")?)),
    };
    cx.api(Op::NodeDrain, &[cx.param("id")])
        .json(&DrainBody { deadline })
        .send()
        .await?;
    back_to_node(&cx)
}

fn back_to_node(cx: &PageContext) -> PageResult {
    cx.redirect(&cx.url(&format!("/ui/nodes/{}", urls::segment(cx.param("id")))))
}
