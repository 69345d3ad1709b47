//! The rights and data format that model APIs and request rules need.

use std::sync::Arc;

use prism_spec::{Attachments, JobSpec, parse_sandbox_wire};
use prism_state::{AccessNeeds, InstanceCommand, infeasible_reason};
use prism_state_kit::{World, array, node_id, sandbox_id, sandbox_spec, submission};
use prism_types::{InstancePhase, Keyed, Reason, Right};
use serde_json::{Value, json};

fn attached(fields: &Value) -> Attachments {
    let spec = parse_sandbox_wire(fields.to_string().as_bytes()).unwrap();
    spec.attached.0
}

fn job(fields: &Value) -> JobSpec {
    JobSpec {
        attached: Keyed(attached(fields)),
        ..array(1)
    }
}

fn new_settings() -> [Value; 2] {
    [
        json!({"model_apis": "openai=https://a.example"}),
        json!({"network": "GET a.example/docs/*"}),
    ]
}

#[test]
fn a_private_server_needs_the_private_network_right() {
    for (host, is_needed) in [
        ("host.prism.internal", true),
        ("10.0.0.7", true),
        ("llm", false),
        ("a.example", false),
    ] {
        let spec = job(&json!({"model_apis": format!("openai=http://{host}:8080")}));
        let rights = AccessNeeds::of_job(&spec).rights();
        assert_eq!(rights.contains(Right::PrivateNetwork), is_needed, "{host}");
    }
}

#[test]
fn a_cluster_with_an_older_format_refuses_the_settings() {
    for fields in new_settings() {
        let refusal = World::new(1, 2).err(submission(1, job(&fields)));
        assert!(refusal.message.contains("newer data format"), "{fields}");
        World::for_workloads().submit(1, job(&fields));
    }
}

#[test]
fn a_node_with_an_older_format_does_not_get_the_settings() {
    let world = World::new(1, 2);
    let mut node = world.state.node(node_id(0)).unwrap().record().clone();
    for fields in new_settings() {
        for (format, fits) in [(4, false), (5, true)] {
            node.facts.data_format = format;
            assert_eq!(infeasible_reason(&node, &job(&fields)).is_none(), fits);
        }
    }
}

#[test]
fn only_a_stopped_sandbox_can_get_request_rules() {
    let (mut w, id) = (World::for_workloads(), sandbox_id(1));
    let spec = Arc::new(sandbox_spec(None));
    w.ok(InstanceCommand::CreateSandbox { id, spec });
    w.run_instance(id);
    let update = || InstanceCommand::UpdateSandbox {
        id,
        network: Some(vec!["GET a.example/docs/*".parse().unwrap()]),
        pause_retention: None,
    };
    assert_eq!(w.err(update()).reason, Reason::WrongState);
    w.ok(InstanceCommand::StopSandbox { id });
    w.report_phase(id, w.instance(id).generation, InstancePhase::Gone);
    w.ok(update());
}
