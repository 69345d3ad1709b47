//! Generates the Dockerfile of a Python project.

mod packages;
mod server;

use crate::version::{LanguageRuntime, VersionRequest};
use crate::{BuildRecipe, DetectError, DetectOptions, SourceFiles};
use packages::PythonPackages;

pub(crate) const PORT: u16 = 8000;
pub(crate) const MARKERS: &[&str] = &[
    "pyproject.toml",
    "requirements.txt",
    "Pipfile",
    "setup.py",
    "manage.py",
    "app.py",
    "main.py",
    "server.py",
    "wsgi.py",
    "asgi.py",
];
pub(crate) const RUNTIME: LanguageRuntime = LanguageRuntime {
    image: "python",
    series: &["3.13", "3.12", "3.14", "3.11", "3.10", "3.9", "3.8"],
    program: "python3",
    print_version: r#"-c 'import sys; print("%d%03d%03d" % sys.version_info[:3])'"#,
};

pub(crate) fn has_server(files: &dyn SourceFiles) -> bool {
    server::find(files).is_some()
}

pub(crate) fn write(
    files: &dyn SourceFiles,
    options: DetectOptions<'_>,
    recipe: &mut BuildRecipe,
) -> Result<(), DetectError> {
    let packages = PythonPackages::read(files, options.installer)?;
    let server = server::find(files);
    let command = options.command.or(server.as_ref().map(|it| it.command.as_str())).ok_or_else(|| {
        DetectError("found no Flask, FastAPI or Django application; pass --command with a command that listens on $PORT".to_owned())
    })?;
    RUNTIME.write_base(options.base, requested_version(files, &packages)?, recipe)?;
    let framework = server.as_ref().and_then(|it| it.framework);
    let mut needed = Vec::from_iter(
        ["gunicorn", "uvicorn"]
            .into_iter()
            .filter(|name| command.split_whitespace().any(|word| word == *name)),
    );
    needed.extend(framework);
    packages.write(&needed, recipe);
    let root = server::import_root(files).map(|root| format!(" PYTHONPATH=/app/{root}"));
    recipe.line(&format!(
        "ENV PYTHONUNBUFFERED=1{}",
        root.unwrap_or_default()
    ));
    if framework == Some("django")
        && packages.lists("whitenoise")
        && let Some(script) = server::manage_script(files)
    {
        recipe.line(&format!("RUN python {script} collectstatic --noinput"));
    }
    recipe.start(command, server::fixed_port(files, command).unwrap_or(PORT));
    Ok(())
}

fn requested_version(
    files: &dyn SourceFiles,
    packages: &PythonPackages,
) -> Result<Option<VersionRequest>, DetectError> {
    for file in [".python-version", "runtime.txt"] {
        let text = files
            .text(file)?
            .unwrap_or_default()
            .replace("cpython-", "")
            .replace("python-", "");
        if let Some(request) = VersionRequest::in_file(file, &text) {
            return Ok(Some(request));
        }
    }
    let range = packages
        .setting("project.requires-python")
        .or(packages.setting("tool.poetry.dependencies.python"));
    Ok(range.and_then(|range| VersionRequest::in_file("pyproject.toml", range.as_str()?)))
}
