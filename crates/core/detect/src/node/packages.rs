//! Installs a Node project's dependencies, before its code is copied where that is possible.

use serde_json::Value;

use super::manager::{PackageManager, RUN};
use crate::{BuildRecipe, DetectError, SourceFiles, first_present, mentions};

/// Installs the package manager and the dependencies, and copies the code.
pub(super) fn write(
    files: &dyn SourceFiles,
    package: &Value,
    manager: &PackageManager<'_>,
    recipe: &mut BuildRecipe,
) -> Result<(), DetectError> {
    let copies_first = needs_all_files(files, package) || manager.is_modern_yarn();
    let is_used = manager.runner() != "npm"
        && (["build", "start"]
            .iter()
            .any(|name| package["scripts"][*name].is_string())
            || files
                .text("Procfile")?
                .is_some_and(|text| mentions(&text, &[manager.runner()])));
    if dependencies(package).next().is_none() && !copies_first && !is_used {
        recipe.line("COPY . .");
        return Ok(());
    }
    let install = manager.write_setup(recipe)?;
    if copies_first {
        recipe.line(&format!("COPY . .\n{RUN} {install}"));
    } else {
        let inputs = ["package.json", ".npmrc", ".yarnrc"]
            .into_iter()
            .filter(|file| files.has(file))
            .chain(manager.lock);
        recipe.line(&format!(
            "COPY {} ./\n{RUN} {install}\nCOPY . .",
            Vec::from_iter(inputs).join(" ")
        ));
    }
    Ok(())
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
