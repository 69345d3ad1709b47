//! Hints for those whose task lacked what their own shell has: files, packages and programs of this machine, its memory, its network.

use std::path::Path;

use prism_api::{Op, TaskView};
use prism_client::Ask;
use prism_spec::{ImageRef, IsolationSpec, JobSpec};
use prism_types::TaskState;

use crate::listing::pages;
use crate::output::{Out, human};
use crate::server::{Server, typed};
use crate::unsent::{NO_FILE, Origin};

/// What Python, R and Julia say of a package that is not there.
const MISSING: &[&str] = &[
    "No module named",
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

/// Says what a job lacked, going by the last words of the first task that failed.
pub async fn note_missing(server: &Server, job: &str, spec: &JobSpec, origin: &Origin, out: &Out) {
    let failed = Ask::new(Op::JobTasks)
        .at(job)
        .query("state", TaskState::Failed);
    let Ok(list) = pages(server, &failed, 1).await else {
        return;
    };
    if let Ok(task) = typed::<TaskView>(&list["items"][0]) {
        note_missing_of(spec, task.message.as_deref(), origin, out);
    }
}

/// One with an image, or without a sandbox, sees something else.
fn note_missing_of(spec: &JobSpec, message: Option<&str>, origin: &Origin, out: &Out) {
    let said = |list| message.is_some_and(|message| says(message, list));
    if said(NO_MEMORY) {
        out.note(&format!(
            "a task has the memory that the job asks for, which is {}: raise it with --memory, or `resources.memory` in a job file",
            human::size(spec.resources.memory.0)
        ));
    }
    if let Some(hint) = message.and_then(|message| origin.hint(spec, message)) {
        out.note(&hint);
        return;
    }
    if spec.isolation != IsolationSpec::Sandbox {
        return;
    }
    if said(NO_OWNERS) && !rustix::process::geteuid().is_root() {
        out.note("a task has no other owners for files, as this account has one id on this machine: unpack with tar --no-same-owner, or have an administrator install Debian's uidmap");
    }
    if said(NO_NETWORK) {
        out.note("a task has no network but a loopback of its own: send along what it needs, or run it with `isolation: none`");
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
        path.components().count() > 2
            && path.is_absolute()
            && !inside.iter().any(|known| path.starts_with(known))
            && path.exists()
    })
}

fn hint(message: &str, activated: Option<&str>) -> Option<String> {
    if !message.contains("program not found: ")
        && let Some(path) = unseen(message)
    {
        return Some(format!(
            "{path} is on this machine, but a task sees only /usr and the files sent with it: show it with --volume {path}:{path} \
             (`volumes` in a job file), or run the job with `isolation: none`; a server allows both with --allow-plain"
        ));
    }
    let is_package = MISSING.iter().any(|said| message.contains(said));
    let program = message.split("program not found: ").nth(1);
    let program = program.and_then(|rest| rest.split(';').next());
    // One that is here and not there lies outside of what tasks see.
    let is_here = |path: &&str| path.starts_with('/') && Path::new(path).exists();
    let program = match program.filter(is_here) {
        Some(path) => path.to_owned(),
        None if !is_package => return None,
        None => match activated.filter(|_| message.contains(MISSING[0])) {
            Some(path) => format!("{path}/bin/python"),
            None => "of the program".to_owned(),
        },
    };
    Some(format!(
        "a task sees this machine's own /usr and the files sent with it, and no activated environment; \
         `isolation: none` and a command with the full path {program} run it with what is installed here"
    ))
}

#[cfg(test)]
mod tests {
    use super::{NO_MEMORY, hint, says};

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
