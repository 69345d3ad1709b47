//! Tests that tasks and sandboxes can access only the hosts and devices granted to them. Each test runs in its own Linux
//! namespaces.

mod devices;
mod dns;
mod egress_proxy;
mod network;
mod rule_changes;
mod workloads;

use prism_e2e::{SHELL_WORDS, TestEnv};

/// A `/dev` as distributions have it, to which stand-ins can be added.
const MACHINE: &str = r#"ip link set lo up
mkdir ../dev; mount -t tmpfs -o mode=755 none ../dev
cp -a /dev/{null,zero,full,random,urandom,tty,ptmx,fd,std*} ../dev; mkdir ../dev/{net,pts}; mkdir -m 1777 ../dev/shm
mount --bind /dev/pts ../dev/pts; mknod -m 666 ../dev/net/tun c 10 200; mount --move ../dev /dev
"#;

pub(crate) const AS_ROOT: &str = "";

/// The programs may lie where only root gets.
pub(crate) const AS_ACCOUNT: &str = r#"mkdir ../bin; cp $(which prismctl prismd prism-vm) ../bin; chown -R prism-test: ..
PATH=${PWD%/*}/bin:/usr/bin setpriv --reuid prism-test --regid prism-test --clear-groups "#;

/// Root prepares the machine; the lines are run by root, and on another such machine by an ordinary account.
fn on_machine(prepare: &str, lines: &str) {
    on_machine_as(AS_ROOT, prepare, lines);
    on_machine_as(AS_ACCOUNT, prepare, lines);
}

/// Runs the lines once. `who` is [`AS_ROOT`] or [`AS_ACCOUNT`].
pub(crate) fn on_machine_as(who: &str, prepare: &str, lines: &str) {
    let place = TestEnv::new();
    place.write("world.py", include_str!("attachments/world.py"));
    place.write(
        "lines.sh",
        [SHELL_WORDS, include_str!("projects/words.sh"), lines].concat(),
    );
    place.write(
        "machine.sh",
        format!("{SHELL_WORDS}{MACHINE}{prepare}\n{who}bash lines.sh"),
    );
    place.bash("unshare --net --mount bash machine.sh");
}
