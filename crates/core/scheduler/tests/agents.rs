//! Tests quotas, priorities and fair sharing for the runs of agents.

use std::sync::Arc;

use prism_state::{AgentStateCommand, Command, Quota};
use prism_types::{AgentId, InstanceId, MilliCpu};

use crate::common::*;
use crate::rounds::*;
use crate::workloads::*;

/// Adds an agent in `team` with a pending instance, of which a node fits four.
fn start(w: &mut World, n: u64, fields: &str) -> InstanceId {
    let text =
        format!("agent: a{n}\nnamespace: team\ncommand: x\nresources: {{cpu: 500m}}\n{fields}");
    let spec = prism_spec::parse_agent_draft("a.yaml", text.as_bytes())
        .unwrap()
        .spec;
    let id = AgentId::new(n, 1);
    let new = prism_state::new_agent(&spec, id, spec.request_digest());
    w.ok(Command::Agent(AgentStateCommand::Create(
        Box::new(new),
        Arc::new(spec.program),
    )));
    w.ok(Command::Agent(AgentStateCommand::StartRun(id)));
    w.state.agents().agent(id).unwrap().instance().unwrap()
}

#[test]
fn the_agent_with_the_lower_priority_waits_for_quota() {
    let (mut w, v) = cluster_of(1);
    w.ok(namespace(
        "team",
        Quota {
            cpu: Some(MilliCpu(500)),
            ..Quota::default()
        },
    ));
    let (low, high) = (start(&mut w, 1, ""), start(&mut w, 2, "priority: 5"));
    assert_eq!(round(&mut w, &v).1.instances, [(high, node_id(0))]);
    assert_explains(&w, &v, low, "quota");
}

#[test]
fn an_agent_waits_for_the_allowance() {
    let (mut w, v) = cluster_of(1);
    w.ok(crate::allowances::cpu_hours(crate::allowances::team(), 0.0));
    let run = start(&mut w, 1, "");
    assert!(plan_is_empty(&w, &v));
    assert_explains(&w, &v, run, "monthly allowance");
}

#[test]
fn agents_leave_other_namespaces_their_share() {
    let (mut w, v) = (cluster_of(1).0, views(1, 0));
    let job = w.submit(1, tasks_of("default", 0, 1_000));
    for n in 0..10 {
        start(&mut w, n, "");
    }
    for _ in 0..5 {
        round(&mut w, &v);
        assert_eq!(
            (
                w.state.placed_runs_in(&name("team")).count(),
                slot_count(&w, job)
            ),
            (2, 2)
        );
        finish_one_per_slot(&mut w, 1, &success());
    }
}
