//! Lists namespaces with their usage, and edits their quotas.

use askama::Template;
use axum::Router;
use axum::routing::{get, post};
use prism_api::{NamespaceView, Op, Quota, routes};

use crate::api::PageRequest;
use crate::ui::{Action, Cell, Column, Layout, Table};
use crate::{FormData, PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/namespaces", get(list))
        .route("/ui/namespaces/new", get(blank_form).post(save))
        .route("/ui/namespaces/{name}/quota", get(edit).post(save))
        .route("/ui/namespaces/{name}/delete", post(delete))
}

#[derive(Default, Template)]
#[template(path = "namespaces/quota.html")]
struct QuotaForm {
    is_new: bool,
    form: FormData,
    error: Option<String>,
    warnings: Vec<String>,
}

async fn list(cx: PageContext) -> PageResult {
    let page = routes::NamespaceList.paged(&cx).call(&cx).await?;
    let columns = vec![
        Column::text("Name"),
        Column::number("CPUs"),
        Column::number("Memory"),
        Column::number("Disk").secondary(),
        Column::number("Tasks").secondary(),
        Column::number("Sandboxes").secondary(),
        Column::number("Finished jobs").secondary(),
        Column::number("Kept for").secondary(),
        Column::text("Hosts and ports").secondary(),
        Column::number(""),
        Column::number(""),
    ];
    let mut table = Table::new(&cx, "Namespaces", columns).next(page.next);
    for namespace in &page.items {
        table.row(&namespace.name, cells(&cx, namespace));
    }
    let mut layout = Layout::new("Namespaces")
        .subtitle("Usage adds up the limits of active work, so it can exceed the nodes' capacity.")
        .live("namespaces jobs sandboxes workloads");
    if cx.can(Op::NamespacePut) {
        layout = layout.link("New namespace", cx.url("/ui/namespaces/new"));
    }
    layout.render(&cx, &table)
}

fn cells(cx: &PageContext, namespace: &NamespaceView) -> Vec<Cell> {
    let NamespaceView {
        name, used, quota, ..
    } = namespace;
    let url = |action: &str| cx.url(&format!("/ui/namespaces/{name}/{action}"));
    let delete = Action::new(cx, Op::NamespaceRemove, "Delete", url("delete"))
        .with_impact(cx, name)
        .when(name.as_str() != "default" && used.cpu.0 == 0)
        .confirm(format!(
            "Delete namespace {name} with its finished jobs and snapshots?"
        ));
    let retention = namespace.retention.as_ref();
    vec![
        Cell::link(name, cx.url_in("/", name)).note(match namespace.require_microvm {
            Some(true) => "Requires microVMs",
            _ => "",
        }),
        usage(
            used.cpu.0.into(),
            quota.cpu.map(|cpu| cpu.0.into()),
            format::cpus,
        ),
        usage(
            used.memory.0,
            quota.memory.map(|size| size.0),
            format::bytes,
        ),
        usage(used.disk.0, quota.disk.map(|size| size.0), format::bytes),
        usage(
            used.instances.into(),
            quota.instances.map(u64::from),
            format::count,
        ),
        usage(
            used.sandboxes.into(),
            quota.sandboxes.map(u64::from),
            format::count,
        ),
        Cell::optional(namespace.kept_jobs.map(format::count)),
        Cell::optional(retention.map(|policy| policy.keep.as_deref().unwrap_or("Forever"))),
        Cell::text(format::join(
            namespace.hosts.iter().chain(&namespace.ports).flatten(),
        )),
        match cx.can(Op::NamespacePut) {
            true => Cell::link("Edit quota", url("quota")),
            false => Cell::default(),
        },
        Cell::action(delete),
    ]
}

fn usage(used: u64, limit: Option<u64>, unit: fn(u64) -> String) -> Cell {
    let note = limit.map(|limit| format!("of {}", unit(limit)));
    Cell::text(unit(used)).note(note.unwrap_or_default())
}

fn form_layout(cx: &PageContext) -> Layout {
    match cx.param("name") {
        "" => Layout::new("New namespace"),
        name => Layout::new(format!("Quota of {name}")),
    }
}

async fn blank_form(cx: PageContext) -> PageResult {
    let page = QuotaForm {
        is_new: true,
        ..QuotaForm::default()
    };
    form_layout(&cx).render(&cx, &page)
}

async fn edit(cx: PageContext) -> PageResult {
    let request = routes::NamespaceGet.at(cx.param("name"));
    let quota = request.call(&cx).await?.quota;
    let form = FormData::default()
        .with("cpu", quota.cpu)
        .with("memory", quota.memory)
        .with("disk", quota.disk)
        .with("tasks", quota.instances)
        .with("sandboxes", quota.sandboxes)
        .with("agents", quota.agents);
    let page = QuotaForm {
        form,
        ..QuotaForm::default()
    };
    form_layout(&cx).render(&cx, &page)
}

async fn save(cx: PageContext, form: FormData) -> PageResult {
    let mut page = QuotaForm {
        is_new: cx.param("name").is_empty(),
        form,
        ..QuotaForm::default()
    };
    let saved = put(&cx, &page.form, page.is_new).await;
    let mut layout = form_layout(&cx);
    match saved.map(|namespace| namespace.warnings) {
        Ok(None) => return cx.redirect(&cx.url("/ui/namespaces")),
        Ok(Some(warnings)) => page.warnings = warnings,
        Err(error) => {
            layout = layout.status(error.status);
            page.error = Some(error.message);
        }
    }
    layout.render(&cx, &page)
}

async fn put(cx: &PageContext, form: &FormData, is_new: bool) -> PageResult<NamespaceView> {
    let name = if is_new {
        form.get("name").trim()
    } else {
        cx.param("name")
    };
    let quota = Quota {
        cpu: form.optional("cpu")?,
        memory: form.optional("memory")?,
        disk: form.optional("disk")?,
        instances: form.optional("tasks")?,
        sandboxes: form.optional("sandboxes")?,
        agents: form.optional("agents")?,
    };
    let request = routes::NamespacePut.at(name).query("new", is_new);
    request.exact_json(&quota).call(cx).await
}

async fn delete(cx: PageContext) -> PageResult {
    let name = cx.param("name");
    routes::NamespaceRemove.at(name).open(&cx).await?;
    let selected = cx.namespace().filter(|selected| *selected != name);
    cx.redirect(&cx.url_in("/ui/namespaces", selected.unwrap_or_default()))
}
