//! Starts that need the volume or port of a stopping instance.

use prism_lifecycle::{Effect, Input};
use prism_spec::{InstanceOrder, InstanceSpec, VolumeSpec};
use prism_types::{DesiredState, Id, InstanceId};

use crate::node::{ID, TestNode, workload};

fn with_volume(read_only: bool) -> InstanceSpec {
    let mut spec = InstanceSpec::clone(&workload(""));
    spec.attached.paths.push(VolumeSpec {
        path: "/srv/db".into(),
        at: "/data".into(),
        read_only,
    });
    spec
}

fn with_port(port: &str) -> InstanceSpec {
    let mut spec = InstanceSpec::clone(&workload(""));
    spec.attached.publish.push(port.parse().unwrap());
    spec
}

fn starts(node: &mut TestNode, input: Input) -> bool {
    let effects = node.manager.step(input, node.now);
    effects.iter().any(|e| matches!(e, Effect::Start(_)))
}

#[test]
fn a_start_waits_until_a_conflicting_instance_is_released() {
    for (old, new, waits) in [
        (with_volume(false), with_volume(false), true),
        (with_volume(true), with_volume(true), false),
        (with_port("8080:80"), with_port("8080:81"), true),
        (with_port("8080:80"), with_port("8081:80"), false),
    ] {
        let mut node = TestNode::running(old.into());
        node.order(2, DesiredState::Deleted);
        let order = InstanceOrder {
            id: InstanceId(Id(2)),
            generation: 1,
            desired: DesiredState::Running,
            spec: Some(new.into()),
            replica: None,
            pause: false,
            ports: None,
        };
        assert_eq!(starts(&mut node, Input::Order(order)), !waits);
        node.succeed();
        assert_eq!(node.in_flight, Some(Effect::Release(ID)));
        let released = Input::Completed {
            id: ID,
            result: Ok(()),
        };
        assert_eq!(starts(&mut node, released), waits);
    }
}
