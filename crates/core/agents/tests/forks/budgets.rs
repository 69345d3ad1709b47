//! An agent and its forks spend one budget.

use super::*;

/// The original with a budget of 10 tokens, and two forks in a turn.
fn family() -> (World, [AgentId; 3]) {
    let (mut w, a) = after_two_turns();
    w.run(set_budget(a, |it| it.tokens = Some(10)));
    let [b, c] = ["b", "c"].map(|text| w.fork(a, 1, text));
    w.wake_fork(b);
    w.wake_fork(c);
    (w, [a, b, c])
}

fn spend(w: &mut World, id: AgentId, tokens: u64) {
    w.act(id, "calls/model", A::Local);
    let finish = finish_with("calls/model", |it| it.usage.tokens = tokens);
    w.call(id, finish);
}

#[test]
fn a_spent_budget_stops_every_member_before_its_next_step() {
    let (mut w, [a, b, c]) = family();
    spend(&mut w, b, 10);
    assert_eq!(w.call(c, begin("calls/pay", A::Local)), CommandReply::Held);
    for id in [a, b, c] {
        assert_eq!(w.reason(id), AgentReason::BudgetReached);
    }
    assert_eq!(w.rejects(resume(c, None)).reason, Reason::WrongState);
    let another = w.new_fork(a, 1, "d");
    assert_eq!(w.rejects(C::Fork(another)).reason, Reason::WrongState);
}

#[test]
fn a_higher_budget_for_one_member_continues_those_that_it_paused() {
    let (mut w, [a, b, c]) = family();
    w.run(C::Pause(a));
    spend(&mut w, b, 10);
    w.call(c, begin("calls/pay", A::Local));
    w.run(set_budget(c, |it| it.tokens = Some(20)));
    assert_eq!(w.agent(a).budget.as_ref().unwrap().tokens, Some(20));
    let paused = [a, b, c].map(|id| w.agent(id).is_paused());
    assert_eq!(paused, [true, false, false]);
}

#[test]
fn the_oldest_fork_takes_over_the_budget_of_a_deleted_original() {
    let (mut w, [a, b, c]) = family();
    spend(&mut w, c, 6);
    w.remove(a);
    assert_eq!(w.table.budget_holder(w.agent(c)).unwrap().id, b);
    spend(&mut w, b, 4);
    assert_eq!(w.reason(b), AgentReason::BudgetReached);
    assert_eq!(w.call(c, begin("calls/pay", A::Local)), CommandReply::Held);
}

#[test]
fn a_turn_of_the_original_does_not_show_the_usage_of_a_fork() {
    let (mut w, [a, b, _]) = family();
    w.open_turn(a);
    spend(&mut w, b, 3);
    spend(&mut w, a, 1);
    w.save_turn(a, "3");
    assert_eq!(w.table.turns(a).last().unwrap().usage.tokens, 1);
    assert_eq!(w.agent(a).usage.tokens, 4);
}
