//! Tests whether backups still protect their data, also in repositories that depend on a node.

use super::*;

/// The volume is on n0, and its backup is in the data directory of `node`.
pub(super) fn backed_up_to(node: &str) -> World {
    let mut w = scheduled();
    w.ok(report(1, &[]));
    w.ok(BackupCommand::PutRepository {
        name: name("main"),
        location: RepositoryLocation::Directory {
            node: name(node),
            path: None,
        },
        sealed: vec![1],
    });
    let updated = w.state.find_repository(None).unwrap().updated;
    w.ok(BackupCommand::RepositoryListed(name("main"), updated));
    back_up(&mut w);
    w
}

pub(super) fn with_lost_repository() -> World {
    let mut w = backed_up_to("n1");
    w.ok(ClusterCommand::RemoveNode { id: node_id(1) });
    w
}

#[test]
fn drains_and_removals_list_a_nodes_repository() {
    let w = backed_up_to("n1");
    for (action, effect) in [
        (
            DataAction::DrainNode(node_id(1), &[]),
            DataEffect::Unavailable,
        ),
        (DataAction::RemoveNode(node_id(1), &[]), DataEffect::Abandon),
    ] {
        let entry = data_impact(&w.state, &action).remove(0);
        assert_eq!((entry.kind, entry.effect), (DataKind::Repository, effect));
    }
}

#[test]
fn a_lost_repository_is_a_condition() {
    let w = with_lost_repository();
    let conditions = w.state.derive_conditions(w.now);
    assert!(
        conditions
            .iter()
            .any(|it| it.key.kind == "backup_repository")
    );
}

#[test]
fn a_lost_backup_does_not_satisfy_the_schedule() {
    let w = with_lost_repository();
    assert_eq!(w.state.backup_status(&db(), w.now).unwrap().last, None);
}

#[test]
fn an_older_backup_is_preferred_to_a_lost_one() {
    let (mut w, mut older) = (with_lost_repository(), entry(Id(9), TimeMs(0)));
    older.key.repository = name("extra");
    w.ok(put_repository("extra"));
    w.ok(BackupCommand::AddBackups(vec![older.clone()]));
    assert_eq!(w.state.latest_backup(&db()).unwrap().key, older.key);
}

#[test]
fn only_a_backup_beside_its_volume_gets_a_warning() {
    for (node, expected) in [("n0", true), ("n1", false)] {
        let warning = backed_up_to(node)
            .state
            .local_backup_warning(&db(), &name("main"));
        assert_eq!(warning.is_some(), expected);
    }
}

#[test]
fn backups_up_to_a_final_one_are_of_an_earlier_volume() {
    let mut w = world();
    let mut all = [1_u8, 2, 3].map(|n| entry(Id(n.into()), TimeMs(n.into())));
    all[1].is_final = true;
    w.ok(BackupCommand::AddBackups(all.to_vec()));
    assert_eq!(
        all.map(|it| w.state.is_of_earlier_volume(&it)),
        [true, true, false]
    );
}

#[test]
fn a_loss_suggests_recovery_only_with_a_usable_backup() {
    for (node, expected) in [("n0", false), ("n1", true)] {
        let mut w = backed_up_to(node);
        w.ok(ClusterCommand::RemoveNode { id: node_id(0) });
        let message = w.state.lost_volume_message(DB).unwrap();
        assert_eq!(message.contains("node recover n0"), expected, "{message}");
    }
}

#[test]
fn a_new_namespace_gets_no_backups_of_an_earlier_one() {
    let mut w = world();
    let before = w.now;
    w.advance(HOUR);
    let quota = w.state.namespace(&name("default")).unwrap().quota;
    w.ok(Command::Access(AccessCommand::PutNamespace {
        name: name("team"),
        quota,
        new: None,
        require_microvm: None,
    }));
    for (time, count) in [(before, 0), (w.now, 1)] {
        let mut backup = entry(Id(1), time);
        backup.key.subject = DataSubject::Volume("team.db".to_owned());
        w.ok(BackupCommand::AddBackups(vec![backup]));
        assert_eq!(w.state.backups().count(), count);
    }
}

#[test]
fn a_listing_marks_only_the_newest_backup_of_a_removed_volume_as_final() {
    let w = world();
    let mut listed = [3, 2, 1].map(|id| entry(Id(id), w.now));
    for backup in &mut listed[1..] {
        backup.key.subject = DataSubject::Volume("default.removed".to_owned());
    }
    w.state.mark_orphans(&mut listed);
    assert_eq!(listed.map(|it| it.is_final), [false, true, false]);
}

#[test]
fn a_lost_volume_has_no_condition_while_it_is_being_restored() {
    let mut w = world();
    let restore = OperationKind::Restore {
        backup: back_up(&mut w),
        to: None,
        stop: false,
    };
    let is_reported = |w: &World| has_condition(w, ConditionKind::VolumeUnavailable);
    w.ok(report(0, &[]));
    assert!(is_reported(&w));
    let id = queue(&mut w, restore, db());
    assert!(!is_reported(&w));
    w.ok(BackupCommand::Start(id));
    assert!(!is_reported(&w));
    w.ok(failure(id));
    assert!(is_reported(&w));
}
