//! Finds a Python project's web application and the command that serves it.

use crate::writer::port_after;
use crate::{SourceFiles, first_present};

/// Module names in order of preference. Other modules follow them.
const USUAL_MODULES: &[&str] = &[
    "wsgi",
    "asgi",
    "main",
    "app",
    "server",
    "application",
    "api",
    "__init__",
];
const SKIPPED_DIRECTORIES: &[&str] = &["tests", "test", "docs", "examples", "migrations"];
const MODULES_READ_MAX: usize = 200;
/// The constructor and package of each framework.
const FRAMEWORKS: [(&str, &str); 4] = [
    ("Flask(", "flask"),
    ("FastAPI(", "fastapi"),
    ("Starlette(", "starlette"),
    ("Quart(", "quart"),
];

/// With `--preload`, an application that cannot be imported never opens its port.
pub(super) const GUNICORN: &str = "gunicorn --preload --threads 8 --bind 0.0.0.0:$PORT";
const UVICORN: &str = "uvicorn --host 0.0.0.0 --port $PORT";

pub(super) struct PythonServer {
    pub(super) command: String,
    pub(super) framework: Option<&'static str>,
    /// The application as `MODULE:NAME`, or `None` if the command only runs a script.
    pub(super) application: Option<String>,
}

impl PythonServer {
    fn new(framework: &'static str, target: &str, is_factory: bool) -> Self {
        let command = match (matches!(framework, "flask" | "django"), is_factory) {
            (true, false) => format!("{GUNICORN} {target}"),
            (true, true) => format!("{GUNICORN} '{target}()'"),
            (false, false) => format!("{UVICORN} {target}"),
            (false, true) => format!("{UVICORN} --factory {target}"),
        };
        Self {
            command,
            framework: Some(framework),
            application: Some(target.to_owned()),
        }
    }
}

fn is_identifier(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || c == '_')
}

/// The shallowest `manage.py` whose path needs no quoting.
pub(super) fn manage_script(files: &dyn SourceFiles) -> Option<&str> {
    let is_plain = |path: &&str| {
        path.split('/')
            .rev()
            .skip(1)
            .all(|it| is_identifier(&it.replace('-', "_")) && !SKIPPED_DIRECTORIES.contains(&it))
    };
    let scripts = files
        .paths()
        .into_iter()
        .filter(|it| it.rsplit('/').next() == Some("manage.py"));
    scripts
        .filter(is_plain)
        .min_by_key(|it| it.matches('/').count())
}

/// The subdirectory that the project's imports start from, if any.
pub(super) fn import_root(files: &dyn SourceFiles) -> Option<&str> {
    let of_django = manage_script(files).and_then(|it| it.strip_suffix("/manage.py"));
    let has_src = || files.paths().iter().any(|path| path.starts_with("src/"));
    of_django.or_else(|| has_src().then_some("src"))
}

/// Returns the name and source of the likeliest modules, best first.
fn modules(files: &dyn SourceFiles) -> Vec<(String, String)> {
    let (mut ranked, root) = (Vec::new(), import_root(files));
    for path in files.paths() {
        let in_root = root.and_then(|root| path.strip_prefix(root)?.strip_prefix('/'));
        let Some(stem) = in_root.unwrap_or(path).strip_suffix(".py") else {
            continue;
        };
        let parts = Vec::from_iter(stem.split('/'));
        if parts.iter().all(|part| {
            is_identifier(part) && !part.starts_with("test_") && !SKIPPED_DIRECTORIES.contains(part)
        }) {
            let rank = USUAL_MODULES
                .iter()
                .position(|name| parts.last() == Some(name));
            ranked.push(((rank.is_none(), parts.len(), rank), stem, path));
        }
    }
    ranked.sort_unstable();
    ranked
        .into_iter()
        .take(MODULES_READ_MAX)
        .filter_map(|(_, stem, path)| {
            Some((
                stem.trim_end_matches("/__init__").replace('/', "."),
                files.text(path).ok()??,
            ))
        })
        .collect()
}

/// Finds the top-level variable that receives the result of `call`. Prefers `app`.
fn assigned<'a>(source: &'a str, call: &str) -> Option<&'a str> {
    let names = source.lines().filter_map(|line| {
        let (left, right) = line.split_once('=')?;
        let name = left.split(':').next()?.trim_end();
        let (qualifier, _) = right.trim_start().split_once(call)?;
        let is_call =
            qualifier.is_empty() || qualifier.strip_suffix('.').is_some_and(is_identifier);
        (is_identifier(name) && is_call).then_some(name)
    });
    names.min_by_key(|name| *name != "app")
}

/// The name under which a `wsgi.py` or `asgi.py` exports an application that it may only import.
fn exported(source: &str) -> Option<&'static str> {
    let binds = |name: &str, line: &str| match line.split_once(" import ") {
        Some((from, names)) if from.starts_with("from ") => {
            let names = names.split('#').next().unwrap_or_default().split(',');
            names
                .filter_map(|it| it.split_whitespace().last())
                .any(|it| it == name)
        }
        _ => line
            .split_once('=')
            .is_some_and(|(left, _)| left.trim_end() == name),
    };
    ["application", "app"]
        .into_iter()
        .find(|name| source.lines().any(|line| binds(name, line)))
}

/// The top-level functions that call a framework's constructor, as `NAME(`.
fn factories(source: &str) -> Vec<&str> {
    let (mut found, mut function) = (Vec::new(), None);
    for line in source.lines() {
        if line.starts_with(|c: char| c.is_alphabetic()) {
            let signature = line.strip_prefix("def ");
            function = signature.and_then(|it| it.split_inclusive('(').next());
        } else if FRAMEWORKS.iter().any(|(call, _)| line.contains(call)) {
            found.extend(function.take());
        }
    }
    found
}

pub(super) fn find(files: &dyn SourceFiles) -> Option<PythonServer> {
    let modules = modules(files);
    let variable = |find: &dyn for<'a> Fn(&str, &'a str) -> Option<&'a str>| {
        modules
            .iter()
            .enumerate()
            .find_map(|(rank, (module, source))| {
                Some((rank, format!("{module}:{}", find(module, source)?)))
            })
    };
    let used = modules
        .iter()
        .find_map(|(_, source)| {
            FRAMEWORKS
                .into_iter()
                .find(|(call, _)| source.contains(*call))
        })
        .map(|(_, framework)| framework);
    let own_factories = modules.iter().flat_map(|(_, source)| factories(source));
    let own_factories = own_factories
        .chain(["create_app("])
        .filter_map(|call| Some((call, used?)));
    let constructed = FRAMEWORKS
        .into_iter()
        .chain([("get_wsgi_application(", "django")])
        .chain(own_factories)
        .filter_map(|(call, framework)| {
            Some((variable(&|_, source| assigned(source, call))?, framework))
        });
    // Such a module can add routes or middleware to the application that it imports.
    let entry = used.and_then(|framework| {
        let name = if framework == "flask" { "wsgi" } else { "asgi" };
        let is_entry = |module: &str| module.rsplit('.').next() == Some(name);
        let found = variable(&|module, source| exported(source).filter(|_| is_entry(module)));
        Some((found?, framework))
    });
    if let Some(((_, target), framework)) = entry.or_else(|| constructed.min()) {
        return Some(PythonServer::new(framework, &target, false));
    }
    let factory = modules.iter().find(|(_, source)| {
        source
            .lines()
            .any(|line| line.starts_with("def create_app("))
    });
    if let (Some(framework), Some((module, _))) = (used, factory) {
        return Some(PythonServer::new(
            framework,
            &format!("{module}:create_app"),
            true,
        ));
    }
    let script = first_present(files, &["server.py", "app.py", "main.py"])?;
    Some(PythonServer {
        command: format!("python {script}"),
        framework: used,
        application: None,
    })
}

/// The port that a command or its script names.
pub(super) fn fixed_port(files: &dyn SourceFiles, command: &str) -> Option<u16> {
    port_after(command, &["--port", "--port=", "0.0.0.0:"]).or_else(|| {
        let script = command
            .split_whitespace()
            .find(|word| word.ends_with(".py"))?;
        port_after(&files.text(script).ok()??, &["port="])
    })
}
