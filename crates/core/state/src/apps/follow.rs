//! Keeps an app in step with commands on its workloads. Commands on the main workload act on the
//! whole app, as they did when an app was only that workload.

use std::collections::BTreeSet;

use prism_spec::{APP_ORIGIN_LABEL, AppSettings, WorkloadSpec};
use prism_types::Rejection;
use serde_json::json;

use super::decide::{remove_git_secrets, store};
use crate::decide::draft::ChangeBuilder;
use crate::workloads::decide as workloads;
use crate::{AppChange, AppRecord, RevisionRecord, State, WorkloadChange, WorkloadRecord};

fn app_led_by<'a>(state: &'a State, workload: &WorkloadRecord) -> Option<&'a AppRecord> {
    state
        .app_of(workload)
        .filter(|app| app.name == workload.name)
}

/// Copies an edit of the main workload into the settings. A spec without the app's label ends the app.
pub(crate) fn applied(
    d: &mut ChangeBuilder<'_>,
    old: &WorkloadRecord,
    spec: &WorkloadSpec,
) -> Result<(), Rejection> {
    let state = d.state;
    let (Some(app), Some(before)) = (app_led_by(state, old), state.target_spec(old)) else {
        return Ok(());
    };
    if old.has_applied(spec) {
        return Ok(());
    }
    if !spec.instance.labels.contains_key(APP_ORIGIN_LABEL) {
        return remove(d, app);
    }
    let own = BTreeSet::from_iter(
        state
            .app_workloads(app)
            .iter()
            .map(|it| it.name.to_string()),
    );
    let [from, to] = [&before, spec].map(|it| AppSettings::of_workload(it, &own));
    let mut new = app.clone();
    new.settings.apply(&from.patch_to(&to));
    if let Some(replicas) = spec.replicas {
        set_replicas(&mut new, old, replicas);
    }
    if new != *app {
        store(d, new);
    }
    Ok(())
}

/// Updates a stated replica count, which the next deploy would otherwise restore.
pub(crate) fn scaled(d: &mut ChangeBuilder<'_>, workload: &WorkloadRecord, replicas: u32) {
    if let Some(app) = d.state.app_of(workload) {
        let mut new = app.clone();
        set_replicas(&mut new, workload, replicas);
        if new != *app {
            store(d, new);
        }
    }
}

fn set_replicas(app: &mut AppRecord, workload: &WorkloadRecord, replicas: u32) {
    let roles = app.workloads.iter().filter(|(_, id)| **id == workload.id);
    for (role, _) in roles {
        if app.settings.get("processes")[role]["replicas"].is_number() {
            let patch = json!({"processes": {role: {"replicas": replicas}}});
            app.settings.apply(&AppSettings::of(patch));
        }
    }
    if workload.name == app.name && app.settings.get("replicas").is_number() {
        app.settings
            .apply(&AppSettings::of(json!({"replicas": replicas})));
    }
}

/// Takes the app's other processes to the code that the main workload returns to.
pub(crate) fn rolled_back(
    d: &mut ChangeBuilder<'_>,
    main: &WorkloadRecord,
    target: &RevisionRecord,
) -> Result<(), Rejection> {
    let state = d.state;
    let (Some(app), Some(image)) = (app_led_by(state, main), target.spec.written_image()) else {
        return Ok(());
    };
    let mut new = app.clone();
    let left = state
        .workload_spec(main.id)
        .and_then(|it| it.written_image());
    for release in &mut new.releases {
        let is_left = Some(release.image.as_str()) == left;
        release.rolled_back = release.image != image && (release.rolled_back || is_left);
    }
    for (process, revision) in state.rollback_companions(main, target) {
        match revision {
            Some(revision) => {
                let change = WorkloadChange::Rollback {
                    to: Some(revision.number),
                };
                workloads::change(d, process.id, None, &change)?;
            }
            None => {
                workloads::delete_alone(d, process, false)?;
                new.workloads.retain(|_, id| *id != process.id);
            }
        }
    }
    store(d, new);
    Ok(())
}

impl State {
    /// The other processes of an app whose main workload rolls back to `target`, each with the
    /// revision that it returns to. A process that never ran that code has none, and is removed.
    pub fn rollback_companions(
        &self,
        main: &WorkloadRecord,
        target: &RevisionRecord,
    ) -> Vec<(&WorkloadRecord, Option<&RevisionRecord>)> {
        let runs_code = |it: &&WorkloadRecord| {
            let spec = self.workload_spec(it.id);
            it.id != main.id && spec.is_some_and(|spec| spec.labels.contains_key(APP_ORIGIN_LABEL))
        };
        let members = app_led_by(self, main).map(|app| self.app_workloads(app));
        let matching = |process: &WorkloadRecord| {
            let revisions = self.revisions_of(process.id);
            let same_code =
                revisions.filter(|it| it.spec.written_image() == target.spec.written_image());
            // One decision creates the revisions of a deploy, so they have the same time.
            same_code.max_by_key(|it| (it.created <= target.created, it.completed, it.number))
        };
        let processes = members.into_iter().flatten().filter(runs_code);
        processes.map(|it| (it, matching(it))).collect()
    }
}

/// Removes a deleted workload from its app, or the app if that was its main workload.
pub(crate) fn deleted(
    d: &mut ChangeBuilder<'_>,
    workload: &WorkloadRecord,
) -> Result<(), Rejection> {
    match d.state.app_of(workload) {
        Some(app) if app.name == workload.name => remove(d, app)?,
        Some(app) => {
            let mut new = app.clone();
            new.workloads.retain(|_, id| *id != workload.id);
            store(d, new);
        }
        None => {}
    }
    Ok(())
}

fn remove(d: &mut ChangeBuilder<'_>, app: &AppRecord) -> Result<(), Rejection> {
    d.push(AppChange::Removed(app.namespace.clone(), app.name.clone()));
    remove_git_secrets(d, Some(app))
}
