//! Applies the edit of an app's main workload as a patch of the app's settings.

use std::collections::BTreeMap;

use prism_api::{AppApplied, AppBody, DataImpactView, WorkloadApplied, WorkloadEditBody};
use prism_app::{SettingsPatch, mount_path};
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::resources::workloads::{EditTarget, PreparedApply};
use prism_gateway::service::{ApiRequest, ApiResult, App};
use prism_spec::{AppSettings, WorkloadSpec};
use prism_state::State;
use prism_types::{TimeMs, WorkloadId, clean_path};
use serde_json::{Value, json};

use super::apply;
use super::edit::EditedApp;
use super::prepare::{self, PreparedApp};
use super::running::CurrentSettings;
use crate::edits::request;
use crate::error::internal;

pub(crate) async fn commit_edit(
    app: &App,
    request: &ApiRequest,
    key: &StackKey,
    id: WorkloadId,
    body: &WorkloadEditBody,
) -> ApiResult<WorkloadApplied> {
    let _lock = apply::lock(app, key).await;
    if let Some(applied) = apply::replay(app, request, key).await? {
        return of_main(applied, id);
    }
    let (edited, prepared) = admit(app, request, (key, id), body, &BTreeMap::new()).await?;
    of_main(apply::store(app, request, key, edited, prepared).await?, id)
}

/// The admitted workloads, the effects on data and the warnings of an edit. Nothing is stored.
pub(crate) async fn assess_edit(
    app: &App,
    request: &ApiRequest,
    main: (&StackKey, WorkloadId),
    body: &WorkloadEditBody,
    new_secrets: &BTreeMap<String, TimeMs>,
) -> ApiResult<(Vec<PreparedApply>, Vec<DataImpactView>, Vec<String>)> {
    let (mut edited, prepared) = admit(app, request, main, body, new_secrets).await?;
    let (data_impact, _, files) = apply::assess(app, request, &prepared).await?;
    edited.warnings.extend(files.warnings);
    let all = prepared.workloads.into_iter().map(|it| it.1).collect();
    Ok((all, data_impact, edited.warnings))
}

fn of_main(applied: AppApplied, id: WorkloadId) -> ApiResult<WorkloadApplied> {
    let main = applied
        .workloads
        .into_iter()
        .find(|it| it.workload.id == id);
    let mut main = main.ok_or_else(|| internal("the app has lost its main workload"))?;
    main.changed |= !applied.changed_settings.is_empty();
    main.warnings.extend(applied.warnings);
    main.data_impact = applied.data_impact;
    Ok(main)
}

/// The workloads follow from the running settings. The stored ones get the same edit, and keep
/// the values that were rolled back for the next deploy.
async fn admit(
    app: &App,
    request: &ApiRequest,
    (key, id): (&StackKey, WorkloadId),
    body: &WorkloadEditBody,
    new_secrets: &BTreeMap<String, TimeMs>,
) -> ApiResult<(EditedApp, PreparedApp)> {
    let read = |s: &State| {
        let current = EditTarget::read(s, request, id)?.spec;
        request::check(body, &current)?;
        let CurrentSettings {
            stored,
            mut running,
        } = CurrentSettings::read(s, key)?;
        running.apply(&patch(body, &running, &current));
        let change = match body.forget_overrides {
            Some(true) => stored.patch_to(&running),
            _ => patch(body, &stored, &current),
        };
        let change = AppBody {
            settings: Some(change.to_value()),
            ..AppBody::default()
        };
        let mut edited = EditedApp::new(s, key, &change, None)?;
        edited.check_deferred(s, request.rights(s))?;
        // The next deploy must be able to use the stored settings.
        edited.workloads()?;
        let stored = std::mem::replace(&mut edited.record.settings, running);
        let specs = edited.workloads()?;
        edited.record.settings = stored;
        ApiResult::Ok((prepare::versions(s, &edited.record), edited, specs))
    };
    let (checked, edited, specs) = app.control.read(read).await?;
    let prepared =
        PreparedApp::with_secrets(app, request, &edited.record, specs, checked, new_secrets)
            .await?;
    Ok((edited, prepared))
}

fn patch(body: &WorkloadEditBody, settings: &AppSettings, current: &WorkloadSpec) -> AppSettings {
    let mut patch = SettingsPatch::new(settings);
    for name in body.unset_env.iter().flatten() {
        patch.set_variable(name, None);
    }
    for name in body.detach_secrets.iter().flatten() {
        patch.detach_secret(name);
    }
    for address in request::removed_routes(body) {
        patch.remove_route(&address);
    }
    for at in body.unmount.iter().flatten() {
        let at = Some(clean_path(at));
        patch.edit_list("volumes", |all| all.retain(|it| mount_path(it) != at));
    }
    for (name, value) in body.set_env.iter().flatten() {
        patch.set_variable(name, Some(value.clone()));
    }
    for (variable, secret) in body.attach_secrets.iter().flatten() {
        patch.attach_secret(secret, variable);
    }
    // The app's own `login` reaches every route.
    let login = request::inherited_login(current).filter(|_| settings.get("login").is_null());
    for route in body.add_routes.iter().flatten() {
        patch.add_route(&route.url, route.port, login);
    }
    patch.keep_port();
    // A port cannot require a login.
    if login.is_some() {
        patch.keep_closed();
    }
    for mount in body.mount.iter().flatten() {
        let mut entry = AppSettings::default();
        let keep = mount.name.as_ref().and(mount.size).map(|_| true);
        let fields = json!({"name": mount.name, "at": mount.at, "size": mount.size, "keep": keep});
        entry.apply(&AppSettings::of(fields));
        let entry = match entry.0.len() {
            1 => Value::from(mount.at.as_str()),
            _ => entry.to_value(),
        };
        patch.edit_list("volumes", |all| {
            all.retain(|it| mount_path(it) != mount_path(&entry));
            all.push(entry);
        });
    }
    let sizes = [
        (&["replicas"][..], json!(body.replicas)),
        (&["resources", "cpu"], json!(body.cpu)),
        (&["resources", "memory"], json!(body.memory)),
    ];
    for (path, value) in sizes.into_iter().filter(|it| !it.1.is_null()) {
        patch.set(path, value);
    }
    patch.finish()
}
