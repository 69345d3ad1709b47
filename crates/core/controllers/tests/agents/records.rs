//! Programs, events, namespaces, retention and backups.

use prism_agents::{AgentState, KeyWrite, Payload};
use prism_state::{
    AccessCommand, AgentStateCommand, BACKUP_PREFIXES, BackupSource, ClusterCommand, Quota, restore,
};

use super::*;

pub(super) fn team(require_microvm: bool) -> Command {
    Command::Access(AccessCommand::PutNamespace {
        name: "team".parse().unwrap(),
        quota: Quota::default(),
        new: None,
        require_microvm: Some(require_microvm),
    })
}

pub(super) fn cancel(n: u128) -> Command {
    Command::Agent(AgentStateCommand::Table(AgentCommand::Cancel(AgentId(Id(
        n,
    )))))
}

/// Restores a backup into a new cluster a day later.
pub(super) fn restored(old: &TestCluster) -> TestCluster {
    let mut entries = old.state.entries();
    entries.retain(|(key, _)| {
        BACKUP_PREFIXES
            .iter()
            .any(|prefix| key.starts_with(prefix.as_bytes()))
    });
    let mut new = TestCluster::new(&[4]);
    new.now = old.now.after(Millis::DAY);
    new.run(Command::Cluster(ClusterCommand::Init { cluster: Id(7) }));
    let of = BackupSource {
        cluster: "old".to_owned(),
        revision: 1,
    };
    let records = restore(
        State::load(entries).unwrap(),
        [].into(),
        &new.state,
        &of,
        None,
        new.now,
        None,
    )
    .unwrap();
    let entries = records.first.into_iter().chain(records.last);
    new.state = State::load(entries.filter_map(|(key, value)| Some((key, value?)))).unwrap();
    new.queue.visit_all(&new.state);
    new.advance(3);
    new
}

#[test]
fn agents_need_the_named_format() {
    assert_eq!(
        TestCluster::default().refusal(&create(1, "")),
        Reason::WrongState
    );
}

#[test]
fn a_program_is_stored_once_until_its_last_agent_is_upgraded() {
    let mut c = TestCluster::with_agent("");
    c.run(create(2, "input: 2"));
    assert_eq!(c.state.agent_specs().count(), 1);
    for (n, programs) in [(2, 2), (1, 1)] {
        let spec = spec(n, "args: [new]\npriority: 1");
        let upgrade = Box::new(prism_state::agent_upgrade(&spec, spec.request_digest()));
        c.run(Command::Agent(AgentStateCommand::Upgrade(
            AgentId(Id(n)),
            upgrade,
            Arc::new(spec.program),
        )));
        c.advance(3);
        assert_eq!(c.state.agent_specs().count(), programs);
    }
    assert_eq!(c.process().spec.main_command(), ["x", "new"]);
}

#[test]
fn events_report_only_what_needs_attention() {
    let mut c = TestCluster::with_agent("");
    let approval = c.begin(StepAction::Approval {
        prompt: "Pay?".into(),
        details: None,
        timeout: None,
    });
    let commands = [
        approval.clone(),
        approval,
        c.call(ProgramCall::Suspend {
            awaited: vec!["step".into()],
            directory: None,
        }),
        Command::Agent(AgentStateCommand::StopRun(AGENT)),
        Command::Agent(AgentStateCommand::Table(AgentCommand::Pause(AGENT))),
        create(2, ""),
        create(2, ""),
        cancel(2),
    ];
    assert_eq!(
        commands.map(|command| c.events(command)).concat(),
        [
            "agent.approval_requested",
            "agent.paused",
            "agent.created",
            "agent.cancelled"
        ]
    );
}

#[test]
fn a_namespace_that_requires_microvms_admits_only_agents_in_them() {
    let mut c = TestCluster::new(&[4]);
    c.run(team(true));
    c.run(create(2, "namespace: team\nisolation: microvm"));
    assert_eq!(c.refusal(&create(1, "namespace: team")), Reason::Forbidden);
    c.run(team(false));
    c.run(create(1, "namespace: team"));
    assert_eq!(c.refusal(&team(true)), Reason::WrongState);
}

#[test]
fn a_frozen_process_does_not_block_the_removal_of_its_node() {
    let mut c = TestCluster::with_agent("");
    c.run(c.begin(StepAction::SleepFor(Millis::DAY)));
    c.run(c.call(ProgramCall::Freeze {
        awaited: vec!["step".into()],
        directory: None,
    }));
    let id = c.process().node.unwrap();
    c.run(Command::Cluster(ClusterCommand::RemoveNode { id }));
    assert!(c.process().state.is_final() && c.process().expires.is_some());
    assert_eq!(c.agent().state(), prism_agents::AgentState::Waiting);
    c.state.check_invariants().unwrap();
}

#[test]
fn a_namespace_is_removed_with_its_finished_agents_and_keys() {
    let (mut c, name) = (TestCluster::new(&[4]), "team".parse::<Name>().unwrap());
    let remove = Command::Access(AccessCommand::RemoveNamespace { name: name.clone() });
    let write = KeyWrite {
        key: "k".into(),
        value: Some(Payload::null()),
        if_version: None,
    };
    c.run(team(false));
    c.run(create(1, "namespace: team"));
    c.run(Command::Agent(AgentStateCommand::Table(
        AgentCommand::SetKey(name.clone(), write),
    )));
    assert_eq!(c.refusal(&remove), Reason::WrongState);
    c.run(cancel(1));
    assert_eq!(c.refusal(&remove), Reason::Overloaded);
    c.run(Command::Access(AccessCommand::EmptyNamespace { name }));
    c.advance(1);
    c.run(remove);
    assert!(c.state.agents().is_empty());
}

#[test]
fn retention_removes_only_old_finished_agents() {
    let mut c = TestCluster::with_agent("");
    c.expire_after(1_000);
    for n in 2..5 {
        c.run(create(n, "args: [other]"));
        c.run(cancel(n));
    }
    c.expire_after(23);
    assert_eq!(c.state.agents().agent_count(), 4);
    c.expire_after(2);
    assert_eq!(
        (
            c.state.agents().agent_count(),
            c.state.agent_specs().count()
        ),
        (1, 1)
    );
}

#[test]
fn a_restore_restarts_a_run_with_a_far_higher_fence() {
    let c = restored(&TestCluster::with_agent("budget: {wall_time: 1h}"));
    assert_eq!(c.agent().state(), AgentState::Running);
    assert!(c.process().spec.agent.as_ref().unwrap().fence > 1 << 32);
}

#[test]
fn a_restored_sleeper_still_wakes() {
    let mut c = TestCluster::with_agent("");
    c.run(c.begin(StepAction::SleepFor(Millis(60_000))));
    c.suspend();
    assert_eq!(restored(&c).agent().state(), AgentState::Running);
}
