//! The rules that admit, delay and refuse a call.

use prism_types::model::Admission::Granted;
use prism_types::model::RefusalCause::*;

use super::*;

fn cost(nanos: u64) -> ModelBudget {
    ModelBudget {
        cost: Some(NanoUsd(nanos)),
        ..ModelBudget::default()
    }
}

#[test]
fn work_is_limited_once_any_of_its_holders_is() {
    let (mut leader, _, [meter, ..]) = Leader::with_job(ModelBudget::default());
    assert!(!leader.hear(meter.node, &meter.snapshot).unwrap().is_limited);
    let holder = AllowanceHolder::Namespace(name("default"));
    leader.w.ok(allowance(holder, tokens(1)));
    assert!(leader.hear(meter.node, &meter.snapshot).unwrap().is_limited);
}

#[test]
fn a_call_waits_for_reservations_and_proceeds_when_they_are_released() {
    let (mut leader, _, [mut a, mut b, _]) = Leader::with_job(tokens(10));
    assert_eq!(leader.call(&mut a, 10), Granted);
    waits(leader.call(&mut b, 10), BudgetReserved);
    a.finish(1, 9);
    leader.read(&a);
    assert_eq!(leader.ask(&mut b, 1), Granted);
}

#[test]
fn a_repeated_request_reserves_nothing_more() {
    let (mut leader, _, [mut a, mut b, _]) = Leader::with_job(tokens(10));
    let number = a.begin(6);
    for _ in 0..3 {
        assert_eq!(leader.answer(a.node, &a.request(number)), Granted);
    }
    assert_eq!(leader.call(&mut b, 6), Granted);
}

#[test]
fn a_spent_limit_names_its_holder_and_the_command_that_raises_it() {
    let (mut leader, job, [mut a, ..]) = Leader::with_job(cost(2_000_000_000));
    a.spend(2_500_000_000);
    let message = refused(leader.call(&mut a, 1), BudgetSpent);
    assert!(message.contains("$2.50 of $2.00"), "{message}");
    let fix = format!("prismctl model budget {job} --max-model-usd N");
    assert!(message.contains(&fix), "{message}");

    let (work, budget) = (job.0, ModelBudget::default());
    leader.w.ok(ModelCommand::SetBudget { work, budget });
    assert_eq!(leader.call(&mut a, 1), Granted);
    let holder = AllowanceHolder::Namespace(name("default"));
    leader.w.ok(allowance(holder, tokens(5)));
    let message = refused(leader.call(&mut a, 1), BudgetSpent);
    let fix = "prismctl allowance set namespace:default --model-tokens N";
    assert!(message.contains(fix), "{message}");
}

#[test]
fn an_outdated_snapshot_neither_releases_nor_revives_a_call() {
    let (mut leader, _, [mut a, mut b, _]) = Leader::with_job(tokens(10));
    let before = a.snapshot.clone();
    assert_eq!(leader.call(&mut a, 10), Granted);
    let during = a.request(1);
    leader.hear(a.node, &before);
    waits(leader.call(&mut b, 1), BudgetReserved);
    a.finish(1, 1);
    leader.read(&a);
    waits(leader.answer(a.node, &during), Unavailable);
    assert_eq!(leader.ask(&mut b, 1), Granted);
}

#[test]
fn a_silent_node_is_asked_and_then_loses_its_reservations() {
    let (mut leader, _, [mut a, mut b, _]) = Leader::with_job(tokens(10));
    assert_eq!(leader.call(&mut a, 10), Granted);
    leader.w.advance(299_999);
    leader.admission.expire(leader.w.now);
    waits(leader.call(&mut b, 1), BudgetReserved);
    assert_eq!(
        leader.admission.nodes_to_read(leader.w.now),
        [a.node].into()
    );
    leader.w.advance(1);
    leader.admission.expire(leader.w.now);
    assert_eq!(leader.ask(&mut b, 1), Granted);
}

#[test]
fn a_rate_limit_covers_any_minute() {
    let (mut leader, _, [mut a, mut b, _]) = Leader::with_job(ModelBudget {
        calls_per_minute: Some(2),
        ..ModelBudget::default()
    });
    assert_eq!(leader.call(&mut a, 1), Granted);
    leader.w.advance(50_000);
    assert_eq!(leader.call(&mut a, 1), Granted);
    let answer = leader.call(&mut b, 1);
    assert!(matches!(answer, Admission::Later(Millis(10_000), _)));
    leader.w.advance(10_000);
    assert_eq!(leader.ask(&mut b, 1), Granted);
    waits(leader.call(&mut b, 1), RateLimited);
}

#[test]
fn an_unpriced_model_is_refused_only_under_a_cost_limit() {
    let answer = |budget| {
        let (mut leader, _, [mut a, ..]) = Leader::with_job(budget);
        let number = a.begin(1);
        a.snapshot.open[0].reserved.cost = None;
        leader.ask(&mut a, number)
    };
    assert_eq!(answer(tokens(10)), Granted);
    assert!(refused(answer(cost(10)), Unpriced).contains("model price set \"m\""));
}

#[test]
fn an_endpoint_that_cannot_be_metered_is_refused_under_a_limit() {
    let (mut leader, _, [mut a, ..]) = Leader::with_job(tokens(10));
    let number = a.begin(1);
    let mut request = a.request(number);
    request.is_meterable = false;
    refused(leader.answer(a.node, &request), Unmetered);
}

#[test]
fn an_unmetered_reply_stops_calls_until_it_is_accepted() {
    let (mut leader, job, [mut a, mut b, _]) = Leader::with_job(tokens(10));
    a.spend(0);
    a.snapshot.spent.unmetered = 1;
    leader.read(&a);
    refused(leader.call(&mut b, 1), Unmetered);
    leader.commit();
    refused(leader.call(&mut b, 1), Unmetered);
    leader.w.ok(ModelCommand::AcceptUnmetered(job.0));
    assert_eq!(leader.call(&mut b, 1), Granted);
}

#[test]
fn a_call_that_ends_without_admission_counts_as_one_refusal() {
    let (mut leader, _, [mut a, ..]) = Leader::with_job(tokens(0));
    leader.call(&mut a, 1);
    leader.ask(&mut a, 1);
    a.close(1);
    leader.read(&a);
    assert_eq!(leader.admission.take_refusals(), [(BudgetSpent, 1)].into());
}

#[test]
fn a_new_leader_adopts_the_calls_in_progress_before_it_admits_more() {
    let (mut leader, _, [mut a, mut b, c]) = Leader::with_job(tokens(10));
    assert_eq!(leader.call(&mut a, 10), Granted);
    leader.fail_over();
    waits(leader.call(&mut b, 1), Unavailable);
    for meter in [&a, &b, &c] {
        leader.read(meter);
    }
    waits(leader.ask(&mut b, 1), BudgetReserved);
}

#[test]
fn a_new_leader_waits_only_briefly_for_a_missing_node() {
    let (mut leader, _, [mut a, b, _]) = Leader::with_job(tokens(10));
    leader.fail_over();
    leader.w.advance(5_000);
    assert_eq!(leader.call(&mut a, 1), Granted);
    assert!(
        leader
            .admission
            .nodes_to_read(leader.w.now)
            .contains(&b.node)
    );
}

#[test]
fn a_new_leader_does_not_wait_for_the_node_of_a_pool() {
    let (Leader { mut w, .. }, _, [a, b, c]) = Leader::with_job(tokens(10));
    let mut record = w.state.node(c.node).unwrap().record().clone();
    record.pool = Some(name("burst"));
    w.state.apply(&[ClusterChange::Node(record.into()).into()]);
    let admission = CallAdmission::new(&w.state, w.now);
    assert_eq!(admission.nodes_to_read(w.now), [a.node, b.node].into());
}

#[test]
fn a_free_model_passes_a_spent_limit_on_cost_but_not_one_on_tokens() {
    for (budget, is_granted) in [(cost(10), true), (tokens(10), false)] {
        let (mut leader, _, [mut a, ..]) = Leader::with_job(budget);
        a.spend(10);
        let number = a.begin(5);
        a.snapshot.open[0].reserved.cost = Some(NanoUsd(0));
        assert_eq!(leader.ask(&mut a, number) == Granted, is_granted);
    }
}
