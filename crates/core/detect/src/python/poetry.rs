//! Installs Poetry, and reads the parts of `pyproject.toml` that only Poetry understands.

use toml::Value;

use super::packages::{PythonPackages, RUN};
use super::requirements::specifier;
use crate::writer::shell_word;
use crate::{BuildRecipe, SourceFiles, optional_text};

/// Poetry has no setting for another default index, so pip then installs the exported versions.
pub(super) const INSTALL: &str = r#"if [ -z "$PIP_INDEX_URL" ]; then poetry install --only main --no-root --compile; \
    else poetry export --only main --with-credentials -o /tmp/locked.txt \
    && pip3 install --no-deps -r /tmp/locked.txt && rm /tmp/locked.txt; fi"#;

/// Whether pip would ignore the project's versions, indexes or dependencies.
pub(super) fn is_needed(files: &dyn SourceFiles, packages: &PythonPackages) -> bool {
    let is_application = packages.setting("tool.poetry").is_some()
        && (!has_package(files, packages)
            || packages.setting("tool.poetry.package-mode") == Some(&Value::Boolean(false)));
    files.has("poetry.lock")
        || packages.setting("tool.poetry.source").is_some()
        || is_application && dependencies(packages).next().is_some()
}

/// The lock file names the release that wrote it. Any release of that major version can read it.
pub(super) fn version(files: &dyn SourceFiles, packages: &PythonPackages) -> String {
    let required = packages.setting("tool.poetry.requires-poetry");
    if let Some(required) = required.and_then(Value::as_str) {
        return specifier(required);
    }
    let lock = optional_text(files, "poetry.lock");
    let header = lock.lines().next().unwrap_or_default();
    let major = header
        .split_once("by Poetry ")
        .and_then(|(_, version)| version.split('.').next()?.parse::<u16>().ok());
    let major = u32::from(major.unwrap_or(2));
    format!(">={major},<{}", major + 1)
}

/// Gives Poetry its own environment, because its dependencies may conflict with the project's.
pub(super) fn write_setup(version: &str, recipe: &mut BuildRecipe) {
    let package = shell_word(&format!("poetry{version}"));
    recipe.line(&format!(
        "{RUN} python3 -m venv --without-pip /tools/poetry \\
    && PIP_PYTHON=/tools/poetry/bin/python pip3 install {package} ${{PIP_INDEX_URL:+poetry-plugin-export}} \\
    && ln -s /tools/poetry/bin/poetry /venv/bin/poetry
ARG POETRY_CACHE_DIR=/cache/poetry POETRY_NO_INTERACTION=1 POETRY_KEYRING_ENABLED=false"
    ));
}

/// The main dependencies in Poetry's own table.
pub(super) fn dependencies(packages: &PythonPackages) -> impl Iterator<Item = (&String, &Value)> {
    let table = packages.setting("tool.poetry.dependencies");
    let entries = table.and_then(Value::as_table).into_iter().flatten();
    entries.filter(|(name, _)| *name != "python")
}

pub(super) fn has_local_dependency(packages: &PythonPackages) -> bool {
    dependencies(packages).any(|(_, value)| {
        let choices = value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice);
        choices.iter().any(|choice| choice.get("path").is_some())
    })
}

/// Whether Poetry finds code to install. Many applications have none, and never turned package mode off.
pub(super) fn has_package(files: &dyn SourceFiles, packages: &PythonPackages) -> bool {
    let name = packages
        .setting("project.name")
        .or(packages.setting("tool.poetry.name"));
    let module = name.and_then(Value::as_str).unwrap_or_default();
    let module = module.to_lowercase().replace(['-', '.'], "_");
    let is_inside = |path: &&str| {
        let rest = path.trim_start_matches("src/").strip_prefix(&module);
        rest.is_some_and(|rest| rest == ".py" || rest.starts_with('/'))
    };
    packages.setting("tool.poetry.packages").is_some() || files.paths().iter().any(is_inside)
}
