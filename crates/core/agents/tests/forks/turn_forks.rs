//! A program forks itself, and continues from the best fork.

use super::*;

pub fn fork_action(text: &str) -> A {
    A::Fork {
        name: text.parse().unwrap(),
        budget: Budget::default(),
    }
}

pub fn adoption(fork: &str, state: bool) -> A {
    let fork = name(fork);
    A::Adopt {
        fork,
        state,
        overwrites_files: false,
    }
}

pub fn fork_self(w: &mut World, id: AgentId, text: &str) -> AgentId {
    let step = w.act(id, &format!("calls/fork-{text}"), fork_action(text));
    let full = name(json(&step)["name"].as_str().unwrap());
    w.table.named(&namespace(), &full).unwrap().id
}

/// The stash that ends the turn of `a` with the state 3, and saves no files.
pub fn ending(w: &World, a: AgentId) -> P {
    let mut stash = w.saving(a, "3");
    stash.directory = None;
    P::Stash(stash)
}

/// `a` is in turn 3, and its fork `a/t3-x` has saved the state 8.
pub fn with_candidate() -> (World, AgentId, AgentId) {
    let (mut w, a) = after_two_turns();
    w.open_turn(a);
    let x = fork_self(&mut w, a, "x");
    w.wake_fork(x);
    w.save_turn(x, "8");
    (w, a, x)
}

#[test]
fn a_fork_has_the_state_before_the_turn_and_the_last_saved_files() {
    let (mut w, a) = after_two_turns();
    w.open_turn(a);
    w.local(a, "calls/prepare");
    w.call(a, P::Checkpoint(version("prepared")));
    let x = fork_self(&mut w, a, "x");
    assert_eq!(w.saved(x), ("2", version("prepared")));
    let steps = Vec::from_iter(w.table.steps(x).map(|it| &*it.name));
    assert_eq!(steps, ["setup"]);
    assert_eq!(w.want(x), ProcessWant::None);
}

#[test]
fn a_replay_creates_no_second_fork() {
    let (mut w, a, x) = with_candidate();
    w.restart(a);
    assert_eq!(fork_self(&mut w, a, "x"), x);
    assert_eq!(w.saved(x).0, "8");
    let twice = w.act(a, "calls/again", fork_action("x"));
    assert_eq!(code(&twice), Reason::Conflict);
}

#[test]
fn forks_answer_calls_in_parallel_and_charge_their_parent() {
    let (mut w, a) = running();
    w.open_turn(a);
    let forks = ["x", "y"].map(|text| fork_self(&mut w, a, text));
    for text in ["x", "y"] {
        w.act(a, &format!("calls/{text}"), call(&format!("a/t1-{text}")));
    }
    for id in forks {
        w.start(id);
        w.begin_turn(id);
        w.act(id, "calls/model", A::Local);
        w.call(id, finish_with("calls/model", |it| it.usage.tokens = 2));
        w.save_turn(id, "8");
    }
    assert_eq!(w.agent(a).counts.open_steps, 0);
    assert_eq!(w.agent(a).usage.tokens, 4);
}

#[test]
fn a_fork_outside_a_turn_or_beside_an_open_step_fails() {
    let (mut w, a) = running();
    let outside = w.act(a, "fork", fork_action("x"));
    w.act(a, "background/nap", A::SleepFor(GRACE));
    w.open_turn(a);
    let beside = w.act(a, "calls/fork", fork_action("x"));
    assert_eq!([code(&outside), code(&beside)], [Reason::WrongState; 2]);
    assert_eq!(w.table.agent_count(), 1);
}

#[test]
fn the_end_of_the_turn_takes_the_files_and_on_request_the_state() {
    for (state, expected) in [(false, "3"), (true, "8")] {
        let (mut w, a, _) = with_candidate();
        w.act(a, "calls/adopt", adoption("a/t3-x", state));
        assert_eq!(w.saved(a), ("2", version("2")));
        w.call(a, ending(&w, a));
        assert_eq!(w.saved(a), (expected, version("8")));
        assert_eq!(w.point(a, 3).directory, version("8"));
        assert!(w.must_stop(a));
    }
}

#[test]
fn a_late_save_of_the_old_process_does_not_replace_adopted_files() {
    let (mut w, a, _) = with_candidate();
    w.act(a, "calls/adopt", adoption("a/t3-x", false));
    w.call(a, ending(&w, a));
    w.call(a, finish_with("setup", |it| it.directory = version("late")));
    assert_eq!(w.agent(a).directory, version("8"));
}

#[test]
fn a_failed_turn_adopts_nothing() {
    let (mut w, a, _) = with_candidate();
    w.act(a, "calls/adopt", adoption("a/t3-x", true));
    w.end_turn(a, failure());
    w.take_turn(a, "4");
    assert_eq!(w.saved(a), ("4", version("4")));
}

#[test]
fn a_dropped_turn_adopts_nothing_and_cancels_its_forks() {
    let (mut w, a, x) = with_candidate();
    w.act(a, "calls/adopt", adoption("a/t3-x", true));
    let mut stash = w.saving(a, "3");
    stash.turn = None;
    w.call(a, P::Stash(stash));
    assert_eq!(w.state(x), AgentState::Cancelled);
    w.take_turn(a, "4");
    assert_eq!(w.saved(a), ("4", version("4")));
}

#[test]
fn a_fork_in_the_middle_of_a_turn_cannot_be_adopted() {
    let (mut w, a, x) = with_candidate();
    w.act(a, "calls/adopt", adoption("a/t3-x", true));
    w.open_turn(x);
    let end = P::Stash(w.saving(a, "3"));
    assert_eq!(w.refuses(a, end), Reason::WrongState);
    let again = w.act(a, "calls/again", adoption("a/t3-x", true));
    assert_eq!(code(&again), Reason::WrongState);
}

#[test]
fn forks_end_with_their_turn_and_are_deleted_when_a_later_turn_forks() {
    let (mut w, a, x) = with_candidate();
    w.save_turn(a, "3");
    assert_eq!(w.state(x), AgentState::Cancelled);
    assert_eq!(w.point(a, 3).obstacle, None);
    w.end(x, crash());
    w.open_turn(a);
    let next = fork_self(&mut w, a, "x");
    w.advance(Millis(0));
    assert_eq!(Vec::from_iter(w.table.children(a).map(|it| it.id)), [next]);
}

#[test]
fn an_unanswered_call_to_a_fork_does_not_prevent_later_forks() {
    let (mut w, a, x) = with_candidate();
    w.act(a, "calls/slow", call("a/t3-x"));
    w.begin_turn(x);
    w.save_turn(a, "3");
    assert_eq!(w.state(x), AgentState::Cancelling);
    assert_eq!(w.point(a, 3).obstacle, None);
    w.open_turn(a);
    fork_self(&mut w, a, "y");
}

#[test]
fn a_diverging_constructor_fails_the_calls_to_its_fork() {
    let (mut w, a) = after_two_turns();
    w.open_turn(a);
    let x = fork_self(&mut w, a, "x");
    w.act(a, "calls/attempt", call("a/t3-x"));
    w.start_diverging(x);
    w.advance(Millis(0));
    let attempt = w.act(a, "calls/attempt", call("a/t3-x"));
    let error = attempt.error.as_ref().unwrap();
    assert!(error.message.contains("own name and key"), "{error:?}");
}

#[test]
fn the_forks_of_a_restored_program_may_also_have_run() {
    let (mut w, a) = after_two_turns();
    w.open_turn(a);
    w.end(a, RunEnd::Lost);
    w.run(C::MarkRestored(a));
    w.start(a);
    let x = fork_self(&mut w, a, "x");
    assert!(w.agent(x).restored);
}
