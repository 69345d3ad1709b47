//! The rights and data format that model APIs and request rules need.

use std::sync::Arc;

use prism_spec::{Attachments, JobSpec, parse_sandbox_wire};
use prism_state::{AccessNeeds, ClusterCommand, InstanceCommand, infeasible_reason};
use prism_state_kit::{World, array, node_id, registration, sandbox_id, sandbox_spec, submission};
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

fn with_running_sandbox(fields: &Value) -> World {
    let (mut w, id) = (World::for_workloads(), sandbox_id(1));
    let mut node = registration(0, 2);
    node.facts.data_format = 5;
    w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    let mut spec = sandbox_spec(None);
    spec.attached.0 = attached(fields);
    let spec = Arc::new(spec);
    w.ok(InstanceCommand::CreateSandbox { id, spec });
    w.run_instance(id);
    w
}

fn set_network(rules: &[&str]) -> InstanceCommand {
    InstanceCommand::UpdateSandbox {
        id: sandbox_id(1),
        network: Some(rules.iter().map(|it| it.parse().unwrap()).collect()),
        pause_retention: None,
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
fn only_a_stopped_sandbox_can_get_its_first_request_rule() {
    let (mut w, id) = (with_running_sandbox(&json!({})), sandbox_id(1));
    let update = || set_network(&["GET a.example/docs/*"]);
    assert_eq!(w.err(update()).reason, Reason::WrongState);
    w.ok(InstanceCommand::StopSandbox { id });
    w.report_phase(id, w.instance(id).generation, InstancePhase::Gone);
    w.ok(update());
}

#[test]
fn a_running_sandbox_can_change_the_request_rules_that_its_relay_supports() {
    let mut w = with_running_sandbox(&json!({"network": "GET http://a.example/*"}));
    w.ok(set_network(&["PUT http://a.example/*", "b.example"]));
    let refusal = w.err(set_network(&["GET a.example/*"]));
    assert_eq!(refusal.reason, Reason::WrongState);
}

#[test]
fn omitting_a_request_rule_cannot_widen_its_secret() {
    let secrets = json!([{"name": "token", "host": "*.a.example"}]);
    let fields = json!({"network": "GET git.a.example/*", "secrets": secrets});
    let mut w = with_running_sandbox(&fields);
    assert_eq!(w.err(set_network(&[])).reason, Reason::Invalid);
    w.ok(set_network(&["GET git.a.example/*", "b.example"]));
    w.ok(set_network(&["git.a.example"]));
}
