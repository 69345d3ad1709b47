//! Decides which type of project a directory holds.

use crate::procfile::Procfile;
use crate::{
    BuildRecipe, DetectError, ProjectType, SITE_INDEXES, SourceFiles, first_present, go, mentions,
    node, python,
};

/// These projects often have a `package.json` or an `index.html` too, which is not the application.
const FOREIGN_MARKERS: &[&str] = &[
    "Cargo.toml",
    "Gemfile",
    "composer.json",
    "index.php",
    "pom.xml",
    "mix.exs",
];
const NODE_PROGRAMS: &[&str] = &["node", "npm", "npx", "pnpm", "yarn"];
const PYTHON_PROGRAMS: &[&str] = &["python", "python3"];

/// Whether detection recognises a Python, Node or Go project.
pub fn is_project(files: &dyn SourceFiles) -> bool {
    let procfile = Procfile::read(files).unwrap_or_default();
    project(files, procfile.web.as_deref(), &procfile.recipe())
        .is_ok_and(|(project, _)| project != ProjectType::Static)
}

/// Returns the type of project and the reason. `web` is the given command of its server.
pub(crate) fn project(
    files: &dyn SourceFiles,
    web: Option<&str>,
    recipe: &BuildRecipe,
) -> Result<(ProjectType, String), DetectError> {
    let commands = recipe.commands(web);
    let found = |project, file: &str| Ok((project, format!("found {file}")));
    if files.has("go.mod") {
        go::programs(files)?;
        return found(ProjectType::Go, "go.mod");
    }
    if let Some(file) = first_present(files, FOREIGN_MARKERS) {
        return Err(DetectError(format!(
            "found {file}, but only Python, Node, Go and static files are recognised; add a Dockerfile, or choose with --builder"
        )));
    }
    match (
        first_present(files, python::MARKERS),
        first_present(files, node::MARKERS),
    ) {
        (Some(python_file), Some(node_file)) => {
            let is_python = match (web, commands.first()) {
                (Some(command), _) => !mentions(command, NODE_PROGRAMS),
                (None, Some(command)) if !mentions(command, NODE_PROGRAMS) => true,
                (None, _) => python::has_server(files),
            };
            let (project, used, ignored, other) = match is_python {
                true => (ProjectType::Python, python_file, node_file, "node"),
                false => (ProjectType::Node, node_file, python_file, "python"),
            };
            found(
                project,
                &format!("{used}; to use {ignored} instead, pass --builder {other}"),
            )
        }
        (Some(file), None) => found(ProjectType::Python, file),
        (None, Some(file)) => found(ProjectType::Node, file),
        (None, None) => match (script(files, &commands), first_present(files, SITE_INDEXES)) {
            (Some((project, file)), _) => found(project, file),
            (None, Some(file)) => found(ProjectType::Static, file),
            (None, None) => Err(DetectError("found nothing to deploy; add a workload.yaml, compose.yaml, Dockerfile, requirements.txt, pyproject.toml, package.json, go.mod or index.html".to_owned())),
        },
    }
}

/// Finds a command such as `python bot.py`, which needs no manifest.
fn script<'a>(files: &dyn SourceFiles, commands: &'a [String]) -> Option<(ProjectType, &'a str)> {
    commands.iter().find_map(|command| {
        let file = command.split_whitespace().find(|word| files.has(word))?;
        [
            (ProjectType::Python, PYTHON_PROGRAMS),
            (ProjectType::Node, NODE_PROGRAMS),
        ]
        .into_iter()
        .find(|(_, programs)| mentions(command, programs))
        .map(|(project, _)| (project, file))
    })
}
