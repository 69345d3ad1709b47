//! Scales, stops, starts, restarts, rolls back and deletes workloads.

use askama::Template;
use axum::http::StatusCode;
use prism_api::{RollbackBody, ScaleBody, WorkloadApplied, WorkloadEditBody, WorkloadTag, routes};

use super::workload_url;
use crate::api::PageRequest;
use crate::pages::impact::{ACCEPT, ask_consent};
use crate::ui::Layout;
use crate::{FormData, PageContext, PageError, PageResult};

#[derive(Template)]
#[template(path = "workloads/warnings.html")]
struct WarningsPage {
    warnings: Vec<String>,
    next: String,
}

pub(super) async fn change(cx: PageContext, form: FormData) -> PageResult {
    let name = cx.param("name");
    let mut call = match cx.param("action") {
        "start" => routes::WorkloadStart.at(name).untyped(),
        "stop" => routes::WorkloadStop.at(name).untyped(),
        "restart" => routes::WorkloadRestart.at(name).untyped(),
        "scale" => routes::WorkloadScale
            .at(name)
            .exact_json(&ScaleBody {
                replicas: form.parse("replicas")?,
            })
            .untyped(),
        "rollback" => routes::WorkloadRollback
            .at(name)
            .exact_json(&RollbackBody {
                revision: Some(form.parse("revision")?),
            })
            .untyped(),
        "forget" => routes::WorkloadEdit
            .at(name)
            .json(&WorkloadEditBody {
                forget_overrides: Some(true),
                ..WorkloadEditBody::default()
            })
            .untyped(),
        _ => return Err(PageError::not_found("Workloads have no such action.")),
    };
    if let Some(tag) = form.optional::<WorkloadTag>("etag")? {
        call = call.header("if-match", tag.to_string());
    }
    let applied: WorkloadApplied = match call
        .query(ACCEPT, form.get(ACCEPT))
        .returning()
        .call(&cx)
        .await
    {
        Ok(applied) => applied,
        Err(error) if error.status == StatusCode::PRECONDITION_FAILED => {
            let message = format!(
                "workload {name} was changed after its page was shown, so nothing was done; open the page again"
            );
            return Err(PageError { message, ..error });
        }
        Err(error) => return ask_consent(&cx, &form, ("/ui/workloads", name), error),
    };
    finish_change(
        &cx,
        applied.warnings,
        workload_url(&cx, &applied.workload, ""),
    )
}

/// Redirects to `next`, unless the API returned warnings, which no later request would show.
pub(crate) fn finish_change(cx: &PageContext, warnings: Vec<String>, next: String) -> PageResult {
    match warnings.is_empty() {
        true => cx.redirect(&next),
        false => Layout::new("Change applied").render(cx, &WarningsPage { warnings, next }),
    }
}

pub(super) async fn delete(cx: PageContext, form: FormData) -> PageResult {
    let name = cx.param("name");
    let call = routes::WorkloadDelete
        .at(name)
        .query(ACCEPT, form.get(ACCEPT));
    match call.open(&cx).await {
        Ok(_) => cx.redirect(&cx.url("/ui/workloads")),
        Err(error) => ask_consent(&cx, &form, ("/ui/workloads", name), error),
    }
}
