//! Checks for system administration commands that would mistake the sandbox for the host.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use prism_spec::{JobSpec, TASK_DIR, VolumeSpec, Work};

use crate::symlinks::entries;

/// Folders that a sandbox has of its own, so that a volume is not shown there unasked.
const OWN: &[&str] = &[
    "/etc", "/root", "/run", "/tmp", "/var", "/var/lib", "/var/log", "/var/tmp",
];

/// The words of the command of a job that has volumes in a sandbox.
fn words(spec: &JobSpec) -> Vec<&str> {
    let (Work::Array { command, .. } | Work::Map { command, .. }) = &spec.work else {
        return Vec::new();
    };
    if !spec.isolation.is_isolated() || spec.volumes.is_empty() {
        return Vec::new();
    }
    let is_between = |c: char| c.is_whitespace() || "=\"';&|<>()".contains(c);
    command
        .iter()
        .flat_map(|word| word.split(is_between))
        .collect()
}

/// Why it is not to run: it would take everybody's files for nobody's, mostly to remove them.
pub fn refusal(spec: &JobSpec) -> Option<String> {
    let (words, lists) = (
        words(spec),
        [("-nouser", "/etc/passwd"), ("-nogroup", "/etc/group")],
    );
    let is_shown = |list: &str| {
        spec.volumes
            .iter()
            .any(|volume| Path::new(list).starts_with(&volume.at))
    };
    let (test, list) = lists
        .into_iter()
        .find(|(test, list)| words.contains(test) && !is_shown(list))?;
    Some(format!(
        "a sandbox does not have the host's users and groups, so {test} would match their files: add the volume {list}:{list}:ro"
    ))
}

/// A line for each.
pub(super) fn doubts(spec: &JobSpec) -> Vec<String> {
    let words = words(spec);
    let elsewhere = |VolumeSpec { path, at, .. }: &VolumeSpec| {
        let is_named = words.iter().any(|word| Path::new(word).starts_with(path));
        (is_named && OWN.contains(&&**path) && Path::new(at).starts_with(TASK_DIR)).then(|| {
            format!(
                "{path} in the command may refer to the sandbox's own directory: the host's is mounted at {at}"
            )
        })
    };
    let mut all: Vec<String> = spec.volumes.iter().filter_map(elsewhere).collect();
    if words.contains(&"mountpoint") || words.contains(&"findmnt") {
        all.push(
            "every volume is a mount point inside a task: test for a file on the disk instead"
                .to_owned(),
        );
    }
    if rustix::process::geteuid().is_root() {
        let mut files = spec.volumes.iter().flat_map(|volume| {
            entries(volume)
                .into_iter()
                .take(super::permissions::LOOKED_AT)
        });
        let far = files.find(|entry| {
            entry
                .metadata()
                .is_ok_and(|file| file.uid().max(file.gid()) > 65_535)
        });
        all.extend(far.map(|entry| format!("tasks see owner IDs above 65535 as nobody, including the owner of {}: use --isolation none to preserve them", entry.path().display())));
    }
    all
}
