//! A sandbox's details page.

use askama::Template;
use prism_api::{Op, SandboxView, routes};
use prism_types::InstanceState;

use super::{layout, sandbox_url, title};
use crate::pages::model_calls::ModelSection;
use crate::pages::workloads::cells;
use crate::ui::{Action, Badge, Cell, Explain, Facts};
use crate::{PageContext, PageResult};

#[derive(Template)]
#[template(path = "sandboxes/show.html")]
struct SandboxPage {
    explain: Explain,
    facts: Facts,
    models: ModelSection,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let sandbox = routes::SandboxGet.at(cx.param("id")).call(&cx).await?;
    let id = sandbox.id.to_string();
    let page = SandboxPage {
        explain: Explain::fetch(&cx, &id).await?,
        models: ModelSection::fetch(&cx, &id).await,
        facts: facts(&cx, &sandbox),
    };
    let (name, is_kept) = (title(&sandbox), sandbox.kept == Some(true));
    let action = |op: Op, label: &str, suffix: &str| {
        Action::new(&cx, op, label, sandbox_url(&cx, &sandbox, suffix))
            .within(&cx, &sandbox.namespace)
    };
    let stop = action(Op::SandboxStop, "Stop", "/stop")
        .confirm(format!("Stop all processes in {name}? Its files are kept."))
        .when(sandbox.status == InstanceState::Running);
    let delete = action(Op::SandboxDelete, "Delete", "/delete")
        .with_impact(&cx, sandbox.id)
        .confirm(format!("Delete {name} and its files?"))
        .when(is_kept || !sandbox.status.is_final());
    let rights = sandbox.required_rights.as_deref();
    let can_pause = sandbox.pausable && sandbox.status == InstanceState::Running;
    layout(&cx, &sandbox, "")
        .badge(Badge::state(sandbox.shown_status()))
        .action(
            action(Op::SandboxStart, "Start", "/start")
                .when(is_kept)
                .needing(&cx, rights)
                .primary(),
        )
        .action(
            action(Op::SandboxResume, "Resume", "/resume")
                .when(sandbox.paused)
                .primary(),
        )
        .action(action(Op::SandboxPause, "Pause", "/pause").when(can_pause && !sandbox.paused))
        .action(
            action(Op::SandboxFork, "Fork", "/fork")
                .when(can_pause)
                .needing(&cx, rights),
        )
        .action(stop)
        .action(delete)
        .live("sandboxes")
        .render(&cx, &page)
}

fn facts(cx: &PageContext, sandbox: &SandboxView) -> Facts {
    let facts = Facts::new()
        .cell("ID", Cell::code(sandbox.id))
        .text("Image", &sandbox.image)
        .text(
            "Monitor",
            sandbox
                .guest
                .as_ref()
                .map(|guest| guest.monitor_text())
                .unwrap_or_default(),
        )
        .text("Snapshot", sandbox.snapshot.as_deref().unwrap_or_default())
        .text("Resources", cells::resources(&sandbox.resources))
        .cell(
            "Node",
            cells::node(cx, sandbox.node_id, sandbox.node.as_deref()),
        )
        .text("Namespace", &sandbox.namespace)
        .text("Owner", sandbox.owner.as_deref().unwrap_or_default())
        .text("Labels", cells::labels(&sandbox.labels))
        .cell("Created", Cell::time(cx, sandbox.created));
    match (sandbox.finished, sandbox.expires) {
        (Some(at), _) => facts.cell("Finished", Cell::time(cx, at)).text(
            "Files kept until",
            sandbox.kept_until.map(|at| cx.time(at)).unwrap_or_default(),
        ),
        (None, Some(at)) => facts.cell("Expires", Cell::time(cx, at).note(cx.ago(at))),
        (None, None) if sandbox.paused => facts.text("Expires", "Not while paused"),
        (None, None) => facts.text("Expires", "Never"),
    }
}
