//! Retention, namespace removal and checks for use see agents that have left memory.

use prism_state::{AccessCommand, ColdCommand, CoolingPolicy};

use super::records::{cancel, team};
use super::*;

fn pause(n: u128) -> Command {
    let pause = AgentCommand::Pause(AgentId(Id(n)));
    Command::Agent(AgentStateCommand::Table(pause))
}

impl TestCluster {
    fn cool_agents(&mut self) {
        self.run(Command::Cold(ColdCommand::Cool(CoolingPolicy::IMMEDIATE)));
        assert_eq!(self.state.agents().resident().len(), 0);
        self.state.check_cold_agents().unwrap();
    }
}

#[test]
fn a_namespace_is_removed_only_after_its_cold_agents() {
    let (mut c, name) = (TestCluster::new(&[4]), "team".parse::<Name>().unwrap());
    let remove = Command::Access(AccessCommand::RemoveNamespace { name: name.clone() });
    c.run(team(false));
    c.run(create(1, "namespace: team"));
    c.run(pause(1));
    c.cool_agents();
    assert_eq!(c.refusal(&remove), Reason::WrongState);
    c.run(cancel(1));
    c.cool_agents();
    assert_eq!(c.refusal(&remove), Reason::Overloaded);
    c.run(Command::Access(AccessCommand::EmptyNamespace { name }));
    c.run(remove);
    assert!(c.state.agents().is_empty());
}

#[test]
fn retention_removes_a_cold_agent_and_keeps_the_program_of_another() {
    let mut c = TestCluster::new(&[4]);
    for command in [create(1, ""), create(2, ""), pause(1), cancel(2)] {
        c.run(command);
    }
    c.cool_agents();
    c.expire_after(23);
    assert_eq!(c.state.agents().agent_count(), 2);
    c.expire_after(2);
    assert_eq!(c.state.agents().agent_count(), 1);
    assert!(c.state.agent_program(c.agent()).is_some());
}

#[test]
fn a_cold_agent_uses_its_program_until_it_can_no_longer_run() {
    let mut c = TestCluster::new(&[4]);
    c.run(create(1, ""));
    for (command, user) in [(pause(1), Some(AGENT)), (cancel(1), None)] {
        c.run(command);
        c.cool_agents();
        assert_eq!(c.state.agent_using(|_| true).map(|it| it.id), user);
    }
}
