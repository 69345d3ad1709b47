//! The sections of a workload's page that show its whole record.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::{AppView, Op};
use serde_json::Value;

use super::context::ManagedWorkload;
use super::edit::Section;
use super::values::{command, compact, entries, text};
use super::{cells, instances, network, workload_url};
use crate::ui::{Cell, Column, Facts, Table};
use crate::urls::segment;
use crate::{PageContext, format};

/// Maximum number of variables in the table. Their form has all of them.
const VARIABLES_MAX: usize = 100;
/// The fields of a spec that a section or a labelled fact shows already.
const SHOWN_FIELDS: [&str; 15] = [
    "command",
    "env",
    "health",
    "image",
    "kind",
    "labels",
    "namespace",
    "publish",
    "replicas",
    "resources",
    "routes",
    "scale",
    "secrets",
    "volumes",
    "workload",
];

#[derive(Template)]
#[template(path = "workloads/settings.html")]
pub(super) struct Settings {
    program: Facts,
    sections: Vec<SettingsSection>,
    details: Facts,
    /// Viewers get no spec, because it contains the variables.
    is_hidden: bool,
}

struct SettingsSection {
    section: Section,
    edit_url: Option<String>,
    /// Rendered and escaped HTML.
    body: String,
}

impl HtmlSafe for Settings {}

impl Settings {
    pub(super) fn new(cx: &PageContext, workload: &ManagedWorkload, app: Option<&AppView>) -> Self {
        let (view, spec) = (&workload.view, workload.view.spec.as_ref());
        let sections = Section::ALL.into_iter().filter_map(|section| {
            let body = match section {
                Section::Variables => variables(cx, spec?).to_string(),
                Section::Secrets => secrets(cx, workload, spec?).to_string(),
                Section::Hosts => network::table(cx, &[view]).to_string(),
                Section::Size => size(workload).to_string(),
                Section::Volumes => volumes(cx, &view.namespace, spec?).to_string(),
            };
            let is_offered = section.is_offered(cx, workload);
            Some(SettingsSection {
                section,
                edit_url: is_offered.then(|| workload_url(cx, view, &section.suffix())),
                body,
            })
        });
        Self {
            program: program(cx, workload, app),
            sections: sections.collect(),
            details: details(cx, workload),
            is_hidden: spec.is_none(),
        }
    }
}

fn program(cx: &PageContext, workload: &ManagedWorkload, app: Option<&AppView>) -> Facts {
    let (view, mut facts) = (&workload.view, Facts::new());
    if let Some(spec) = &view.spec {
        // The server wraps an app's command in a script.
        let written =
            app.filter(|app| app.name == view.name && workload.source.overrides.is_empty());
        let written = written.and_then(|app| app.settings.as_ref()?["command"].as_str());
        let cell = match (written, entries(spec, "command")) {
            (Some(line), _) => Cell::code(line),
            (None, []) => Cell::text("The image's own"),
            (None, words) => Cell::code(command(words)),
        };
        let health = match &spec["health"] {
            Value::Null => "None in the spec".to_owned(),
            check => compact(check),
        };
        facts = facts.cell("Command", cell).text("Health check", health);
    }
    if let Some(image) = view.pinned_image.as_ref().or(view.image.as_ref()) {
        facts = facts.cell("Image", Cell::code(image));
    }
    if let Some(git) = app.and_then(|it| it.git.as_ref()) {
        let reference = git.reference.as_deref().unwrap_or("default branch");
        facts = facts.cell("Source", Cell::text(&git.url).note(reference));
    } else if app.is_some() {
        facts = facts.text("Source", "An uploaded directory");
    }
    let page = |list: &str, name: &str| {
        Cell::link(
            name,
            cx.url_in(&format!("/ui/{list}/{name}"), &view.namespace),
        )
    };
    match (&view.stack, app.filter(|app| app.name != view.name)) {
        (Some(stack), _) => facts.cell("Stack", page("stacks", stack)),
        (None, Some(app)) => facts.cell("App", page("workloads", &app.name)),
        (None, None) => facts,
    }
}

fn variables(cx: &PageContext, spec: &Value) -> Table {
    let columns = vec![Column::text("Name"), Column::wide("Value")];
    let mut table = Table::new(cx, "Variables", columns).empty("No variables.");
    let all = spec["env"].as_object().into_iter().flatten();
    for (name, value) in all.clone().take(VARIABLES_MAX) {
        let value = cells::excerpt(value.as_str().unwrap_or_default());
        table.row(name, vec![Cell::code(name), Cell::code(value)]);
    }
    match all.count() {
        count if count > VARIABLES_MAX => table.total(count as u64),
        _ => table,
    }
}

/// How the program receives a secret.
pub(super) fn secret_use(entry: &Value) -> String {
    match ["host", "file", "env"].map(|field| entry[field].as_str()) {
        [Some(host), ..] => format!("Requests to {host}"),
        [_, Some(file), Some(variable)] => format!("{variable} and {file}"),
        [_, file, variable] => file.or(variable).unwrap_or_default().to_owned(),
    }
}

fn secrets(cx: &PageContext, workload: &ManagedWorkload, spec: &Value) -> Table {
    let columns = vec![Column::text("Used as"), Column::wide("Secret")];
    let mut table = Table::new(cx, "Secrets", columns).empty("No secrets.");
    for (index, entry) in entries(spec, "secrets").iter().enumerate() {
        let name = text(entry, "name");
        let is_stale = workload.view.stale_secrets.iter().any(|it| it == name);
        let secret = Cell::text(name).note(if is_stale { "has a newer value" } else { "" });
        table.row(index, vec![Cell::code(secret_use(entry)), secret]);
    }
    table
}

fn size(workload: &ManagedWorkload) -> Facts {
    let (view, limits) = (&workload.view, &workload.view.resources);
    let limit =
        |name: &str, amount: String| match workload.source.unlimited.iter().any(|it| it == name) {
            true => "No limit".to_owned(),
            false => amount,
        };
    let replicas = match &view.scale {
        Some(scale) => format!(
            "{}, scaling from {} to {}",
            view.replicas, scale.min, scale.max
        ),
        None if view.per_node => "One on each node".to_owned(),
        None => view.replicas.to_string(),
    };
    let disk = (limits.disk.0 > 0).then(|| format::bytes(limits.disk.0));
    let gpu = (!limits.gpu.is_none()).then(|| limits.gpu.to_string());
    Facts::new()
        .text("Replicas", replicas)
        .text("CPU", limit("cpu", format::cpus(u64::from(limits.cpu.0))))
        .text("Memory", limit("memory", format::bytes(limits.memory.0)))
        .text("Disk", disk.unwrap_or_default())
        .text("GPU", gpu.unwrap_or_default())
}

fn volumes(cx: &PageContext, namespace: &str, spec: &Value) -> Table {
    let columns = vec![Column::text("Mount path"), Column::wide("Volume")];
    let mut table = Table::new(cx, "Volumes", columns).empty("No volumes.");
    for entry in entries(spec, "volumes") {
        let (name, at) = (text(entry, "name"), text(entry, "at"));
        let url = cx.url_in(&format!("/ui/volumes/backups/{}", segment(name)), namespace);
        let source = match entry["path"].as_str() {
            Some(path) => Cell::text(format!("{path} on the node")),
            None if cx.can_in(Op::VolumeGet, namespace) => Cell::link(name, url),
            None => Cell::text(name),
        };
        let access = (entry["read_only"] == true).then_some("read-only");
        let notes = entry["size"].as_str().filter(|it| *it != "0").into_iter();
        let source = source.note(format::join(notes.chain(access)));
        table.row(at, vec![Cell::code(at), source]);
    }
    table
}

fn details(cx: &PageContext, workload: &ManagedWorkload) -> Facts {
    let view = &workload.view;
    let mut facts = Facts::new()
        .text("Kind", &view.kind)
        .text("Cluster", view.cluster.as_deref().unwrap_or_default())
        .text("DNS name", view.dns_name.as_deref().unwrap_or_default())
        .text("Namespace", &view.namespace)
        .text("Owner", view.owner.as_deref().unwrap_or_default())
        .cell("Created", Cell::time(cx, view.created))
        .text("ID", view.id)
        .text("Labels", cells::labels(&view.labels));
    let fields = view.spec.iter().filter_map(Value::as_object).flatten();
    for (name, value) in fields.filter(|it| !SHOWN_FIELDS.contains(&it.0.as_str())) {
        facts = facts.text(format::state(name), cells::excerpt(&compact(value)));
    }
    instances::add_guest_facts(facts, &view.instances)
}
