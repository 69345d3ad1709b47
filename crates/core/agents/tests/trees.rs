//! Sub-agents, jobs, budgets, cancellation and deletion.

use crate::world::*;

const JOB: JobId = JobId(Id(1));

#[test]
fn a_join_returns_the_result_of_a_child() {
    let (mut w, a) = running();
    let b = w.child(a, "b");
    w.act(a, "join", A::Join(name("a/b")));
    w.sleep_on(a, "join");
    w.call(b, complete());
    w.start(a);
    assert_eq!(json(&w.act(a, "join", A::Join(name("a/b")))), 42);
}

#[test]
fn a_budget_covers_children_and_jobs_and_pauses_the_tree() {
    let (mut w, a) = running();
    w.run(set_budget(a, |b| b.cpu_time = Some(Millis(100))));
    let b = w.child(a, "b");
    w.act(b, "job", A::Job(JOB));
    assert!(w.changes.contains(&AgentChange::SubmitJob(b, JOB)));
    for total in [40, 60, 50] {
        w.call(b, P::ReportCpu(Millis(total)));
    }
    assert_eq!(w.state(a), AgentState::Running);
    w.run(C::JobUsage(
        JOB,
        Usage {
            cpu_time: Millis(40),
            ..Usage::default()
        },
    ));
    assert_eq!(
        (w.reason(a), w.reason(b)),
        (AgentReason::BudgetReached, AgentReason::ParentPaused)
    );
    assert_eq!(w.agent(b).job_want(false), JobWant::Pause);
    for id in [a, b] {
        assert_eq!(w.rejects(resume(id, None)).reason, Reason::WrongState);
    }
    w.run(set_budget(a, |b| b.cpu_time = Some(Millis(200))));
    assert_eq!(w.agent(b).job_want(false), JobWant::Run);
}

#[test]
fn a_wall_time_budget_stops_a_silent_process() {
    let (mut w, a) = running();
    w.run(set_budget(a, |b| b.wall_time = Some(Millis(500))));
    w.advance(Millis(500));
    assert!(w.must_stop(a));
}

#[test]
fn cancelling_wakes_the_tree_for_a_bounded_cleanup() {
    let (mut w, a) = running();
    let b = w.child(a, "b");
    w.act(b, "ask", approval());
    w.sleep_on(b, "ask");
    w.run(C::Cancel(a));
    w.start(b);
    assert_eq!(w.table.approvals().count(), 0);
    for call in [
        begin("ask", approval()),
        begin("new", A::Local),
        P::Wait(vec!["ask".into()]),
    ] {
        assert_eq!(w.refuses(b, call), Reason::Cancelled);
    }
    assert_eq!(
        w.step(b, begin_with("undo", A::Local, |b| b.cleanup = true))
            .state,
        StepState::Running
    );
    w.advance(GRACE);
    assert!(w.must_stop(a) && w.must_stop(b));
    assert_eq!(w.table.count(AgentState::Cancelled), 2);
}

#[test]
fn an_agent_cancels_only_its_descendants() {
    let (mut w, a) = running();
    let b = w.child(a, "b");
    w.launch("ab");
    assert_eq!(
        w.refuses(a, begin("x", A::Cancel(name("ab")))),
        Reason::Forbidden
    );
    w.act(a, "x", A::Cancel(name("a/b")));
    assert_eq!(w.state(b), AgentState::Cancelling);
}

#[test]
fn deletion_waits_for_jobs() {
    let (mut w, a) = running();
    w.act(a, "job", A::Job(JOB));
    w.run(C::Delete(a));
    w.end(a, crash());
    assert_eq!(w.agent(a).job_want(true), JobWant::Cancel);
    w.run(C::JobFinished(JOB, Usage::default(), failure()));
    w.advance(Millis(0));
    assert_eq!(w.table, AgentTable::default());
}

#[test]
fn a_large_tree_is_paused_and_deleted_in_bounded_commits() {
    let (mut w, a) = running();
    let children: Vec<_> = (0..4).map(|i| w.child(a, &i.to_string())).collect();
    for child in &children {
        for name in (0..600).map(|i| i.to_string()) {
            w.act(*child, &name, spawn(&name));
        }
    }
    w.run(C::Pause(a));
    w.verify();
    w.advance(Millis(0));
    assert_eq!(w.table.count(AgentState::Paused), 2_405);
    for id in children.into_iter().chain([a]) {
        w.end(id, crash());
    }
    w.run(C::Delete(a));
    w.advance(Millis(0));
    w.advance(GRACE);
    assert!(w.store.is_empty());
    assert!(
        w.largest_commit <= BATCH_CHANGES + 601,
        "{}",
        w.largest_commit
    );
}

#[test]
fn a_failure_pauses_children_and_jobs_until_a_resume_or_cancel() {
    for (cancel, child, job) in [
        (false, AgentState::Pending, JobWant::Run),
        (true, AgentState::Cancelling, JobWant::Cancel),
    ] {
        let (mut w, a) = running();
        let b = w.child(a, "b");
        w.call(a, fail());
        assert_eq!(
            (w.state(b), w.agent(a).job_want(false)),
            (AgentState::Paused, JobWant::Pause)
        );
        w.run(if cancel {
            C::Cancel(a)
        } else {
            resume(a, None)
        });
        assert_eq!((w.state(b), w.agent(a).job_want(false)), (child, job));
        assert_eq!(w.propose(&resume(a, None)).is_err(), cancel);
    }
}

#[test]
fn a_failed_child_can_be_resumed_before_its_failed_parent() {
    let (mut w, a) = running();
    let b = w.child(a, "b");
    w.call(b, fail());
    w.act(a, "join", A::Join(name("a/b")));
    w.call(a, fail());
    w.run(resume(b, None));
    w.run(resume(a, None));
    w.restart(a);
    assert_eq!(
        w.act(a, "join", A::Join(name("a/b"))).state,
        StepState::Waiting
    );
    assert_eq!(w.state(b), AgentState::Pending);
}

#[test]
fn the_end_of_a_parent_reaches_below_a_failed_child() {
    let (mut w, a) = running();
    let b = w.child(a, "b");
    let c = w.child(b, "c");
    w.call(b, fail());
    w.call(a, complete());
    assert_eq!(
        (w.state(b), w.state(c)),
        (AgentState::Failed, AgentState::Cancelling)
    );
}
