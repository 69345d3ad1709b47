//! Hints for those whose task lacked what their own shell has: files, packages and programs of this machine, its memory, its network.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use prism_api::{Op, TaskView};
use prism_client::Ask;
use prism_spec::{ImageRef, IsolationSpec, JobSpec};
use prism_types::TaskState;

use crate::listing::pages;
use crate::output::text::quoted;
use crate::output::{Out, human};
use crate::server::{Server, typed};
use crate::unsent::{NO_FILE, Origin};

/// What Python says of a package that is not there.
const NO_MODULE: &str = "No module named";

/// What Python, R and Julia say of a package that is not there.
const MISSING: &[&str] = &[
    NO_MODULE,
    "there is no package called",
    "not found in current path",
];

/// What programs say that were refused memory.
const NO_MEMORY: &[&str] = &[
    "MemoryError",
    "Cannot allocate memory",
    "bad_alloc",
    "cannot allocate vector",
    "Unable to allocate",
    // Java, which says the one on standard error and the other on standard output.
    "error='Not enough space'",
    "insufficient memory for the Java Runtime",
];

/// What programs say that were refused a thread.
const NO_THREAD: &[&str] = &[
    "can't start new thread",
    "pthread_create",
    "unable to create native thread",
    "failed to spawn thread",
    "Thread creation failed",
];

/// What shells and Python say that were refused a process.
const NO_PROCESS: &[&str] = &[
    "Cannot fork",
    "fork: retry",
    "fork: Resource",
    "BlockingIOError",
];

/// What programs say that found no network.
const NO_NETWORK: &[&str] = &[
    "Failed to connect",
    "Connection refused",
    "Could not resolve host",
    "Name or service not known",
    "Temporary failure in name resolution",
    "Network is unreachable",
];

/// What programs say that may not give files away.
const NO_OWNERS: &[&str] = &[
    "Cannot change ownership to uid",
    "changing ownership of",
    "lchown",
];

/// What programs say of a variable that is not there.
const NO_VARIABLE: &[&str] = &[
    "KeyError",
    "unbound variable",
    "not set",
    "nvironment variable",
];

/// Says what a job lacked, going by the last words of the first task that failed.
pub async fn note_missing(server: &Server, job: &str, spec: &JobSpec, origin: &Origin, out: &Out) {
    let failed = Ask::new(Op::JobTasks)
        .at(job)
        .query("state", TaskState::Failed);
    let Ok(list) = pages(server, &failed, 1).await else {
        return;
    };
    if let Ok(task) = typed::<TaskView>(&list["items"][0]) {
        let is_plain = server.runs_plain || spec.isolation != IsolationSpec::Sandbox;
        note_missing_of(spec, is_plain, task.message.as_deref(), origin, out);
    }
}

/// One with an image, or without a sandbox, sees something else.
fn note_missing_of(
    spec: &JobSpec,
    is_plain: bool,
    message: Option<&str>,
    origin: &Origin,
    out: &Out,
) {
    let said = |list| message.is_some_and(|message| says(message, list));
    let is_lacking =
        |path: &&String| message.is_some_and(|m| m.contains(&format!("show {path}: No such file")));
    if let Some(path) = spec
        .volumes
        .iter()
        .map(|volume| &volume.path)
        .find(is_lacking)
    {
        return out.note(&format!(
            "the node has no {path}: a volume is not sent, and is looked for where its links lead on the machine that submits"
        ));
    }
    if said(NO_MEMORY) {
        out.note(&format!(
            "a task has the memory that the job asks for, which is {}: raise it with --memory, or `resources.memory` in a job file",
            human::size(spec.resources.memory.0)
        ));
    }
    if said(NO_THREAD) {
        out.note(&format!(
            "a task has {} processes and threads (`pids`), and without control groups each thread counts {} (ulimit -s) of its {} of memory (--memory)",
            spec.pids,
            human::size(rustix::process::getrlimit(rustix::process::Resource::Stack).current.unwrap_or(8 << 20)),
            human::size(spec.resources.memory.0)
        ));
    }
    let most = rustix::process::getrlimit(rustix::process::Resource::Nproc).current;
    if let Some(most) = most.filter(|most| *most < 2 * u64::from(spec.pids))
        && (said(NO_THREAD) || said(NO_PROCESS))
        && !rustix::process::geteuid().is_root()
    {
        out.note(&format!("on this machine your account may have {most} processes and threads in all (ulimit -u, /etc/security/limits.conf)"));
    }
    if let Some(name) = message.and_then(|message| own_variable(spec, message)) {
        out.note(&format!(
            "a task has no variables of your shell: pass it on with --env {name}"
        ));
    }
    if let Some(hint) = message.and_then(|message| origin.hint(spec, message)) {
        out.note(&hint);
        return;
    }
    if said(&[NO_MODULE])
        && spec.isolation == IsolationSpec::None
        && let Some(flags) = own_packages(spec)
    {
        out.note(&format!("a task has neither your home nor your variables; it finds your packages of Python with {flags}"));
    }
    note_of_shell(spec, message, out);
    if is_plain && said(&["bus error", "Bus error"]) && prism_sandbox::in_container() {
        out.note("a bus error may be a full /dev/shm, which Docker makes 64 MB unless told: docker run --shm-size=2g");
    }
    if !is_plain {
        note_of_sandbox(spec, message, out);
    }
}

/// What this shell has by its home and its variables.
fn note_of_shell(spec: &JobSpec, message: Option<&str>, out: &Out) {
    let said = |list| message.is_some_and(|message| says(message, list));
    let libraries = "LD_LIBRARY_PATH";
    if said(&["cannot open shared object file"])
        && std::env::var_os(libraries).is_some()
        && !spec.env.contains_key(libraries)
    {
        out.note("your shell finds libraries by a variable: pass it on with --env LD_LIBRARY_PATH");
    }
    if let Some(path) = message
        .zip(std::env::home_dir())
        .and_then(|(message, home)| in_home(message, &home))
    {
        let volume = quoted(&format!("~/{path}:{path}"));
        out.note(&format!(
            "a task has a home of its own, without your ~/{path}: show it with --volume {volume}"
        ));
    }
    if said(&["dubious ownership"]) {
        out.note("a task has a home of its own, without your settings of git: write git -c safe.directory='*' …");
    }
    let own = message
        .and_then(not_found)
        .and_then(|name| of_shell(name, &std::env::var_os("PATH")?));
    if let Some(program) = own.filter(|_| spec.isolation == IsolationSpec::None) {
        out.note(&format!(
            "on a server a task has not the PATH of your shell: write {}, or --env PATH",
            program.display()
        ));
    }
}

/// What a task missed in its own home, which ends with `/work`, and is in this one.
fn in_home<'m>(message: &'m str, home: &Path) -> Option<&'m str> {
    let words = message.split(|c: char| c.is_whitespace() || "'\"`:;,()".contains(c));
    let mut paths = words.filter_map(|word| Some(word.rsplit_once("/work/")?.1));
    paths.find(|path| says(message, NO_FILE) && !path.is_empty() && home.join(path).exists())
}

/// What only a sandbox lacks.
fn note_of_sandbox(spec: &JobSpec, message: Option<&str>, out: &Out) {
    let said = |list| message.is_some_and(|message| says(message, list));
    if said(NO_OWNERS) && !rustix::process::geteuid().is_root() {
        out.note("a task has no other owners for files, as this account has one id on this machine: unpack with tar --no-same-owner, or do what `prismctl doctor` says of users");
    }
    if said(NO_NETWORK) {
        out.note("a task has no network but a loopback of its own: send along what it needs, or run it with --isolation none");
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

/// A variable that a task missed, and that this shell has.
fn own_variable<'m>(spec: &JobSpec, message: &'m str) -> Option<&'m str> {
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
fn own_packages(spec: &JobSpec) -> Option<String> {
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

fn says(message: &str, one_of: &[&str]) -> bool {
    one_of.iter().any(|said| message.contains(said))
}

/// A file or folder that a task did not find, though it is here.
fn unseen(message: &str) -> Option<&str> {
    if !NO_FILE.iter().any(|said| message.contains(said)) {
        return None;
    }
    let ends = |c: char| c.is_whitespace() || "'\"`:;,()".contains(c);
    // Between quotes, as Python writes it, a path may hold blanks.
    let mut words = message.split(['\'', '"']).chain(message.split(ends));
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

/// The program that Prism or a shell did not find.
fn not_found(message: &str) -> Option<&str> {
    if let Some((_, rest)) = message.split_once("program not found: ") {
        return rest.split(';').next();
    }
    let (before, _) = message
        .split_once(": command not found")
        .or_else(|| message.split_once(": not found"))?;
    before.rsplit(char::is_whitespace).next()
}

/// Where a shell with this `path` finds it.
fn of_shell(name: &str, path: &OsStr) -> Option<PathBuf> {
    std::env::split_paths(path)
        .map(|dir| dir.join(name))
        .find(|file| file.is_absolute() && file.is_file())
}

fn shown_to_tasks(program: &Path) -> String {
    let shown = program.display();
    if program
        .canonicalize()
        .is_ok_and(|real| real.starts_with("/usr"))
        && program.starts_with("/usr")
    {
        return format!(
            "{shown} is not on the PATH of tasks: name it in full, or set that with --env PATH"
        );
    }
    // What is in a `bin` needs what is beside that, unless it is a whole home.
    let is_in_prefix = |bin: &&Path| bin.ends_with("bin") && bin.with_file_name("lib").is_dir();
    let prefix = program
        .parent()
        .filter(is_in_prefix)
        .and_then(Path::parent)
        .filter(|dir| dir.parent().is_some() && Some(*dir) != std::env::home_dir().as_deref());
    let folder = prefix.unwrap_or(program).display();
    let volume = quoted(&format!("{folder}:{folder}:ro"));
    format!(
        "to run {shown}, name it in full and show it to tasks with --volume {volume}, or use `isolation: none`; a server allows both with --allow-plain"
    )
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
    fn a_java_that_was_refused_memory_is_known_by_either_of_its_outputs() {
        let warning = "OpenJDK 64-Bit Server VM warning: INFO: os::commit_memory(0x00007e798c000000, 966367641600, 0) failed; error='Not enough space' (errno=12)";
        let report = "# There is insufficient memory for the Java Runtime Environment to continue.";
        assert!([warning, report].iter().all(|said| says(said, NO_MEMORY)));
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
        for other in ["program not found: nowhere; x", "ValueError: bad"] {
            assert_eq!(hint(other, Some("/home/me/env")), None);
        }
    }
}
