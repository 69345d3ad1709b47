//! Finds the app that a directory or repository deploys to, and its `prism.yaml`.

use std::path::Path;

use prism_api::{AppView, routes};
use prism_app::{SourcedSettings, default_name, origin_of};
use prism_project_source::{GitUrl, split_reference};
use prism_spec::{AppFile, AppSettings, SpecError, locate_field, parse_workload_draft};
use prism_types::{Fault, Name, Reason};
use serde_json::Value;

use super::DeployArgs;
use crate::exit::Failure;
use crate::image_build::find_dockerfile;
use crate::output::text::quoted;
use crate::server::Server;
use crate::spec_file;
use crate::verb::app::settings_of;
use crate::verb::workload::file::select_namespace;

/// A `prism.yaml`, which may also be a plain workload file.
pub(super) struct LocalAppFile {
    pub(super) name: &'static str,
    pub(super) content: AppFile,
    text: Vec<u8>,
}

impl LocalAppFile {
    fn read(directory: &Path) -> Result<Option<Self>, Failure> {
        let Some(name) = AppFile::NAMES
            .into_iter()
            .find(|it| directory.join(it).is_file())
        else {
            return Ok(None);
        };
        let (text, _) = spec_file::read_with(&directory.join(name), |_, text| Ok(text.to_vec()))?;
        match AppFile::parse(name, &text) {
            Ok(content) => Ok(Some(Self {
                name,
                content,
                text,
            })),
            Err(_) if parse_workload_draft(name, &text).is_ok() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the file cannot be a workload file, which has no app fields and needs a Dockerfile to build.
    fn needs_app(&self, directory: &Path) -> bool {
        let build = self.content.settings.get("build");
        let context = directory.join(build["context"].as_str().unwrap_or("."));
        let is_detected = build.is_object()
            && build["dockerfile"].is_null()
            && find_dockerfile(&context).is_none();
        self.content.has_app_fields || is_detected
    }
}

/// The app of a deploy.
pub(super) struct DeployTarget {
    pub(super) name: Name,
    /// A digest of the directory's path or the repository's URL.
    pub(super) origin: String,
    /// Whether the name is only that of the directory or repository.
    is_inferred: bool,
    file: Option<LocalAppFile>,
    needs_app: bool,
    /// The app as it is now, once [`Self::look_up`] has found it.
    pub(super) current: Option<AppView>,
}

/// The server has another working directory, so a local repository needs its absolute path.
pub(super) fn repository_url(source: &str) -> (String, Option<String>) {
    let (written, reference) = split_reference(source);
    let absolute = Path::new(written).canonicalize();
    let url = absolute.map_or_else(|_| written.to_owned(), |path| path.display().to_string());
    (url, reference.map(str::to_owned))
}

pub(super) fn apply_command(file: &Path) -> String {
    format!("prismctl apply {}", quoted(&file.to_string_lossy()))
}

impl DeployTarget {
    pub(super) fn of(args: &DeployArgs) -> Result<Self, Failure> {
        let (inferred, source, file) = match &args.git {
            Some(source) => {
                let url = GitUrl::parse(&repository_url(source).0)?;
                (
                    default_name(url.repository_name()),
                    url.to_string().into_bytes(),
                    None,
                )
            }
            None if args.dir.is_file() => {
                let failure = Failure::usage(format!("{} is not a directory", args.dir.display()));
                return Err(failure.next(apply_command(&args.dir)));
            }
            None => {
                let root = args
                    .dir
                    .canonicalize()
                    .map_err(|e| super::unusable_directory(&args.dir, &e))?;
                let name = default_name(&root.file_name().unwrap_or_default().to_string_lossy());
                (
                    name,
                    root.into_os_string().into_encoded_bytes(),
                    LocalAppFile::read(&args.dir)?,
                )
            }
        };
        let needs_app = file.as_ref().is_some_and(|it| it.needs_app(&args.dir));
        // With `--builder`, a workload file is ignored.
        let file = file
            .filter(|_| needs_app || args.settings.builder.as_ref().is_none_or(|it| it == "auto"));
        let stated = args
            .name
            .clone()
            .or_else(|| file.as_ref()?.content.name.clone());
        Ok(Self {
            is_inferred: stated.is_none(),
            name: stated.unwrap_or(inferred),
            origin: origin_of(&source),
            file,
            needs_app,
            current: None,
        })
    }

    /// The connection for the app's namespace.
    pub(super) async fn connect(&self, server: &Server) -> Result<Server, Failure> {
        let stated = self
            .file
            .as_ref()
            .and_then(|it| it.content.namespace.clone());
        let mut namespace = stated.unwrap_or_else(|| default_name("default"));
        select_namespace(&mut namespace, server).await?;
        Ok(server.in_namespace(&namespace))
    }

    /// Reads the app. Fails if its name belongs to another workload or source.
    pub(super) async fn look_up(&mut self, server: &Server) -> Result<(), Failure> {
        let name = &self.name;
        let view = match server.call(routes::AppGet.at(name.as_str())).await {
            Err(e) if e.reason() == Some(Reason::NotFound) => return Ok(()),
            Err(e) if e.reason() == Some(Reason::Conflict) => {
                return Err(e.next("choose another name with --name"));
            }
            view => view?,
        };
        if self.is_inferred && view.origin != self.origin {
            let source = if view.git.is_some() {
                "a Git repository"
            } else {
                "another directory"
            };
            let message = format!("workload {name} was deployed from {source}");
            return Err(Failure::failed(Fault::Usage, message)
                .next(format!("to replace it, pass --name {name}")));
        }
        settings_of(&view)?;
        self.current = Some(view);
        Ok(())
    }

    /// The file with the app's settings. Once an app has one, a new Dockerfile does not change its meaning.
    pub(super) fn file(&self) -> Option<&LocalAppFile> {
        let had_file = self.current.as_ref().is_some_and(|it| it.file.is_some());
        self.file.as_ref().filter(|_| self.needs_app || had_file)
    }

    /// The stored settings.
    pub(super) fn stored(&self) -> AppSettings {
        AppSettings::of(
            self.current
                .as_ref()
                .and_then(|it| it.settings.clone())
                .unwrap_or_default(),
        )
    }

    /// The settings after a deploy of the directory with this patch.
    pub(super) fn settings(&self, patch: &AppSettings) -> AppSettings {
        let read = |it: &Option<Value>| AppSettings::of(it.clone().unwrap_or_default());
        let stored = self.current.as_ref().map(|it| SourcedSettings {
            settings: read(&it.settings),
            file: read(&it.file),
            manual: read(&it.manual),
            ..SourcedSettings::default()
        });
        let file = self.file().map(|it| &it.content.settings);
        stored.unwrap_or_default().deployed(file, patch).settings
    }

    /// Adds the position to an error in the settings, if the file has that field.
    pub(super) fn locate(&self, mut error: SpecError) -> Failure {
        if let Some(file) = self.file() {
            let position = locate_field(file.name, &file.text, &error.field);
            if position.line > 0 {
                (error.file, error.position) = (file.name.to_owned(), position);
            }
        }
        error.into()
    }
}
