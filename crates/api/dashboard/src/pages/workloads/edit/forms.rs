//! The fields of each form, and the edit that they describe.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use askama::Template;
use prism_api::{NewMount, NewRoute, Op, WorkloadEditBody};
use prism_spec::AppSettings;
use serde_json::Value;

use super::draft::{Draft, TrackedField};
use super::{EditSession, Section};
use crate::pages::workloads::settings::secret_use;
use crate::pages::workloads::values::{entries, text};
use crate::{PageError, PageResult};

/// The number of empty rows for new variables.
const NEW_VARIABLES: usize = 3;

/// An entry with a checkbox that removes it.
struct RemovableRow {
    field: String,
    label: String,
    note: String,
}

#[derive(Template)]
#[template(path = "workloads/edit/variables.html")]
struct VariablesForm<'a> {
    draft: &'a Draft,
    /// Each variable's name, value and checkbox.
    rows: Vec<(&'a str, TrackedField, String)>,
    /// The fields for the name and value of each new variable.
    new_rows: Vec<(String, String)>,
}

#[derive(Template)]
#[template(path = "workloads/edit/secrets.html")]
struct SecretsForm<'a> {
    draft: &'a Draft,
    rows: Vec<RemovableRow>,
    can_store: bool,
}

#[derive(Template)]
#[template(path = "workloads/edit/hosts.html")]
struct HostsForm<'a> {
    draft: &'a Draft,
    rows: Vec<RemovableRow>,
    can_add: bool,
    is_app: bool,
}

#[derive(Template)]
#[template(path = "workloads/edit/size.html")]
struct SizeForm {
    /// Each field with its label and hint.
    fields: Vec<(TrackedField, &'static str, &'static str)>,
}

#[derive(Template)]
#[template(path = "workloads/edit/volumes.html")]
struct VolumesForm<'a> {
    draft: &'a Draft,
    rows: Vec<RemovableRow>,
}

fn removable(key: &str, label: impl ToString, note: impl ToString) -> RemovableRow {
    RemovableRow {
        field: format!("remove.{key}"),
        label: label.to_string(),
        note: note.to_string(),
    }
}

fn new_variable_fields() -> impl Iterator<Item = (String, String)> {
    (0..NEW_VARIABLES).map(|row| (format!("new_name.{row}"), format!("new_value.{row}")))
}

pub(super) fn render(session: &EditSession) -> askama::Result<String> {
    let (draft, view, source) = (
        &session.draft,
        &session.workload.view,
        &session.workload.source,
    );
    let spec = view.spec.as_ref().unwrap_or(&Value::Null);
    match session.section {
        Section::Variables => {
            let rows = spec["env"]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(name, value)| {
                    let field =
                        draft.track(&format!("env.{name}"), value.as_str().unwrap_or_default());
                    (name.as_str(), field, format!("remove.{name}"))
                });
            let (rows, new_rows) = (rows.collect(), new_variable_fields().collect());
            VariablesForm {
                draft,
                rows,
                new_rows,
            }
            .render()
        }
        Section::Secrets => SecretsForm {
            draft,
            rows: secret_rows(session, spec),
            can_store: session.cx.can_in(Op::SecretSet, &view.namespace),
        }
        .render(),
        Section::Hosts => HostsForm {
            draft,
            rows: Vec::from_iter(view.routes.iter().map(|it| {
                let target = format!("port {}{}", it.port, it.login_note());
                removable(&it.url(), it.url().trim_end_matches('/'), target)
            })),
            can_add: source.may_add_routes,
            is_app: source.app.is_some(),
        }
        .render(),
        Section::Size => SizeForm {
            fields: size_fields(session),
        }
        .render(),
        Section::Volumes => VolumesForm {
            draft,
            rows: Vec::from_iter(entries(spec, "volumes").iter().map(|it| {
                let source = it["name"].as_str().unwrap_or(text(it, "path"));
                removable(text(it, "at"), text(it, "at"), source)
            })),
        }
        .render(),
    }
}

/// One row for each secret, except those that the app's servers provide.
fn secret_rows(session: &EditSession, spec: &Value) -> Vec<RemovableRow> {
    let app = session
        .workload
        .source
        .app
        .as_ref()
        .and_then(|it| it.parse().ok());
    let mut uses = BTreeMap::<&str, Vec<String>>::new();
    for entry in entries(spec, "secrets") {
        let name = text(entry, "name");
        if app
            .as_ref()
            .is_none_or(|app| AppSettings::addon_of_secret(app, name).is_none())
        {
            uses.entry(name).or_default().push(secret_use(entry));
        }
    }
    Vec::from_iter(uses.into_iter().map(|(name, uses)| RemovableRow {
        field: format!("secret.{name}"),
        label: uses.join(", "),
        note: name.to_owned(),
    }))
}

fn size_fields(session: &EditSession) -> Vec<(TrackedField, &'static str, &'static str)> {
    let (view, unlimited) = (&session.workload.view, &session.workload.source.unlimited);
    let limit = |name: &str, amount: String| {
        let is_limited = unlimited.iter().all(|it| it != name);
        session
            .draft
            .track(name, if is_limited { &amount } else { "" })
    };
    let mut fields = vec![
        (
            limit("cpu", view.resources.cpu.to_string()),
            "CPU",
            "Cores, such as 2, 0.5 or 500m",
        ),
        (
            limit("memory", view.resources.memory.to_string()),
            "Memory",
            "Such as 512Mi or 2Gi",
        ),
    ];
    if !view.per_node && view.scale.is_none() {
        let replicas = session.draft.track("replicas", &view.replicas.to_string());
        fields.push((replicas, "Replicas", "Number of instances"));
    }
    fields
}

fn parse<T: FromStr<Err: Display>>(label: &str, text: &str) -> PageResult<T> {
    let parsed = text.trim().parse::<T>();
    parsed.map_err(|error| PageError::invalid(format!("invalid {label}: {error}")))
}

fn optional<T: FromStr<Err: Display>>(draft: &Draft, name: &str) -> PageResult<Option<T>> {
    draft
        .is_set(name)
        .then(|| parse(name, draft.text(name)))
        .transpose()
}

fn changed<T: FromStr<Err: Display>>(draft: &Draft, name: &str) -> PageResult<Option<T>> {
    draft
        .changed(name)
        .map(|text| parse(name, &text))
        .transpose()
}

fn listed(items: impl Iterator<Item = impl ToString>) -> Option<Vec<String>> {
    Some(Vec::from_iter(items.map(|it| it.to_string()))).filter(|all| !all.is_empty())
}

pub(super) fn read(session: &EditSession) -> PageResult<WorkloadEditBody> {
    let (draft, mut body) = (&session.draft, WorkloadEditBody::default());
    let removed = listed(draft.below("remove.").map(|it| it.0));
    match session.section {
        Section::Variables => {
            body.set_env = Some(variables(draft)?).filter(|all| !all.is_empty());
            body.unset_env = removed;
        }
        Section::Secrets => {
            let detached = draft.below("secret.").filter(|it| it.1 == "detach");
            body.detach_secrets = listed(detached.map(|it| it.0));
            body.attach_secrets = new_secret(session)?.map(|it| BTreeMap::from([it]));
        }
        Section::Hosts => {
            let (host, port) = (draft.text("host"), optional(draft, "port")?);
            let url = match draft.is_set("https") && !host.contains("://") {
                true => format!("https://{host}"),
                false => host.to_owned(),
            };
            body.add_routes = (!host.is_empty()).then(|| vec![NewRoute { url, port }]);
            body.remove_routes = removed;
        }
        Section::Size => {
            (body.cpu, body.memory) = (changed(draft, "cpu")?, changed(draft, "memory")?);
            body.replicas = changed(draft, "replicas")?;
        }
        Section::Volumes => {
            let mount = NewMount {
                at: draft.text("at").to_owned(),
                name: optional(draft, "volume")?,
                size: optional(draft, "size")?,
            };
            let is_given = !mount.at.is_empty() || mount.name.is_some() || mount.size.is_some();
            (body.mount, body.unmount) = (is_given.then(|| vec![mount]), removed);
        }
    }
    Ok(body)
}

pub(super) fn variables(draft: &Draft) -> PageResult<BTreeMap<String, String>> {
    let is_kept = |name: &str| !draft.is_set(&format!("remove.{name}"));
    let names = Vec::from_iter(
        draft
            .below("env.")
            .map(|it| it.0)
            .filter(|name| is_kept(name)),
    );
    let change = |name: &&str| Some(((*name).to_owned(), draft.changed(&format!("env.{name}"))?));
    let mut all = BTreeMap::from_iter(names.iter().filter_map(change));
    for (name, value) in new_variable_fields() {
        let (name, value) = (draft.text(&name), draft.value(&value));
        if name.is_empty() && !value.is_empty() {
            return Err(PageError::invalid("a new variable has a value but no name"));
        }
        if !name.is_empty()
            && (names.contains(&name) || all.insert(name.to_owned(), value).is_some())
        {
            return Err(PageError::invalid(format!(
                "the form has the variable {name} twice"
            )));
        }
    }
    Ok(all)
}

/// The variable and name of the secret to attach.
fn new_secret(session: &EditSession) -> PageResult<Option<(String, String)>> {
    let (variable, name) = (session.draft.text("variable"), session.draft.text("secret"));
    let name = match (variable, name) {
        ("", "") => return Ok(None),
        ("", _) => return Err(PageError::invalid("name the variable that the secret sets")),
        (_, "") => {
            let own = variable.to_ascii_lowercase().replace('_', "-");
            format!("{}-{own}", session.workload.view.name)
        }
        (_, name) => name.to_owned(),
    };
    // Its message leaves out the name, which may be a value in the wrong field.
    prism_spec::SecretUse::check_name(&name).map_err(PageError::invalid)?;
    Ok(Some((variable.to_owned(), name)))
}
