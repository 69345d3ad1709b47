//! Memory reservations. A limit on the parent cgroup of all runs stands in for the node's memory.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use prism_runtime::Runtime;
use prism_sandbox_kit::{Case, cases};
use prism_types::{Bytes, RunNote, StopCause};

use crate::support::{Node, id};

pub const CASES: &[Case] = cases![
    #[needs(root)]
    a_shortage_kills_only_work_above_its_reservation,
    #[needs(root)]
    reserved_work_survives_a_neighbours_sudden_growth,
    #[needs(root)]
    the_oom_score_falls_as_the_reservation_grows,
    #[needs(root)]
    only_work_above_its_reservation_gets_the_highest_oom_score,
];

/// Starts the sandbox `name` and its command `NAME-dd`, which allocates `used` MiB and then blocks.
/// Returns the command's PID.
fn allocate(node: &Node, name: &str, used: u64, reserved: Option<u64>) -> u32 {
    let mut launch = node.sandbox(name);
    launch.limits.memory_reserved = reserved.map(Bytes::mib);
    node.rt().launch(vec![launch]).unwrap();
    node.wait_start(&id(name));
    let script = format!("mkfifo f; exec dd if=/dev/zero bs={used}M count=1 1<>f");
    let exec = node.exec(&format!("{name}-dd"), name, &["/bin/sh", "-c", &script]);
    node.rt().exec(exec).unwrap();
    node.wait_start(&id(&format!("{name}-dd")))
}

fn holds(node: &Node, name: &str, mib: u64) -> bool {
    node.rt().usage(&id(name)).unwrap().memory >= mib << 20
}

fn hold(node: &Node, name: &str, used: u64, reserved: Option<u64>) -> u32 {
    let pid = allocate(node, name, used, reserved);
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds(node, name, used) {
        assert!(Instant::now() < deadline, "{name} did not allocate");
        std::thread::sleep(Duration::from_millis(10));
    }
    pid
}

/// Returns the limit file of the parent of the memory cgroup that `pid` is in.
fn node_limit_file(node: &Node, pid: u32) -> PathBuf {
    if let Some(parent) = node
        .rt()
        .group()
        .filter(|it| it.join("memory.max").exists())
    {
        return parent.join("memory.max");
    }
    let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let (_, own) = groups
        .lines()
        .find_map(|line| line.split_once(":memory:/"))
        .unwrap();
    Path::new("/sys/fs/cgroup/memory")
        .join(own)
        .with_file_name("memory.limit_in_bytes")
}

/// The kernel would choose the largest process, which is within its sandbox's reservation.
fn a_shortage_kills_only_work_above_its_reservation() {
    let node = Node::new();
    let pid = hold(&node, "stated", 60, None);
    hold(&node, "within", 100, Some(128));
    hold(&node, "above", 60, Some(8));
    std::fs::write(node_limit_file(&node, pid), "248M").unwrap();
    let report = node.wait_exit(&id("above-dd"));
    assert_eq!(report.cause, StopCause::OutOfMemory, "{report:?}");
    assert!(report.detail.contains("reservation of 8 MiB"), "{report:?}");
    assert!(holds(&node, "stated", 60) && holds(&node, "within", 100));
    assert!(
        node.rt().usage(&id("above")).is_ok(),
        "the sandbox itself continues"
    );
}

fn oom_score(pid: u32) -> u32 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
    text.trim().parse().unwrap()
}

fn the_oom_score_falls_as_the_reservation_grows() {
    let node = Node::new();
    let score = |name, reserved| oom_score(hold(&node, name, 1, reserved));
    let scores = [
        score("stated", None),
        score("large", Some(4_096)),
        score("small", Some(64)),
    ];
    assert!(
        scores[0] <= scores[1] && scores[1] < scores[2],
        "{scores:?}"
    );
}

/// The process within its reservation is the larger one.
fn only_work_above_its_reservation_gets_the_highest_oom_score() {
    let node = Node::new();
    let within = hold(&node, "within", 40, Some(64));
    let above = hold(&node, "above", 20, Some(8));
    std::fs::write(node_limit_file(&node, within), "400M").unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while oom_score(above) < 1_000 {
        assert!(Instant::now() < deadline, "the excess was not marked");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(oom_score(within) < 1_000);
}

/// Either the supervisor or the kernel reacts first.
fn reserved_work_survives_a_neighbours_sudden_growth() {
    let node = Node::new();
    let pid = hold(&node, "stated", 150, None);
    std::fs::write(node_limit_file(&node, pid), "230M").unwrap();
    allocate(&node, "growing", 200, Some(8));
    let report = node.wait_exit(&id("growing-dd"));
    assert_eq!(report.cause, StopCause::OutOfMemory, "{report:?}");
    assert!(report.notes.has(RunNote::SharedMemoryLimit), "{report:?}");
    assert!(holds(&node, "stated", 150));
}
