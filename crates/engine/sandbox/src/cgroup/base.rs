//! Finds the topmost writable cgroup v2 ancestor and prepares it for child cgroups. Runs and
//! supervisors get separate cgroups there so that stopping the service does not kill them.

use std::fs;
use std::path::{Path, PathBuf};

use prism_sys::processors;
use rustix::fs::Access;

/// Directory of all groups of ours.
pub const OURS: &str = "prism";
/// Where supervisors are, and processes that were in a group that is to hand down controllers: the kernel allows that only without any.
const ASIDE: &str = "prism-aside";
const CONTROLLERS: [&str; 5] = ["memory", "pids", "cpu", "io", "cpuset"];
/// How often processes are moved that are being made meanwhile.
const ROUNDS: usize = 20;

/// The group beneath which ours go.
///
/// # Errors
/// Why there is none.
pub fn find(root: &Path) -> Result<PathBuf, String> {
    let own = fs::read_to_string("/proc/self/cgroup").map_err(|e| e.to_string())?;
    let own = own.lines().find_map(|l| l.strip_prefix("0::/"));
    let mut at = root.to_owned();
    let mut way = own
        .unwrap_or_default()
        .split('/')
        .filter(|part| !part.is_empty());
    loop {
        if is_writable(&at) {
            return Ok(at);
        }
        match way.next() {
            Some("..") | None => {
                return Err(format!(
                    "no writable cgroup between {} and this process's cgroup",
                    root.display()
                ));
            }
            Some(part) => at.push(part),
        }
    }
}

fn is_writable(group: &Path) -> bool {
    let may = |path: PathBuf| rustix::fs::access(path, Access::WRITE_OK).is_ok();
    may(group.to_owned())
        && may(group.join("cgroup.procs"))
        && may(group.join("cgroup.subtree_control"))
}

/// The parent group of an instance, with the controllers that it hands down.
///
/// # Errors
/// What could not be made.
pub fn make_parent(root: &Path, instance: &str) -> Result<PathBuf, String> {
    let base = find(root)?;
    let parent = base.join(OURS).join(instance);
    fs::create_dir_all(&parent).map_err(|e| format!("create {}: {e}", parent.display()))?;
    let mine = processors::current_affinity();
    hand_down(&base);
    hand_down(&base.join(OURS));
    hand_down(&parent);
    // Work keeps to the processors of the service, though it is not in its group. Without the controller it inherits them.
    let _ = fs::write(parent.join("cpuset.cpus"), super::format_cpu_list(&mine));
    processors::set_process_affinity(&mine);
    Ok(parent)
}

/// Hands down what a group has. What it has not is found missing by those beneath it.
fn hand_down(group: &Path) {
    let control = group.join("cgroup.subtree_control");
    for controller in CONTROLLERS {
        for _ in 0..ROUNDS {
            match fs::write(&control, format!("+{controller}")) {
                Err(e) if e.raw_os_error() == Some(libc::EBUSY) && move_aside(group) => {}
                _ => break,
            }
        }
    }
}

/// Moves the processes that are in a group itself to one beneath it; says whether any could be.
fn move_aside(group: &Path) -> bool {
    let aside = group.join(ASIDE);
    if fs::create_dir_all(&aside).is_err() {
        return false;
    }
    let into = aside.join("cgroup.procs");
    let all = super::read_processes(&group.join("cgroup.procs"));
    let moved = all
        .iter()
        .filter(|pid| fs::write(&into, pid.to_string()).is_ok());
    moved.count() > 0
}

/// Moves this process, which is to be a supervisor, out of the group in which it was begun, so that it does not end with whoever began
/// it. Where no group may be written, it stays. The group is one for all: nobody could remove that of a supervisor that has ended.
pub fn step_aside(root: &Path) {
    let Ok(base) = find(root) else {
        return;
    };
    let aside = base.join(ASIDE);
    let mine = processors::current_affinity();
    // Where that fails, it stays where it is.
    let _ = fs::create_dir_all(&aside).and_then(|()| fs::write(aside.join("cgroup.procs"), "0"));
    // The kernel gives whoever moves all processors of the new group.
    processors::set_process_affinity(&mine);
}
