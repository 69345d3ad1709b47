//! Tests of the `job_stats` module.

use prism_state::{Cell, JobStats};
use prism_types::{NodeNo, Reason, TaskState, TimeMs};

#[test]
fn a_node_that_may_have_had_bad_tasks_is_tried_again_ever_later() {
    let mut seen = JobStats::default();
    let (unlucky, other) = (NodeNo(1), NodeNo(2));
    let mut next = 0..;
    let mut end = |seen: &mut JobStats, no, state, count| {
        let old = Cell::UNTOUCHED.assigned(no);
        let reason = (state == TaskState::Failed).then_some(Reason::ExitCode);
        for index in next.by_ref().take(count) {
            seen.note(index, old, old.ended(state, reason));
        }
    };
    for (failed, wait) in [(4, 4), (1, 20)] {
        end(&mut seen, unlucky, TaskState::Failed, failed);
        end(&mut seen, other, TaskState::Completed, wait - 1);
        assert!(seen.only_fails_on(unlucky, true).is_some());
        end(&mut seen, other, TaskState::Completed, 1);
        assert_eq!(seen.only_fails_on(unlucky, true), None);
    }
}

#[test]
fn a_node_is_left_out_once_others_complete_what_fails_there() {
    let mut seen = JobStats::default();
    let (bad, good) = (NodeNo(1), NodeNo(2));
    let fail = |seen: &mut JobStats, no, index| {
        let old = Cell::UNTOUCHED.assigned(no).running();
        seen.note(index, old, old.retrying(Reason::ExitCode, TimeMs(1)));
    };
    (0..3).for_each(|index| fail(&mut seen, bad, index));
    assert_eq!(seen.only_fails_on(bad, true), None);
    fail(&mut seen, bad, 3);
    assert_eq!(seen.only_fails_on(bad, false), None, "there is no other");
    assert_eq!(seen.only_fails_on(bad, true), Some(4));
    assert!(seen.failed_on(3, bad) && !seen.failed_on(3, good));
    fail(&mut seen, good, 4);
    assert_eq!(seen.only_fails_on(bad, true), None, "it may be the job");
    let old = Cell::UNTOUCHED.assigned(good);
    for index in 3..7 {
        seen.note(index, old, old.ended(TaskState::Completed, None));
    }
    assert_eq!(seen.only_fails_on(bad, true), Some(4));
    let failed = old.ended(TaskState::Failed, Some(Reason::ExitCode));
    seen.note(4, failed, failed.renewed());
    assert_eq!(seen.only_fails_on(bad, true), None, "a retry begins anew");
}
