//! New versions, halts and rollbacks.

use prism_types::named;

use super::*;
use crate::turns::done;

fn rollback(to: u32) -> C {
    C::Type(AgentTypeCommand::Rollback(namespace(), chat(), to))
}

fn pinned(program: &str) -> C {
    deploy_with(program, |new| new.upgrade = UpgradePolicy::Pinned)
}

impl World {
    /// Wakes an agent whose program then reports a failure.
    fn break_agent(&mut self, key: &str) -> AgentId {
        let id = self.wake(key);
        self.call(id, fail());
        self.end(id, crash());
        self.advance(Millis(0));
        id
    }

    fn is_halted(&self) -> bool {
        self.chat().rollout.halt.is_some()
    }
}

#[test]
fn ten_thousand_sleepers_change_version_without_waking_across_a_leader_change() {
    const COUNT: usize = 10_000;
    let mut w = deployed();
    w.skips_twin = true;
    let first = w.sleeper("0");
    w.archive(first);
    // Copies are much quicker than 10,000 turns.
    let agent = w.agent(first).clone();
    w.copy_sleeper(first, COUNT as u128);
    w.run(deploy("v2"));
    w.run(C::Tick);
    assert!(w.chat().sweep.is_some());
    w.table = AgentTable::load(w.store.values().map(|bytes| named::decode(bytes).unwrap()));
    w.advance(Millis(0));
    let is_asleep =
        |it: &AgentRecord| it.state() == AgentState::Waiting && it.archives == agent.archives;
    let moved = w
        .table
        .agents()
        .filter(|it| it.program == Digest::of(b"v2") && is_asleep(it));
    assert_eq!(moved.count(), COUNT);
    assert!(!agent.archives.is_empty());
    assert_eq!(w.table.active().count(), 0);
    assert!(w.largest_commit <= BATCH_CHANGES + 1);
}

#[test]
fn a_running_agent_moves_when_it_next_waits() {
    let mut w = deployed();
    let id = w.wake("alice");
    w.settle(deploy("v2"));
    assert_eq!((w.version(id), w.must_stop(id)), (1, false));
    w.finish_turn(id);
    assert_eq!((w.version(id), w.state(id)), (2, AgentState::Waiting));
}

#[test]
fn an_agent_whose_run_has_not_started_moves_at_once() {
    let mut w = deployed();
    let id = w.message("alice");
    w.run(C::StartRun(id, InstanceId::new(0, 1)));
    w.settle(deploy("v2"));
    assert_eq!((w.version(id), w.must_stop(id)), (2, true));
    assert!(!w.agent(id).membership.as_ref().unwrap().moved);
}

#[test]
fn a_run_that_starts_during_its_move_cannot_use_the_old_program() {
    let mut w = deployed();
    let (id, instance) = (w.message("alice"), InstanceId::new(0, 1));
    w.run(C::StartRun(id, instance));
    w.settle(deploy("v2"));
    w.run(C::RunReady(id, instance, prism_types::NodeNo(1)));
    assert_eq!(w.call(id, P::Start { methods: None }), CommandReply::Held);
    assert_eq!(w.refuses(id, fail()), Reason::Fenced);
    w.restart(id);
    w.finish_turn(id);
    assert_eq!(w.chat().rollout.fresh.passed, 1);
}

#[test]
fn only_a_takeover_moves_a_pinned_orphan() {
    let mut w = deployed();
    let (orphan, sleeper) = (w.message("alice"), w.sleeper("bob"));
    w.run(C::Park(orphan, AgentReason::Orphaned, "revoked".into()));
    w.settle(deploy_with("v2", |new| {
        new.upgrade = UpgradePolicy::Pinned;
        new.changes_owner = true;
    }));
    assert_eq!([orphan, sleeper].map(|id| w.version(id)), [2, 1]);
    assert_eq!(w.state(orphan), AgentState::Pending);
    w.run(C::Park(orphan, AgentReason::Orphaned, "revoked".into()));
    w.settle(pinned("v3"));
    assert_eq!(
        (w.version(orphan), w.state(orphan)),
        (2, AgentState::Parked)
    );
}

#[test]
fn pinned_agents_stay_until_the_policy_changes() {
    let mut w = deployed();
    let old = w.sleeper("alice");
    w.settle(pinned("v2"));
    let new = w.message("bob");
    assert_eq!((w.version(old), w.version(new)), (1, 2));
    w.settle(deploy("v2"));
    assert_eq!(w.version(old), 2);
}

#[test]
fn a_move_forgets_the_methods_that_the_old_program_declared() {
    let mut w = deployed();
    let id = w.wake("alice");
    w.call(
        id,
        P::Start {
            methods: Some(Payload::of(r#"{"old":{}}"#)),
        },
    );
    w.finish_turn(id);
    w.settle(deploy("v2"));
    assert_eq!(w.agent(id).methods, None);
}

#[test]
fn a_failing_version_gives_back_the_agents_that_have_not_run_it() {
    let mut w = deployed();
    let sleeper = w.sleeper("alice");
    w.sleeper("bob");
    w.settle(deploy("v2"));
    let broken = w.break_agent("bob");
    let new = w.message("carol");
    assert!(w.is_halted());
    assert_eq!([sleeper, broken, new].map(|id| w.version(id)), [1, 2, 1]);
    assert_eq!(w.state(sleeper), AgentState::Waiting);
}

#[test]
fn a_halt_withdraws_the_schedule_of_its_version_even_if_the_deploy_is_repeated() {
    let mut w = deployed();
    w.sleeper("bob");
    let scheduled = || deploy_with("v2", |new| new.schedule = Some(schedules::daily(None)));
    w.settle(scheduled());
    w.break_agent("alice");
    assert_eq!(w.run(scheduled()), CommandReply::Deployed(2, false));
    assert_eq!(w.chat().schedule, None);
    w.settle(rollback(2));
    assert_eq!(w.chat().schedule, Some(schedules::daily(None)));
}

#[test]
fn repeated_crashes_halt_a_rollout_before_the_agent_parks() {
    let mut w = deployed();
    w.settle(deploy("v2"));
    let id = w.wake("alice");
    for _ in 0..3 {
        assert!(!w.is_halted());
        w.restart(id);
    }
    assert!(w.is_halted());
}

#[test]
fn a_lost_node_does_not_halt_a_rollout() {
    let mut w = deployed();
    w.settle(deploy("v2"));
    let id = w.wake("alice");
    w.act(id, "pay", A::Local);
    w.end(id, RunEnd::Lost);
    assert_eq!((w.state(id), w.is_halted()), (AgentState::Parked, false));
}

#[test]
fn rare_failures_are_tolerated_but_new_agents_do_not_hide_broken_upgrades() {
    let mut w = deployed();
    w.sleeper("old");
    w.settle(deploy("v2"));
    for key in 0..20 {
        w.sleeper(&key.to_string());
    }
    w.break_agent("new");
    assert!(!w.is_halted());
    w.break_agent("old");
    assert!(w.is_halted());
}

#[test]
fn an_outage_does_not_replace_a_settled_version() {
    let mut w = deployed();
    w.settle(deploy("v2"));
    w.sleeper("alice");
    w.advance(Millis(2 * Millis::DAY.0));
    w.break_agent("alice");
    w.break_agent("bob");
    assert!(!w.is_halted());
}

#[test]
fn a_rollback_or_a_fix_resumes_the_broken_agents() {
    for (command, version) in [(rollback(1), 1), (deploy("v3"), 3), (pinned("v3"), 3)] {
        let mut w = deployed();
        w.sleeper("alice");
        w.settle(deploy("v2"));
        let id = w.break_agent("alice");
        w.settle(command);
        assert_eq!((w.version(id), w.state(id)), (version, AgentState::Pending));
        assert!(!w.is_halted());
    }
}

#[test]
fn a_rollback_repeats_no_step_whose_outcome_is_unknown() {
    let mut w = deployed();
    w.settle(deploy("v2"));
    let id = w.wake("alice");
    w.act(id, "pay", A::Local);
    w.end(id, crash());
    w.settle(rollback(1));
    assert_eq!(
        (w.version(id), w.reason(id)),
        (1, AgentReason::UnknownOutcome)
    );
}

#[test]
fn a_rollback_replaces_a_process_that_never_waits() {
    let mut w = deployed();
    w.settle(deploy("v2"));
    let id = w.wake("alice");
    w.settle(rollback(1));
    assert_eq!((w.version(id), w.must_stop(id)), (1, true));
}

#[test]
fn a_deploy_does_not_revive_an_agent_that_failed_on_a_good_version() {
    let mut w = deployed();
    let id = w.break_agent("alice");
    w.settle(deploy("v2"));
    assert_eq!((w.version(id), w.state(id)), (2, AgentState::Failed));
}

#[test]
fn naming_the_halted_version_retries_it() {
    let mut w = deployed();
    let id = w.sleeper("alice");
    w.settle(deploy("v2"));
    w.break_agent("bob");
    assert_eq!(w.run(deploy("v2")), CommandReply::Deployed(2, false));
    w.settle(rollback(2));
    assert_eq!((w.version(id), w.is_halted()), (2, false));
}

#[test]
fn a_version_that_has_never_worked_is_no_fallback() {
    let mut w = deployed();
    w.break_agent("alice");
    w.settle(deploy("v2"));
    w.break_agent("bob");
    assert!(w.is_halted());
    assert_eq!(
        (w.chat().serving().number, w.chat().rollback_target()),
        (2, None)
    );
}

#[test]
fn a_rollback_prefers_a_version_that_has_worked_to_an_untried_one() {
    let target = |w: &World| w.chat().rollback_target().map(|it| it.number);
    let mut w = deployed();
    w.settle(deploy("v2"));
    assert_eq!(target(&w), Some(1));
    w.sleeper("alice");
    w.settle(deploy("v3"));
    w.settle(deploy("v4"));
    assert_eq!(target(&w), Some(2));
}

#[test]
fn only_several_interrupted_steps_halt_a_rollout() {
    let mut w = deployed();
    w.settle(deploy("v2"));
    for key in ["alice", "bob", "carol"] {
        assert!(!w.is_halted());
        let id = w.wake(key);
        w.act(id, "pay", A::Local);
        w.end(id, crash());
    }
    assert!(w.is_halted());
}

#[test]
fn an_actor_moves_between_turns_whether_or_not_it_waits() {
    let mut w = deployed();
    let id = w.wake("alice");
    w.begin_turn(id);
    w.act(id, "calls/nap", A::SleepFor(GRACE));
    w.sleep_on(id, "calls/nap");
    w.settle(deploy("v2"));
    w.advance(GRACE);
    w.start(id);
    assert_eq!(w.version(id), 1);
    w.end_turn(id, done());
    assert_eq!((w.version(id), w.must_stop(id)), (2, true));
}

#[test]
fn a_version_whose_turns_all_fail_halts_and_gives_its_actors_back() {
    let mut w = deployed();
    let id = w.wake("alice");
    w.begin_turn(id);
    w.end_turn(id, done());
    w.settle(deploy("v2"));
    w.restart(id);
    for _ in 0..3 {
        assert!(!w.is_halted());
        w.message("alice");
        w.begin_turn(id);
        w.end_turn(id, failure());
    }
    assert_eq!((w.is_halted(), w.version(id)), (true, 1));
}

#[test]
fn the_failed_turns_of_one_user_halt_nothing_for_the_others() {
    let mut w = deployed();
    let users = ["alice", "bob"].map(|key| {
        let id = w.wake(key);
        w.begin_turn(id);
        w.end_turn(id, done());
        (key, id)
    });
    w.settle(deploy("v2"));
    for (key, id) in users {
        assert!(!w.is_halted());
        w.restart(id);
        for _ in 0..if key == "alice" { 4 } else { 1 } {
            w.message(key);
            w.begin_turn(id);
            w.end_turn(id, failure());
        }
    }
    assert!(w.is_halted());
}

#[test]
fn a_turn_that_broke_the_earlier_version_does_not_halt_the_next() {
    let mut w = deployed();
    let id = w.wake("alice");
    w.begin_turn(id);
    w.call(id, fail());
    w.end(id, crash());
    w.settle(deploy("v2"));
    w.run(resume(id, None));
    w.start(id);
    assert_eq!(w.version(id), 2);
    w.call(id, fail());
    assert!(!w.is_halted());
}
