//! Tests the states of volume records.

use prism_state::VolumeState::{Available, Lost, Replaced};
use prism_state::{AccessCommand, ClusterCommand, Command, Quota, VolumeCommand, VolumeState};
use prism_state_kit::{World, job_id, name, namespace, node_id, registration};
use prism_types::{Bytes, NodeState, Reason};

const DB: &str = "default.db";

pub fn report(node: u32, keys: &[&str]) -> Command {
    let mut node = registration(node, 2);
    node.offers.managed_volumes = keys
        .iter()
        .map(|key| ((*key).to_owned(), Bytes::mib(8)))
        .collect();
    Command::Cluster(ClusterCommand::RegisterNode(Box::new(node)))
}

fn with_volume(key: &str) -> World {
    let mut w = World::for_workloads();
    w.ok(report(0, &[key]));
    w
}

fn with_lost_volume(key: &str) -> World {
    let mut w = with_volume(key);
    w.ok(ClusterCommand::RemoveNode { id: node_id(0) });
    w
}

fn abandon(w: &World, key: &str) -> Command {
    let lost = w.state.volume_loss(w.state.volume(key).unwrap());
    Command::Volume(VolumeCommand::Abandon(vec![lost]))
}

/// Also checks the invariants and a reload.
fn states(w: &World) -> Vec<VolumeState> {
    w.check();
    w.state.volumes().map(|volume| volume.state).collect()
}

#[test]
fn the_upgrade_adopts_the_volumes_of_an_offline_node() {
    let mut w = World::new(0, 0);
    w.ok(report(0, &[DB]));
    w.set_node_state(0, NodeState::Offline);
    assert_eq!(states(&w), [Available]);
    assert!(!w.store.keys().any(|key| key.starts_with(b"volumes/")));
    w.ok(ClusterCommand::UpgradeFormat);
    assert_eq!(states(&w), [Available]);
}

#[test]
fn removing_a_node_loses_its_volumes() {
    let w = with_lost_volume(DB);
    assert_eq!(states(&w), [Lost]);
    assert!(w.events().iter().any(|event| &*event.kind == "volume.lost"));
}

#[test]
fn a_volume_is_lost_while_its_node_reports_without_it() {
    let mut w = with_volume(DB);
    w.ok(report(0, &[]));
    assert_eq!(states(&w), [Lost]);
    w.ok(report(0, &[DB]));
    assert_eq!(states(&w), [Available]);
}

#[test]
fn a_requested_deletion_is_not_a_loss() {
    let mut w = with_volume(DB);
    w.ok(VolumeCommand::SetRemoving {
        copies: vec![(DB.to_owned(), node_id(0))],
        removing: true,
    });
    w.ok(report(0, &[DB]));
    w.ok(report(0, &[]));
    assert!(states(&w).is_empty());
}

#[test]
fn the_volume_of_a_removed_job_is_not_lost() {
    let mut w = with_volume(&format!("default.scratch.{}", job_id(1).0));
    w.ok(report(0, &[]));
    assert!(states(&w).is_empty());
}

#[test]
fn a_lost_volume_returns_under_any_node_id() {
    for node in [0, 1] {
        let mut w = with_lost_volume(DB);
        w.ok(report(node, &[DB]));
        assert_eq!(states(&w), [Available]);
    }
}

#[test]
fn a_volume_that_has_returned_is_not_abandoned() {
    let mut w = with_lost_volume(DB);
    let late = abandon(&w, DB);
    w.ok(report(0, &[DB]));
    w.ok(late);
    assert_eq!(states(&w), [Available]);
}

#[test]
fn a_copy_that_returns_after_its_replacement_is_not_offered() {
    let mut w = with_lost_volume(DB);
    w.ok(abandon(&w, DB));
    w.ok(report(1, &[DB]));
    w.ok(report(0, &[DB]));
    assert_eq!(states(&w), [Replaced, Available]);
    let node = w.state.node(node_id(0)).unwrap().record();
    assert!(node.offers.managed_volumes.is_empty());
}

#[test]
fn removing_a_node_says_that_its_copy_was_replaced() {
    let mut w = with_lost_volume(DB);
    w.ok(abandon(&w, DB));
    w.ok(report(1, &[DB]));
    w.ok(report(0, &[DB]));
    let action = prism_state::DataAction::RemoveNode(node_id(0), &[]);
    let impact = prism_state::data_impact(&w.state, &action);
    assert_eq!(impact[0].detail, "it is an outdated copy that no work uses");
}

#[test]
fn an_old_copy_does_not_stand_in_for_its_lost_replacement() {
    let mut w = with_lost_volume(DB);
    w.ok(abandon(&w, DB));
    w.ok(report(1, &[DB]));
    w.ok(ClusterCommand::RemoveNode { id: node_id(1) });
    w.ok(report(0, &[DB]));
    assert_eq!(states(&w), [Replaced, Lost]);
}

#[test]
fn a_namespace_is_removed_only_after_its_lost_volumes() {
    let mut w = with_lost_volume("team.db");
    w.ok(namespace("team", Quota::default()));
    let remove = Command::Access(AccessCommand::RemoveNamespace { name: name("team") });
    assert_eq!(w.err(remove.clone()).reason, Reason::Conflict);
    w.ok(abandon(&w, "team.db"));
    w.ok(remove);
    assert!(!w.store.keys().any(|key| key.starts_with(b"volumes/")));
}

#[test]
fn a_node_with_a_volume_is_not_removed_automatically() {
    assert!(with_volume(DB).state.holds_user_data(node_id(0)));
    assert!(!World::for_workloads().state.holds_user_data(node_id(0)));
}
