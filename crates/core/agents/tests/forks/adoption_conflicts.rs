//! An adoption never loses the actor's own work, unless the program asks for that.

use super::turn_forks::{adoption, ending, fork_action, fork_self, with_candidate};
use super::*;
use crate::tickets::ticket_call;

const FORK: &str = "a/t3-x";

fn adopt(w: &mut World, a: AgentId) -> Option<Reason> {
    let step = w.act(a, "calls/adopt", adoption(FORK, false));
    step.error.as_ref().map(|error| error.code)
}

fn begin_writing(name: &str, writes: Option<bool>) -> P {
    begin_with(name, A::Local, |it| it.writes = writes)
}

fn write_file(w: &mut World, a: AgentId, step: &str, text: &str) {
    w.call(a, begin_writing(step, Some(false)));
    w.call(a, finish_with(step, |it| it.directory = version(text)));
}

/// Saves the version `new`, which has the same files as `old`.
fn touch(w: &mut World, a: AgentId, old: &str, new: &str) {
    let report = FileReport::Unchanged {
        committed: version(old),
        version: version(new).unwrap(),
    };
    w.call(a, P::Files(report));
    w.call(a, P::Checkpoint(version(new)));
}

#[test]
fn a_change_since_the_fork_fails_the_step_and_survives_the_turn() {
    let (mut w, a, _) = with_candidate();
    write_file(&mut w, a, "calls/judge", "own");
    assert_eq!(adopt(&mut w, a), Some(Reason::AdoptionConflict));
    w.call(a, ending(&w, a));
    assert_eq!(w.saved(a), ("3", version("own")));
}

#[test]
fn each_fork_is_compared_with_the_files_that_it_started_from() {
    let (mut w, a, _) = with_candidate();
    write_file(&mut w, a, "calls/prepare", "own");
    let y = fork_self(&mut w, a, "y");
    w.wake_fork(y);
    w.save_turn(y, "9");
    touch(&mut w, a, "own", "touched");
    assert_eq!(adopt(&mut w, a), Some(Reason::AdoptionConflict));
    w.act(a, "calls/later", adoption("a/t3-y", false));
    w.call(a, ending(&w, a));
    assert_eq!(w.agent(a).directory, version("9"));
}

#[test]
fn saves_that_change_nothing_do_not_prevent_an_adoption() {
    let (mut w, a, _) = with_candidate();
    write_file(&mut w, a, "calls/judge", "2");
    touch(&mut w, a, "2", "touched");
    assert_eq!(adopt(&mut w, a), None);
    touch(&mut w, a, "touched", "again");
    w.call(a, ending(&w, a));
    assert_eq!(w.agent(a).directory, version("8"));
}

#[test]
fn a_comparison_with_an_earlier_version_does_not_count() {
    let (mut w, a, _) = with_candidate();
    touch(&mut w, a, "1", "touched");
    assert_eq!(adopt(&mut w, a), Some(Reason::AdoptionConflict));
}

#[test]
fn an_open_step_prevents_an_adoption_if_it_may_write() {
    let conflict = Some(Reason::AdoptionConflict);
    for (writes, expected) in [
        (None, conflict),
        (Some(true), conflict),
        (Some(false), None),
    ] {
        let (mut w, a, _) = with_candidate();
        w.call(a, begin_writing("calls/judge", writes));
        assert_eq!(adopt(&mut w, a), expected, "{writes:?}");
    }
}

#[test]
fn a_step_can_contain_the_adoption() {
    let (mut w, a, _) = with_candidate();
    w.call(a, begin_writing("calls/tool", None));
    w.act(a, "calls/tool/adopt", adoption(FORK, false));
    w.call(a, finish("calls/tool"));
    w.call(a, ending(&w, a));
    assert_eq!(w.agent(a).directory, version("8"));
}

#[test]
fn a_save_after_the_adoption_lets_the_turn_only_fail() {
    let (mut w, a, _) = with_candidate();
    adopt(&mut w, a);
    write_file(&mut w, a, "calls/announce", "own");
    assert_eq!(w.refuses(a, ending(&w, a)), Reason::AdoptionConflict);
    w.end_turn(a, failure());
    assert_eq!(w.agent(a).directory, version("own"));
}

#[test]
fn the_save_that_ends_the_turn_is_checked_too() {
    let (mut w, a, _) = with_candidate();
    adopt(&mut w, a);
    let end = P::Stash(w.saving(a, "3"));
    assert_eq!(w.refuses(a, end), Reason::AdoptionConflict);
}

#[test]
fn work_on_files_after_the_adoption_fails_without_running() {
    let (mut w, a, _) = with_candidate();
    adopt(&mut w, a);
    for (step, action) in [("calls/read", A::Local), ("calls/next", fork_action("y"))] {
        assert_eq!(code(&w.act(a, step, action)), Reason::AdoptionConflict);
    }
    assert_eq!(w.table.agent_count(), 2);
}

#[test]
fn no_step_after_the_adoption_starts_on_a_ticket() {
    let (mut w, a, _) = with_candidate();
    let gets_ticket = |w: &mut World, step: &str| {
        w.call(a, begin_writing(step, Some(false)));
        let reply = w.call(a, ticket_call(None, Some(finish(step))));
        matches!(reply, CommandReply::Ticketed(..))
    };
    assert!(gets_ticket(&mut w, "calls/before"));
    adopt(&mut w, a);
    assert!(!gets_ticket(&mut w, "calls/after"));
}

#[test]
fn a_program_can_ask_to_discard_its_changes() {
    let (mut w, a, _) = with_candidate();
    write_file(&mut w, a, "calls/judge", "own");
    let action = A::Adopt {
        fork: name(FORK),
        state: false,
        overwrites_files: true,
    };
    w.act(a, "calls/adopt", action);
    w.save_turn(a, "3");
    assert_eq!(w.agent(a).directory, version("8"));
}

#[test]
fn a_turn_that_has_changed_its_state_can_take_only_the_files() {
    let (mut w, a, _) = with_candidate();
    let mut stash = w.saving(a, "3");
    (stash.directory, stash.changed_state) = (None, true);
    w.act(a, "calls/all", adoption(FORK, true));
    let refusal = w.refuses(a, P::Stash(stash.clone()));
    assert_eq!(refusal, Reason::AdoptionConflict);
    adopt(&mut w, a);
    w.call(a, P::Stash(stash));
    assert_eq!(w.saved(a), ("3", version("8")));
}
