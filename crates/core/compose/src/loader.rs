//! The order of the loading steps, and file access.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::budget::{LoadState, MAX_FILES, NODE_BYTES, check_length};
use crate::error::Result;
use crate::interpolate::{VariableMap, interpolate_tree};
use crate::merge::{clear_tags, merge};
use crate::schema::{self, PROJECT};
use crate::{
    ComposeError, ComposeNode, ComposeProject, ErrorKind, LoadOptions, NodeMap, ProjectFiles,
    SourceLocation, consistency, decode_text, defaults, paths, yaml,
};

/// Loads a project as `docker compose config` does. Each file is read at most once.
pub fn load(
    options: &LoadOptions,
    files: &mut dyn ProjectFiles,
) -> std::result::Result<ComposeProject, ComposeError> {
    let mut loader = ProjectLoader {
        files,
        cache: BTreeMap::new(),
        state: LoadState::default(),
        directory: ".".to_owned(),
        including: Vec::new(),
        environment: VariableMap::new(),
        overlay: None,
    };
    let (files, mut env) = loader.discover(options)?;
    let documents = loader.documents(&files, &SourceLocation::default())?;
    if documents.iter().all(ComposeNode::is_zero) {
        return Err(SourceLocation::whole_file(&files[0]).invalid("the Compose file is empty"));
    }
    let name = loader.project_name(options, &documents, &env)?;
    env.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
    let mut profiles = loader.list_setting(&options.profiles, &env, "COMPOSE_PROFILES", ",");

    let mut root = loader.combine(
        documents,
        FileScope {
            directory: None,
            env: &env,
        },
    )?;
    schema::finish(&mut root, PROJECT, "", &mut loader.state)?;
    defaults::apply(&mut root, &name, &mut loader.state)?;
    for name in &options.services {
        if let Some(service) = root.get_path(&["services", name.as_str()]) {
            profiles.extend(
                service
                    .items_of("profiles")
                    .iter()
                    .map(|it| it.text().to_owned()),
            );
        }
    }
    let disabled_services = take_disabled(&mut root, &profiles);
    consistency::check(&mut root, &disabled_services)?;
    for (service_name, service) in root.section("services").entries_mut() {
        loader.read_service_files(service_name, service, &env)?;
    }
    Ok(ComposeProject {
        name,
        root,
        disabled_services,
        directory: loader.directory,
        files,
        profiles,
        warnings: loader.state.warnings.into_iter().collect(),
        variables: loader.state.variables,
        environment: loader.environment,
    })
}

fn take_disabled(root: &mut ComposeNode, profiles: &[String]) -> NodeMap {
    let profiles: std::collections::BTreeSet<_> = profiles.iter().map(String::as_str).collect();
    let services = root.section("services").make_map();
    let (enabled, disabled) = std::mem::take(services)
        .into_iter()
        .partition(|(_, service)| {
            let own = service.items_of("profiles");
            own.is_empty()
                || profiles.contains("*")
                || own.iter().any(|name| profiles.contains(name.text()))
        });
    *services = enabled;
    disabled
}

pub(crate) struct ProjectLoader<'a> {
    files: &'a mut dyn ProjectFiles,
    cache: BTreeMap<String, Option<Rc<str>>>,
    pub state: LoadState,
    /// The project directory, relative to the working directory.
    pub directory: String,
    /// The files whose `include` entries are being loaded, outermost first.
    pub including: Vec<String>,
    /// The values of secrets and configs that come from variables.
    pub environment: VariableMap,
    /// The entries of [`LoadOptions::dotenv_overlay`].
    pub overlay: Option<ComposeNode>,
}

/// The context in which a file's paths and variables are resolved.
#[derive(Clone, Copy)]
pub(crate) struct FileScope<'a> {
    /// The base of relative paths within the project directory; `None` for top-level files.
    pub directory: Option<&'a str>,
    pub env: &'a VariableMap,
}

impl FileScope<'_> {
    /// Makes a path relative to the project directory.
    pub fn resolve(&self, path: &str) -> String {
        paths::join(self.directory.unwrap_or("."), path)
    }
}

impl ProjectLoader<'_> {
    /// Converts a path in the project directory to the path that [`ProjectFiles`] takes.
    pub fn locate(&self, path: &str) -> String {
        paths::join(&self.directory, path)
    }

    pub fn read_optional(&mut self, path: &str, at: &SourceLocation) -> Result<Option<Rc<str>>> {
        check_length(path, "a path", at)?;
        if paths::is_remote(path) {
            return Err(
                at.invalid("remote files are not supported; copy the file into the project")
            );
        }
        if !self.cache.contains_key(path) {
            if self.cache.len() >= MAX_FILES {
                return Err(at.error(
                    ErrorKind::Limit,
                    format!("the project names more than {MAX_FILES} files"),
                ));
            }
            let bytes = self.files.read(path).map_err(|cause| {
                at.error(
                    ErrorKind::Unreadable,
                    format!("cannot read {path}: {cause}"),
                )
            })?;
            let text = bytes.map(|bytes| decode_text(path, &bytes)).transpose()?;
            self.cache.insert(path.to_owned(), text.map(Rc::from));
        }
        let text = self.cache.get(path).cloned().flatten();
        self.state
            .charge(NODE_BYTES + 2 * text.as_deref().map_or(0, str::len), at)?;
        Ok(text)
    }

    pub fn read(&mut self, path: &str, at: &SourceLocation) -> Result<Rc<str>> {
        self.read_optional(path, at)?.ok_or_else(|| {
            at.error(
                ErrorKind::MissingFile,
                format!("file {path} does not exist"),
            )
        })
    }

    pub fn documents(&mut self, files: &[String], at: &SourceLocation) -> Result<Vec<ComposeNode>> {
        let mut documents = Vec::new();
        for file in files {
            let text = self.read(file, at)?;
            documents.extend(yaml::parse(file, &text, &mut self.state)?);
        }
        Ok(documents)
    }

    /// Interpolates and normalises a document, and makes its paths relative to the project.
    pub fn prepare(&mut self, document: &mut ComposeNode, scope: FileScope<'_>) -> Result<()> {
        interpolate_tree(document, scope.env, &mut self.state)?;
        schema::normalize(document, PROJECT, "", &mut self.state)?;
        scope.directory.map_or(Ok(()), |directory| {
            paths::rebase(document, directory, &mut self.state)
        })
    }

    /// Merges the documents of the project, or of one `include` entry.
    pub fn combine(
        &mut self,
        documents: Vec<ComposeNode>,
        scope: FileScope<'_>,
    ) -> Result<ComposeNode> {
        let mut model = ComposeNode::default();
        for mut document in documents {
            self.prepare(&mut document, scope)?;
            self.apply_includes(&mut document, scope)?;
            self.apply_extends(&mut document, scope)?;
            merge(&mut model, document, PROJECT, &mut self.state)?;
        }
        clear_tags(&mut model);
        for build in model
            .select("services.*.build")
            .into_iter()
            .filter(|build| !build.is_null())
        {
            build.or_insert("context", scope.resolve("."));
        }
        self.inherit_variables(&mut model, scope.env)?;
        Ok(model)
    }
}
