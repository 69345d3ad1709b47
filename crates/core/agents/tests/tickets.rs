//! Tickets: when they are granted, and what becomes of the step that starts on one.

use crate::world::*;

fn retried(name: &str) -> P {
    begin_with(name, A::Local, |begin| begin.on_crash = OnCrash::Retry)
}

/// Spends a ticket on the step that `begin` requests, or returns it.
pub fn spend(number: u64, begin: Option<P>) -> SpentTicket {
    let step = match begin {
        Some(P::Begin(begin)) => Some((*begin, Millis(20))),
        _ => None,
    };
    SpentTicket { number, step }
}

/// Spends a ticket, and asks for another one if `finish` is given.
pub fn ticket_call(spent: Option<SpentTicket>, finish: Option<P>) -> P {
    let finish = match finish {
        Some(P::Finish(finish)) => Some(*finish),
        _ => None,
    };
    P::Ticket(Box::new(TicketCall {
        spent,
        renews: finish.is_some(),
        finish,
    }))
}

fn granted(w: &mut World, id: AgentId, call: P) -> Option<StepTicket> {
    match w.call(id, call) {
        CommandReply::Ticketed(_, ticket) => Some(ticket),
        _ => None,
    }
}

fn with_ticket() -> (World, AgentId, StepTicket) {
    let (mut w, a) = running();
    w.call(a, retried("first"));
    let ticket = granted(&mut w, a, ticket_call(None, Some(finish("first"))));
    (w, a, ticket.expect("a ticket"))
}

fn restart_and_replay(w: &mut World, id: AgentId) {
    w.restart(id);
    w.call(id, P::Replay(ReplayUpdate::Stage(ReplayStage::Done)));
}

#[test]
fn each_step_costs_one_commit_of_two_records() {
    for steps in [30, 300] {
        let (mut w, a, mut ticket) = with_ticket();
        let mut records = 0;
        for name in (0..steps).map(|number| format!("step{number}")) {
            let spent = spend(ticket.number, Some(retried(&name)));
            let call = ticket_call(Some(spent), Some(finish(&name)));
            ticket = granted(&mut w, a, call).expect("the next ticket");
            records += w.changes.iter().filter_map(AgentChange::key).count();
        }
        assert_eq!(records, 2 * steps);
        assert_eq!(w.agent(a).counts.steps as usize, steps + 1);
    }
}

#[test]
fn a_ticket_gives_the_effect_key_that_the_leader_records() {
    let (mut w, a) = running();
    for (fiber, number) in [("", 1), ("f", 1), ("f", 2)] {
        w.call(a, stash(fiber, number));
    }
    w.call(a, retried("first"));
    let ticket = granted(&mut w, a, ticket_call(None, Some(finish("first")))).expect("a ticket");
    for (name, stash) in [("x", 1), ("f/x", 2), ("f/g/x", 0)] {
        let key = w.step(a, retried(name)).effect_key;
        assert_eq!(ticket.effect_key(a, name, Some(stash)), Some(key));
        assert_eq!(ticket.effect_key(a, name, Some(stash + 1)), None);
    }
    assert_eq!(ticket.effect_key(a, "", None), None);
}

#[test]
fn there_is_no_ticket_when_a_new_step_would_be_held() {
    let hindrances: [fn(AgentId) -> C; 5] = [C::Pause, C::Cancel, C::MarkRestored, upgrade, |id| {
        set_budget(id, |budget| budget.tokens = Some(1))
    }];
    for (index, hinder) in hindrances.into_iter().enumerate() {
        let (mut w, a) = running();
        w.call(a, retried("x"));
        w.run(hinder(a));
        let costly = finish_with("x", |finish| finish.usage.tokens = 1);
        let ticket = granted(&mut w, a, ticket_call(None, Some(costly)));
        assert_eq!(ticket, None, "{index}");
    }
}

#[test]
fn there_is_no_ticket_once_the_step_has_spent_an_ancestors_budget() {
    let (mut w, a) = running();
    let child = w.child(a, "b");
    w.run(set_budget(a, |budget| budget.tokens = Some(1)));
    w.call(child, retried("x"));
    let costly = finish_with("x", |finish| finish.usage.tokens = 1);
    assert_eq!(
        granted(&mut w, child, ticket_call(None, Some(costly))),
        None
    );
}

#[test]
fn there_is_no_ticket_during_a_replay() {
    let (mut w, a) = running();
    w.local(a, "recorded");
    w.restart(a);
    w.call(a, retried("x"));
    let call = ticket_call(None, Some(finish("x")));
    assert_eq!(granted(&mut w, a, call), None);
}

#[test]
fn a_step_that_parks_cannot_use_a_ticket() {
    let (mut w, a, ticket) = with_ticket();
    let spent = spend(ticket.number, Some(begin("x", A::Local)));
    assert_eq!(
        w.refuses(a, ticket_call(Some(spent), None)),
        Reason::Invalid
    );
}

#[test]
fn a_resend_grants_no_usable_ticket() {
    let (mut w, a, ticket) = with_ticket();
    let resend = ticket_call(None, Some(finish("first")));
    let again = granted(&mut w, a, resend.clone()).expect("the held ticket");
    assert_eq!((again.number, again.is_usable), (ticket.number, false));
    w.call(a, ticket_call(Some(spend(ticket.number, None)), None));
    assert_eq!(granted(&mut w, a, resend), None);
}

#[test]
fn a_late_begin_shows_the_step_as_running_since_its_start() {
    let (mut w, a, ticket) = with_ticket();
    w.advance(Millis(50));
    let spent = spend(ticket.number, Some(retried("x")));
    w.call(a, ticket_call(Some(spent.clone()), None));
    let step = w.table.step(a, "x").expect("a step");
    assert_eq!(step.state, StepState::Running);
    assert_eq!(w.now.since(step.started), Millis(20));
    // The outcome was sent before the host had the reply.
    assert!(granted(&mut w, a, ticket_call(Some(spent), Some(finish("x")))).is_some());
    assert_eq!(w.table.step(a, "x").expect("a step").attempt, 1);
}

#[test]
fn a_pause_waits_for_the_step_on_a_ticket() {
    let (mut w, a, ticket) = with_ticket();
    w.run(C::Pause(a));
    assert!(!w.must_stop(a));
    let spent = spend(ticket.number, Some(retried("x")));
    let step = w.step(a, ticket_call(Some(spent), Some(finish("x"))));
    assert_eq!(step.state, StepState::Completed);
    assert!(w.must_stop(a));
}

#[test]
fn a_replaced_run_cannot_redeem_its_ticket() {
    let (mut w, a, ticket) = with_ticket();
    let spent = spend(ticket.number, Some(retried("x")));
    let stale = w.program(a, ticket_call(Some(spent), Some(finish("x"))));
    w.restart(a);
    assert_eq!(w.rejects(stale).reason, Reason::Fenced);
}

#[test]
fn a_lost_ticket_counts_as_an_attempt_of_each_step_that_may_have_used_it() {
    let (mut w, a, _) = with_ticket();
    restart_and_replay(&mut w, a);
    assert_eq!(w.local(a, "parks").attempt, 1);
    for name in ["x", "y"] {
        let step = w.step(a, retried(name));
        assert_eq!((step.attempt, step.used_attempts), (2, 2));
    }
    w.call(a, finish("x"));
    assert_eq!(w.step(a, retried("z")).attempt, 1);
}

#[test]
fn a_returned_ticket_costs_no_attempt() {
    let (mut w, a, ticket) = with_ticket();
    w.call(a, ticket_call(Some(spend(ticket.number, None)), None));
    restart_and_replay(&mut w, a);
    assert_eq!(w.step(a, retried("x")).attempt, 1);
}

#[test]
fn a_ticket_in_a_backup_does_not_release_a_restored_step() {
    let (mut w, a, _) = with_ticket();
    w.end(a, RunEnd::Lost);
    w.run(C::MarkRestored(a));
    w.start(a);
    assert_eq!(w.call(a, retried("x")), CommandReply::Held);
    assert_eq!(w.reason(a), AgentReason::Restored);
}
