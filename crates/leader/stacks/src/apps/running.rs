//! Finds the settings that an app runs with. After a rollback, they differ from the stored ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_api::AppBody;
use prism_app::{SettingsPatch, entries, mount_path};
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::service::ApiResult;
use prism_spec::{AppSettings, WorkloadSpec};
use prism_state::State;
use serde_json::{Value, json};

use super::edit::EditedApp;
use super::prepare::limit_to_quota;

/// An app's settings in both forms.
pub(super) struct CurrentSettings {
    pub stored: AppSettings,
    /// The settings that produce the main workload's current revision.
    pub running: AppSettings,
}

impl CurrentSettings {
    pub(super) fn read(state: &State, key: &StackKey) -> ApiResult<Self> {
        let app = EditedApp::new(state, key, &AppBody::default(), None)?;
        let stored = app.record.settings.clone();
        let mut running = stored.clone();
        let derived = app
            .workloads()?
            .into_iter()
            .find(|it| it.1.name == key.name);
        let main = state.workload_named(&key.namespace, &key.name);
        let current = main.and_then(|it| state.workload_spec(it.id));
        if let Some(((_, mut derived), current)) = derived.zip(current) {
            limit_to_quota(state, &mut derived);
            let current = WorkloadSpec {
                instance: Arc::clone(current),
                ..derived.clone()
            };
            let members = state.app_workloads(&app.record).into_iter();
            let own = members.map(|it| it.name.to_string()).collect();
            follow(&mut running, derived, &current, &own);
        }
        Ok(Self { stored, running })
    }
}

/// The stored settings that the app does not run with.
pub(crate) fn rolled_back_fields(state: &State, key: &StackKey) -> Vec<String> {
    // Settings that give no workloads are refused by the next deploy, which says why.
    let Ok(CurrentSettings { stored, running }) = CurrentSettings::read(state, key) else {
        return Vec::new();
    };
    let patch = stored.patch_to(&running);
    patch.leaves().into_iter().map(|it| it.0).collect()
}

/// `of_workload` omits the URLs of added servers, also where the settings give one a second variable.
fn keep_server_secrets(settings: &mut AppSettings, written: Vec<Value>, current: &WorkloadSpec) {
    let mut patch = SettingsPatch::new(settings);
    for entry in written {
        let name = entry["name"].as_str().unwrap_or_default();
        let mut used = current.instance.attached.secrets.iter();
        if AppSettings::addon_of_secret(&current.name, name).is_some()
            && used.any(|it| it.name == name && it.env.as_deref() == entry["env"].as_str())
        {
            patch.edit_list("secrets", |all| {
                if !all.contains(&entry) {
                    all.push(entry);
                }
            });
        }
    }
    let patch = patch.finish();
    settings.apply(&patch);
}

/// Changes `settings`, which produce `derived`, so that they produce `current`.
fn follow(
    settings: &mut AppSettings,
    mut derived: WorkloadSpec,
    current: &WorkloadSpec,
    own: &BTreeSet<String>,
) {
    let instance = Arc::make_mut(&mut derived.instance);
    instance.resolved.clone_from(&current.instance.resolved);
    if instance.same_meaning(&current.instance) {
        return;
    }
    // A volume can grow without a new revision, so its size says nothing about a rollback.
    let mut same_paths = BTreeSet::new();
    for volume in &mut instance.attached.volumes {
        let mut mounted = current.instance.attached.volumes.iter();
        if let Some(same) = mounted.find(|it| it.at == volume.at && it.name == volume.name) {
            (volume.size, volume.keep) = (same.size, same.keep);
            same_paths.insert(volume.at.clone());
        }
    }
    let (written, secrets) = (
        entries(settings.get("volumes")),
        entries(settings.get("secrets")),
    );
    let [from, to] = [&derived, current].map(|it| AppSettings::of_workload(it, own));
    settings.apply_difference(&from, &to);
    keep_server_secrets(settings, secrets, current);
    if let Some(Value::Array(volumes)) = settings.0.get_mut("volumes") {
        // An entry of a spec lacks what makes the volume the app's own.
        for volume in volumes {
            let path = mount_path(volume).filter(|it| same_paths.contains(it));
            if let Some(entry) = written
                .iter()
                .find(|it| path.is_some() && mount_path(it) == path)
            {
                volume.clone_from(entry);
            }
        }
    }
    let [stated, port] = [&derived, current].map(|it| it.instance.env.get("PORT"));
    if let Some(port) = port.filter(|_| stated.is_some() && stated != port) {
        settings.apply(&AppSettings::of(
            json!({"port": port, "env": {"PORT": null}}),
        ));
    }
}
