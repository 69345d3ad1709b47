//! Scales, stops, starts, restarts, rolls back and deletes workloads.

use askama::Template;
use prism_api::{Op, RollbackBody, ScaleBody, WorkloadApplied};

use super::workload_url;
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
    let name = [cx.param("name")];
    let call = match cx.param("action") {
        "start" => cx.api(Op::WorkloadStart, &name),
        "stop" => cx.api(Op::WorkloadStop, &name),
        "restart" => cx.api(Op::WorkloadRestart, &name),
        "scale" => cx.api(Op::WorkloadScale, &name).json(&ScaleBody {
            replicas: form.parse("replicas")?,
        }),
        "rollback" => cx.api(Op::WorkloadRollback, &name).json(&RollbackBody {
            revision: Some(form.parse("revision")?),
        }),
        _ => return Err(PageError::not_found("Workloads have no such action.")),
    };
    let applied: WorkloadApplied = match call.query(ACCEPT, form.get(ACCEPT)).fetch().await {
        Ok(applied) => applied,
        Err(error) => return ask_consent(&cx, &form, "/ui/workloads", error),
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

pub(super) async fn delete(cx: PageContext) -> PageResult {
    cx.api(Op::WorkloadDelete, &[cx.param("name")])
        .send()
        .await?;
    cx.redirect(&cx.url("/ui/workloads"))
}
