//! Tests that tasks and sandboxes can access only the hosts and devices granted to them. Each test runs in its own Linux
//! namespaces.

mod devices;
mod dns;
mod egress_proxy;
mod network;
mod rule_changes;
mod workloads;

use prism_e2e::{SHELL_PRELUDE, TestEnv};

/// Sets up a private `/dev` like a distribution's, to which tests can add mock devices.
const MACHINE_SETUP: &str = r#"ip link set lo up
mkdir ../dev; mount -t tmpfs -o mode=755 none ../dev
cp -a /dev/{null,zero,full,random,urandom,tty,ptmx,fd,std*} ../dev; mkdir ../dev/{net,pts}; mkdir -m 1777 ../dev/shm
mount --bind /dev/pts ../dev/pts; mknod -m 666 ../dev/net/tun c 10 200; mount --move ../dev /dev
"#;

pub(crate) const AS_ROOT: &str = "";

/// Switches to an unprivileged user. Copies the binaries first, because their directory may be
/// accessible only to root.
pub(crate) const AS_USER: &str = r#"mkdir ../bin; cp $(which prismctl prismd prism-vm) ../bin; chown -R prism-test: ..
PATH=${PWD%/*}/bin:/usr/bin setpriv --reuid prism-test --regid prism-test --clear-groups "#;

/// Runs `script` twice in fresh namespaces: as root, and as an unprivileged user. `prepare` runs as root before each.
fn on_machine(prepare: &str, script: &str) {
    on_machine_as(AS_ROOT, prepare, script);
    on_machine_as(AS_USER, prepare, script);
}

/// Runs `script` once. `run_as` is [`AS_ROOT`] or [`AS_USER`].
pub(crate) fn on_machine_as(run_as: &str, prepare: &str, script: &str) {
    let env = TestEnv::new();
    env.write("world.py", include_str!("attachments/world.py"));
    env.write(
        "lines.sh",
        [SHELL_PRELUDE, include_str!("projects/words.sh"), script].concat(),
    );
    env.write(
        "machine.sh",
        format!("{SHELL_PRELUDE}{MACHINE_SETUP}{prepare}\n{run_as}bash lines.sh"),
    );
    env.bash("unshare --net --mount bash machine.sh");
}
