//! What a task lacks for being in a sandbox: the machine's files, programs and network.

use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use prism_sandbox::IDS;
use prism_spec::{ImageRef, JobSpec};

use super::shell::of_shell;
use super::words::{MISSING, NO_MODULE, NO_NETWORK, NO_OWNERS, not_found, says};
use crate::output::Out;
use crate::output::text::quoted;
use crate::unsent::{NO_FILE, ends_path};

/// What only a sandbox lacks.
pub fn note_of_sandbox(spec: &JobSpec, message: Option<&str>, out: &Out) {
    let said = |list| message.is_some_and(|message| says(message, list));
    if said(NO_OWNERS) && !rustix::process::geteuid().is_root() {
        out.note("a task has no other owners for files, as this account has one id on this machine: write tar --no-same-owner, cp --no-preserve=ownership or rsync --no-o --no-g, or do what `prismctl doctor` says of users");
    }
    if said(&["Permission denied"])
        && let Some((path, id)) = of_a_stranger(spec)
    {
        out.note(&format!("{path} belongs to the id {id}, and to tasks of root what belongs to ids from {IDS} on is a stranger's: run this as its owner or with --isolation none"));
    }
    if said(&["Read-only file system"]) && spec.image == ImageRef::Host {
        out.note("a task can write neither in /usr nor in a volume that is read-only: show it a folder for results with --volume FOLDER, and name that by its relative path");
    }
    if said(NO_NETWORK) {
        out.note("a task has no network but a loopback of its own: send along what it needs, or run it with --isolation none");
    }
    if let Some(device) = message.and_then(device) {
        out.note(&format!("a task has none of this machine's devices, such as {device}: run it with --isolation none"));
    }
    if spec.image != ImageRef::Host {
        return;
    }
    let activated = ["VIRTUAL_ENV", "CONDA_PREFIX"]
        .into_iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|path| !path.is_empty());
    if let Some(hint) = message.and_then(|message| hint(message, activated.as_deref())) {
        out.note(&hint);
    }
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
    if !NO_FILE.iter().any(|said| message.contains(said)) {
        return None;
    }
    // Between quotes, as Python writes it, a path may hold blanks.
    let mut words = message.split(['\'', '"']).chain(message.split(ends_path));
    words.find(|word| {
        let path = Path::new(word);
        let inside = ["/usr", "/work", "/proc", "/dev"];
        // Sandboxes have folders of these names, though not what the machine has in them.
        let same_name = ["/", "/bin", "/etc", "/lib", "/sbin", "/sys", "/tmp"];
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
Some(path) => format!("a task sees no activated environment; {}", shown_to_tasks(&Path::new(path).join("bin/python"))),
None => "a task sees this machine's own /usr and the files sent with it, and no activated environment; \
         `isolation: none` and a command with the full path of the program run it with what is installed here".to_owned(),
})
}

/// Whether a sandbox has that path of the machine.
fn is_seen(path: &Path) -> bool {
    let seen = ["/usr", "/bin", "/sbin", "/lib", "/lib64"];
    seen.iter().any(|top| path.starts_with(top))
}

/// Where `ldconfig` has found a library that a task did not.
fn library_folder(message: &str) -> Option<String> {
    let (before, _) = message.split_once(": cannot open shared object file")?;
    let name = before.rsplit(ends_path).next()?;
    let cache = std::fs::read("/etc/ld.so.cache").ok()?;
    let mut paths = cache
        .split(|byte| *byte == 0)
        .filter_map(|text| std::str::from_utf8(text).ok())
        .map(Path::new);
    let found = paths.find(|path| path.is_absolute() && path.ends_with(name) && !is_seen(path))?;
    Some(found.parent()?.to_str()?.to_owned())
}

/// The program that a script's first line names.
fn interpreter(script: &Path) -> Option<PathBuf> {
    let mut first = Vec::new();
    let file = std::fs::File::open(script).ok()?;
    file.take(256).read_to_end(&mut first).ok()?;
    let line = String::from_utf8_lossy(first.strip_prefix(b"#!")?);
    line.split_whitespace().next().map(PathBuf::from)
}

fn shown_to_tasks(program: &Path) -> String {
    let shown = program.display();
    // Each may be a link: pipx makes them to its programs, and the Python of a virtual environment is one to that of uv, pyenv or conda.
    let needed = [Some(program.to_owned()), interpreter(program)];
    let needed = needed.into_iter().flatten();
    let needed = needed.flat_map(|path| [Some(path.clone()), path.canonicalize().ok()]);
    let mut volumes = Vec::new();
    for path in needed.flatten().filter(|path| !is_seen(path)) {
        let volume = volume_with(&path);
        if !volumes.contains(&volume) {
            volumes.push(volume);
        }
    }
    if volumes.is_empty() {
        return format!(
            "{shown} is not on the PATH of tasks: name it in full, or set that with --env PATH"
        );
    }
    let volumes = volumes.join(" ");
    format!(
        "to run {shown}, name it in full and show it to tasks with {volumes} (`volumes` in a job file), or use `isolation: none`; a server allows both with --allow-plain"
    )
}

/// The flag that shows a program to tasks.
fn volume_with(program: &Path) -> String {
    // What is in a `bin` needs what is beside that, unless it is a whole home.
    let is_in_prefix = |bin: &&Path| bin.ends_with("bin") && bin.with_file_name("lib").is_dir();
    let prefix = program
        .parent()
        .filter(is_in_prefix)
        .and_then(Path::parent)
        .filter(|dir| dir.parent().is_some() && Some(*dir) != std::env::home_dir().as_deref());
    let folder = prefix.unwrap_or(program).display();
    format!("--volume {}", quoted(&format!("{folder}:{folder}:ro")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_of_the_shell_is_named_with_the_volume_that_brings_it() {
        let venv = tempfile::tempdir().unwrap();
        let bin = venv.path().join("bin");
        std::fs::create_dir(&bin).unwrap();
        std::fs::create_dir(venv.path().join("lib")).unwrap();
        std::fs::write(bin.join("tool"), "").unwrap();
        for said in [
            "program not found: tool; x",
            "sh: 1: tool: not found",
            "a.sh: line 2: tool: command not found",
        ] {
            let program = of_shell(not_found(said).unwrap(), bin.as_os_str()).unwrap();
            assert!(
                shown_to_tasks(&program)
                    .contains(&format!("--volume {0}:{0}:ro", venv.path().display()))
            );
        }
    }

    #[test]
    fn so_is_the_installation_that_an_environment_links_to() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().canonicalize().unwrap().join(path);
        for folder in ["venv/bin", "venv/lib", "base/bin", "base/lib"] {
            std::fs::create_dir_all(at(folder)).unwrap();
        }
        std::fs::write(at("base/bin/python"), "").unwrap();
        std::os::unix::fs::symlink(at("base/bin/python"), at("venv/bin/python")).unwrap();
        let told = shown_to_tasks(&at("venv/bin/python"));
        for needed in ["venv", "base"] {
            let volume = format!("--volume {0}:{0}:ro", at(needed).display());
            assert!(told.contains(&volume), "{told}");
        }
    }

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
        assert_eq!(device("cat: /dev/full: No such file"), Some("/dev/full"));
        assert_eq!(device("sh: a >/dev/null: No such file"), None);
        for other in ["program not found: nowhere; x", "ValueError: bad"] {
            assert_eq!(hint(other, Some("/home/me/env")), None);
        }
    }
}
