//! Recognises a Python, Node or static project and generates its Dockerfile. The crate does no I/O.

#![forbid(unsafe_code)]

mod node;
mod procfile;
mod python;
mod site;
mod version;
mod writer;

use procfile::Procfile;
pub use site::SITE_INDEXES;
pub use writer::start_script;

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
    /// Python, installed with pip or uv.
    Python,
    /// Node, installed with npm, pnpm or Yarn.
    Node,
    /// Files to serve unchanged.
    Static,
}

/// Choices that override detection.
#[derive(Clone, Copy, Debug, Default)]
pub struct DetectOptions<'a> {
    /// The type of project.
    pub project: Option<ProjectType>,
    /// The installer: `pip`, `uv`, `npm`, `pnpm` or `yarn`.
    pub installer: Option<&'a str>,
    /// The base image, or `host`.
    pub base: Option<&'a str>,
    /// The shell command that starts the server.
    pub command: Option<&'a str>,
}

/// How to build and run a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BuildRecipe {
    /// The Dockerfile, which exposes the server's port.
    pub dockerfile: String,
    /// Each choice with its reason, for the user.
    pub choices: Vec<String>,
    /// The Procfile's `release` command.
    pub release: Option<String>,
}

/// The reason why no Dockerfile can be generated, with a fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DetectError(pub String);

/// Generates the Dockerfile of a project.
///
/// # Errors
/// Fails if the project is not recognised, has an invalid manifest or has no start command.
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
    let procfile = Procfile::parse(&files.text("Procfile")?.unwrap_or_default());
    let options = DetectOptions {
        command: options.command.or(procfile.web.as_deref()),
        ..options
    };
    let (project, reason) = match options.project {
        Some(project) => (project, "--builder".to_owned()),
        None => recognise(files, options.command)?,
    };
    let mut recipe = BuildRecipe::default();
    recipe.choose(format!("project: {project:?} ({reason})"));
    match project {
        ProjectType::Python => python::write(files, options, &mut recipe)?,
        ProjectType::Node => node::write(files, options, &mut recipe)?,
        ProjectType::Static => site::write(files, options, &mut recipe)?,
    }
    procfile.add_to(&mut recipe);
    Ok(recipe)
}

/// Returns what a Procfile adds to a project that has its own Dockerfile.
///
/// # Errors
/// Fails if the Procfile is unreadable.
pub fn with_dockerfile(files: &dyn SourceFiles) -> Result<BuildRecipe, DetectError> {
    let procfile = Procfile::parse(&files.text("Procfile")?.unwrap_or_default());
    let mut recipe = BuildRecipe::default();
    if procfile.web.is_some() {
        recipe.choose(
            "not used: the Procfile's `web` line, because the Dockerfile sets the command"
                .to_owned(),
        );
    }
    procfile.add_to(&mut recipe);
    Ok(recipe)
}

fn first_present(files: &dyn SourceFiles, names: &[&'static str]) -> Option<&'static str> {
    names.iter().copied().find(|name| files.has(name))
}

fn recognise(
    files: &dyn SourceFiles,
    command: Option<&str>,
) -> Result<(ProjectType, String), DetectError> {
    // These often have a package.json or an index.html too, which is not the application.
    let foreign = [
        "go.mod",
        "Cargo.toml",
        "Gemfile",
        "composer.json",
        "index.php",
        "pom.xml",
        "mix.exs",
    ];
    if let Some(file) = first_present(files, &foreign) {
        return Err(DetectError(format!(
            "found {file}, but only Python, Node and static files are recognised; add a Dockerfile, or choose with --builder"
        )));
    }
    match (first_present(files, python::MARKERS), first_present(files, node::MARKERS)) {
        (Some(python_file), Some(node_file)) => {
            let is_python = match command {
                Some(command) => !command.split_whitespace().any(|word| ["node", "npm", "npx", "pnpm", "yarn"].contains(&word)),
                None => python::has_server(files),
            };
            let (project, used, ignored, other) = match is_python {
                true => (ProjectType::Python, python_file, node_file, "node"),
                false => (ProjectType::Node, node_file, python_file, "python"),
            };
            Ok((project, format!("found {used}; to use {ignored} instead, pass --builder {other}")))
        }
        (Some(file), None) => Ok((ProjectType::Python, format!("found {file}"))),
        (None, Some(file)) => Ok((ProjectType::Node, format!("found {file}"))),
        (None, None) => match first_present(files, SITE_INDEXES) {
            Some(file) => Ok((ProjectType::Static, format!("found {file}"))),
            None => Err(DetectError("found nothing to deploy; add a workload.yaml, compose.yaml, Dockerfile, requirements.txt, pyproject.toml, package.json or index.html".to_owned())),
        },
    }
}
