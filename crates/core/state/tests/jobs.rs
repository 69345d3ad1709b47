//! Tests job retries, cancellation, pausing, dependencies, limits and node loss.

use prism_spec::{Backoff, JobSpec};
use prism_state::*;
use prism_state_kit::*;
use prism_types::*;

#[test]
fn a_job_runs_to_completion() {
    let mut w = World::new(1, 2);
    let job = w.submit(1, array(3));
    assert_eq!(w.job_state(job), JobState::Queued);
    assert_eq!(w.place(job, 0, 0..3), 3);
    assert_eq!(w.job_state(job), JobState::Running);
    assert_eq!(w.job(job).slots_total(), 3);
    for i in 0..3 {
        w.start(job, 0, i);
        w.finish_with(job, 0, i, "{\"ok\":true}");
        w.check();
    }
    assert_eq!(w.job_state(job), JobState::Completed);
    assert_eq!(w.job(job).slots_total(), 0);
    assert_eq!(w.state.node(node_id(0)).unwrap().reserved(), cores(0, 0));
    let results = w.results(job);
    assert_eq!(results.len(), 3);
    assert_eq!(results[0].result.as_deref(), Some("{\"ok\":true}"));
    let kinds: Vec<String> = w.events().iter().map(|e| e.kind.to_string()).collect();
    assert_eq!(
        kinds,
        [
            "node.registered",
            "job.submitted",
            "job.running",
            "job.completed"
        ]
    );
}

#[test]
fn a_result_is_recorded_once() {
    let mut w = World::new(2, 2);
    let job = w.submit(1, array(2));
    w.place(job, 0, [0]);
    let task = w.task_ref(job, 0);
    let finish_attempt = |attempt| {
        Command::Job(JobCommand::Finished {
            node: node_id(0),
            results: vec![result(TaskRef { attempt, ..task }, success(), None)],
        })
    };
    let recorded = |accepted, duplicates| Reply::Recorded {
        accepted,
        duplicates,
    };
    assert_eq!(w.ok(finish_attempt(7)), recorded(0, 1));
    assert_eq!(w.ok(finish_attempt(1)), recorded(1, 0));
    assert_eq!(w.ok(finish_attempt(1)), recorded(0, 1));
    let elsewhere = Command::Job(JobCommand::Finished {
        node: node_id(1),
        results: vec![result(task, success(), None)],
    });
    assert_eq!(w.ok(elsewhere), recorded(0, 1));
    assert_eq!(w.results(job).len(), 1);
    w.check();
}

#[test]
fn failed_tasks_back_off_until_retries_are_exhausted() {
    let mut w = World::new(1, 2);
    let job = w.submit(1, array(1));
    for failure in 1..=3u32 {
        assert_eq!(w.place(job, 0, [0]), 1, "attempt {failure}");
        w.finish(job, 0, 0, exit(4));
        w.check();
        let task = w.task(job, 0);
        assert_eq!(task.failures, failure);
        assert_eq!(task.reason, Some(Reason::ExitCode));
        if failure < 3 {
            assert_eq!(task.state, TaskState::Retrying);
            let wait = task.due.unwrap().since(w.now).0;
            let base = 1000 << (failure - 1);
            assert!((base * 8 / 10..=base * 12 / 10).contains(&wait), "{wait}");
            assert_eq!(w.place(job, 0, [0]), 0, "not before it is due");
            w.advance(wait - 1);
            assert_eq!(w.task(job, 0).state, TaskState::Retrying);
            assert_eq!(w.state.next_timer(), Some(TimeMs(w.now.0 + 1)));
            w.advance(1);
            assert_eq!(w.task(job, 0).state, TaskState::Queued);
        }
    }
    assert_eq!(w.task(job, 0).state, TaskState::Failed);
    assert_eq!(w.job_state(job), JobState::Failed);
    assert_eq!(w.results(job).len(), 1);
    assert_eq!(w.results(job)[0].attempt, 3);
}

#[test]
fn a_task_with_unsaved_files_keeps_its_exit_status_and_is_not_retried() {
    let mut w = World::new(1, 2);
    let (job, mut report) = (w.submit(1, array(1)), success());
    report.add_detail("an earlier note");
    report.fail_late(LateFailure::Unsaved, "the disk is full");
    w.place(job, 0, [0]);
    w.finish(job, 0, 0, report);
    w.check();
    assert_eq!(w.task(job, 0).state, TaskState::Failed);
    assert_eq!(w.job_state(job), JobState::Failed);
    let results = w.results(job);
    assert_eq!(results[0].report.exit, ExitStatus::Code(0));
    assert_eq!(results[0].report.failure(), Some(Reason::Internal));
    assert_eq!(results[0].reason, Some(Reason::Internal));
}

#[test]
fn a_task_with_unusable_work_is_retried() {
    let mut w = World::new(1, 2);
    let (job, mut report) = (w.submit(1, array(1)), success());
    report.fail_late(LateFailure::Unusable, "its last model call failed");
    w.place(job, 0, [0]);
    w.finish(job, 0, 0, report);
    w.check();
    assert_eq!(w.task(job, 0).state, TaskState::Retrying);
    assert_eq!(w.task(job, 0).reason, Some(Reason::Invalid));
}

/// The next leader's clock may be an hour behind, which must not delay pending timers.
#[test]
fn latest_time_is_derived_from_pending_timers() {
    let mut w = World::new(1, 4);
    let job = w.submit(1, array(1));
    w.now = TimeMs(w.now.0 + 3_600_000);
    w.place(job, 0, [0]);
    let started = w.now;
    w.now = TimeMs(w.now.0 + 3_600_000);
    w.finish(job, 0, 0, exit(1));
    let due = w.task(job, 0).due.unwrap();
    let latest = w.reloaded().latest_time();
    assert!(latest <= w.now, "never later than it was");
    let longest = Backoff::default();
    let longest = longest.max.0 + longest.max.0 / 5;
    assert!(latest.0 + longest >= due.0 && latest > started);
    let key = IdempotencyKey {
        key: "k".into(),
        request_digest: [0; 32],
    };
    w.now = TimeMs(w.now.0 + 3_600_000);
    let proposal = Proposal {
        command: Command::Job(JobCommand::Pause { id: job }),
        key: Some(key),
        origin: None,
    };
    w.propose(&proposal).unwrap();
    assert_eq!(w.reloaded().latest_time(), w.now);
}

/// A heartbeat can race with lease expiry. Until the node registers again, it still runs tasks that were reassigned.
#[test]
fn an_offline_node_must_register_again() {
    let mut w = World::new(1, 4);
    let id = node_id(0);
    let set = |state| Command::Cluster(ClusterCommand::SetNodeState { id, state });
    w.ok(set(NodeState::Suspect));
    w.ok(set(NodeState::Healthy));
    w.ok(set(NodeState::Offline));
    for state in [NodeState::Healthy, NodeState::Suspect] {
        assert_eq!(w.err(set(state)).reason, Reason::WrongState);
    }
    w.ok(set(NodeState::Offline));
    w.ok(ClusterCommand::RegisterNode(Box::new(registration(0, 4))));
    let node = w.state.node(id).unwrap();
    assert_eq!(node.record().state, NodeState::Healthy);
}

#[test]
fn node_losses_use_no_retries_but_have_their_own_limit() {
    let mut w = World::new(1, 2);
    let mut s = array(1);
    s.retries = 0;
    let job = w.submit(1, s);
    for loss in 1..=JobSpec::LOSSES_MAX + 1 {
        assert_eq!(w.place(job, 0, [0]), 1);
        w.set_node_state(0, NodeState::Offline);
        w.check();
        assert_eq!(w.task(job, 0).losses, loss);
        assert_eq!(w.task(job, 0).failures, 0);
        w.ok(ClusterCommand::RegisterNode(Box::new(registration(0, 2))));
        w.advance(100_000);
    }
    assert_eq!(w.task(job, 0).state, TaskState::Failed);
    assert_eq!(w.task(job, 0).reason, Some(Reason::Lost));
    assert_eq!(w.results(job).len(), 1);
}

#[test]
fn a_result_from_before_a_loss_is_superseded() {
    let mut w = World::new(2, 2);
    let job = w.submit(1, array(1));
    w.place(job, 0, [0]);
    let old = w.task_ref(job, 0);
    w.set_node_state(0, NodeState::Offline);
    w.advance(1);
    assert_eq!(w.place(job, 1, [0]), 1);
    let late = Command::Job(JobCommand::Finished {
        node: node_id(0),
        results: vec![result(old, success(), None)],
    });
    w.ok(late);
    assert_eq!(w.task(job, 0).state, TaskState::Assigned);
    w.finish(job, 1, 0, success());
    assert_eq!(w.results(job).len(), 1);
    assert_eq!(w.results(job)[0].attempt, 2);
}

#[test]
fn cancel_drops_queued_tasks_and_stops_running_tasks() {
    let mut w = World::new(1, 2);
    let job = w.submit(1, array(1000));
    w.place(job, 0, 0..2);
    w.start(job, 0, 0);
    w.ok(JobCommand::Cancel { id: job });
    assert!(
        matches!(&w.actions[..], [Action::StopTasks { tasks, .. }] if tasks.len() == 2),
        "{:?}",
        w.actions
    );
    assert_eq!(w.job_state(job), JobState::Running);
    assert_eq!(w.job(job).counts().of(TaskState::Cancelled), 998);
    let desired = w.state.desired_for(node_id(0));
    assert_eq!(desired.jobs[0].tasks[0].stop, Some(Reason::Cancelled));
    w.check();
    w.finish(job, 0, 0, killed_by(StopCause::Requested));
    let returned = w.task_ref(job, 1);
    w.ok(JobCommand::Returned {
        node: node_id(0),
        tasks: vec![returned],
    });
    assert_eq!(w.job_state(job), JobState::Cancelled);
    w.check();
    w.ok(JobCommand::Cancel { id: job });
    assert_eq!(
        w.err(JobCommand::Pause { id: job }).reason,
        Reason::WrongState
    );
}

#[test]
fn retry_runs_failed_and_cancelled_tasks_again() {
    let mut w = World::new(1, 4);
    let mut s = array(3);
    s.retries = 0;
    let job = w.submit(1, s);
    w.place(job, 0, 0..2);
    w.finish(job, 0, 0, success());
    w.finish(job, 0, 1, exit(1));
    w.ok(JobCommand::Cancel { id: job });
    assert_eq!(w.job_state(job), JobState::Cancelled);
    assert_eq!(
        w.ok(JobCommand::Retry { id: job }),
        Reply::Retried { tasks: 2 }
    );
    assert_eq!(w.job_state(job), JobState::Queued);
    assert_eq!(w.task(job, 1).failures, 0);
    w.check();
    w.place(job, 0, 1..3);
    assert_eq!(w.task(job, 1).attempt, 2, "attempts never repeat");
    w.finish(job, 0, 1, success());
    w.finish(job, 0, 2, success());
    assert_eq!(w.job_state(job), JobState::Completed);
    // The failed attempt's record is no longer current.
    assert_eq!(w.results(job).len(), 4);
    let current = |r: &&ResultRecord| r.is_current(&w.task(job, r.index));
    assert_eq!(w.results(job).iter().filter(current).count(), 3);
    assert_eq!(
        w.err(JobCommand::Retry { id: job }).reason,
        Reason::WrongState
    );
    w.check();
}

#[test]
fn a_paused_job_is_not_scheduled() {
    let mut w = World::new(1, 2);
    let job = w.submit(1, array(4));
    w.place(job, 0, 0..2);
    w.ok(JobCommand::Pause { id: job });
    assert_eq!(
        w.actions,
        [Action::Recall {
            node: node_id(0),
            job
        }]
    );
    assert_eq!(w.state.queue().count(), 0);
    assert_eq!(w.place(job, 0, [2]), 0);
    w.finish(job, 0, 0, success());
    w.check();
    w.ok(JobCommand::Resume { id: job });
    assert_eq!(w.state.queue().count(), 1);
    assert_eq!(w.place(job, 0, [2]), 1);
}

#[test]
fn too_many_failures_end_the_job() {
    let mut w = World::new(1, 4);
    let mut s = array(10);
    s.retries = 0;
    s.max_failures = Some(1);
    let job = w.submit(1, s);
    w.place(job, 0, 0..4);
    w.finish(job, 0, 0, exit(1));
    assert_eq!(w.job(job).record().cancel, None);
    w.finish(job, 0, 1, exit(1));
    assert_eq!(w.job(job).record().cancel, Some(Reason::TooManyFailures));
    w.finish(job, 0, 2, killed_by(StopCause::Requested));
    w.finish(job, 0, 3, success());
    assert_eq!(w.job_state(job), JobState::Failed);
    assert_eq!(w.job(job).counts().of(TaskState::Cancelled), 7);
    w.check();
}

#[test]
fn the_final_job_state_reflects_task_outcomes() {
    for (codes, state) in [
        ([0, 0], JobState::Completed),
        ([0, 1], JobState::PartiallyCompleted),
        ([1, 1], JobState::Failed),
    ] {
        let mut w = World::new(1, 2);
        let mut s = array(2);
        s.retries = 0;
        let job = w.submit(1, s);
        w.place(job, 0, 0..2);
        w.finish(job, 0, 0, exit(codes[0]));
        w.finish(job, 0, 1, exit(codes[1]));
        assert_eq!(w.job_state(job), state);
    }
}

#[test]
fn dependencies_release_or_cancel() {
    let mut w = World::new(1, 4);
    let mut first = array(1);
    first.retries = 0;
    first.group = Some(name("prepare"));
    let a = w.submit(1, first.clone());
    let b = w.submit(2, first);
    let mut dependent = array(1);
    dependent.name = name("then");
    dependent.after = vec!["prepare".into()];
    let c = w.submit(3, dependent.clone());
    dependent.name = name("last");
    dependent.after = vec!["then".into()];
    let d = w.submit(4, dependent);
    assert_eq!(w.job(c).record().waiting_for.len(), 2);
    assert_eq!(w.place(c, 0, [0]), 0, "it waits");
    w.check();
    w.place(a, 0, [0]);
    w.finish(a, 0, 0, success());
    assert_eq!(w.place(c, 0, [0]), 0, "it still waits");
    w.place(b, 0, [0]);
    w.finish(b, 0, 0, exit(1));
    for job in [c, d] {
        assert_eq!(w.job_state(job), JobState::Cancelled);
        assert_eq!(w.job(job).record().cancel, Some(Reason::DependencyFailed));
        // The transitive dependent also names the job that originally failed.
        let name = &w.job(b).spec().name;
        let why = format!(
            "it depends on job {name}, which ended as FAILED: 0 of 1 tasks completed, 1 failed"
        );
        assert_eq!(w.job(job).record().message, why);
    }
    w.check();

    let why = w.err(JobCommand::Retry { id: c });
    assert_eq!(why.reason, Reason::DependencyFailed);
    w.ok(JobCommand::Retry { id: b });
    w.ok(JobCommand::Retry { id: c });
    assert_eq!(w.place(c, 0, [0]), 0, "it waits again");
    w.check();
    w.place(b, 0, [0]);
    w.finish(b, 0, 0, success());
    assert_eq!(w.place(c, 0, [0]), 1);
    w.finish(c, 0, 0, success());
    assert_eq!(w.job_state(c), JobState::Completed);
    w.check();
}

#[test]
fn a_job_with_a_failed_dependency_is_cancelled_on_submission() {
    let mut w = World::new(1, 2);
    let a = w.submit(1, array(1));
    w.ok(JobCommand::Cancel { id: a });
    let mut s = array(700);
    s.after = vec![a.to_string()];
    let b = w.submit(2, s.clone());
    assert_eq!(w.job_state(b), JobState::Cancelled);
    assert_eq!(w.job(b).counts().of(TaskState::Cancelled), 700);
    w.check();
    s.after = vec!["jbo".into()];
    let why = w.err(submission(3, s));
    assert_eq!(why.reason, Reason::NotFound);
    assert!(why.message.contains("did you mean job"), "{why}");
}

#[test]
fn slots_respect_capacity_and_concurrency() {
    let mut w = World::new(2, 2);
    let mut s = array(100);
    s.concurrency = Some(5);
    let job = w.submit(1, s);
    assert_eq!(
        w.place(job, 0, 0..20),
        20,
        "more tasks than lanes wait there"
    );
    assert_eq!(w.job(job).slots_total(), 4, "2 cores hold 4 lanes of 500m");
    assert_eq!(w.place(job, 1, 20..40), 20);
    assert_eq!(w.job(job).slots_total(), 5, "concurrency");
    w.check();
    for i in 0..17 {
        w.finish(job, 0, i, success());
    }
    assert_eq!(w.job(job).placed_on(NodeNo(0)), 3);
    assert_eq!(
        w.job(job).slots_on(NodeNo(0)),
        3,
        "lanes shrink with the work"
    );
    let other = w.submit(2, array(9));
    assert_eq!(w.place(other, 0, 0..9), 9);
    assert_eq!(w.job(other).slots_total(), 1);
    w.check();
}

#[test]
fn infeasible_placements_are_dropped() {
    let mut w = World::new(1, 2);
    let mut s = array(1);
    s.isolation = prism_spec::IsolationSpec::None;
    let plain = w.submit(1, s);
    assert_eq!(w.place(plain, 0, [0]), 0);
    let mut s = array(1);
    s.image = prism_spec::ImageRef::Named("x".into());
    let image = w.submit(2, s);
    assert_eq!(w.place(image, 0, [0]), 0);
    let job = w.submit(3, array(1));
    w.cordon(0, true);
    assert_eq!(w.place(job, 0, [0]), 0);
    assert_eq!(w.place(job, 5, [0]), 0);
    w.cordon(0, false);
    assert_eq!(w.place(job, 0, [0, 0, 9]), 1);
    w.check();
}

#[test]
fn a_node_that_shrinks_loses_grants() {
    let mut w = World::new(1, 4);
    let a = w.submit(1, array(4));
    let b = w.submit(2, array(4));
    w.place(a, 0, 0..4);
    w.place(b, 0, 0..4);
    w.ok(ClusterCommand::RegisterNode(Box::new(registration(0, 1))));
    w.check();
    assert_eq!(w.job(a).slots_total(), 2);
    assert_eq!(w.job(b).counts().of(TaskState::Queued), 4);
    assert_eq!(
        w.err(ClusterCommand::RemoveNode { id: node_id(0) }).reason,
        Reason::WrongState
    );
}

#[test]
fn an_idempotency_key_replays_the_response() {
    let mut w = World::new(1, 1);
    let proposal = |n, digest| Proposal {
        command: submission(n, array(1)),
        key: Some(IdempotencyKey {
            key: "k".into(),
            request_digest: [digest; 32],
        }),
        origin: None,
    };
    let first = w.propose(&proposal(1, 1)).unwrap();
    assert_eq!(first, w.propose(&proposal(2, 1)).unwrap());
    assert_eq!(w.state.jobs().count(), 1);
    let why = w.propose(&proposal(3, 2)).unwrap_err();
    assert_eq!(why.reason, Reason::KeyReused);
    w.check();
    w.advance(IDEMPOTENCY_KEY_TTL.0);
    assert_eq!(w.state.key("k"), None);
    assert!(w.propose(&proposal(3, 2)).is_ok());
    w.check();
}

#[test]
fn old_events_are_trimmed() {
    let mut w = World::new(1, 1);
    for i in 0..10_700u64 {
        w.cordon(0, i % 2 == 0);
    }
    let events = w.events();
    assert!((10_000..10_500).contains(&events.len()), "{}", events.len());
    assert_eq!(events.last().unwrap().seq, w.state.meta().events_next - 1);
    assert!(events[0].seq <= w.state.meta().events_first);
}

#[test]
fn earlier_failures_do_not_cancel_retried_tasks() {
    let mut w = World::new(1, 4);
    let mut s = array(3);
    s.retries = 0;
    s.max_failures = Some(0);
    let job = w.submit(1, s);
    w.place(job, 0, [0]);
    w.finish(job, 0, 0, exit(1));
    assert_eq!(w.job_state(job), JobState::Failed);
    w.ok(JobCommand::RetryTasks {
        id: job,
        tasks: vec![1, 2],
    });
    assert_eq!(w.job(job).record().cancel, None);
    w.place(job, 0, [1]);
    w.finish(job, 0, 1, success());
    assert_eq!(w.task(job, 2).state, TaskState::Queued);
    w.place(job, 0, [2]);
    w.finish(job, 0, 2, exit(1));
    assert_eq!(w.job(job).record().cancel, Some(Reason::TooManyFailures));
    w.check();
}

#[test]
fn a_job_runs_after_a_group_of_more_than_a_thousand() {
    let mut w = World::new(1, 1);
    let (mut part, mut merge) = (array(1), array(1));
    part.group = Some(name("samples"));
    (merge.name, merge.after) = (name("merge"), vec!["samples".into()]);
    let parts: Vec<JobId> = (1..=1_100).map(|n| w.submit(n, part.clone())).collect();
    let merge = w.submit(2_000, merge);
    for part in parts.into_iter().rev() {
        assert!(!w.job(merge).is_schedulable());
        w.place(part, 0, [0]);
        w.finish(part, 0, 0, success());
    }
    assert!(w.job(merge).is_schedulable());
    w.check();
}
