//! Restores of backups whose agents are cold.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use prism_agents::{AgentReason, AgentState, FinishStep, StepError};
use prism_state::{
    BACKUP_PREFIXES, BackupSource, COLD_PREFIX, ColdCommand, ColdCommitter, ColdSource,
    CoolingPolicy, KeyValue, restore,
};

use super::*;

fn call_as(c: &mut TestCluster, n: u128, call: ProgramCall) {
    let agent = AgentId(Id(n));
    let caller = Caller {
        agent,
        fence: c.state.agents().agent(agent).unwrap().fence,
        instance: None,
    };
    let command = AgentCommand::Program(caller, call);
    c.run(Command::Agent(AgentStateCommand::Table(command)));
}

/// Adds an agent that begins a step and suspends. A local step fails and waits for its retry.
fn add_sleeper(c: &mut TestCluster, n: u128, action: StepAction) {
    let is_local = action == StepAction::Local;
    c.run(create(n, ""));
    c.steps(2);
    call_as(c, n, ProgramCall::Begin(Box::new(step(action))));
    if is_local {
        let failure = FinishStep {
            name: "step".into(),
            attempt: None,
            effect_key: None,
            outcome: Err(StepError::new(Reason::StepFailed, "refused")),
            retry: true,
            retry_after: Millis(600_000),
            usage: Default::default(),
            set: Vec::new(),
            send: Vec::new(),
            outside_work: Vec::new(),
            directory: None,
        };
        call_as(c, n, ProgramCall::Finish(Box::new(failure)));
    }
    let suspend = ProgramCall::Suspend {
        awaited: vec!["step".into()],
        directory: None,
    };
    call_as(c, n, suspend);
    c.steps(2);
}

/// Agent 1 is running, agent 2 waits to retry a step, and the others sleep.
fn with_agents(count: u128) -> TestCluster {
    let mut c = TestCluster::with_agent("");
    add_sleeper(&mut c, 2, StepAction::Local);
    for n in 3..=count {
        add_sleeper(&mut c, n, StepAction::SleepFor(Millis::DAY));
    }
    c
}

fn cool_all(c: &mut TestCluster) {
    while c.state.next_cooling(CoolingPolicy::IMMEDIATE).is_some() {
        c.run(Command::Cold(ColdCommand::Cool(CoolingPolicy::IMMEDIATE)));
    }
}

/// The cold keys of a restore, outside its state.
#[derive(Default)]
struct ColdStore {
    keys: BTreeMap<String, Vec<u8>>,
    /// The most keys in one commit.
    largest_commit: usize,
}

impl ColdStore {
    fn commit(&mut self, writes: Vec<KeyValue>) -> Arc<dyn ColdSource> {
        self.largest_commit = self.largest_commit.max(writes.len());
        for (key, value) in writes {
            let key = String::from_utf8(key).unwrap();
            match value {
                Some(value) => self.keys.insert(key, value),
                None => self.keys.remove(&key),
            };
        }
        Arc::new(self.keys.clone())
    }
}

/// Returns the restored state, and the most cold keys that the restore held in memory.
fn restored(old: &TestCluster) -> (State, usize) {
    let has_prefix = |key: &[u8], prefix: &str| key.starts_with(prefix.as_bytes());
    let mut entries = old.state.entries();
    entries.retain(|(key, _)| BACKUP_PREFIXES.iter().any(|it| has_prefix(key, it)));
    let cold = entries.extract_if(.., |(key, _)| has_prefix(key, COLD_PREFIX));
    let store = Rc::new(RefCell::new(ColdStore {
        keys: BTreeMap::from_iter(cold.map(|(key, it)| (String::from_utf8(key).unwrap(), it))),
        largest_commit: 0,
    }));
    let mut backup = State::load(entries).unwrap();
    backup.attach_cold(store.borrow_mut().commit(Vec::new()));
    let mut new = TestCluster::new(&[4]);
    new.run(Command::Cluster(ClusterCommand::Init { cluster: Id(7) }));
    let of = BackupSource {
        cluster: "old".to_owned(),
        revision: 1,
    };
    let shared = Rc::clone(&store);
    let commit: ColdCommitter = Box::new(move |writes| Ok(shared.borrow_mut().commit(writes)));
    let records = restore(
        backup,
        [].into(),
        &new.state,
        &of,
        None,
        old.now,
        Some(commit),
    )
    .unwrap();
    let entries = records.first.into_iter().chain(records.last);
    let entries = Vec::from_iter(entries.filter_map(|(key, value)| Some((key, value?))));
    assert!(!entries.iter().any(|(key, _)| has_prefix(key, COLD_PREFIX)));
    let (mut state, mut store) = (State::load(entries).unwrap(), store.take());
    state.attach_cold(store.commit(Vec::new()));
    state.check_invariants().unwrap();
    state.check_cold_agents().unwrap();
    (state, store.largest_commit)
}

#[test]
fn cold_agents_are_restored_like_resident_ones() {
    let mut old = with_agents(300);
    let (expected, _) = restored(&old);
    cool_all(&mut old);
    assert_eq!(old.state.agents().resident().len(), 1);
    let (actual, _) = restored(&old);
    let (expected, actual) = (expected.agents(), actual.agents());
    assert!(actual.agents().eq(expected.agents()));
    for agent in actual.agents() {
        assert!(agent.restored, "{}", agent.name);
        assert_eq!(agent.fence >> 32, 1, "{}", agent.name);
        assert!(actual.steps(agent.id).eq(expected.steps(agent.id)));
    }
    assert_eq!(actual.next_timer(), expected.next_timer());
}

#[test]
fn a_cold_agent_that_may_have_retried_a_step_parks() {
    let mut old = with_agents(3);
    cool_all(&mut old);
    let id = AgentId(Id(2));
    assert!(!old.state.agents().is_resident(id));
    let (state, _) = restored(&old);
    let agent = state.agents().agent(id).unwrap();
    assert_eq!(agent.state(), AgentState::Parked);
    assert_eq!(agent.cause().unwrap().reason, AgentReason::Restored);
}

#[test]
fn the_memory_of_a_restore_does_not_grow_with_the_cold_agents() {
    let [small, large] = [520, 780].map(|count| {
        let mut old = with_agents(2);
        for n in 3..=count {
            old.run(create(n, ""));
            let pause = AgentCommand::Pause(AgentId(Id(n)));
            old.run(Command::Agent(AgentStateCommand::Table(pause)));
        }
        cool_all(&mut old);
        let (state, largest_commit) = restored(&old);
        (state.agents().resident().len(), largest_commit)
    });
    assert_eq!(small, large);
    assert_eq!(small.0, 2);
}
