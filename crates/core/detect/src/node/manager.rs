//! Chooses a Node project's package manager and its version, and installs it.

use serde_json::Value;

use crate::writer::shell_word;
use crate::{BuildRecipe, DetectError, SourceFiles, optional_text};

/// Installers and their lock files. npm is last, because its lock file is often created by accident.
const LOCK_FILES: [(&str, &str); 4] = [
    ("pnpm", "pnpm-lock.yaml"),
    ("yarn", "yarn.lock"),
    ("npm", "npm-shrinkwrap.json"),
    ("npm", "package-lock.json"),
];
const SETUP: &str =
    "ARG NPM_CONFIG_REGISTRY NPM_CONFIG_CACHE=/cache/npm NPM_CONFIG_USERCONFIG=/run/secrets/npmrc
ENV NPM_CONFIG_UPDATE_NOTIFIER=false NPM_CONFIG_AUDIT=false NPM_CONFIG_FUND=false";
pub(super) const RUN: &str = "RUN --mount=type=cache,id=node,target=/cache,sharing=locked --mount=type=secret,id=npmrc \\\n   ";
/// Since version 11, pnpm reads its own variables instead of npm's.
const PNPM: &str = r#"env ${NPM_CONFIG_REGISTRY:+"pnpm_config_registry=$NPM_CONFIG_REGISTRY"} pnpm_config_userconfig=/run/secrets/npmrc \
    pnpm_config_store_dir=/cache/pnpm npm_config_store_dir=/cache/pnpm pnpm"#;
/// A script must not make pnpm install packages or another pnpm, because the app may have no network.
const PNPM_SETTINGS: &str = "ENV pnpm_config_verify_deps_before_run=false pnpm_config_pm_on_fail=ignore pnpm_config_update_notifier=false";
const CLASSIC_YARN: &str = r#"env ${NPM_CONFIG_REGISTRY:+"YARN_REGISTRY=$NPM_CONFIG_REGISTRY"} YARN_CACHE_FOLDER=/cache/yarn yarn --non-interactive"#;
const MODERN_YARN: &str = r#"env ${NPM_CONFIG_REGISTRY:+"YARN_NPM_REGISTRY_SERVER=$NPM_CONFIG_REGISTRY"} YARN_GLOBAL_FOLDER=/cache/berry yarn"#;

pub(super) struct PackageManager<'a> {
    name: &'a str,
    /// A version or range. Without one, the base image's npm is used.
    version: Option<String>,
    reason: String,
    pub(super) lock: Option<&'static str>,
}

/// An entry of `devEngines`, which may be a list of alternatives.
pub(super) fn dev_engine<'a>(package: &'a Value, kind: &str) -> Option<&'a Value> {
    let entry = package.get("devEngines")?.get(kind)?;
    entry.as_array().map_or(Some(entry), |list| list.first())
}

/// The name and version that `package.json` declares.
fn declared(package: &Value) -> Option<(&str, Option<&str>)> {
    let exact = package["packageManager"]
        .as_str()
        .and_then(|text| text.split('+').next()?.split_once('@'));
    exact
        .map(|(name, version)| (name, Some(version)))
        .or_else(|| {
            let engine = dev_engine(package, "packageManager")?;
            Some((engine["name"].as_str()?, engine["version"].as_str()))
        })
}

/// The major version of pnpm that understands the lock file and the settings.
fn pnpm_version(files: &dyn SourceFiles, lock: &str) -> &'static str {
    let workspace = optional_text(files, "pnpm-workspace.yaml");
    let keys = Vec::from_iter(
        workspace
            .lines()
            .filter(|line| line.starts_with(|c: char| c.is_ascii_alphabetic()))
            .filter_map(|line| line.split(':').next()),
    );
    let format = lock
        .lines()
        .find_map(|line| line.strip_prefix("lockfileVersion:"));
    match format.unwrap_or_default().trim_matches([' ', '\'']) {
        "5.3" => "6",
        "5.4" => "7",
        "6.0" | "6.1" => "8",
        _ if lock.starts_with("---") || keys.contains(&"allowBuilds") => "11",
        _ if keys
            .iter()
            .any(|key| !["packages", "catalog", "catalogs"].contains(key)) =>
        {
            "10"
        }
        // Later versions skip the build scripts of dependencies that the project has not approved.
        _ => "9",
    }
}

fn yarn_version(files: &dyn SourceFiles, lock: &str) -> &'static str {
    let mut metadata = lock.lines().skip_while(|line| *line != "__metadata:");
    match metadata.nth(1).map(str::trim) {
        Some("version: 5" | "version: 6") => "3",
        None if !files.has(".yarnrc.yml") => "1",
        _ => "4",
    }
}

impl<'a> PackageManager<'a> {
    pub(super) fn choose(
        files: &dyn SourceFiles,
        package: &'a Value,
        chosen: Option<&'a str>,
    ) -> Self {
        let declared = declared(package);
        let locks = Vec::from_iter(LOCK_FILES.into_iter().filter(|(_, file)| files.has(file)));
        let (name, mut reason) = match (chosen, declared, locks.first()) {
            (Some(name), ..) => (name, "--builder".to_owned()),
            (_, Some((name, _)), _) => (name, "declared in package.json".to_owned()),
            (.., Some((name, file))) => (*name, format!("found {file}")),
            _ if files.has("bun.lock") || files.has("bun.lockb") => ("bun", String::new()),
            _ => ("npm", "no lock file".to_owned()),
        };
        if let Some((other, file)) = locks.iter().find(|(other, _)| *other != name) {
            reason += &format!("; to use {file} instead, pass --builder {other}");
        }
        let lock = locks.iter().find(|(owner, _)| *owner == name);
        let lock = lock.map(|(_, file)| *file);
        let lock_text = || {
            lock.map(|file| optional_text(files, file))
                .unwrap_or_default()
        };
        let version = declared.filter(|(it, _)| *it == name).and_then(|it| it.1);
        let version = version.or_else(|| match name {
            "pnpm" => package["engines"]["pnpm"]
                .as_str()
                // A lower bound alone would select a release that is newer than the project.
                .filter(|range| !range.starts_with('>') || range.contains('<'))
                .or_else(|| Some(pnpm_version(files, &lock_text()))),
            "yarn" => Some(yarn_version(files, &lock_text())),
            _ => None,
        });
        Self {
            name,
            version: version.map(str::to_owned),
            reason,
            lock,
        }
    }

    /// The program that runs scripts. npm serves for a project without dependencies whose own is unsupported.
    pub(super) fn runner(&self) -> &'a str {
        match self.name {
            "pnpm" | "yarn" => self.name,
            _ => "npm",
        }
    }

    pub(super) fn is_modern_yarn(&self) -> bool {
        let version = self.version.as_deref().unwrap_or_default();
        let mut numbers = version.split(|c: char| !c.is_ascii_digit());
        self.name == "yarn" && numbers.find(|it| !it.is_empty()) != Some("1")
    }

    /// The program with the registry and cache of the build, for a step that starts with [`RUN`].
    pub(super) fn with_registry(&self) -> &'static str {
        match self.name {
            "pnpm" => PNPM,
            "yarn" if self.is_modern_yarn() => MODERN_YARN,
            "yarn" => CLASSIC_YARN,
            _ => "npm",
        }
    }

    /// Installs the package manager outside `/usr`, which is read-only on the host image. Returns the command that installs the dependencies.
    pub(super) fn write_setup(&self, recipe: &mut BuildRecipe) -> Result<String, DetectError> {
        let Self { name, reason, .. } = self;
        let (package, locked, settings) = match *name {
            "npm" => ("npm", "ci", None),
            "pnpm" => ("pnpm", "install --frozen-lockfile", Some(PNPM_SETTINGS)),
            "yarn" if self.is_modern_yarn() => (
                "@yarnpkg/cli-dist",
                "install --immutable",
                Some("ENV YARN_NODE_LINKER=node-modules YARN_ENABLE_TELEMETRY=0"),
            ),
            "yarn" => ("yarn", "install --frozen-lockfile", None),
            _ => {
                return Err(DetectError(format!(
                    "the package manager {name:?} is not supported; add a Dockerfile, or pass --builder npm"
                )));
            }
        };
        let version = self.version.as_ref().map(|it| format!(" {it}"));
        recipe.choose(format!(
            "packages: {name}{} ({reason})",
            version.unwrap_or_default()
        ));
        recipe.line(SETUP);
        if let Some(version) = &self.version {
            let package = shell_word(&format!("{package}@{version}"));
            recipe.line(&format!(
                "{RUN} npm install --global --prefix /tools {package}\nENV PATH=/tools/bin:$PATH"
            ));
        }
        if let Some(settings) = settings {
            recipe.line(settings);
        }
        let arguments = if self.lock.is_some() {
            locked
        } else {
            "install"
        };
        Ok(format!("{} {arguments}", self.with_registry()))
    }
}
