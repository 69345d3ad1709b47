//! Tests of the `job_stats` module.

use prism_state::{Cell, JobStats};
use prism_types::{NodeNo, Reason, TaskState, TimeMs};

#[test]
fn an_excluded_node_is_retried_with_backoff() {
    let mut stats = JobStats::default();
    let (unlucky, other) = (NodeNo(1), NodeNo(2));
    let mut next = 0..;
    let mut finish_tasks = |stats: &mut JobStats, node, state, count| {
        let old = Cell::UNTOUCHED.assigned(node);
        let reason = (state == TaskState::Failed).then_some(Reason::ExitCode);
        for index in next.by_ref().take(count) {
            stats.record_transition(index, old, old.ended(state, reason));
        }
    };
    for (failed, wait) in [(4, 4), (1, 20)] {
        finish_tasks(&mut stats, unlucky, TaskState::Failed, failed);
        finish_tasks(&mut stats, other, TaskState::Completed, wait - 1);
        assert!(stats.only_fails_on(unlucky, true).is_some());
        finish_tasks(&mut stats, other, TaskState::Completed, 1);
        assert_eq!(stats.only_fails_on(unlucky, true), None);
    }
}

#[test]
fn a_failing_node_is_excluded_when_others_succeed() {
    let mut stats = JobStats::default();
    let (bad, good) = (NodeNo(1), NodeNo(2));
    let fail = |stats: &mut JobStats, node, index| {
        let old = Cell::UNTOUCHED.assigned(node).running();
        stats.record_transition(index, old, old.retrying(Reason::ExitCode, TimeMs(1)));
    };
    (0..3).for_each(|index| fail(&mut stats, bad, index));
    assert_eq!(stats.only_fails_on(bad, true), None);
    fail(&mut stats, bad, 3);
    assert_eq!(stats.only_fails_on(bad, false), None, "there is no other");
    assert_eq!(stats.only_fails_on(bad, true), Some(4));
    assert!(stats.failed_on(3, bad) && !stats.failed_on(3, good));
    fail(&mut stats, good, 4);
    assert_eq!(stats.only_fails_on(bad, true), None, "it may be the job");
    let old = Cell::UNTOUCHED.assigned(good);
    for index in 3..7 {
        stats.record_transition(index, old, old.ended(TaskState::Completed, None));
    }
    assert_eq!(stats.only_fails_on(bad, true), Some(4));
    let failed = old.ended(TaskState::Failed, Some(Reason::ExitCode));
    stats.record_transition(4, failed, failed.renewed());
    assert_eq!(stats.only_fails_on(bad, true), None, "a retry resets this");
}
