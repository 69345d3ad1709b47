//! `placement`: decisions per second of the scheduler and the state machine, in memory, over many simulated nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use prism_scheduler::{Config, NodeView};
use prism_spec::{ProcessSpec, WireKind};
use prism_state::{
    ClusterCommand, Command, JobCommand, NodeFacts, Registration, Reply, State, Submission,
};
use prism_types::{Bytes, Id, JobId, Labels, MilliCpu, NodeId, Resources, TimeMs};
use serde_json::{Value, json};

use crate::Scale;
use crate::stats::{per_s, percentile_ms};

/// The fixed time of the simulation.
pub const START_TIME: TimeMs = TimeMs(1_000_000);
/// CPUs per node.
const CPUS: u32 = 16;

pub fn run(scale: Scale) -> Result<Value> {
    let nodes = scale.pick(5_000, 200);
    let tasks = nodes * CPUS;
    let (mut state, views) = cluster(nodes)?;
    execute(&mut state, &Command::Job(JobCommand::Submit(job(tasks)?)))?;
    let (mut placed, mut rounds) = (0u64, Vec::new());
    while placed < u64::from(tasks) {
        let start = Instant::now();
        let plan = prism_scheduler::plan(&state, &views, &Config::default());
        ensure!(
            !plan.is_empty(),
            "nothing more is placed after {placed} of {tasks} tasks"
        );
        let reply = execute(&mut state, &Command::Job(JobCommand::Assign(plan)))?;
        rounds.push(start.elapsed());
        if let Reply::Assigned { accepted, .. } = reply {
            placed += u64::from(accepted);
        }
    }
    let total: Duration = rounds.iter().sum();
    Ok(json!({
        "nodes": nodes,
        "decisions": placed,
        "decisions_per_s": per_s(placed, total),
        "rounds": rounds.len(),
        "round_p50_ms": percentile_ms(&mut rounds, 0.5),
        "round_p99_ms": percentile_ms(&mut rounds, 0.99),
        "quick": scale.quick,
    }))
}

/// Creates a cluster of idle nodes.
pub fn cluster(nodes: u32) -> Result<(State, BTreeMap<NodeId, NodeView>)> {
    let mut state = State::default();
    let mut views = BTreeMap::new();
    execute(
        &mut state,
        &Command::Cluster(ClusterCommand::Init {
            cluster: Id::new(1, 1),
        }),
    )?;
    execute(&mut state, &Command::Cluster(ClusterCommand::UpgradeFormat))?;
    for number in 0..nodes {
        let mut registration = node(number)?;
        registration
            .offers
            .kinds
            .insert(ProcessSpec::KIND.to_owned());
        views.insert(registration.id, NodeView::default());
        execute(
            &mut state,
            &Command::Cluster(ClusterCommand::RegisterNode(Box::new(registration))),
        )?;
    }
    Ok((state, views))
}

/// Decides and applies a command as the leader does, but without committing it.
pub fn execute(state: &mut State, command: &Command) -> Result<Reply> {
    let decided = prism_state::decide(state, command, START_TIME)?;
    state.apply(&decided.changes);
    Ok(decided.reply)
}

fn node(number: u32) -> Result<Registration> {
    let facts = NodeFacts {
        cpus: CPUS,
        isolation: true,
        ..NodeFacts::default()
    };
    Ok(Registration {
        id: NodeId::new(START_TIME.0, u128::from(number) + 1),
        name: format!("node-{number}").parse()?,
        labels: Labels::new(),
        offers: Default::default(),
        capacity: Resources {
            cpu: MilliCpu(CPUS * 1000),
            memory: Bytes(64 << 30),
            disk: Bytes(1 << 40),
            gpu: Default::default(),
        },
        allow_unsandboxed: false,
        facts,
    })
}

fn job(tasks: u32) -> Result<Submission> {
    let body = json!({
        "job": "placed", "command": ["/bin/true"], "array": tasks,
        "resources": {"cpu": "1", "memory": "1Mi"},
    });
    let parsed = prism_spec::parse_wire(WireKind::Job, body.to_string().as_bytes())?;
    Ok(Submission {
        id: JobId::new(START_TIME.0, 1),
        spec: Arc::new(parsed.spec),
        blobs: Vec::new(),
        seed: 1,
    })
}
