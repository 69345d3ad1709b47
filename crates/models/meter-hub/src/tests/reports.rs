//! Tests which meters are reported, and when.

use prism_types::Id;

use super::simulation::{FakeLeader, SimulatedHub};
use super::{identity, spend};
use crate::table::ReportProgress;

/// A hub whose meter 1 has made one unlimited call, which is not reported yet.
fn after_a_call() -> SimulatedHub {
    let mut hub = SimulatedHub::new(FakeLeader::default());
    hub.begin(1, 1);
    hub.end(1, 1);
    assert_eq!(hub.reported(), [[1]]);
    hub
}

#[test]
fn a_refresh_has_one_meter_of_each_owner_and_the_busy_ones() {
    let mut hub = SimulatedHub::new(FakeLeader::default());
    for index in 2..=4 {
        hub.hello(identity(index));
    }
    hub.begin(3, 1);
    hub.begin(4, 1);
    hub.end(4, 1);
    hub.reported();
    hub.wait(4);
    assert_eq!(hub.reported(), [vec![1, 3, 4], vec![1, 3]]);
}

#[test]
fn a_change_survives_a_failed_report() {
    let mut hub = after_a_call();
    hub.leader.is_away = true;
    hub.wait(2);
    assert!(!hub.table.flush());
    hub.leader.is_away = false;
    hub.wait(0);
    assert_eq!(hub.leader.reports[0][0].spent, spend(1));
    assert!(hub.table.flush());
}

#[test]
fn a_final_meter_is_reported_until_it_is_recorded() {
    let mut hub = after_a_call();
    hub.leader.defers_commits = true;
    hub.disconnect(1);
    hub.wait(2);
    assert!(hub.leader.reports.iter().all(|it| it[0].is_final));
    assert_eq!((hub.reported().len(), hub.marked.len()), (2, 0));
    hub.leader.defers_commits = false;
    hub.wait(60);
    assert_eq!((hub.reported().len(), hub.marked), (1, vec![Id(1)]));
}

#[test]
fn a_meter_that_holds_its_journal_is_not_final() {
    let mut hub = after_a_call();
    hub.has_locked_journals = true;
    hub.disconnect(1);
    hub.wait(60);
    assert!(hub.leader.reports.iter().all(|it| !it[0].is_final));
    assert!(hub.hello(identity(1)));
}

#[test]
fn a_late_hello_does_not_revive_a_recorded_meter() {
    let mut hub = after_a_call();
    hub.disconnect(1);
    assert!(!hub.hello(identity(1)));
}

#[test]
fn a_node_without_meters_has_no_timer() {
    let mut hub = SimulatedHub::new(FakeLeader::default());
    hub.reported();
    hub.disconnect(1);
    hub.wait(2);
    assert_eq!(hub.table.next_wake(hub.now), None);
    assert!(hub.reported().is_empty());
}

#[test]
fn settling_a_run_reports_its_calls_at_once() {
    let (mut hub, run) = (after_a_call(), identity(1).run);
    let settle = |hub: &mut SimulatedHub| {
        let (usage, progress) = hub.table.settle_run(&run).unwrap();
        assert_eq!(usage.spent, spend(1));
        hub.wait(0);
        progress
    };
    assert_eq!(settle(&mut hub), ReportProgress::Pending);
    assert_eq!(settle(&mut hub), ReportProgress::Reported);
    hub.disconnect(1);
    assert_eq!(settle(&mut hub), ReportProgress::Recorded);
}
