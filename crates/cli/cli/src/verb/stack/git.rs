//! Projects in Git. The server deploys from its own checkout; the client's checkout provides the
//! project's name and the variables that it uses.

use std::collections::BTreeMap;
use std::path::Path;

use prism_api::{GitRepository, StackBody};
use prism_compose::{EnvVariables, LoadOptions, ProjectFiles, env_file_text};
use prism_project_source::{DiskFiles, GitCheckout, GitRequest, GitUrl, split_reference};
use prism_types::clean_path;

use super::args::ProjectArgs;
use super::local_work::cancel_flag;
use super::project::{LocalProject, Variables, load_options};
use super::request::loader_fields;
use crate::exit::Failure;
use crate::output::CliOutput;

pub(super) struct GitProject {
    repository: GitRepository,
    pub(super) url: GitUrl,
    options: LoadOptions,
    /// Variables of local env files. All are sent, because a later commit may use them.
    supplied: Variables,
}

impl GitProject {
    pub(super) fn new(source: &str, args: &ProjectArgs) -> Result<Self, Failure> {
        let (written, reference) = split_reference(source);
        // The server has another working directory.
        let absolute = Path::new(written).canonicalize();
        let repository = GitRepository {
            url: absolute.map_or_else(|_| written.to_owned(), |path| path.display().to_string()),
            reference: reference.map(str::to_owned),
            ..GitRepository::default()
        };
        let url = GitUrl::parse(&repository.url)?;
        let mut options = load_options(args);
        options.default_name = url.repository_name().to_owned();
        let (local, tracked): (Vec<_>, Vec<_>) = args
            .env_files
            .iter()
            .cloned()
            .partition(|file| Path::new(file).exists());
        let supplied = read_env_files(&local, &options.env)?;
        options.env_files = tracked;
        options.dotenv_overlay = (!local.is_empty()).then(|| env_file_text(&supplied));
        Ok(Self {
            repository,
            url,
            options,
            supplied,
        })
    }

    pub(super) fn fetch(&self) -> Result<GitCheckout, Failure> {
        let mut request = GitRequest::new(self.url.clone(), self.repository.reference.clone());
        request.host_access = true;
        request.limits.cancel = cancel_flag();
        Ok(prism_project_source::fetch(
            &request,
            &std::env::temp_dir(),
        )?)
    }

    pub(super) fn load(&self, checkout: &GitCheckout) -> Result<LocalProject, Failure> {
        Ok(LocalProject::read(
            checkout.files(),
            self.options.clone(),
            None,
        )?)
    }

    /// Returns the project's name and the request's body.
    pub(super) fn into_body(mut self, out: &CliOutput) -> Result<(String, StackBody), Failure> {
        let (mut origin, mut name_inferred) = (None, None);
        let (name, used) = match (self.fetch(), &self.options.project_name) {
            (Ok(checkout), _) => {
                let project = self.load(&checkout)?;
                origin = Some(project.git_origin(self.url.as_str()).into());
                name_inferred = Some(project.is_name_inferred());
                (project.compose.name, project.options.env)
            }
            (Err(e), Some(name)) => {
                out.note(&format!("warning: no shell variables are sent, because this machine cannot read the repository: {}", e.message()));
                (name.clone(), Variables::new())
            }
            (Err(e), None) => {
                return Err(e.next(
                    "if only the server can read the repository, name the stack with -p NAME",
                ));
            }
        };
        self.supplied.extend(used.clone());
        if !self.supplied.is_empty() {
            let names: Vec<_> = self.supplied.keys().map(String::as_str).collect();
            out.note(&format!("sending the variables {}", names.join(", ")));
        }
        self.options.env = used;
        let overlay = self.options.dotenv_overlay.take();
        let body = StackBody {
            git: Some(self.repository),
            origin,
            name_inferred,
            files: overlay.map(|text| BTreeMap::from([(".env".to_owned(), text)])),
            ..loader_fields(&name, &self.options)
        };
        Ok((name, body))
    }
}

/// Parses env files by Compose's rules.
pub(super) fn read_env_files(paths: &[String], shell: &Variables) -> Result<Variables, Failure> {
    Ok(load_env_files(paths, shell)?.variables)
}

/// Like [`read_env_files`], but refuses a `$NAME` that the files do not set, which would become empty.
pub(crate) fn read_variables(paths: &[String]) -> Result<Variables, Failure> {
    if paths.is_empty() {
        return Ok(Variables::new());
    }
    if let Some(missing) = paths.iter().find(|path| !Path::new(path).exists()) {
        return Err(Failure::file(format!(
            "the env file {missing} does not exist"
        )));
    }
    let read = load_env_files(paths, &Variables::new())?;
    match read.warnings.first() {
        Some(warning) => Err(Failure::invalid(warning.to_string())
            .next("put a value that contains $ in single quotes")),
        None => Ok(read.variables),
    }
}

fn load_env_files(paths: &[String], shell: &Variables) -> Result<EnvVariables, Failure> {
    let (mut disk, mut files) = (DiskFiles::new("."), BTreeMap::new());
    for path in paths.iter().map(|path| clean_path(path)) {
        let content = disk.read(&path).map_err(Failure::file)?;
        files.extend(content.map(|content| (path, content)));
    }
    Ok(EnvVariables::load(paths, files, shell)?)
}
