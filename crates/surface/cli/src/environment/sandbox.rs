//! What a task lacks for being in a sandbox: the machine's files, programs and network.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use prism_sandbox::IDS;
use prism_spec::{ImageRef, JobSpec};

use super::installed::{editable_sources, library_folder, shown_to_tasks};
use super::shell::of_shell;
use super::words::{MISSING, NO_MODULE, NO_NETWORK, NO_OWNERS, not_found, says};
use crate::output::Out;
use crate::output::text::quoted;
use crate::unsent::{NO_FILE, ends_path};
use crate::volumes;

/// What only a sandbox lacks.
pub fn note_of_sandbox(spec: &JobSpec, message: Option<&str>, out: &Out) {
    let said = |list| message.is_some_and(|message| says(message, list));
    if said(NO_OWNERS) && !rustix::process::geteuid().is_root() {
        out.note("a task has no other owners for files, as this account has one id on this machine: write tar --no-same-owner, cp --no-preserve=ownership or rsync --no-o --no-g, or do what `prismctl doctor` says of users");
    }
    if said(&["Permission denied"])
        && let Some((path, id)) = of_a_stranger(spec)
    {
        out.note(&format!(
            "{path} belongs to the id {id}, and to tasks of root what belongs to ids from {IDS} on is a stranger's: run this as its owner or with --isolation none"
        ));
    }
    if said(&["Read-only file system"]) && spec.image == ImageRef::Host {
        out.note("a task can write neither in /usr nor in a volume that is read-only: show it a folder for results with --volume FOLDER, and name that by its relative path");
    }
    if said(NO_NETWORK) && !spec.attached.has_network() {
        out.note("a task has no network but a loopback of its own: give it one with --network internet (`network` in a job file), or run it with --isolation none");
    }
    if said(NO_NETWORK) && said(&["localhost", "127.0.0.1"]) {
        out.note("localhost is the task itself; it reaches its machine as host.prism.internal, with --network host.prism.internal:PORT");
    }
    if let Some(device) = message.and_then(device) {
        out.note(&format!(
            "a task has none of this machine's devices, such as {device}: run it with --isolation none, or give it one with --gpu 1 or --device"
        ));
    }
    if spec.has_project() && said(&["not a git repository", "InvalidGitRepositoryError"]) {
        out.note("a project is without .git: name that in `files`, or pass the commit with --env");
    }
    if spec.has_project()
        && said(&[NO_MODULE])
        && std::env::var_os("PYTHONPATH").is_some()
        && !spec.env.contains_key("PYTHONPATH")
    {
        return out.note("this shell has a PYTHONPATH: pass it on with --env PYTHONPATH");
    }
    if spec.image == ImageRef::Host {
        note_of_host(spec, message, out);
    }
}

/// What the machine has, and a task on its `/usr` does not.
fn note_of_host(spec: &JobSpec, message: Option<&str>, out: &Out) {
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
            "; modules of your own come with `project: .`"
        };
        return out.note(&format!(
            "its Python is that of {python}: install the package there{own}"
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
                "{} has an editable package, which lies in {source}: show that too, with --volume {}",
                environment.display(),
                quoted(&format!("{source}:{source}:ro"))
            ),
            None => format!(
                "{0} is shown to tasks: see that the package is installed there, and that the command names its bin/python or the job has --env PATH",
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
        "{name} was looked for in {path}; install it there, or bring it with `python: ENVIRONMENT`, `environments: [FOLDER]` or an `image`"
    ))
}

/// A volume of root's job whose owner no sandbox knows, and that owner.
fn of_a_stranger(spec: &JobSpec) -> Option<(&str, u32)> {
    let is_root = rustix::process::geteuid().is_root();
    spec.volumes.iter().find_map(|volume| {
        let found = std::fs::metadata(&volume.path).ok()?;
        let id = found.uid().max(found.gid());
        (is_root && id >= IDS).then_some((volume.path.as_str(), id))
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
    if !message.contains("program not found: ")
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
            "{path} is on this machine, but a task sees only /usr and the files sent with it: show it with --volume {volume} \
             (`volumes` in a job file), or run the job with --isolation none (`isolation: none`); a server allows both with --allow-plain"
        ));
    }
    if let Some(folder) = library_folder(message) {
        let volume = quoted(&format!("{folder}:{folder}:ro"));
        return Some(format!(
            "a task sees only /usr, and this machine has that library in {folder}: show it with --volume {volume}"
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
            "a task sees no activated environment; {}",
            shown_to_tasks(&Path::new(path).join("bin/python"))
        ),
        None => "a task sees this machine's own /usr and the files sent with it, and no activated environment; \
         `isolation: none` and a command with the full path of the program run it with what is installed here; \
             `python: .venv` (--python) brings an environment, and `environments: [FOLDER]` other tools"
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
