//! Tests how the agent controller starts, moves and stops an agent's process.

use prism_agents::AgentState;
use prism_state::{
    AccessCommand, AgentStateCommand, ClusterCommand, NodeAffinity, PENDING_RUNS_MAX, SecretRecord,
};

use super::*;
use crate::cluster::node;

#[test]
fn a_step_triggers_no_event_or_reconciliation() {
    let mut c = TestCluster::with_agent("");
    c.reconcile();
    assert!(c.events(c.begin(StepAction::Local)).is_empty());
    assert_eq!(c.queue.next_wake(), None);
}

#[test]
fn a_sleeping_agent_has_no_instance_and_prefers_its_last_node() {
    let mut c = TestCluster::with_agent("");
    c.run(c.begin(StepAction::SleepFor(Millis::DAY)));
    c.suspend();
    assert_eq!(c.state.instances().count(), 0);
    c.now = c.state.next_timer().unwrap();
    c.advance(2);
    assert_eq!(c.process().spec.agent.as_ref().unwrap().fence, 2);
    assert_eq!(c.process().affinity, Some(NodeAffinity::Preferred(node(0))));
}

#[test]
fn a_short_node_lease_does_not_apply_to_an_agents_node() {
    let c = TestCluster::with_agent("");
    assert_eq!(
        [0, 1].map(|n| c.state.offline_after(node(n), Millis(500))),
        [LEASE, Millis(500)]
    );
}

#[test]
fn a_lost_run_is_replaced_only_after_its_lease() {
    type Loss = fn(&mut TestCluster);
    let losses: [(Loss, Millis); 5] = [
        (|c| c.disconnect(0), LEASE_GRACE),
        (
            |c| {
                c.disconnect(0);
                c.run(Command::Cluster(ClusterCommand::TakeOver));
            },
            LEASE_WAIT,
        ),
        (
            |c| {
                c.disconnect(0);
                c.now = c.now.stepped(60_000);
                c.run(Command::Cluster(ClusterCommand::StepClock { by: 60_000 }));
            },
            LEASE_GRACE,
        ),
        (|c| c.register(0, 0), LEASE_WAIT),
        (
            |c| {
                c.report(
                    c.process().id,
                    InstancePhase::Exited(exit(1, StopCause::Lost)),
                )
            },
            LEASE_WAIT,
        ),
    ];
    for (lose, wait) in losses {
        let mut c = TestCluster::with_agent("");
        lose(&mut c);
        c.now = c.now.after(wait).stepped(-1);
        assert_eq!(
            c.refusal(&Command::Agent(AgentStateCommand::EndRun(AGENT))),
            Reason::WrongState
        );
        c.advance(1);
        assert_eq!(c.agent().fence, 1);
        c.advance(1);
        assert_eq!((c.agent().fence, c.agent().failed_starts), (2, 0));
    }
}

#[test]
fn crashes_without_progress_back_off_and_park() {
    let mut c = TestCluster::with_agent("");
    for _ in 0..5 {
        c.report(
            c.process().id,
            InstancePhase::Exited(exit(1, StopCause::None)),
        );
        c.advance(1);
        assert_eq!(c.agent().instance(), None);
        c.advance(20);
    }
    assert_eq!(c.agent().state(), AgentState::Parked);
}

#[test]
fn a_drain_gives_an_open_step_its_grace_period() {
    let mut c = TestCluster::with_agent("grace: 3s");
    c.run(c.begin(StepAction::Local));
    c.run(Command::Cluster(ClusterCommand::Drain {
        id: node(0),
        limit: None,
    }));
    c.advance(10);
    assert_eq!(c.ready_on(0), 1);
    c.advance(10);
    assert_eq!((c.ready_on(1), c.max_active), (1, 1));
}

#[test]
fn a_burst_waits_without_instances_and_follows_capacity() {
    let mut c = TestCluster::new(&[4]);
    (1..=300).for_each(|n| c.run(create(n, &format!("labels: {{n: n{n}}}"))));
    c.advance(3);
    assert_eq!(c.max_active, PENDING_RUNS_MAX + 4);
    let last = c.state.agents().agents().next_back().unwrap();
    assert_eq!(
        c.state.agent_placement(last).unwrap().state,
        InstanceState::Pending
    );
    c.register(1, 400);
    c.advance(8);
    assert_eq!(c.state.agents().count(AgentState::Running), 300);
}

#[test]
fn agents_that_fit_nowhere_do_not_delay_others() {
    let mut c = TestCluster::new(&[4]);
    (2..100).for_each(|n| c.run(create(n, "constraints: {zone: none}")));
    c.advance(1);
    c.run(create(1, ""));
    c.queue = Default::default();
    c.queue.visit_all(&c.state);
    c.advance(2);
    assert_eq!(c.agent().state(), AgentState::Running);
    assert_eq!(c.ready().count(), 1);
}

#[test]
fn agents_that_wait_for_an_allowance_stay_in_the_backlog_until_it_rises() {
    let mut c = TestCluster::new(&[4]);
    c.run(crate::allowances::cpu_hours(0.0));
    (1..=70).for_each(|n| c.run(create(n, "")));
    c.advance(30);
    assert_eq!(c.state.instances_pending().count(), PENDING_RUNS_MAX);
    c.register(1, 400);
    c.run(crate::allowances::cpu_hours(1000.0));
    c.advance(30);
    assert_eq!(c.state.agents().count(AgentState::Running), 70);
}

impl TestCluster {
    fn with_secret_user() -> Self {
        let mut c = Self::new(&[4]);
        c.set_secret("key");
        c.run(create(1, "secrets: [key]"));
        c.advance(2);
        c
    }

    fn set_secret(&mut self, name: &str) {
        self.now = self.now.after(Millis(1));
        self.run(Command::Access(AccessCommand::SetSecret(SecretRecord {
            namespace: "default".parse().unwrap(),
            name: name.to_owned(),
            sealed: vec![1],
            updated: self.now,
            vault: None,
        })));
        self.advance(3);
    }

    fn freeze_agent(&mut self) {
        self.run(self.begin(StepAction::SleepFor(Millis::DAY)));
        self.run(self.call(ProgramCall::Freeze {
            awaited: vec!["step".into()],
            directory: None,
        }));
        self.advance(3);
    }
}

#[test]
fn a_frozen_process_stops_when_one_of_its_secrets_changes() {
    let mut c = TestCluster::with_secret_user();
    c.freeze_agent();
    c.set_secret("other");
    assert!(c.agent().is_frozen());
    c.set_secret("key");
    assert_eq!(c.agent().instance(), None);
    assert_eq!(c.agent().state(), AgentState::Waiting);
}

#[test]
fn a_process_with_an_old_secret_runs_until_it_is_idle() {
    let mut c = TestCluster::with_secret_user();
    c.set_secret("key");
    assert_eq!(
        (c.agent().state(), c.agent().fence),
        (AgentState::Running, 1)
    );
    c.freeze_agent();
    assert_eq!(c.agent().instance(), None);
}
