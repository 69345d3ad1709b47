//! Applies a request to an app's record. Does no I/O.

use prism_api::AppBody;
use prism_app::{AppDefinition, BuildSettings};
use prism_spec::{AppRelease, AppSettings, GitSource, WorkloadSpec};
use prism_state::{AppRecord, State};
use prism_types::Reason;

use crate::api_instances::stacks::request::StackKey;
use crate::handler::api_error::{ApiError, ApiResult};

/// Newly built code, with the file that came with it.
#[derive(Clone)]
pub(super) struct BuiltSource {
    pub release: AppRelease,
    pub file: Option<AppSettings>,
    /// The repository, and the full name of the ref that pushes must name.
    pub git: Option<(GitSource, Option<String>)>,
}

impl BuiltSource {
    /// The build that a client has made.
    pub(super) fn of(body: &AppBody) -> Option<Self> {
        Some(Self {
            release: body.release.clone()?.into(),
            file: body.file.clone().map(AppSettings::of),
            git: None,
        })
    }
}

/// An app as a request leaves it.
pub(super) struct EditedApp {
    pub record: AppRecord,
    pub release: AppRelease,
    pub changed_settings: Vec<String>,
    pub warnings: Vec<String>,
}

/// The stored record, an adopted one, or an empty one.
pub(super) fn current(state: &State, key: &StackKey, body: &AppBody) -> ApiResult<AppRecord> {
    let new = || AppRecord::new(key.namespace.clone(), key.name.clone());
    let mut record = state
        .find_app(&key.namespace, &key.name)?
        .unwrap_or_else(new);
    if record.version == 0 {
        record.private = body.private.unwrap_or(true);
    }
    Ok(record)
}

fn patch_of(body: &AppBody) -> AppSettings {
    AppSettings::of(body.settings.clone().unwrap_or_default())
}

/// The settings after a deploy of a source that has this file, or none.
pub(super) fn settings_with(
    record: &AppRecord,
    file: Option<&AppSettings>,
    body: &AppBody,
) -> AppSettings {
    prism_app::edited(
        &record.settings,
        record.file.as_ref(),
        file,
        &patch_of(body),
    )
}

impl EditedApp {
    pub(super) fn new(
        state: &State,
        key: &StackKey,
        body: &AppBody,
        source: Option<&BuiltSource>,
    ) -> ApiResult<Self> {
        let old = current(state, key, body)?;
        let release = source.map(|it| it.release.clone());
        let release = release
            .or_else(|| state.running_release(&old))
            .ok_or_else(|| {
                ApiError::not_found(format!(
                    "there is no app {}; deploy its source first",
                    key.name
                ))
            })?;
        let mut record = old.clone();
        if let Some(source) = source {
            record.settings = settings_with(&old, source.file.as_ref(), body);
            record.file.clone_from(&source.file);
            record.git = source.git.clone().map(|it| it.0);
            record.origin = body.origin.clone().unwrap_or(record.origin);
        } else {
            record.settings.apply(&patch_of(body));
            prism_app::pin_addon_images(&mut record.settings, &old.settings);
        }
        if source.is_some() || record.release(&release.image).is_none() {
            record.add_release(release.clone());
        }
        let patch = old.settings.patch_to(&record.settings);
        let mut edited = Self {
            changed_settings: patch.leaves().into_iter().map(|it| it.0).collect(),
            warnings: Vec::new(),
            record,
            release,
        };
        edited.add_warnings(&old, &patch_of(body), source.is_some());
        Ok(edited)
    }

    /// Keeps a change of settings or a repeated push from undoing a rollback.
    pub(super) fn check_rollback(
        &mut self,
        state: &State,
        body: &AppBody,
        is_push: bool,
    ) -> ApiResult<()> {
        let (name, old) = (
            &self.record.name,
            state.app(&self.record.namespace, &self.record.name),
        );
        let Some(old) = old.filter(|it| {
            it.release(&self.release.image)
                .is_some_and(|it| it.rolled_back)
        }) else {
            return Ok(());
        };
        let is_edited = settings_with(old, old.file.as_ref(), body)
            != settings_with(old, old.file.as_ref(), &AppBody::default());
        if is_push || is_edited {
            let message = format!(
                "this is the code that app {name} was rolled back from. To change only settings, add --no-build or use `prismctl env`. To run this code again, deploy it without changing settings"
            );
            return Err(ApiError::new(Reason::Conflict, message));
        }
        self.warnings
            .push("This is the code that was rolled back, and it now runs again.".to_owned());
        Ok(())
    }

    fn add_warnings(&mut self, old: &AppRecord, patch: &AppSettings, is_built: bool) {
        let record = &self.record;
        let (in_file, now) = (
            record.file.iter().flat_map(AppSettings::leaves),
            record.settings.leaves(),
        );
        let edited = patch.leaves();
        let is_edited = |path: &str| {
            edited
                .iter()
                .any(|it| format!("{path}.").starts_with(&format!("{}.", it.0)))
        };
        let overridden = Vec::from_iter(
            in_file
                .filter(|it| is_edited(&it.0) && !now.contains(it))
                .map(|it| it.0),
        );
        if !overridden.is_empty() {
            self.warnings.push(format!(
                "prism.yaml has other values for {}, which the next deploy restores. Edit the file to keep this change.",
                overridden.join(", ")
            ));
        }
        let build = |settings| {
            BuildSettings::read(settings)
                .ok()
                .map(|it| it.without_command())
        };
        if !is_built && build(&old.settings) != build(&record.settings) {
            let warning =
                "The build reads these settings, so they take full effect at the next deploy.";
            self.warnings.push(warning.to_owned());
        }
        if old.git.is_some() && record.git.is_none() {
            let warning = "The app came from Git. After this deploy, pushes no longer redeploy it.";
            self.warnings.push(warning.to_owned());
        }
    }

    pub(super) fn workloads(&self) -> ApiResult<Vec<(String, WorkloadSpec)>> {
        Ok(definition(&self.record, &self.release).workloads()?)
    }
}

pub(super) fn definition<'a>(record: &'a AppRecord, release: &'a AppRelease) -> AppDefinition<'a> {
    AppDefinition {
        name: &record.name,
        namespace: &record.namespace,
        settings: &record.settings,
        release,
        origin: &record.origin,
        is_private: record.private,
    }
}
