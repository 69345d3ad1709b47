//! Hints for tasks that failed because the sandbox hides the host's files, programs or network.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use prism_sandbox::IDS_PER_SLOT;
use prism_spec::{ImageRef, JobSpec};
use prism_types::MessageMarker;

use super::error_patterns::{MISSING, NO_MODULE, NO_NETWORK, NO_OWNERS, not_found, says};
use super::installed::{editable_sources, library_folder, shown_to_tasks};
use super::shell::of_shell;
use crate::missing_files::{NO_FILE, ends_path};
use crate::output::CliOutput;
use crate::output::text::quoted;
use crate::volumes;

/// What only a sandbox lacks.
pub fn note_of_sandbox(spec: &JobSpec, message: Option<&str>, out: &CliOutput) {
    let said = |list| message.is_some_and(|message| says(message, list));
    if said(NO_OWNERS) && !rustix::process::geteuid().is_root() {
        out.note("tasks cannot change file owners because this account can map only one user ID: use tar --no-same-owner, cp --no-preserve=ownership or rsync --no-o --no-g, or follow the advice on users in `prismctl doctor`");
    }
    if said(&["Permission denied"])
        && let Some((path, id)) = of_a_stranger(spec)
    {
        out.note(&format!(
            "{path} belongs to ID {id}, and sandboxes started by root do not map IDs of {IDS_PER_SLOT} and above: run as the owner, or with --isolation none"
        ));
    }
    if said(&["Read-only file system"]) && spec.image == ImageRef::Host {
        out.note("tasks cannot write to /usr or to read-only volumes: mount an output directory with --volume DIR and use its relative path");
    }
    if said(NO_NETWORK) && !spec.attached.has_network() {
        out.note("tasks have no network access by default: add --network internet (`network` in a job file), or use --isolation none");
    }
    if said(NO_NETWORK) && said(&["localhost", "127.0.0.1"]) {
        out.note("localhost is the task itself; to reach the host, connect to host.prism.internal and add --network host.prism.internal:PORT");
    }
    if let Some(device) = message.and_then(device) {
        out.note(&format!(
            "tasks cannot access host devices such as {device} by default: add --gpu 1 or --device, or use --isolation none"
        ));
    }
    if spec.has_project() && said(&["not a git repository", "InvalidGitRepositoryError"]) {
        out.note("project uploads skip .git: list it in `files`, or pass the commit with --env");
    }
    if spec.has_project()
        && said(&[NO_MODULE])
        && std::env::var_os("PYTHONPATH").is_some()
        && !spec.env.contains_key("PYTHONPATH")
    {
        return out.note("tasks do not inherit this shell's PYTHONPATH: add --env PYTHONPATH");
    }
    if spec.image == ImageRef::Host {
        note_of_host(spec, message, out);
    }
}

/// What the machine has, and a task on its `/usr` does not.
fn note_of_host(spec: &JobSpec, message: Option<&str>, out: &CliOutput) {
    let said = |list| message.is_some_and(|message| says(message, list));
    if let Some(python) = spec
        .env
        .get("VIRTUAL_ENV")
        .or(spec.env.get("CONDA_PREFIX"))
        .map(String::as_str)
        .or_else(|| {
            spec.env.get("PATH")?.split(':').next().filter(|bin| {
                spec.env.contains_key(prism_spec::PACKAGES_VARIABLE)
                    && Path::new(bin).join("python3").exists()
            })
        })
        .filter(|_| said(&[NO_MODULE]))
    {
        let own = if spec.has_project() {
            ""
        } else {
            "; to include your own modules, set `project: .`"
        };
        return out.note(&format!(
            "the task uses the Python in {python}: install the package there, or select another environment with `python: NAME` (--python){own}"
        ));
    }
    let activated = ["VIRTUAL_ENV", "CONDA_PREFIX"]
        .into_iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|path| !path.is_empty());
    let of_shown = message.and_then(|message| hint_of_shown(spec, message));
    if let Some(hint) = of_shown
        .or_else(|| hint(message?, activated.as_deref()))
        .or_else(|| looked_for(spec, message?))
    {
        out.note(&hint);
    }
}

/// What a task did not find though a volume should have it: what a link there leads to, or the source of an editable package.
fn hint_of_shown(spec: &JobSpec, message: &str) -> Option<String> {
    if let Some(why) = unseen(message).and_then(|path| volumes::missed(spec, Path::new("/"), path))
    {
        return Some(why);
    }
    if !message.contains(NO_MODULE) {
        return None;
    }
    let mut shown = spec.volumes.iter().map(|volume| Path::new(&volume.path));
    let environment = shown.find(|path| path.join("pyvenv.cfg").is_file())?;
    let mut sources = editable_sources(environment).into_iter();
    Some(
        match sources.find(|source| {
            !spec
                .volumes
                .iter()
                .any(|v| Path::new(source).starts_with(&v.at))
        }) {
            Some(source) => format!(
                "{} has an editable package in {source}: mount it too with --volume {}",
                environment.display(),
                quoted(&format!("{source}:{source}:ro"))
            ),
            None => format!(
                "{0} is mounted: check that the package is installed there, and run its bin/python or select it with `python: {0}` (--python)",
                environment.display()
            ),
        },
    )
}

/// Of a program that this shell does not have either.
fn looked_for(spec: &JobSpec, message: &str) -> Option<String> {
    let name = not_found(message).filter(|name| {
        !name.contains(['/', ' ', '[']) && !["source", "pushd", "shopt", "declare"].contains(name)
    })?;
    let path = spec
        .env
        .get("PATH")
        .map_or(prism_spec::TASK_PATH, String::as_str);
    Some(format!(
        "{name} was not found in {path}; install it there, or provide it with `python: ENVIRONMENT`, `environments: [DIR]` or an `image`"
    ))
}

/// A volume of root's job whose owner no sandbox knows, and that owner.
fn of_a_stranger(spec: &JobSpec) -> Option<(&str, u32)> {
    let is_root = rustix::process::geteuid().is_root();
    spec.volumes.iter().find_map(|volume| {
        let found = std::fs::metadata(&volume.path).ok()?;
        let id = found.uid().max(found.gid());
        (is_root && id >= IDS_PER_SLOT).then_some((volume.path.as_str(), id))
    })
}

/// Something in `/dev` that a task did not find, though it is here.
fn device(message: &str) -> Option<&str> {
    let lines = message.lines().filter(|line| says(line, NO_FILE));
    let mut words = lines.flat_map(|line| line.split(ends_path));
    let of_all = [
        "null", "zero", "stdin", "stdout", "stderr", "urandom", "tty",
    ];
    words.find(|word| {
        let name = word.strip_prefix("/dev/");
        name.is_some_and(|name| !of_all.contains(&name)) && Path::new(word).exists()
    })
}

/// A file or folder that a task did not find, though it is here.
fn unseen(message: &str) -> Option<&str> {
    // Other lines, as those of a traceback, name files that were found.
    let lines = message.lines().filter(|line| says(line, NO_FILE));
    // Between quotes, as Python writes it, a path may hold blanks.
    let mut words = lines.flat_map(|line| line.split(['\'', '"']).chain(line.split(ends_path)));
    words.find(|word| {
        let path = Path::new(word);
        let inside = [
            "/usr", "/bin", "/sbin", "/lib", "/lib64", "/work", "/proc", "/dev",
        ];
        // Sandboxes have folders of these names, though not what the machine has in them.
        let same_name = ["/", "/etc", "/sys", "/tmp"];
        !same_name.iter().any(|known| path == Path::new(known))
            && path.is_absolute()
            && !inside.iter().any(|known| path.starts_with(known))
            && path.exists()
    })
}

fn hint(message: &str, activated: Option<&str>) -> Option<String> {
    if !MessageMarker::ProgramNotFound.is_in(message)
        && let Some(path) = unseen(message)
    {
        // A place has no `..`.
        let real = Path::new(path)
            .canonicalize()
            .ok()
            .filter(|_| path.contains("/.."));
        let path = real.as_deref().and_then(Path::to_str).unwrap_or(path);
        let volume = quoted(&format!("{path}:{path}"));
        return Some(format!(
            "{path} exists on this machine, but tasks see only /usr and uploaded files: mount it with --volume {volume} (`volumes` in a job file), or use --isolation none (`isolation: none`); on a server, both require --allow-plain"
        ));
    }
    if let Some(folder) = library_folder(message) {
        let volume = quoted(&format!("{folder}:{folder}:ro"));
        return Some(format!(
            "the library is in {folder}, but tasks see only /usr: mount it with --volume {volume}"
        ));
    }
    if let Some(program) = not_found(message)
        .and_then(|name| of_shell(name, &std::env::var_os("PATH").unwrap_or_default()))
    {
        return Some(shown_to_tasks(&program));
    }
    if !says(message, MISSING) {
        return None;
    }
    Some(match activated.filter(|_| message.contains(NO_MODULE)) {
        Some(path) => format!(
            "the task does not use your activated environment; {}",
            shown_to_tasks(&Path::new(path).join("bin/python"))
        ),
        None => "the task sees only /usr and uploaded files: add a Python environment with `python: .venv` (--python) or other tools with `environments: [DIR]`, or use `isolation: none` with the full path of the program"
            .to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_missing_for_that_reason_is_hinted_at() {
        let python = "exit code 1: ModuleNotFoundError: No module named 'x'; it is not tried again";
        let told = hint(python, Some("/home/me/env")).unwrap();
        assert!(told.contains("/home/me/env/bin/python"), "{told}");
        assert!(hint(python, None).unwrap().contains("isolation: none"));
        let r = "Error in library(x) : there is no package called 'x'";
        assert!(
            hint(r, Some("/home/me/env"))
                .unwrap()
                .contains("path of the program")
        );
        let here = "/etc/passwd".to_owned();
        let absent =
            format!("could not be started: program not found: {here}; it is not tried again");
        assert!(hint(&absent, None).unwrap().contains(&here));
        let file = format!("[Errno 2] No such file or directory: '{here}'");
        assert!(hint(&file, None).unwrap().contains("isolation: none"));
        assert_eq!(unseen("/bin/sh: 1: cd: can't cd to build"), None);
        assert_eq!(device("cat: /dev/full: No such file"), Some("/dev/full"));
        assert_eq!(device("sh: a >/dev/null: No such file"), None);
        for other in ["program not found: nowhere; x", "ValueError: bad"] {
            assert_eq!(hint(other, Some("/home/me/env")), None);
        }
    }
}
