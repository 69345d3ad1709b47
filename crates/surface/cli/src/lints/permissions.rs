//! Warns about file modes, groups and umasks that tasks do not honour.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use prism_spec::JobSpec;
use rustix::process::{getegid, geteuid};

use crate::symlinks::entries;

/// Entries of a volume whose modes are asked for: on a file server each is a request.
pub(super) const LOOKED_AT: usize = 200;

/// A line for each kind, about the first file of it in a volume that is written to.
pub(super) fn doubts(spec: &JobSpec) -> Vec<String> {
    let (mut protected, mut shared) = (None, None);
    let open = spec
        .volumes
        .iter()
        .filter(|volume| !volume.read_only && !geteuid().is_root());
    for entry in open.flat_map(|volume| entries(volume).into_iter().take(LOOKED_AT)) {
        let own = entry
            .metadata()
            .ok()
            .filter(|file| file.is_file() && file.uid() == geteuid().as_raw());
        let Some(file) = own else { continue };
        let path = entry.path();
        if file.mode() & 0o200 == 0 {
            protected.get_or_insert_with(|| format!("{} is write-protected, but tasks run as root in their sandbox and may still change it: mount it with :ro", path.display()));
        }
        if file.gid() != getegid().as_raw() && !path.parent().is_some_and(hands_group_down) {
            shared.get_or_insert_with(|| format!("a task that replaces {} cannot preserve its group: give the directory that group and run chmod g+s, or use --isolation none", path.display()));
        }
    }
    protected.into_iter().chain(shared).collect()
}

fn hands_group_down(folder: &Path) -> bool {
    folder
        .metadata()
        .is_ok_and(|folder| folder.mode() & 0o2000 != 0)
}

/// Where this process keeps its new files from others, and a server's tasks will not.
pub fn of_umask(spec: &JobSpec) -> Option<String> {
    spec.volumes.iter().find(|volume| !volume.read_only)?;
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("Umask:"))?
        .trim();
    let is_private = u32::from_str_radix(mask, 8).ok()? & 0o004 != 0;
    (is_private && !serde_json::json!(spec.work).to_string().contains("umask")).then(|| {
        format!("tasks create files with the server's umask, not yours: to keep the files private, start the command with `umask {mask};`")
    })
}
