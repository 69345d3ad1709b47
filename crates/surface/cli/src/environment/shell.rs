//! Hints for tasks that need the submitting shell's home directory or environment variables.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use prism_spec::JobSpec;

use super::error_patterns::{NO_VARIABLE, not_found, says};
use crate::missing_files::{NO_FILE, ends_path};
use crate::output::CliOutput;
use crate::output::text::quoted;

/// What this shell has by its home and its variables.
pub fn note_of_shell(spec: &JobSpec, message: Option<&str>, out: &CliOutput) {
    let said = |list| message.is_some_and(|message| says(message, list));
    let libraries = "LD_LIBRARY_PATH";
    if said(&["cannot open shared object file"])
        && std::env::var_os(libraries).is_some()
        && !spec.env.contains_key(libraries)
    {
        out.note("tasks do not inherit your shell's library path: add --env LD_LIBRARY_PATH");
    }
    if let Some(path) = message
        .zip(std::env::home_dir())
        .and_then(|(message, home)| in_home(spec, message, &home))
    {
        let volume = quoted(&format!("~/{path}:{path}"));
        out.note(&format!(
            "tasks have their own home directory, without your ~/{path}: mount it with --volume {volume}"
        ));
    }
    if said(&["dubious ownership"]) {
        out.note("tasks have their own home directory, without your git configuration: use git -c safe.directory='*' …");
    }
    let own = message
        .and_then(not_found)
        .filter(|name| !name.contains('/'))
        .and_then(|name| of_shell(name, &std::env::var_os("PATH")?));
    if let Some(program) = own.filter(|_| !spec.isolation.is_isolated()) {
        out.note(&format!(
            "tasks on a server do not inherit your PATH: use {}, or add --env PATH",
            program.display()
        ));
    }
}

/// What a task missed in its own home, which ends with `/work`, and is in this one.
fn in_home<'m>(spec: &JobSpec, message: &'m str, home: &Path) -> Option<&'m str> {
    // Other lines, as those of a traceback, name files that were found.
    let lines = message.lines().filter(|line| says(line, NO_FILE));
    let words = lines.flat_map(|line| line.split(ends_path));
    let mut paths = words.filter_map(|word| Some(word.rsplit_once("/work/")?.1));
    paths.find(|path| !path.is_empty() && !spec.provides_path(path) && home.join(path).exists())
}

/// A variable that a task missed, and that this shell has.
pub fn own_variable<'m>(spec: &JobSpec, message: &'m str) -> Option<&'m str> {
    let is_lacking = |name: &&str| {
        name.len() > 1
            && !["HOME", "PATH"].contains(name)
            && !spec.env.contains_key(*name)
            && std::env::var_os(name).is_some()
    };
    let lines = message.lines().filter(|line| says(line, NO_VARIABLE));
    let ends = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    lines.flat_map(|line| line.split(ends)).find(is_lacking)
}

/// The flags that lead a plain process to this person's packages of Python, as far as the job does not have them.
pub fn own_packages(spec: &JobSpec) -> Option<String> {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let in_home = std::env::home_dir().is_some_and(|home| home.join(".local/lib").is_dir());
    // No value is shown: a path may need quotes.
    let flag = |name| match name {
        _ if spec.env.contains_key(name) => None,
        "PATH" => {
            (is_set("VIRTUAL_ENV") || is_set("CONDA_PREFIX")).then(|| "--env PATH".to_owned())
        }
        _ if is_set(name) => Some(format!("--env {name}")),
        "PYTHONUSERBASE" if in_home => Some(format!("--env {name}=\"$HOME/.local\"")),
        _ => None,
    };
    let flags: Vec<String> = ["PATH", "PYTHONPATH", "PYTHONUSERBASE"]
        .into_iter()
        .filter_map(flag)
        .collect();
    (!flags.is_empty()).then(|| flags.join(" "))
}

/// Where a shell with this `path` finds it.
pub fn of_shell(name: &str, path: &OsStr) -> Option<PathBuf> {
    std::env::split_paths(path)
        .map(|dir| dir.join(name))
        .find(|file| file.is_absolute() && file.is_file())
}
