//! Tests the driver on real QEMU, as root and as an ordinary user.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

#[allow(dead_code, reason = "shared with the engine's tests")]
#[path = "../../../engine/sandbox/tests/directories.rs"]
mod directories;
#[macro_use]
#[path = "../../../engine/sandbox/tests/harness.rs"]
mod harness;
// The daemon is in a higher ring, so it cannot be a dependency.
#[path = "../../../plane/daemon/src/host_files.rs"]
mod host_files;

mod cloud_init;
mod disks;
mod fixture;
mod libvirt;
mod machines;
mod specs;

use prism_driver_kit::conformance::required_cases;

/// The items that the harness imports.
mod support {
    pub use prism_driver_kit::conformance::TestCase as Case;

    pub fn is_root() -> bool {
        rustix::process::geteuid().is_root()
    }
}

fn main() -> std::process::ExitCode {
    prism_sandbox::maybe_supervise();
    let conformance = required_cases::<fixture::QemuFixture>();
    let modules = [
        ("guests::conformance", conformance.as_slice()),
        ("guests::disks", disks::CASES),
        ("guests::machines", machines::CASES),
        ("guests::cloud_init", cloud_init::CASES),
        (libvirt::MODULE, libvirt::CASES),
    ];
    let libvirt_cases = libvirt::root_only();
    let mut root_only = vec![
        "guests::disks::a_full_pool_pauses_the_guest_until_space_is_freed",
        // Too slow to run twice.
        "guests::cloud_init::a_cloud_image_is_set_up_once_and_follows_edits",
    ];
    root_only.extend(libvirt_cases.iter().map(String::as_str));
    harness::run(&modules, &root_only)
}
