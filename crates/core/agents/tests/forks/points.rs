//! The points that turns leave, and how long they last.

use std::collections::BTreeSet;

use super::*;

fn roots(table: &AgentTable) -> BTreeSet<(BlobKind, BlobRef)> {
    let mut roots = BTreeSet::from_iter(table.cold_blobs().roots(&namespace()));
    table.visit_blobs(|_, kind, blob| _ = roots.insert((kind, blob)));
    roots
}

fn sleep(w: &mut World, id: AgentId) {
    let receive = w.begin_turn(id);
    w.sleep_on(id, &receive);
}

#[test]
fn a_point_with_an_unfinished_step_is_refused_by_name() {
    let (mut w, a) = running();
    w.act(a, "background/nap", A::SleepFor(GRACE));
    w.take_turn(a, "1");
    let refusal = w.rejects(C::Fork(w.new_fork(a, 1, "b")));
    assert_eq!(refusal.reason, Reason::WrongState);
    assert!(refusal.message.contains("background/nap"), "{refusal}");
}

#[test]
fn only_the_points_with_an_active_child_are_refused() {
    let (mut w, a) = running();
    let child = w.child(a, "helper");
    w.take_turn(a, "1");
    w.call(child, fail());
    w.take_turn(a, "2");
    w.run(resume(child, None));
    w.take_turn(a, "3");
    let active = Some(ForkObstacle::ActiveChild(name("a/helper")));
    let obstacles = [1, 2, 3].map(|turn| w.point(a, turn).obstacle.clone());
    assert_eq!(obstacles, [active.clone(), None, active]);
    let refusal = w.rejects(C::Fork(w.new_fork(a, 1, "b")));
    assert!(refusal.message.contains("a/helper"), "{refusal}");
}

#[test]
fn a_long_journal_outside_turns_is_not_copied_into_each_point() {
    let (mut w, a) = running();
    for number in 0..=FORK_JOURNAL_BYTES_MAX / 512 {
        w.local(a, &format!("setup-{number}"));
    }
    w.take_turn(a, "1");
    let point = w.point(a, 1);
    assert_eq!(point.obstacle, Some(ForkObstacle::LargeJournal));
    assert!(point.steps.is_empty());
}

#[test]
fn a_point_notes_the_steps_that_an_inner_stash_dropped() {
    let (mut w, a) = after_two_turns();
    w.open_turn(a);
    w.local(a, "calls/loop/pay");
    w.call(a, stash("calls/loop", 1));
    w.save_turn(a, "3");
    let hidden = [2, 3].map(|turn| w.point(a, turn).hides_steps);
    assert_eq!(hidden, [false, true]);
}

#[test]
fn a_point_keeps_its_directory_and_state_from_collection() {
    let (mut w, a) = running();
    let large = format!("{:?}", "x".repeat(2 * INLINE_MAX));
    w.take_turn(a, &large);
    w.take_turn(a, "2");
    let (roots, blob) = (roots(&w.table), BlobRef::of(large.as_bytes()));
    assert!(roots.contains(&(BlobKind::Directory, blob)));
    assert!(roots.contains(&(BlobKind::Payload, blob)));
}

#[test]
fn an_agent_with_replaced_files_cools_only_once_its_points_are_measured() {
    let (mut w, a) = after_two_turns();
    sleep(&mut w, a);
    assert!(!w.table.cools_whole(a) && w.twin.table.is_resident(a));
    w.archive_points(a, 1, 2);
    let cold = &w.twin.table;
    assert!(!cold.is_resident(a));
    assert_eq!(cold.fork_point_bytes_in(&namespace()), 100);
    let archive = cold.archived_fork_points(a).unwrap().blob;
    assert!(roots(cold).contains(&(BlobKind::Archive, archive)));
}

#[test]
fn only_the_newest_archive_keeps_points() {
    let (mut w, a) = after_two_turns();
    let (dropped, kept) = (w.new_fork(a, 1, "b"), w.new_fork(a, 2, "c"));
    w.archive_points(a, 1, 1);
    w.archive_points(a, 2, 2);
    assert_eq!(w.table.fork_point_bytes_in(&namespace()), 100);
    assert_eq!(w.rejects(C::Fork(dropped)).reason, Reason::NotFound);
    w.create_fork(kept);
}

#[test]
fn a_point_keeps_its_program_until_it_expires() {
    let (mut w, a) = running();
    w.take_turn(a, "1");
    sleep(&mut w, a);
    w.run(upgrade(a));
    let (old, new) = (Digest::of(b"v1"), w.new_fork(a, 1, "b"));
    assert_eq!(w.twin.table.program_users(&old), 1);
    let b = w.create_fork(new.clone());
    assert_eq!(w.agent(b).program, old);
    w.run(C::Delete(b));
    w.advance(TURN_RETENTION);
    assert_eq!(w.table.program_users(&old), 0);
    assert_eq!(w.table.oldest_fork_point(a), None);
    assert_eq!(w.rejects(C::Fork(new)).reason, Reason::WrongState);
}

#[test]
fn a_sub_agent_leaves_no_points() {
    let (mut w, a) = running();
    let child = w.child(a, "helper");
    w.take_turn(child, "1");
    assert_eq!(w.table.oldest_fork_point(child), None);
}

#[test]
fn a_fork_refers_to_its_original_for_the_turns_before_its_own() {
    let (mut w, a) = after_two_turns();
    let b = w.fork(a, 2, "b");
    for turn in [None, Some(1), Some(2)] {
        let error = w.table.missing_fork_point(w.agent(b), turn);
        assert!(error.message.ends_with("fork a instead"), "{error:?}");
    }
}
