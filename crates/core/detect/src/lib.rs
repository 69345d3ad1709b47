//! Recognises a Python, Node, Go or static project and generates its Dockerfile. The crate does no I/O.

#![forbid(unsafe_code)]

mod code_paths;
mod go;
mod node;
mod procfile;
mod python;
mod recognise;
mod site;
mod variables;
mod version;
mod writer;

use std::collections::BTreeMap;

use procfile::Procfile;
pub use recognise::is_project;
pub use site::SITE_INDEXES;
pub use variables::{ROUTE_VARIABLES, is_build_variable};
pub use writer::start_script;

/// The values of `--builder` that generate a Dockerfile.
pub const BUILDERS: &[&str] = &[
    "python", "pip", "uv", "poetry", "node", "npm", "pnpm", "yarn", "go", "static",
];

/// The files that a build will receive, by relative path.
pub trait SourceFiles {
    /// Lists all files in order.
    fn paths(&self) -> Vec<&str>;

    /// Whether the file exists.
    fn has(&self, path: &str) -> bool;

    /// Returns a file's decoded text, or `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the file is unreadable, too large or not text.
    fn text(&self, path: &str) -> Result<Option<String>, DetectError>;
}

/// A type of project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProjectType {
    /// Python, installed with pip, uv or Poetry.
    Python,
    /// Node, installed with npm, pnpm or Yarn.
    Node,
    /// A Go module.
    Go,
    /// Files to serve unchanged.
    Static,
}

/// Choices that override detection.
#[derive(Clone, Copy, Debug, Default)]
pub struct DetectOptions<'a> {
    /// The type of project.
    pub project: Option<ProjectType>,
    /// The installer: `pip`, `uv`, `poetry`, `npm`, `pnpm` or `yarn`.
    pub installer: Option<&'a str>,
    /// The base image, or `host`.
    pub base: Option<&'a str>,
    /// The shell command that starts the server.
    pub command: Option<&'a str>,
    /// The names of the arguments that the build will get.
    pub build_args: &'a [String],
}

impl<'a> DetectOptions<'a> {
    /// Selects the project and installer of one of [`BUILDERS`]. Any other value, such as `auto`, selects detection.
    #[must_use]
    pub fn with_builder(self, builder: &'a str) -> Self {
        let project = match builder {
            "python" | "pip" | "uv" | "poetry" => Some(ProjectType::Python),
            "node" | "npm" | "pnpm" | "yarn" => Some(ProjectType::Node),
            "go" => Some(ProjectType::Go),
            "static" => Some(ProjectType::Static),
            _ => None,
        };
        let is_installer =
            project.is_some() && !["python", "node", "go", "static"].contains(&builder);
        Self {
            project,
            installer: is_installer.then_some(builder),
            ..self
        }
    }
}

/// How to build and run a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BuildRecipe {
    /// The Dockerfile, which exposes the web server's port.
    pub dockerfile: String,
    /// Each choice with its reason, for the user.
    pub choices: Vec<String>,
    /// The Procfile's `release` command.
    pub release: Option<String>,
    /// The commands of the Procfile's processes other than `web` and `release`, by name.
    pub processes: BTreeMap<String, String>,
    /// Whether the image's command is a web server. If not, only `processes` should run.
    pub has_web: bool,
    /// The files and directories of the source that hold its program, if the project's type shows them.
    pub code_paths: Vec<String>,
}

/// The reason why no Dockerfile can be generated, with a fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DetectError(pub String);

/// Generates the Dockerfile of a project.
///
/// # Errors
/// Fails if an option is invalid, or the project is not recognised, has an invalid manifest or has no start command.
pub fn detect(
    files: &dyn SourceFiles,
    options: DetectOptions<'_>,
) -> Result<BuildRecipe, DetectError> {
    let is_image_name = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"._-/:@+".contains(&b))
    };
    if let Some(base) = options.base.filter(|base| !is_image_name(base)) {
        return Err(DetectError(format!(
            "{base:?} is not an image; use host, or a name such as python:3.13"
        )));
    }
    variables::check_names(options.build_args)?;
    let procfile = Procfile::read(files)?;
    let options = DetectOptions {
        command: options.command.or(procfile.web.as_deref()),
        ..options
    };
    let mut recipe = procfile.recipe();
    let (project, reason) = match options.project {
        Some(project) => (project, "--builder".to_owned()),
        None => recognise::project(files, options.command, &recipe)?,
    };
    recipe
        .choices
        .insert(0, format!("project: {project:?} ({reason})"));
    recipe.code_paths = code_paths::find(files, project);
    match project {
        ProjectType::Python => python::write(files, options, &mut recipe)?,
        ProjectType::Node => node::write(files, options, &mut recipe)?,
        ProjectType::Go => go::write(files, options, &mut recipe)?,
        ProjectType::Static => site::write(files, options, &mut recipe)?,
    }
    Ok(recipe)
}

/// Returns what a Procfile adds to a project that has its own Dockerfile.
///
/// # Errors
/// Fails if the Procfile is unreadable.
pub fn with_dockerfile(files: &dyn SourceFiles) -> Result<BuildRecipe, DetectError> {
    let procfile = Procfile::read(files)?;
    let mut recipe = procfile.recipe();
    recipe.has_web = procfile.web.is_some() || recipe.processes.is_empty();
    if procfile.web.is_some() {
        recipe.choose(
            "not used: the Procfile's `web` line, because the Dockerfile sets the command"
                .to_owned(),
        );
    }
    Ok(recipe)
}

fn first_present(files: &dyn SourceFiles, names: &[&'static str]) -> Option<&'static str> {
    names.iter().copied().find(|name| files.has(name))
}

/// The text of a file that only refines a choice. A missing, huge or binary file counts as empty.
fn optional_text(files: &dyn SourceFiles, path: &str) -> String {
    files.text(path).ok().flatten().unwrap_or_default()
}

/// Whether a word of the shell command is one of `programs`.
fn mentions(command: &str, programs: &[&str]) -> bool {
    command
        .split_whitespace()
        .any(|word| programs.contains(&word))
}
