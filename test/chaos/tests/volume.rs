//! Misuses a volume with the real entrypoint. PostgreSQL is replaced by scripts, so its own lock file cannot help.

use std::fs;
use std::process::Command;

use prism_chaos::database::{START_SCRIPT, VolumeEvents, VolumeViolation};
use prism_e2e::{TIMEOUT, TestEnv};

struct FakeNode(TestEnv);

impl FakeNode {
    fn new() -> Self {
        Self(TestEnv::new())
    }

    /// Runs the entrypoint to its end, with the shell command `server` in place of PostgreSQL.
    fn run(&self, server: &str, events: &mut VolumeEvents) {
        let volume = self.0.data().join("rows/data");
        fs::create_dir_all(&volume).expect("the directory is writable");
        let script = format!(
            "initdb() {{ mkdir \"$PGDATA\"; touch \"$PGDATA/PG_VERSION\"; }}\npostgres() {{ {server}\n}}\n{START_SCRIPT}"
        );
        let mut command = Command::new("sh");
        command.args(["-c", &script, "start"]).arg(volume);
        self.0.launch(command).wait(TIMEOUT);
        events.collect(&self.0.data());
    }
}

#[test]
fn a_restart_on_the_same_volume_passes() {
    let (node, mut events) = (FakeNode::new(), VolumeEvents::default());
    node.run("true", &mut events);
    node.run("true", &mut events);
    assert_eq!((events.starts(), events.check()), (2, Ok(())));
}

#[test]
fn a_process_left_by_the_previous_instance_is_a_second_writer() {
    let (node, mut events) = (FakeNode::new(), VolumeEvents::default());
    node.run("sleep 600 &", &mut events);
    node.run("true", &mut events);
    assert_eq!(events.check(), Err(VolumeViolation::TwoWriters));
}

#[test]
fn an_emptied_volume_is_reported() {
    let (node, mut events) = (FakeNode::new(), VolumeEvents::default());
    node.run("true", &mut events);
    fs::remove_dir_all(node.0.data()).unwrap();
    node.run("true", &mut events);
    assert_eq!(events.check(), Err(VolumeViolation::Initialised(2)));
}

#[test]
fn a_second_volume_on_another_node_is_reported() {
    let mut events = VolumeEvents::default();
    FakeNode::new().run("true", &mut events);
    FakeNode::new().run("true", &mut events);
    assert_eq!(events.check(), Err(VolumeViolation::Initialised(2)));
}

#[test]
fn finding_no_events_does_not_pass() {
    assert_eq!(
        VolumeEvents::default().check(),
        Err(VolumeViolation::Initialised(0))
    );
}
