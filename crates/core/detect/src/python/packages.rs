//! Installs a Python project's dependencies, before its code is copied where that is possible.

use toml::{Table, Value};

use crate::writer::shell_word;
use crate::{BuildRecipe, DetectError, SourceFiles, first_present};

/// Debian packages `pip` and `ensurepip` separately, and either is enough.
const PIP_SETUP: &str = r"RUN pip3 --python /venv/bin/python --version || python3 -m ensurepip
ARG PIP_INDEX_URL PIP_EXTRA_INDEX_URL PIP_TRUSTED_HOST PIP_PYTHON=/venv/bin/python
ARG PIP_CACHE_DIR=/cache/pip PIP_DISABLE_PIP_VERSION_CHECK=1 NETRC=/run/secrets/netrc";
const UV_SETUP: &str = r"ARG UV_DEFAULT_INDEX=$PIP_INDEX_URL UV_INSECURE_HOST UV_CACHE_DIR=/cache/uv UV_LINK_MODE=copy
ENV UV_PROJECT_ENVIRONMENT=/venv UV_PYTHON=/venv/bin/python UV_COMPILE_BYTECODE=1 UV_NO_SYNC=1";
const UV_INSTALL: &str =
    r#"command -v uv || pip3 install ${UV_DEFAULT_INDEX:+--index-url "$UV_DEFAULT_INDEX"} uv"#;
/// `uv sync` downloads from the lock file's URLs, so another index needs the exported versions.
const UV_SYNC: &str = r#"if [ -z "$UV_DEFAULT_INDEX" ]; then uv sync --locked --inexact --no-dev --no-install-project; \
    else uv export --quiet --frozen --no-dev --no-emit-project -o /venv/locked.txt \
    && uv pip install -r /venv/locked.txt -r pyproject.toml; fi"#;
const RUN: &str =
    "RUN --mount=type=cache,id=python,target=/cache --mount=type=secret,id=netrc \\\n   ";

/// Also ends a cycle of includes.
const REQUIREMENT_FILES_MAX: usize = 32;

/// Follows the `-r` lines of `requirements.txt`. Each is relative to its own file.
fn included_lines(files: &dyn SourceFiles) -> Result<Vec<String>, DetectError> {
    let (mut paths, mut lines) = (vec!["requirements.txt".to_owned()], Vec::new());
    for index in 0..REQUIREMENT_FILES_MAX {
        let Some(path) = paths.get(index).cloned() else {
            break;
        };
        for line in files
            .text(&path)?
            .unwrap_or_default()
            .lines()
            .map(str::trim)
        {
            let included = line
                .strip_prefix("--requirement")
                .or(line.strip_prefix("-r"));
            let Some(file) =
                included.and_then(|it| it.trim_start_matches('=').split_whitespace().next())
            else {
                lines.push(line.to_owned());
                continue;
            };
            let mut parts = Vec::from_iter(path.split('/'));
            parts.pop();
            for part in file.split('/').filter(|part| *part != ".") {
                match part {
                    ".." => drop(parts.pop()),
                    _ => parts.push(part),
                }
            }
            paths.push(parts.join("/"));
        }
    }
    Ok(lines)
}

#[derive(Default)]
pub(super) struct PythonPackages {
    pyproject: Table,
    /// The file that lists the dependencies.
    source: Option<&'static str>,
    requirements: Vec<String>,
    /// The lines of the files that `requirements.txt` includes.
    included: Vec<String>,
    uses_uv: bool,
    ignores_requirements: bool,
    has_uv_config: bool,
}

impl PythonPackages {
    pub(super) fn read(
        files: &dyn SourceFiles,
        installer: Option<&str>,
    ) -> Result<Self, DetectError> {
        let text = files.text("pyproject.toml")?.unwrap_or_default();
        let mut packages = Self {
            pyproject: text
                .parse::<Table>()
                .map_err(|e| DetectError(format!("pyproject.toml: {e}")))?,
            uses_uv: installer.map_or(files.has("uv.lock"), |name| name == "uv"),
            has_uv_config: files.has("uv.toml"),
            ..Self::default()
        };
        let listed = packages
            .setting("project.dependencies")
            .and_then(Value::as_array);
        packages.requirements = listed
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect();
        packages.source = if packages.uses_uv && files.has("uv.lock") {
            packages.ignores_requirements = files.has("requirements.txt");
            Some("uv.lock")
        } else if let Some(text) = files.text("requirements.txt")? {
            let lines = text
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty() && !line.starts_with('#'));
            packages.requirements = lines.map(str::to_owned).collect();
            packages.included = included_lines(files)?;
            Some("requirements.txt")
        } else if let Some(file) = first_present(files, &["poetry.lock", "pdm.lock", "Pipfile"]) {
            return Err(DetectError(format!(
                "cannot install the versions in {file}; export them to requirements.txt"
            )));
        } else if packages
            .setting("project")
            .or(packages.setting("tool.poetry"))
            .is_some()
        {
            Some("pyproject.toml")
        } else {
            first_present(files, &["setup.py"])
        };
        Ok(packages)
    }

    /// Looks up a dotted path in `pyproject.toml`.
    pub(super) fn setting(&self, path: &str) -> Option<&Value> {
        let mut keys = path.split('.');
        let first = self.pyproject.get(keys.next()?)?;
        keys.try_fold(first, |value, key| value.get(key))
    }

    pub(super) fn lists(&self, package: &str) -> bool {
        let ends_name = |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c);
        let mut names = self
            .requirements
            .iter()
            .chain(&self.included)
            .filter_map(|line| line.split(ends_name).next());
        names.any(|name| name.eq_ignore_ascii_case(package))
    }

    /// Whether the dependencies refer to other files of the project.
    fn needs_all_files(&self) -> bool {
        let is_local = |line: &String| {
            let requirement = line.split(" #").next().unwrap_or_default();
            requirement.starts_with(['.', '-']) && !requirement.starts_with("--hash")
                || ["/", "file:", ".whl", ".tar.gz", ".zip"]
                    .iter()
                    .any(|part| requirement.contains(*part))
        };
        self.has_uv_config
            || self.requirements.iter().any(is_local)
            || ["tool.uv.sources", "tool.uv.workspace", "project.dynamic"]
                .iter()
                .any(|path| self.setting(path).is_some())
    }

    fn is_package(&self) -> bool {
        match self.source {
            None | Some("requirements.txt") => false,
            Some("setup.py") => true,
            Some(_) => ["build-system", "project.dynamic", "tool.poetry"]
                .iter()
                .any(|path| self.setting(path).is_some()),
        }
    }

    /// Installs the dependencies and the `needed` packages, and copies the code.
    pub(super) fn write(&self, needed: &[&str], recipe: &mut BuildRecipe) {
        recipe.line("RUN python3 -m venv --without-pip /venv\nENV VIRTUAL_ENV=/venv PATH=/venv/bin:$PATH\nWORKDIR /app");
        if self.requirements.is_empty() && needed.is_empty() && !self.is_package() && !self.uses_uv
        {
            recipe.line("COPY . .");
            return;
        }
        recipe.line(PIP_SETUP);
        let (tool, install) = if self.uses_uv {
            ("uv", "uv pip install")
        } else {
            ("pip", "pip3 install")
        };
        if self.uses_uv {
            recipe.line(&format!("{UV_SETUP}\n{RUN} {UV_INSTALL}"));
        }
        if let Some(source) = self.source {
            let other = if self.ignores_requirements {
                "; to use requirements.txt instead, pass --builder pip"
            } else {
                ""
            };
            recipe.choose(format!("packages: {tool} (found {source}{other})"));
        }
        let copies_first = self.needs_all_files();
        match self.source {
            _ if copies_first => recipe.line("COPY . ."),
            Some("uv.lock") => recipe.line("COPY pyproject.toml uv.lock ./"),
            Some(file) => recipe.line(&format!("COPY {file} ./")),
            None => {}
        }
        match self.source {
            Some("uv.lock") => recipe.line(&format!("{RUN} {UV_SYNC}")),
            _ if self.requirements.is_empty() => {}
            Some(file) if self.uses_uv || file == "requirements.txt" => {
                recipe.line(&format!("{RUN} {install} -r {file}"))
            }
            _ => {
                let words = Vec::from_iter(self.requirements.iter().map(|line| shell_word(line)));
                recipe.line(&format!("{RUN} {install} -- {}", words.join(" ")));
            }
        }
        let added =
            Vec::from_iter(needed.iter().copied().filter(|name| !self.lists(name))).join(" ");
        if !added.is_empty() {
            recipe.choose(format!("added packages: {added} (needed, but not listed)"));
            recipe.line(&format!("{RUN} {install} {added}"));
        }
        if !copies_first {
            recipe.line("COPY . .");
        }
        if self.is_package() {
            recipe.line(&format!("{RUN} {install} -e ."));
        }
    }
}
