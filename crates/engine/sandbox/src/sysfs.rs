//! Builds a sandbox's `/sys` from copies of CPU information. The real sysfs would expose host
//! devices and controls.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const PROCESSORS: &str = "sys/devices/system/cpu";
const OF_ALL: &[&str] = &["kernel_max", "online", "possible", "present"];
const OF_EACH: &[&str] = &[
    "core_id",
    "core_siblings",
    "core_siblings_list",
    "physical_package_id",
    "thread_siblings",
    "thread_siblings_list",
];

/// Fills it in a root; a host without something gives a sandbox without it.
pub fn fill(root: &Path) {
    // Without `lo`, UCX, which MPI uses, prints an error into every run's output. `module` is a
    // mount point for work with a GPU.
    for dir in [
        "sys/class",
        "sys/class/net",
        "sys/class/net/lo",
        "sys/module",
    ]
    .map(|dir| root.join(dir))
    {
        let _ = fs::create_dir(&dir)
            .and_then(|()| fs::set_permissions(&dir, Permissions::from_mode(0o755)));
    }
    let has = |n: &u32| Path::new(&format!("/{PROCESSORS}/cpu{n}")).exists();
    let each = (0..512).take_while(has).flat_map(|n| {
        OF_EACH
            .iter()
            .map(move |name| format!("cpu{n}/topology/{name}"))
    });
    for name in OF_ALL.iter().map(ToString::to_string).chain(each) {
        let to = root.join(PROCESSORS).join(&name);
        let (Ok(content), Some(dir)) = (fs::read(format!("/{PROCESSORS}/{name}")), to.parent())
        else {
            continue;
        };
        if !dir.exists() && fs::create_dir_all(dir).is_ok() {
            for dir in dir.ancestors().take_while(|dir| *dir != root) {
                let _ = fs::set_permissions(dir, Permissions::from_mode(0o755));
            }
        }
        let _ = fs::write(&to, content)
            .and_then(|()| fs::set_permissions(&to, Permissions::from_mode(0o444)));
    }
}
