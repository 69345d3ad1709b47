//! Installs a Node project's dependencies, before its code is copied where that is possible.

use serde_json::Value;

use crate::writer::shell_word;
use crate::{BuildRecipe, DetectError, SourceFiles, first_present};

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
const RUN: &str = "RUN --mount=type=cache,id=node,target=/cache,sharing=locked --mount=type=secret,id=npmrc \\\n   ";
const REGISTRY_FLAG: &str = r#"${NPM_CONFIG_REGISTRY:+--registry "$NPM_CONFIG_REGISTRY"}"#;
const MODERN_YARN: &str = r#"env ${NPM_CONFIG_REGISTRY:+"YARN_NPM_REGISTRY_SERVER=$NPM_CONFIG_REGISTRY"} YARN_GLOBAL_FOLDER=/cache/berry yarn install"#;

/// Installs the dependencies and copies the code.
pub(super) fn write(
    files: &dyn SourceFiles,
    package: &Value,
    installer: Option<&str>,
    recipe: &mut BuildRecipe,
) -> Result<(), DetectError> {
    let copies_first = needs_all_files(files, package);
    if dependencies(package).next().is_none() && !copies_first {
        recipe.line("COPY . .");
        return Ok(());
    }
    let declared = package["packageManager"]
        .as_str()
        .and_then(|text| text.split('+').next()?.split_once('@'));
    let locks = Vec::from_iter(LOCK_FILES.into_iter().filter(|(_, file)| files.has(file)));
    let (tool, mut reason) = match (installer, declared, locks.first()) {
        (Some(tool), ..) => (tool, "--builder".to_owned()),
        (_, Some((tool, _)), _) => (tool, "packageManager in package.json".to_owned()),
        (.., Some((tool, file))) => (*tool, format!("found {file}")),
        _ if files.has("bun.lock") || files.has("bun.lockb") => ("bun", String::new()),
        _ => ("npm", "no lock file".to_owned()),
    };
    if let Some((other, file)) = locks.iter().find(|(other, _)| *other != tool) {
        reason += &format!("; to use {file} instead, pass --builder {other}");
    }
    recipe.choose(format!("packages: {tool} ({reason})"));
    let lock = locks
        .iter()
        .find(|(owner, _)| *owner == tool)
        .map(|(_, file)| *file);
    let version = declared
        .filter(|(name, _)| *name == tool)
        .map(|(_, version)| version);
    recipe.line(SETUP);
    let install = write_installer(files, tool, version, lock.is_some(), recipe)?;
    if copies_first {
        recipe.line(&format!("COPY . .\n{RUN} {install}"));
    } else {
        let inputs = ["package.json", ".npmrc", ".yarnrc"]
            .into_iter()
            .filter(|file| files.has(file))
            .chain(lock);
        recipe.line(&format!(
            "COPY {} ./\n{RUN} {install}\nCOPY . .",
            Vec::from_iter(inputs).join(" ")
        ));
    }
    Ok(())
}

/// Installs the package manager outside `/usr`, which is read-only on the host image. Returns its command.
fn write_installer(
    files: &dyn SourceFiles,
    tool: &str,
    version: Option<&str>,
    is_locked: bool,
    recipe: &mut BuildRecipe,
) -> Result<String, DetectError> {
    let frozen = if is_locked { " --frozen-lockfile" } else { "" };
    let (package, version, command) = match tool {
        "npm" => (
            "npm",
            version,
            if is_locked { "npm ci" } else { "npm install" }.to_owned(),
        ),
        "pnpm" => (
            "pnpm",
            version.or(Some("9")),
            format!("pnpm install{frozen} --store-dir /cache/pnpm {REGISTRY_FLAG}"),
        ),
        "yarn" if version.map_or(files.has(".yarnrc.yml"), |it| !it.starts_with("1.")) => {
            recipe.line("ENV YARN_NODE_LINKER=node-modules YARN_ENABLE_TELEMETRY=0");
            let frozen = if is_locked { " --immutable" } else { "" };
            (
                "@yarnpkg/cli-dist",
                version.or(Some("4")),
                format!("{MODERN_YARN}{frozen}"),
            )
        }
        "yarn" => (
            "yarn",
            version.or(Some("1")),
            format!(
                "yarn install{frozen} --non-interactive --cache-folder /cache/yarn {REGISTRY_FLAG}"
            ),
        ),
        _ => {
            return Err(DetectError(format!(
                "the package manager {tool:?} is not supported; add a Dockerfile, or pass --builder npm"
            )));
        }
    };
    if let Some(version) = version {
        let package = shell_word(&format!("{package}@{version}"));
        recipe.line(&format!(
            "{RUN} npm install --global --prefix /tools {package}\nENV PATH=/tools/bin:$PATH"
        ));
    }
    Ok(command)
}

/// The version range or source of each dependency.
fn dependencies(package: &Value) -> impl Iterator<Item = &str> {
    [
        "dependencies",
        "devDependencies",
        "optionalDependencies",
        "peerDependencies",
    ]
    .into_iter()
    .filter_map(move |field| package[field].as_object())
    .flat_map(|table| table.values().filter_map(Value::as_str))
}

/// Whether the installation reads other files of the project.
fn needs_all_files(files: &dyn SourceFiles, package: &Value) -> bool {
    let is_local = |source: &str| {
        ["file:", "link:", "workspace:", "patch:", "."]
            .iter()
            .any(|prefix| source.starts_with(*prefix))
    };
    dependencies(package).any(is_local)
        || !package["workspaces"].is_null()
        || !package["pnpm"]["patchedDependencies"].is_null()
        || ["preinstall", "install", "postinstall", "prepare"]
            .into_iter()
            .any(|script| package["scripts"][script].is_string())
        || first_present(
            files,
            &[
                "pnpm-workspace.yaml",
                ".pnpmfile.cjs",
                ".yarnrc.yml",
                "binding.gyp",
                "prisma/schema.prisma",
            ],
        )
        .is_some()
}
