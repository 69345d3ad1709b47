//! The list of image builds, and one build with its log.

use askama::Template;
use axum::Router;
use axum::routing::{get, post};
use prism_api::{BuildView, Op, OperationStatus, Page, routes};

use super::deploy;
use super::logs::{self, LogSource};
use super::workloads::cells;
use crate::api::PageRequest;
use crate::ui::{Action, Badge, Cell, Column, Facts, Filters, Layout, Table, Tone};
use crate::{PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/builds", get(list))
        .route("/ui/builds/{build}", get(show))
        .route("/ui/builds/{build}/cancel", post(cancel))
}

#[derive(Template)]
#[template(path = "builds/show.html")]
struct BuildPage {
    notice: Option<String>,
    tone: Tone,
    facts: Facts,
    /// Rendered and escaped HTML.
    log: String,
}

fn build_url(cx: &PageContext, build: &BuildView, suffix: &str) -> String {
    cx.url(&format!("/ui/builds/{}{suffix}", build.id))
}

fn duration(cx: &PageContext, build: &BuildView) -> String {
    let end = build.finished.unwrap_or_else(|| cx.now());
    format::duration(end.since(build.created).0)
}

fn notice(build: &BuildView) -> Option<&str> {
    match build.status {
        OperationStatus::Queued => Some("Waiting for other builds in this namespace to finish."),
        OperationStatus::Completed if build.superseded => {
            Some("A newer build has taken this image's name.")
        }
        _ => build.message.as_deref(),
    }
}

async fn list(cx: PageContext) -> PageResult {
    let page: Page<BuildView> = routes::BuildList
        .forward(&cx, &["search", "name"])
        .paged(&cx)
        .call(&cx)
        .await?;
    let columns = vec![
        Column::text("Image"),
        Column::text("State"),
        Column::number("Started"),
        Column::number("Duration").secondary(),
        Column::text("Namespace").secondary(),
        Column::wide("Message").secondary(),
    ];
    let mut table = Table::new(&cx, "Builds", columns)
        .filters(
            Filters::new(&cx)
                .search("search", "Image name or ID")
                .linked("name", "Exact name"),
        )
        .empty("No builds found. Deploy from Git, or run prismctl build.")
        .next(page.next);
    for build in &page.items {
        let row = vec![
            Cell::link(&build.name, build_url(&cx, build, "")),
            Cell::state(build.status),
            Cell::ago(&cx, build.created),
            Cell::text(duration(&cx, build)),
            Cell::text(&build.namespace),
            cells::message(notice(build)),
        ];
        table.row(build.id, row);
    }
    let mut layout = Layout::new("Builds").live("events");
    if deploy::can_deploy(&cx) {
        layout = layout.link("Deploy from Git", cx.url(deploy::FORM));
    }
    layout.render(&cx, &table)
}

fn details(cx: &PageContext, build: &BuildView) -> PageResult<BuildPage> {
    let id = build.id.to_string();
    Ok(BuildPage {
        notice: notice(build).map(str::to_owned),
        tone: Tone::of_state(build.status.as_str()),
        facts: Facts::new()
            .text("Image", build.image.as_deref().unwrap_or_default())
            .text("Size", build.bytes.map(format::bytes).unwrap_or_default())
            .text(
                "Steps",
                format!("{} ({} cached)", build.steps, build.cached_steps),
            )
            .cell("Started", Cell::time(cx, build.created))
            .text("Duration", duration(cx, build))
            .text("Node", build.node.as_deref().unwrap_or_default())
            .text("Namespace", &build.namespace)
            .text("Owner", build.owner.as_deref().unwrap_or_default())
            .text("ID", &id),
        log: logs::viewer(cx, &LogSource::Build(&id), false)?,
    })
}

async fn show(cx: PageContext) -> PageResult {
    let build: BuildView = routes::BuildGet.at(cx.param("build")).call(&cx).await?;
    let action = Action::new(
        &cx,
        Op::BuildCancel,
        "Cancel",
        build_url(&cx, &build, "/cancel"),
    )
    .within(&cx, build.namespace.as_str())
    .confirm(format!("Cancel the build of {}?", build.name))
    .when(!build.status.is_final());
    Layout::new(&build.name)
        .badge(Badge::state(build.status))
        .action(action)
        .live("events")
        .render(&cx, &details(&cx, &build)?)
}

async fn cancel(cx: PageContext) -> PageResult {
    let build: BuildView = routes::BuildCancel.at(cx.param("build")).call(&cx).await?;
    cx.redirect(&build_url(&cx, &build, ""))
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    fn html(status: OperationStatus) -> String {
        let build = BuildView {
            status,
            message: Some("Dockerfile:2: <b>".to_owned()),
            ..BuildView::sample()
        };
        details(&PageContext::for_test("/ui/builds/web"), &build)
            .unwrap()
            .to_string()
    }

    #[test]
    fn a_failure_shows_its_line_as_text() {
        let html = html(OperationStatus::Failed);
        assert!(
            html.contains(r#"notice bad">Dockerfile:2: "#) && !html.contains("<b>"),
            "{html}"
        );
    }

    #[test]
    fn a_queued_build_is_explained_without_a_warning() {
        let html = html(OperationStatus::Queued);
        assert!(
            html.contains(r#"notice muted">Waiting for other builds"#),
            "{html}"
        );
    }
}
