//! Generates the Dockerfile of a Go module.

use std::collections::BTreeMap;

use crate::writer::{is_plain_path, port_after};
use crate::{BuildRecipe, DetectError, DetectOptions, SourceFiles, mentions, optional_text};

const PORT: u16 = 8080;
/// The minor version of the default image. A newer compiler builds older modules unchanged.
const DEFAULT_MINOR: u16 = 26;
/// Both default images use this Debian release, so that programs with cgo find their C library.
const DEBIAN: &str = "trixie";
const FILES_READ_MAX: usize = 500;
const SKIPPED_DIRECTORIES: &[&str] = &["vendor", "testdata", "example", "examples", "tools"];
const SERVER_NAMES: &[&str] = &["server", "web", "api", "app"];
/// Calls that show that a program serves HTTP.
const SERVER_CALLS: &[&str] = &[
    "ListenAndServe",
    "gin.Default(",
    "gin.New(",
    "echo.New(",
    "fiber.New(",
];
/// The official images forbid the download of the toolchain that `go.mod` requests.
const BUILD: &str = "RUN --mount=type=cache,id=go,target=/cache --mount=type=secret,id=netrc \\
    GOPATH=/cache/path GOCACHE=/cache/build GOTOOLCHAIN=auto NETRC=/run/secrets/netrc \\
    go build -modcacherw -trimpath -buildvcs=false -o bin/";

/// A `main` package.
pub(crate) struct GoProgram {
    /// The name that `go build` gives the executable.
    name: String,
    /// The package's path, as `.` or `./cmd/server`.
    package: String,
    source: String,
}

impl GoProgram {
    fn is_run_by(&self, command: &str) -> bool {
        let mut words = command.split_whitespace();
        words.any(|word| word.rsplit('/').next() == Some(self.name.as_str()))
    }

    /// The port of an address such as `":3000"` in a call that listens.
    fn fixed_port(&self) -> Option<u16> {
        let calls = ["Listen", ".Run(", ".Start(", "Addr:"];
        self.source
            .lines()
            .filter(|line| calls.iter().any(|call| line.contains(*call)))
            .find_map(|line| port_after(line, &["\":", "\"0.0.0.0:"]))
    }
}

/// The argument of a one-line directive of `go.mod`.
fn directive<'a>(manifest: &'a str, name: &str) -> Option<&'a str> {
    manifest.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next()? == name).then(|| words.next())?
    })
}

/// The last element of an import path that is not a major version.
fn executable_name(import_path: &str) -> &str {
    let is_version = |part: &str| {
        let number = part.strip_prefix('v').and_then(|it| it.parse::<u32>().ok());
        number.is_some_and(|number| number > 1)
    };
    let mut parts = import_path.rsplit('/');
    let last = parts.next().unwrap_or_default();
    parts.next().filter(|_| is_version(last)).unwrap_or(last)
}

/// Lists the module's programs.
pub(crate) fn programs(files: &dyn SourceFiles) -> Result<Vec<GoProgram>, DetectError> {
    let manifest = files.text("go.mod")?.unwrap_or_default();
    let module = directive(&manifest, "module").unwrap_or_default();
    let is_skipped = |path: &str| {
        path.split('/')
            .any(|part| part.starts_with(['.', '_']) || SKIPPED_DIRECTORIES.contains(&part))
            || path
                .match_indices('/')
                .any(|(at, _)| files.has(&format!("{}/go.mod", &path[..at])))
    };
    let mut paths = files.paths();
    paths.retain(|path| path.ends_with(".go") && !path.ends_with("_test.go") && !is_skipped(path));
    paths.sort_by_key(|path| {
        (
            path.contains('/') && !path.starts_with("cmd/"),
            !path.ends_with("main.go"),
        )
    });
    let mut sources = BTreeMap::<String, String>::new();
    for path in paths.into_iter().take(FILES_READ_MAX) {
        let source = optional_text(files, path);
        let is_ignored = matches!(
            directive(&source, "//go:build"),
            Some("ignore" | "tools" | "mage")
        );
        if directive(&source, "package") == Some("main") && !is_ignored {
            let directory = path.rsplit_once('/').map(|(it, _)| format!("/{it}"));
            sources
                .entry(directory.unwrap_or_default())
                .or_default()
                .push_str(&source);
        }
    }
    let programs = sources.into_iter().map(|(directory, source)| GoProgram {
        name: executable_name(&format!("{}{directory}", module.trim_matches('"'))).to_owned(),
        package: format!(".{directory}"),
        source,
    });
    let programs =
        Vec::from_iter(programs.filter(|it| is_plain_path(&it.name) && is_plain_path(&it.package)));
    if programs.is_empty() {
        return Err(DetectError(
            "found go.mod, but no `package main`; add a Dockerfile, or choose with --builder"
                .to_owned(),
        ));
    }
    Ok(programs)
}

/// Chooses the web server among the programs that no other process runs. Beside such processes, it must visibly listen.
fn server<'a>(
    programs: &'a [GoProgram],
    others: &[String],
) -> Result<Option<&'a GoProgram>, DetectError> {
    let is_free = |it: &&GoProgram| !others.iter().any(|command| it.is_run_by(command));
    let listens = |it: &&GoProgram| SERVER_CALLS.iter().any(|call| it.source.contains(*call));
    let listening = Vec::from_iter(programs.iter().filter(is_free).filter(listens));
    let candidates = match listening.is_empty() && others.is_empty() {
        true => Vec::from_iter(programs),
        false => listening,
    };
    if candidates.len() <= 1 {
        return Ok(candidates.first().copied());
    }
    let is_usual = |it: &&GoProgram| it.package == "." || SERVER_NAMES.contains(&it.name.as_str());
    match Vec::from_iter(candidates.iter().copied().filter(is_usual))[..] {
        [only] => Ok(Some(only)),
        _ => {
            let names = Vec::from_iter(candidates.iter().map(|it| it.name.as_str()));
            Err(DetectError(format!(
                "the module has several programs ({}); choose the server, as in --command bin/{}",
                names.join(", "),
                names[0]
            )))
        }
    }
}

fn default_image(manifest: &str) -> String {
    let minors = ["go", "toolchain"].into_iter().filter_map(|name| {
        let (_, minor) = directive(manifest, name)?.split_once('.')?;
        minor.split('.').next()?.parse::<u16>().ok()
    });
    format!("golang:1.{}-{DEBIAN}", minors.fold(DEFAULT_MINOR, u16::max))
}

pub(crate) fn write(
    files: &dyn SourceFiles,
    options: DetectOptions<'_>,
    recipe: &mut BuildRecipe,
) -> Result<(), DetectError> {
    let programs = programs(files)?;
    let others = recipe.commands(None);
    let server = match options.command {
        Some(command) => programs.iter().find(|it| it.is_run_by(command)),
        None => server(&programs, &others)?,
    };
    let own_command = server.map(|it| format!("bin/{}", it.name));
    let command = options.command.or(own_command.as_deref());
    let mut commands = recipe.commands(command);
    commands.extend(recipe.release.clone());
    // A command that names no program is a script, which may run any of them.
    let has_script = commands
        .iter()
        .any(|command| !programs.iter().any(|it| it.is_run_by(command)));
    let built = programs
        .iter()
        .filter(|it| has_script || commands.iter().any(|command| it.is_run_by(command)));
    let packages = Vec::from_iter(built.map(|it| it.package.as_str())).join(" ");
    let manifest = optional_text(files, "go.mod");
    let image = options
        .base
        .map_or_else(|| default_image(&manifest), str::to_owned);
    recipe.choose(format!("base image: {image}"));
    recipe.choose(format!("programs: {packages} (built into bin)"));
    recipe.line(&format!(
        "FROM {image}\nENV PATH=/app/bin:$PATH:/usr/local/go/bin\nWORKDIR /app\nCOPY . .\nARG GOPROXY GOPRIVATE GOSUMDB"
    ));
    recipe.declare(options.build_args);
    recipe.line(&format!("{BUILD} {packages}"));
    let runs_go = commands.iter().any(|command| mentions(command, &["go"]));
    if options.base.is_none() && !runs_go {
        recipe.line(&format!(
            "FROM debian:{DEBIAN}-slim\nCOPY --from=0 /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/\nENV PATH=/app/bin:$PATH\nWORKDIR /app\nCOPY --from=0 /app ."
        ));
    }
    match command {
        Some(command) => recipe.start(
            command,
            server.and_then(GoProgram::fixed_port).unwrap_or(PORT),
        ),
        None => recipe.start_without_web(),
    }
    Ok(())
}
