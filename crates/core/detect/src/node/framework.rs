//! Recognises the framework of a Node project, which decides what the build script writes.

use serde_json::Value;

use super::manager::{PackageManager, RUN};
use crate::writer::is_plain_path;
use crate::{BuildRecipe, DetectError, SourceFiles, mentions, optional_text};

/// Programs that build a single-page application, and their output directories.
const SITE_BUILDERS: [(&str, &str); 5] = [
    ("vite", "dist"),
    ("astro", "dist"),
    ("parcel", "dist"),
    ("vue-cli-service", "dist"),
    ("react-scripts", "build"),
];
/// Packages whose projects start a web server with their `start` script.
const SERVER_PACKAGES: &[&str] = &[
    "next",
    "nuxt",
    "@sveltejs/kit",
    "@astrojs/node",
    "@react-router/serve",
    "@remix-run/serve",
];

/// SvelteKit's server assumes HTTPS without this header, and would refuse every form on a published port.
/// A client that forges its scheme affects only its own requests.
const SVELTE_SCHEME: &str = r#"ENV PROTOCOL_HEADER=x-forwarded-proto
COPY <<'EOF' /tools/scheme.cjs
require("diagnostics_channel").subscribe("http.server.request.start", ({ request }) => {
  request.headers["x-forwarded-proto"] ??= "http";
});
EOF"#;

pub(super) enum BuildOutput {
    Site {
        directory: String,
        /// The page for paths that match no file.
        fallback: Option<String>,
    },
    /// The command that starts the built server.
    Server(String),
    Unsupported(DetectError),
}

fn depends_on(package: &Value, name: &str) -> bool {
    ["dependencies", "devDependencies"]
        .iter()
        .any(|field| package[*field][name].is_string())
}

pub(super) fn has_server(package: &Value) -> bool {
    SERVER_PACKAGES.iter().any(|name| depends_on(package, name))
}

/// The source of the named configuration files, without comment lines.
fn configuration(files: &dyn SourceFiles, tools: &[&str]) -> String {
    let paths = tools
        .iter()
        .flat_map(|tool| ["js", "ts", "mjs", "mts"].map(|it| format!("{tool}.config.{it}")));
    let text = Vec::from_iter(paths.map(|path| optional_text(files, &path))).join("\n");
    let is_code = |line: &&str| {
        !["//", "/*", "*"]
            .iter()
            .any(|it| line.trim_start().starts_with(*it))
    };
    Vec::from_iter(text.lines().filter(is_code)).join("\n")
}

/// The value of a property such as `out: 'server'`, if it is a plain string.
fn property<'a>(source: &'a str, name: &str) -> Option<&'a str> {
    source.match_indices(name).find_map(|(at, _)| {
        let is_whole = !source[..at].ends_with(|c: char| c.is_alphanumeric());
        let value = source[at + name.len()..].strip_prefix(':')?.trim_start();
        let value = value.strip_prefix(['\'', '"'])?.split(['\'', '"']).next()?;
        (is_whole && is_plain_path(value)).then_some(value)
    })
}

/// The name of a SvelteKit project's adapter, and the configuration that imports it.
fn svelte_adapter(files: &dyn SourceFiles, package: &Value) -> Option<(String, String)> {
    if !depends_on(package, "@sveltejs/kit") {
        return None;
    }
    let source = configuration(files, &["svelte", "vite"]);
    let imported = source
        .split_once("@sveltejs/adapter-")
        .and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_lowercase()).next());
    let installed = ["node", "static", "auto"]
        .into_iter()
        .find(|name| depends_on(package, &format!("@sveltejs/adapter-{name}")));
    Some((
        imported.or(installed).unwrap_or_default().to_owned(),
        source,
    ))
}

fn svelte_output(adapter: &str, source: &str) -> BuildOutput {
    let directory = |name| property(source, name).unwrap_or("build");
    match adapter {
        "node" | "auto" => BuildOutput::Server(format!("node -r /tools/scheme.cjs {}/index.js", directory("out"))),
        "static" => BuildOutput::Site {
            directory: directory("pages").to_owned(),
            fallback: property(source, "fallback").map(str::to_owned),
        },
        _ => BuildOutput::Unsupported(DetectError(
            "the SvelteKit project has no adapter that builds a Node server or static files; configure @sveltejs/adapter-node".to_owned(),
        )),
    }
}

/// Returns `None` if the project starts itself, with a `start` script or an entry file.
pub(super) fn output(files: &dyn SourceFiles, package: &Value) -> Option<BuildOutput> {
    let (build, start) = (
        package["scripts"]["build"].as_str()?,
        package["scripts"]["start"].as_str(),
    );
    if files.has("server.js") {
        return None;
    }
    let site = |directory: &str, fallback: Option<&str>| BuildOutput::Site {
        directory: directory.to_owned(),
        fallback: fallback.map(str::to_owned),
    };
    if depends_on(package, "next") {
        let is_exported = property(&configuration(files, &["next"]), "output") == Some("export");
        // `next start` refuses to serve an export.
        let starts_next = start.is_none_or(|start| mentions(start, &["next"]));
        return (is_exported && starts_next).then(|| site("out", None));
    }
    if start.is_none() && depends_on(package, "nuxt") && mentions(build, &["build"]) {
        return Some(BuildOutput::Server(
            "node .output/server/index.mjs".to_owned(),
        ));
    }
    // A `start` script that runs the builder is a development server.
    let (builder, directory) = SITE_BUILDERS.into_iter().find(|(program, _)| {
        mentions(build, &[*program]) && start.is_none_or(|start| mentions(start, &[*program]))
    })?;
    Some(match svelte_adapter(files, package) {
        Some((adapter, source)) => svelte_output(&adapter, &source),
        None if builder == "astro" && depends_on(package, "@astrojs/node") => {
            BuildOutput::Server("node dist/server/entry.mjs".to_owned())
        }
        None => {
            let source = configuration(files, &[builder]);
            let directory = property(&source, "outDir").unwrap_or(directory);
            site(directory, (builder != "astro").then_some("index.html"))
        }
    })
}

/// Runs the `build` script, if there is one.
pub(super) fn write_build(
    files: &dyn SourceFiles,
    package: &Value,
    manager: &PackageManager<'_>,
    recipe: &mut BuildRecipe,
) {
    if !package["scripts"]["build"].is_string() {
        return;
    }
    let adapter = svelte_adapter(files, package).map(|(adapter, _)| adapter);
    match adapter.as_deref() {
        // adapter-auto builds nothing on an unknown platform. This variable makes it install a matching adapter-node.
        Some("auto") => {
            recipe.choose(
                "added packages: @sveltejs/adapter-node (the project uses adapter-auto)".to_owned(),
            );
            recipe.line(&format!(
                "{RUN} GCP_BUILDPACKS=1 {} run build",
                manager.with_registry()
            ));
        }
        _ => recipe.line(&format!("RUN {} run build", manager.runner())),
    }
    if matches!(adapter.as_deref(), Some("node" | "auto")) {
        recipe.line(SVELTE_SCHEME);
    }
}
