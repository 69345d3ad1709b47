//! Installs a Python project's dependencies, before its code is copied where that is possible.

use toml::{Table, Value};

use super::poetry;
use super::requirements::{included_lines, specifier};
use crate::writer::shell_word;
use crate::{BuildRecipe, DetectError, SourceFiles, first_present, optional_text};

/// Debian packages `pip` and `ensurepip` separately, and either is enough.
const PIP_SETUP: &str = r"RUN pip3 --python /venv/bin/python --version || python3 -m ensurepip
ARG PIP_INDEX_URL PIP_EXTRA_INDEX_URL PIP_TRUSTED_HOST PIP_PYTHON=/venv/bin/python
ARG PIP_CACHE_DIR=/cache/pip PIP_DISABLE_PIP_VERSION_CHECK=1 NETRC=/run/secrets/netrc";
const UV_SETUP: &str = r"ARG UV_DEFAULT_INDEX=$PIP_INDEX_URL UV_INSECURE_HOST UV_CACHE_DIR=/cache/uv UV_LINK_MODE=copy
ENV UV_PROJECT_ENVIRONMENT=/venv UV_PYTHON=/venv/bin/python UV_COMPILE_BYTECODE=1 UV_NO_SYNC=1";
const UV_INSTALL: &str = r#"pip3 install ${UV_DEFAULT_INDEX:+--index-url "$UV_DEFAULT_INDEX"}"#;
/// `uv sync` downloads from the lock file's URLs, so another index needs the exported versions.
const UV_SYNC: &str = r#"if [ -z "$UV_DEFAULT_INDEX" ]; then uv sync --locked --inexact --no-dev --no-install-project; \
    else uv export --quiet --frozen --no-dev --no-emit-project -o /venv/locked.txt \
    && uv pip install -r /venv/locked.txt -r pyproject.toml; fi"#;
pub(super) const RUN: &str =
    "RUN --mount=type=cache,id=python,target=/cache --mount=type=secret,id=netrc \\\n   ";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum PythonInstaller {
    #[default]
    Pip,
    Uv,
    Poetry,
}

#[derive(Default)]
pub(super) struct PythonPackages {
    pyproject: Table,
    installer: PythonInstaller,
    /// The version of uv or Poetry that the project needs, such as `>=2,<3`.
    installer_version: String,
    /// The file that lists the dependencies.
    source: Option<&'static str>,
    /// Another such file, and the `--builder` that would use it.
    ignored: Option<(&'static str, &'static str)>,
    requirements: Vec<String>,
    /// The lines of the files that `requirements.txt` includes.
    included: Vec<String>,
    /// Whether the installer reads a configuration file beside `pyproject.toml`.
    has_config: bool,
    /// Whether the project itself is installed, after its dependencies.
    is_package: bool,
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
            has_config: files.has("uv.toml") || files.has("poetry.toml"),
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
        packages.installer = packages.choose_installer(files, installer);
        packages.source = packages.read_source(files)?;
        let lists = [
            ("requirements.txt", "pip"),
            ("uv.lock", "uv"),
            ("poetry.lock", "poetry"),
        ];
        packages.ignored = lists
            .into_iter()
            .find(|(file, _)| files.has(file) && packages.source != Some(*file));
        packages.installer_version = match packages.installer {
            PythonInstaller::Pip => String::new(),
            PythonInstaller::Uv => packages.uv_version(files),
            PythonInstaller::Poetry => poetry::version(files, &packages),
        };
        packages.is_package = packages.builds_package(files);
        Ok(packages)
    }

    fn choose_installer(&self, files: &dyn SourceFiles, chosen: Option<&str>) -> PythonInstaller {
        match chosen {
            Some("uv") => PythonInstaller::Uv,
            Some("poetry") => PythonInstaller::Poetry,
            Some(_) => PythonInstaller::Pip,
            None if files.has("uv.lock") => PythonInstaller::Uv,
            None if files.has("requirements.txt") => PythonInstaller::Pip,
            None if poetry::is_needed(files, self) => PythonInstaller::Poetry,
            None if self.setting("tool.uv").is_some() => PythonInstaller::Uv,
            None => PythonInstaller::Pip,
        }
    }

    fn read_source(
        &mut self,
        files: &dyn SourceFiles,
    ) -> Result<Option<&'static str>, DetectError> {
        if self.installer == PythonInstaller::Poetry {
            if !files.has("pyproject.toml") {
                return Err(DetectError(
                    "Poetry needs a pyproject.toml; create one with `poetry init`".to_owned(),
                ));
            }
            let names = poetry::dependencies(self).map(|(name, _)| name.clone());
            self.included = names.collect();
            return Ok(first_present(files, &["poetry.lock", "pyproject.toml"]));
        }
        if self.installer == PythonInstaller::Uv && files.has("uv.lock") {
            return Ok(Some("uv.lock"));
        }
        if let Some(text) = files.text("requirements.txt")? {
            let lines = text
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty() && !line.starts_with('#'));
            self.requirements = lines.map(str::to_owned).collect();
            self.included = included_lines(files)?;
            return Ok(Some("requirements.txt"));
        }
        if let Some(file) = first_present(files, &["poetry.lock", "pdm.lock", "Pipfile"]) {
            return Err(DetectError(format!(
                "cannot install the versions in {file}; export them to requirements.txt"
            )));
        }
        Ok(match self.has_any(&["project", "tool.poetry"]) {
            true => Some("pyproject.toml"),
            false => first_present(files, &["setup.py"]),
        })
    }

    fn uv_version(&self, files: &dyn SourceFiles) -> String {
        let config: Table = optional_text(files, "uv.toml").parse().unwrap_or_default();
        let version = config
            .get("required-version")
            .or(self.setting("tool.uv.required-version"));
        specifier(version.and_then(Value::as_str).unwrap_or_default())
    }

    fn has_any(&self, paths: &[&str]) -> bool {
        paths.iter().any(|path| self.setting(path).is_some())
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
        self.has_config
            || self.requirements.iter().any(is_local)
            || poetry::has_local_dependency(self)
            || self.has_any(&["tool.uv.sources", "tool.uv.workspace", "project.dynamic"])
    }

    fn builds_package(&self, files: &dyn SourceFiles) -> bool {
        let is_off = |path: &str| self.setting(path).and_then(Value::as_bool) == Some(false);
        match self.source {
            None | Some("requirements.txt") => false,
            Some("setup.py") => true,
            _ if is_off("tool.poetry.package-mode") || is_off("tool.uv.package") => false,
            _ if self.installer == PythonInstaller::Poetry => poetry::has_package(files, self),
            _ => self.has_any(&[
                "build-system",
                "project.dynamic",
                "tool.poetry",
                "tool.uv.package",
            ]),
        }
    }

    /// Installs the installer. Returns its name, and the command that installs other packages.
    fn write_installer(&self, recipe: &mut BuildRecipe) -> (&'static str, &'static str) {
        recipe.line(PIP_SETUP);
        let version = &self.installer_version;
        match self.installer {
            PythonInstaller::Pip => ("pip", "pip3 install"),
            PythonInstaller::Uv => {
                let reuse = if version.is_empty() {
                    "command -v uv || "
                } else {
                    ""
                };
                let package = shell_word(&format!("uv{version}"));
                recipe.line(&format!("{UV_SETUP}\n{RUN} {reuse}{UV_INSTALL} {package}"));
                ("uv", "uv pip install")
            }
            PythonInstaller::Poetry => {
                poetry::write_setup(version, recipe);
                ("poetry", "pip3 install")
            }
        }
    }

    /// Installs the dependencies and the `needed` packages, and copies the code.
    pub(super) fn write(&self, needed: &[&str], recipe: &mut BuildRecipe) {
        recipe.line("RUN python3 -m venv --without-pip /venv\nENV VIRTUAL_ENV=/venv PATH=/venv/bin:$PATH\nWORKDIR /app");
        let uses_pip = self.installer == PythonInstaller::Pip;
        let uses_poetry = self.installer == PythonInstaller::Poetry;
        if self.requirements.is_empty() && needed.is_empty() && !self.is_package && uses_pip {
            recipe.line("COPY . .");
            return;
        }
        let (tool, install) = self.write_installer(recipe);
        if let Some(source) = self.source {
            let other = self.ignored.map_or_else(String::new, |(file, builder)| {
                format!("; to use {file} instead, pass --builder {builder}")
            });
            recipe.choose(format!("packages: {tool} (found {source}{other})"));
        }
        let copies_first = self.needs_all_files();
        match self.source {
            _ if copies_first => recipe.line("COPY . ."),
            Some(lock @ ("uv.lock" | "poetry.lock")) => {
                recipe.line(&format!("COPY pyproject.toml {lock} ./"));
            }
            Some(file) => recipe.line(&format!("COPY {file} ./")),
            None => {}
        }
        match self.source {
            Some("uv.lock") => recipe.line(&format!("{RUN} {UV_SYNC}")),
            _ if uses_poetry => recipe.line(&format!("{RUN} {}", poetry::INSTALL)),
            _ if self.requirements.is_empty() => {}
            Some(file) if !uses_pip || file == "requirements.txt" => {
                recipe.line(&format!("{RUN} {install} -r {file}"));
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
        match self.is_package {
            true if uses_poetry => recipe.line(&format!("{RUN} poetry install --only-root")),
            true => recipe.line(&format!("{RUN} {install} -e .")),
            false => {}
        }
    }
}
