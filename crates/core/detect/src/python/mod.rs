//! Generates the Dockerfile of a Python project.

mod django;
mod packages;
mod poetry;
mod requirements;
mod server;

use crate::version::{LanguageRuntime, VersionRequest};
use crate::{BuildRecipe, DetectError, DetectOptions, SourceFiles, mentions};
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
    let framework = server.as_ref().and_then(|it| it.framework);
    // Beside other processes, a lone script is more likely one of them than a web server.
    let server = server.filter(|it| {
        options.command.is_none() && (it.application.is_some() || recipe.processes.is_empty())
    });
    let django = server
        .as_ref()
        .filter(|_| framework == Some("django"))
        .and_then(|it| it.application.as_deref());
    let command = match django {
        Some(_) => Some(django::command()),
        None => options
            .command
            .or(server.as_ref().map(|it| it.command.as_str()))
            .map(str::to_owned),
    };
    let commands = recipe.commands(command.as_deref());
    if commands.is_empty() {
        return Err(DetectError("found no Flask, FastAPI or Django application; pass --command with a command that listens on $PORT".to_owned()));
    }
    RUNTIME.write_base(options.base, requested_version(files, &packages)?, recipe)?;
    let mut needed = Vec::from_iter(
        ["gunicorn", "uvicorn"]
            .into_iter()
            .filter(|name| commands.iter().any(|command| mentions(command, &[*name]))),
    );
    needed.extend(framework);
    needed.extend(django.map(|_| "whitenoise"));
    recipe.declare_settings(options.build_args, &["PIP_", "UV_", "POETRY_"]);
    packages.write(&needed, recipe);
    let root = server::import_root(files).map(|root| format!(" PYTHONPATH=/app/{root}"));
    recipe.line(&format!(
        "ENV PYTHONUNBUFFERED=1{}",
        root.unwrap_or_default()
    ));
    recipe.declare(options.build_args);
    if framework == Some("django") {
        django::write(files, django, &packages, recipe);
    }
    match command {
        Some(command) => recipe.start(
            &command,
            server::fixed_port(files, &command).unwrap_or(PORT),
        ),
        None => recipe.start_without_web(),
    }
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
