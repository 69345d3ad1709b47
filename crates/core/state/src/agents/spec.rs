//! Converts agent specs to commands of the agents' state machine, and programs to instance specs.

use prism_agents::{AgentRecord, NewAgent, Payload, Upgrade};
use prism_spec::{AgentIdentity, AgentProgram, AgentSpec, InstanceSpec};
use prism_types::{AgentId, Digest, Millis};

/// Time between the stop signal and SIGKILL. Open steps have had their grace period by then, and
/// the next run waits for the exit.
const KILL_AFTER: Millis = Millis(2_000);

/// The agent to create from a pinned spec. The caller stores payloads that are blobs.
pub fn new_agent(spec: &AgentSpec, id: AgentId, request: Digest) -> NewAgent {
    NewAgent {
        id,
        namespace: spec.program.instance.namespace.clone(),
        name: spec.name.clone(),
        request,
        program: spec.program.digest(),
        external: spec.program.external,
        grace: spec.program.grace(),
        input: spec.input.as_deref().map(Payload::of),
        methods: spec.methods.as_deref().map(Payload::of),
        budget: spec.budget,
    }
}

/// The upgrade to a pinned spec. The caller stores payloads that are blobs.
pub fn agent_upgrade(spec: &AgentSpec, request: Digest) -> Upgrade {
    Upgrade {
        interrupts_turn: false,
        request,
        program: spec.program.digest(),
        grace: spec.program.grace(),
        methods: spec.methods.as_deref().map(Payload::of),
    }
}

/// The spec of the run that has this fence.
pub(crate) fn run_spec(template: &AgentProgram, agent: &AgentRecord, fence: u64) -> InstanceSpec {
    let (mut spec, child) = ((*template.instance).clone(), agent.entry.as_deref());
    if let Some(child) = child.filter(|child| !child.command.is_empty())
        && let Some(program) = spec.program_mut()
    {
        program.command = Some(child.command.clone());
        program.args = None;
    }
    if agent.fork.is_some() {
        let seed = AgentIdentity::hash_seed(agent.family()).to_string();
        let variable = AgentIdentity::HASH_SEED_VARIABLE.to_owned();
        spec.env.insert(variable, seed);
        let original = agent.first_name().to_string();
        spec.env.insert("PRISM_AGENT_ORIGINAL".to_owned(), original);
    }
    spec.grace = Some(template.grace().min(KILL_AFTER));
    spec.agent = Some(Box::new(AgentIdentity {
        id: agent.id,
        name: agent.name.portable(),
        fence,
        entry: child
            .and_then(|child| child.entry.as_deref())
            .map(str::to_owned),
        idle_after: template.idle_after,
    }));
    spec
}
