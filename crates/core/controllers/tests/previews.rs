//! Tests the description of an apply.

use prism_controllers::preview;

use crate::cluster::*;

#[test]
fn an_unchanged_spec_has_no_steps() {
    let cluster = TestCluster::running(&[4], spec("a", 2));
    let plan = preview(&cluster.state, &spec("a", 2));
    assert_eq!((plan.steps.len(), plan.start, plan.stop.len()), (0, 0, 0));
}

#[test]
fn a_rolling_update_has_no_gap() {
    let cluster = TestCluster::running(&[4], spec("a", 2));
    let plan = preview(&cluster.state, &spec("b", 3));
    assert_eq!((plan.gap, plan.start, plan.stop.len()), (None, 3, 2));
}

#[test]
fn a_shared_volume_causes_a_gap() {
    let cluster = TestCluster::running(&[4], with_volume("a", ""));
    let plan = preview(
        &cluster.state,
        &with_volume("b", "update: {before: [migrate]}"),
    );
    assert!(plan.gap.is_some());
    assert_eq!(
        plan.steps,
        [
            "Stop 1 old instance.",
            "Run `migrate` once.",
            "Start 1 instance."
        ]
    );
}

#[test]
fn a_lack_of_capacity_is_announced() {
    let cluster = TestCluster::running(&[1], spec("a", 1));
    let plan = preview(&cluster.state, &spec("b", 1));
    assert!(plan.warnings[0].contains("would fail"));
}
