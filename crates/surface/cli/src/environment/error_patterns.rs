//! Fragments of other programs' error messages that identify a missing resource.

/// What Python says of a package that is not there.
pub const NO_MODULE: &str = "No module named";

/// What Node and PHP say of a library that is not there, and the folder in which a project has them.
pub const IN_PROJECT: &[(&[&str], &str)] = &[
    (
        &[
            "Cannot find module",
            "Cannot find package",
            "MODULE_NOT_FOUND",
        ],
        "node_modules",
    ),
    (&["vendor/autoload.php"], "vendor"),
];

/// What Python, R, Julia, Ruby and Perl say of a package that is not there.
pub const MISSING: &[&str] = &[
    NO_MODULE,
    "there is no package called",
    "not found in current path",
    "cannot load such file",
    "in @INC",
];

pub use prism_diagnostics::error_summary::NO_MEMORY;

/// What Python, ssh and gpg say of a socket whose path has more than 107 bytes.
pub const NO_SOCKET: &[&str] = &[
    "AF_UNIX path too long",
    "too long for Unix domain socket",
    "No agent running",
    "can't connect to the agent",
];

/// What sanitizers say that could not reserve their addresses.
pub const NO_SHADOW: &[&str] = &["ReserveShadowMemoryRange", "Sanitizer failed to allocate"];

/// What programs say that were refused a thread.
pub const NO_THREAD: &[&str] = &[
    "can't start new thread",
    "pthread_create",
    "unable to create native thread",
    "failed to spawn thread",
    "Thread creation failed",
];

/// What shells and Python say that were refused a process.
pub const NO_PROCESS: &[&str] = &[
    "Cannot fork",
    "fork: retry",
    "fork: Resource",
    "BlockingIOError",
];

/// What programs say that found no network.
pub const NO_NETWORK: &[&str] = &[
    "Failed to connect",
    "ECONNREFUSED",
    "ENOTFOUND",
    "EAI_AGAIN",
    "ENETUNREACH",
    "UnknownHostException",
    "dial tcp",
    "unable to resolve host",
    "Connection refused",
    "Could not resolve host",
    "Name or service not known",
    "Temporary failure in name resolution",
    "Network is unreachable",
];

/// What programs say that may not give files away.
pub const NO_OWNERS: &[&str] = &[
    "Cannot change ownership to uid",
    "changing ownership of",
    "lchown",
    "failed to preserve ownership",
];

/// What programs say of a variable that is not there.
pub const NO_VARIABLE: &[&str] = &[
    "KeyError",
    "unbound variable",
    "not set",
    "nvironment variable",
];

pub fn says(message: &str, one_of: &[&str]) -> bool {
    one_of.iter().any(|said| message.contains(said))
}

/// The program that Prism or a shell did not find.
pub fn not_found(message: &str) -> Option<&str> {
    if let Some(rest) = prism_types::MessageMarker::ProgramNotFound.after(message) {
        // It may be what a link leads to, or what a script's first line names.
        let name = rest.split(';').next()?.split(", which ").next()?;
        return name.rsplit(" is a link to ").next();
    }
    let (before, _) = message
        .split_once(": command not found")
        .or_else(|| message.split_once(": not found"))?;
    before.rsplit(char::is_whitespace).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_java_that_was_refused_memory_is_known_by_either_of_its_outputs() {
        let warning = "OpenJDK 64-Bit Server VM warning: INFO: os::commit_memory(0x00007e798c000000, 966367641600, 0) failed; error='Not enough space' (errno=12)";
        let report = "# There is insufficient memory for the Java Runtime Environment to continue.";
        assert!([warning, report].iter().all(|said| says(said, NO_MEMORY)));
    }
}
