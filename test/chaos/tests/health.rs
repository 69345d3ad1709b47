//! Plants problems in the API's views, and expects each to need its own condition.

use prism_api::ConditionView;
use prism_chaos::health::{ClusterView, UnhealedProblem};
use prism_types::ConditionKind::{
    self, BackupDamaged, BackupFailed, BackupOverdue, BackupRepository, ServerReplication,
    VolumeRolledBack, VolumeUnavailable,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn view<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).expect("the view has its required fields")
}

fn condition(kind: ConditionKind, subject: &str) -> ConditionView {
    view(json!({
        "kind": kind.as_str(), "subject": subject, "severity": "warning", "message": "", "since": 0,
    }))
}

#[test]
fn only_a_condition_of_the_same_kind_and_subject_names_a_problem() {
    let problem = UnhealedProblem::new(BackupRepository, "main");
    assert!(problem.is_named_by(&[condition(BackupRepository, "main")]));
    assert!(problem.is_named_by(&[condition(BackupRepository, "main/cluster")]));
    assert!(!problem.is_named_by(&[
        condition(BackupRepository, "main2"),
        condition(BackupFailed, "main"),
    ]));
}

#[test]
fn no_condition_excuses_an_unresponsive_node() {
    let cluster = ClusterView {
        unresponsive_nodes: 1,
        ..ClusterView::default()
    };
    let problem = cluster.problems().remove(0);
    assert!(!problem.is_named_by(&[condition(VolumeUnavailable, &problem.subject)]));
}

#[test]
fn a_server_must_vote_and_have_the_whole_log() {
    let server = |name: &str, voter: bool, behind: Option<u64>| {
        view(json!({
            "number": 1, "name": name, "address": "", "leader": false, "voter": voter, "behind": behind,
        }))
    };
    let cluster = ClusterView {
        servers: vec![
            server("healthy", true, Some(0)),
            server("lagging", true, Some(1)),
            server("silent", true, None),
            server("learner", false, Some(0)),
        ],
        ..ClusterView::default()
    };
    let expected =
        ["lagging", "silent", "learner"].map(|it| UnhealedProblem::new(ServerReplication, it));
    assert_eq!(cluster.problems(), expected);
}

#[test]
fn a_volume_must_be_available_and_backed_up() {
    let problems = |state: &str, rolled_back: bool, backup: Value| {
        let volume = view(json!({
            "name": "v", "node": "w1", "read_only": false, "state": state, "rolled_back": rolled_back, "backup": backup,
        }));
        let cluster = ClusterView {
            volumes: vec![volume],
            ..ClusterView::default()
        };
        Vec::from_iter(cluster.problems().into_iter().filter_map(|it| it.kind))
    };
    assert_eq!(problems("AVAILABLE", false, json!({"overdue": false})), []);
    assert_eq!(problems("LOST", false, Value::Null), [VolumeUnavailable]);
    assert_eq!(problems("LOST", true, Value::Null), [VolumeRolledBack]);
    assert_eq!(
        problems(
            "AVAILABLE",
            false,
            json!({"overdue": true, "error": "full"})
        ),
        [BackupOverdue, BackupFailed]
    );
}

#[test]
fn damaged_backups_and_repositories_are_problems() {
    let backup = view(json!({
        "id": "1", "volume": "v", "repository": "main", "time": 0, "bytes": 0, "files": 0,
        "earlier_volume": false, "repository_lost": false, "damaged": true,
    }));
    let repository = view(json!({
        "name": "main", "is_default": true, "created": 0,
        "check": {"pending": false, "bytes": 0, "damaged_files": 1, "damaged_backups": 1, "problems": []},
    }));
    let cluster = ClusterView {
        backups: vec![backup],
        repositories: vec![repository],
        ..ClusterView::default()
    };
    let expected = [
        UnhealedProblem::new(BackupDamaged, "v"),
        UnhealedProblem::new(BackupRepository, "main"),
    ];
    assert_eq!(cluster.problems(), expected);
}
