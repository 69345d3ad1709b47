//! Serves static files. The server needs only Python, so that it also runs on the host image.

use crate::{BuildRecipe, DetectError, DetectOptions, SourceFiles, first_present, python};

/// The files that mark a static site, in order of preference.
pub const SITE_INDEXES: &[&str] = &[
    "index.html",
    "public/index.html",
    "dist/index.html",
    "build/index.html",
    "site/index.html",
    "_site/index.html",
];

pub(crate) fn write(
    files: &dyn SourceFiles,
    options: DetectOptions<'_>,
    recipe: &mut BuildRecipe,
) -> Result<(), DetectError> {
    let directory = first_present(files, SITE_INDEXES)
        .and_then(|index| index.split_once('/'))
        .map_or(".", |(directory, _)| directory);
    write_server(options.base, recipe)?;
    recipe.line(&format!("COPY {directory} ."));
    recipe.declare(options.build_args);
    recipe.start(options.command.unwrap_or("python3 /serve.py"), python::PORT);
    Ok(())
}

/// Adds a stage that serves a directory of the first stage. `fallback` is the page for unknown paths.
pub(crate) fn write_built(
    directory: &str,
    fallback: Option<&str>,
    base: Option<&str>,
    recipe: &mut BuildRecipe,
) -> Result<(), DetectError> {
    if let Some(name) = recipe.processes.keys().next() {
        return Err(DetectError(format!(
            "the Procfile's `{name}` process cannot run in the image of a static site, which has only the files of {directory}; add a `web` line that serves them"
        )));
    }
    recipe.choose(format!(
        "static site: {directory} (written by the build script)"
    ));
    write_server(base, recipe)?;
    recipe.line(&format!("COPY --from=0 /app/{directory} ."));
    let flag = fallback.map(|page| format!(" --fallback {page}"));
    let command = format!("python3 /serve.py{}", flag.unwrap_or_default());
    recipe.start(&command, python::PORT);
    Ok(())
}

fn write_server(base: Option<&str>, recipe: &mut BuildRecipe) -> Result<(), DetectError> {
    python::RUNTIME.write_base(base, None, recipe)?;
    recipe.line(concat!(
        "COPY <<'EOF' /serve.py\n",
        include_str!("serve.py"),
        "EOF\nWORKDIR /site"
    ));
    Ok(())
}
