//! Tests when calls are admitted, held and refused.

use prism_meter::MeterIdentity;
use prism_types::Id;
use prism_types::model::{ModelPrice, NanoUsd, RefusalCause};

use super::simulation::{FakeLeader, SimulatedHub, later};
use super::{JOB, identity, spend};
use crate::table::{HubStep, OPEN_CALLS_MAX};

#[test]
fn an_unlimited_call_is_admitted_without_the_leader() {
    let mut hub = SimulatedHub::new(FakeLeader::default());
    hub.leader.is_away = true;
    hub.wait(600);
    hub.begin(1, 1);
    assert_eq!(hub.verdicts(), [(1, None)]);
    assert!(hub.held.is_empty());
}

#[test]
fn the_first_call_waits_for_the_operators_prices() {
    let mut leader = FakeLeader::default();
    let mut price = ModelPrice::default();
    price.rates.output = NanoUsd(1_000_000);
    leader.prices.insert("private-model".to_owned(), price);
    leader.is_away = true;
    let mut hub = SimulatedHub::new(leader);
    hub.begin(1, 1);
    assert_eq!((hub.verdicts(), &hub.held[..]), (vec![], &[1][..]));
    hub.leader.is_away = false;
    hub.wait(1);
    assert_eq!(hub.decisions()[0].reserved.cost, Some(NanoUsd(60)));
}

#[test]
fn a_new_limit_applies_within_two_seconds() {
    let mut hub = SimulatedHub::new(FakeLeader::default());
    hub.leader.concurrent = Some(0);
    hub.wait(2);
    hub.begin(1, 1);
    assert_eq!(hub.verdicts(), []);
}

#[test]
fn a_removed_limit_admits_all_waiting_calls() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(0));
    (1..=2).for_each(|number| hub.begin(1, number));
    hub.leader.concurrent = None;
    hub.wait(2);
    assert_eq!(hub.verdicts(), [(1, None), (2, None)]);
}

#[test]
fn only_the_first_waiting_call_asks_again() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(1));
    (1..=4).for_each(|number| hub.begin(1, number));
    hub.wait(1);
    assert_eq!(hub.leader.asked, [1, 2, 2]);
}

#[test]
fn an_end_in_another_meter_admits_the_next_call_at_once() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(1));
    hub.hello(identity(2));
    for (meter, number) in [(1, 1), (2, 7), (1, 2)] {
        hub.begin(meter, number);
    }
    assert_eq!(hub.verdicts(), [(1, None)]);
    hub.end(1, 1);
    assert_eq!(hub.verdicts(), [(7, None)]);
    hub.end(2, 7);
    assert_eq!(hub.verdicts(), [(2, None)]);
}

#[test]
fn an_answer_that_an_end_has_overtaken_is_asked_for_again() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(1));
    hub.begin(1, 1);
    hub.begin_unanswered(1, 2);
    assert!(matches!(
        hub.table.take_steps(hub.now)[..],
        [HubStep::Ask(_)]
    ));
    hub.end(1, 1);
    let outdated = later(RefusalCause::BudgetReserved);
    hub.table.on_admission(JOB, Some(outdated), hub.now);
    hub.wait(0);
    assert_eq!(hub.verdicts(), [(1, None), (2, None)]);
}

#[test]
fn a_call_whose_program_left_gives_up_its_place() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(1));
    (1..=3).for_each(|number| hub.begin(1, number));
    hub.table.on_end(Id(1), (2, spend(0)), None);
    hub.end(1, 1);
    assert_eq!(hub.verdicts(), [(1, None), (3, None)]);
}

#[test]
fn a_call_waits_two_minutes_for_a_limit() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(0));
    (1..=2).for_each(|number| hub.begin(1, number));
    hub.wait(119);
    assert_eq!(hub.verdicts(), []);
    hub.wait(1);
    let cause = Some(RefusalCause::BudgetReserved);
    assert_eq!(hub.verdicts(), [(1, cause), (2, cause)]);
}

#[test]
fn the_calls_of_a_paused_agent_wait_until_its_budget_is_raised() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(1));
    hub.leader.answer = Some(later(RefusalCause::BudgetSpent));
    (1..=2).for_each(|number| hub.begin(1, number));
    hub.wait(1_000);
    hub.leader.answer = None;
    hub.wait(10);
    assert_eq!(hub.verdicts(), [(1, None)]);
}

#[test]
fn a_limited_call_waits_a_minute_for_the_leader() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(1));
    hub.leader.is_away = true;
    hub.begin(1, 1);
    hub.wait(59);
    assert_eq!(hub.verdicts(), []);
    hub.wait(1);
    assert_eq!(hub.verdicts(), [(1, Some(RefusalCause::Unavailable))]);
}

#[test]
fn most_of_a_nodes_requests_stay_free_for_others() {
    let mut hub = SimulatedHub::new(FakeLeader::allowing(100));
    for index in 2..50 {
        let owner = Id(1_000 + u128::from(index));
        hub.hello(MeterIdentity {
            owner,
            ..identity(index)
        });
    }
    (2..50).for_each(|meter| hub.begin_unanswered(meter, 1));
    assert_eq!(hub.table.take_steps(hub.now).len(), 16);
    assert!(hub.table.take_steps(hub.now).is_empty());
}

#[test]
fn a_meter_cannot_open_calls_without_bound() {
    let mut hub = SimulatedHub::new(FakeLeader::default());
    let last = OPEN_CALLS_MAX as u64 + 1;
    (1..=last).for_each(|number| hub.begin(1, number));
    let mut refused = hub.verdicts();
    refused.retain(|(_, cause)| cause.is_some());
    assert_eq!(refused, [(last, Some(RefusalCause::RateLimited))]);
}
