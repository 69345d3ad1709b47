//! Reports ulimits, which tasks inherit and which can kill a program without an error message.

use rustix::process::{Resource, getrlimit};

use crate::output::human;

/// What each limits, and the letter of `ulimit` for it.
const LIMITS: [(Resource, &str, char); 4] = [
    (Resource::As, "of address space", 'v'),
    (Resource::Data, "of memory", 'd'),
    (Resource::Fsize, "per file", 'f'),
    (Resource::Cpu, "of CPU time", 't'),
];

/// Those that are set, for people. Within a task or a sandbox they are Prism's own.
pub fn told() -> Option<String> {
    if std::env::var_os("PRISM_JOB_ID").is_some() || is_in_sandbox() {
        return None;
    }
    let set = LIMITS.iter().filter_map(|(resource, of, letter)| {
        let most = getrlimit(*resource).current?;
        let most = match resource {
            Resource::Cpu => format!("{most} s"),
            _ => human::size(most),
        };
        Some(format!("{most} {of} (ulimit -{letter})"))
    });
    let set = set.collect::<Vec<_>>().join(", ");
    (!set.is_empty()).then(|| {
        format!("this shell limits every process, including Prism, to {set}, regardless of what a job requests; see /etc/security/limits.conf")
    })
}

fn is_in_sandbox() -> bool {
    std::fs::read("/proc/1/cmdline").is_ok_and(|line| line.starts_with(b"prism-init"))
}

/// Whether a process that is started from here cannot have so much memory.
pub fn allow_less_than(memory: u64) -> bool {
    [Resource::As, Resource::Data].into_iter().any(|resource| {
        getrlimit(resource)
            .current
            .is_some_and(|most| most < memory)
    })
}
