//! Tests that runs wait or report a fix when resources are scarce or Prism is in a chroot.

use std::process::Command;

use prism_runtime::Isolation::{Plain, Sandboxed};
use prism_runtime::{Launch, Runtime};
use prism_types::{ExitStatus, Millis, StopCause};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use crate::support::{Case, Node, id, is_root};

pub const CASES: &[Case] = &[
    (
        "many_run_where_an_account_may_have_few_processes",
        many_run_where_an_account_may_have_few_processes,
    ),
    (
        "many_run_where_few_files_may_be_open",
        many_run_where_few_files_may_be_open,
    ),
    (
        "what_finds_no_room_is_told_whose_limit_it_is",
        what_finds_no_room_is_told_whose_limit_it_is,
    ),
    (
        "what_finds_no_room_waits_for_it",
        what_finds_no_room_waits_for_it,
    ),
    ("a_chroot_is_told_of", a_chroot_is_told_of),
];

/// Limits a node's supervisor, and those that start programs for it; answers what the limit was.
fn limit(node: &Node, resource: Resource, most: Option<u64>) -> Option<u64> {
    let supervisor = node.supervisor();
    let children = format!("/proc/{supervisor}/task/{supervisor}/children");
    let children = std::fs::read_to_string(children).unwrap();
    let set = |pid: i32| {
        let limit = Rlimit {
            current: most,
            maximum: getrlimit(resource).maximum,
        };
        prlimit(Pid::from_raw(pid), resource, limit)
    };
    for child in children.split_whitespace() {
        // Those in sandboxes cannot be, and need not.
        let _ = set(child.parse().unwrap());
    }
    set(supervisor.cast_signed()).unwrap().current
}

/// Processes and threads of this account.
fn processes() -> u64 {
    let uid = rustix::process::geteuid().as_raw().to_string();
    let listed = Command::new("ps")
        .args(["-L", "-o", "lwp=", "-U", &uid])
        .output()
        .unwrap();
    listed.stdout.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Runs many at once, of which each starts programs of its own, and has all of them succeed.
fn all_succeed(node: &Node, many: usize) {
    let names: Vec<String> = (0..many).map(|n| format!("task-{n}")).collect();
    let task = |name: &String| node.task(name, Sandboxed, "sleep 0.3; echo done | cat");
    let batch: Vec<Launch> = names.iter().map(task).collect();
    node.rt().launch(batch).unwrap();
    for name in &names {
        let report = node.wait_exit(&id(name));
        assert_eq!(report.exit, ExitStatus::Code(0), "{name}: {report:?}");
        assert_eq!(node.stdout(name), "done\n", "{name}");
    }
}

fn many_run_where_an_account_may_have_few_processes() {
    if is_root() {
        prism_test_kit::skip_optional!("needs an ordinary user");
    }
    let node = Node::new();
    limit(&node, Resource::Nproc, Some(processes() + 100));
    all_succeed(&node, 80);
}

fn many_run_where_few_files_may_be_open() {
    let node = Node::new();
    limit(&node, Resource::Nofile, Some(200));
    all_succeed(&node, 60);
}

fn what_finds_no_room_waits_for_it() {
    if is_root() {
        prism_test_kit::skip_optional!("needs an ordinary user");
    }
    let node = Node::new();
    let long = node.task("long", Sandboxed, "sleep 100");
    node.rt().launch(vec![node.sandbox("box"), long]).unwrap();
    node.wait_start(&id("box"));
    node.wait_start(&id("long"));
    let before = limit(&node, Resource::Nproc, Some(1));
    let launched = [
        node.task("a", Sandboxed, "true"),
        node.task("b", Plain, "true"),
    ];
    node.rt().launch(launched.to_vec()).unwrap();
    for name in ["c", "stopped"] {
        let exec = node.exec(name, "box", &["true"]);
        node.rt().exec(exec).unwrap();
    }
    node.rt().stop(&[id("stopped")], Millis(0)).unwrap();
    assert_eq!(node.wait_exit(&id("stopped")).cause, StopCause::Requested);
    // With the second answer all was tried.
    for _ in 0..2 {
        node.rt().observe().unwrap();
    }
    limit(&node, Resource::Nproc, before);
    for name in ["a", "b", "c"] {
        let report = node.wait_exit(&id(name));
        assert_eq!(report.exit, ExitStatus::Code(0), "{name}: {report:?}");
    }
}

fn what_finds_no_room_is_told_whose_limit_it_is() {
    if is_root() {
        prism_test_kit::skip_optional!("needs an ordinary user");
    }
    let node = Node::new();
    limit(&node, Resource::Nproc, Some(1));
    let report = node.run(node.task("one-more", Plain, "true"));
    assert_eq!(report.cause, StopCause::StartFailed, "{report:?}");
    assert!(report.detail.contains("`ulimit -u`"), "{report:?}");
}

fn a_chroot_is_told_of() {
    if !is_root() {
        prism_test_kit::skip_optional!("needs root");
    }
    let dir = tempfile::tempdir().unwrap();
    std::fs::copy("/proc/self/exe", dir.path().join("tests")).unwrap();
    // The mounts end with the shell.
    let script = "set -e; mkdir usr dev proc tmp; for d in bin lib lib64; do [ ! -e /usr/$d ] || ln -s usr/$d $d; done
mount --rbind /usr usr; mount --rbind /dev dev
chroot . /tests probe /tmp/data; mount -t proc proc proc; chroot . /tests probe /tmp/data";
    let output = Command::new("unshare")
        .args(["-m", "--propagation", "private", "sh", "-c", script])
        .current_dir(dir.path())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    let (without, with) = said.split_once("end\n").expect(&errors);
    assert!(without.contains("mount -t proc proc /proc"), "{said}");
    assert!(with.contains("in a chroot: start Prism"), "{said}{errors}");
}

/// Says what works here.
pub fn probe(dir: &str) -> ! {
    for found in prism_sandbox::probe(dir.as_ref()) {
        println!("{}: {} {}", found.name, found.found, found.lost);
    }
    println!("end");
    std::process::exit(0)
}
