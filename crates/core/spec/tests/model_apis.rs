//! `model_apis`, `model_budget` and request rules.

use std::collections::BTreeSet;

use prism_spec::{
    AppFile, Attachments, SpecError, Submission, parse_agent_draft, parse_agent_request,
    parse_file, parse_sandbox_wire, parse_wire, parse_workload_file, parse_workload_request,
    sandbox_to_wire,
};
use prism_types::model::{ModelProvider, NanoUsd};
use serde_json::json;

use crate::workloads::assert_errors;

const ALL: &str = "\
model_apis: [gemini, 'openai=http://llm:8080/v1,secret=own', {provider: anthropic, keep_bodies: true}]
model_budget: {usd: 0.07, tokens: 1000, calls_per_minute: 6}
secrets: [anthropic-api-key, other]
network: ['GET|HEAD a.example/repo/*']";

fn submission(fields: &str) -> Result<Submission, SpecError> {
    let text = format!("command: [x]\n{fields}\n");
    parse_file("a.yaml", text.as_bytes())?.resolve(Default::default())
}

fn attached(fields: &str) -> Attachments {
    let job = submission(&format!("job: a\n{fields}")).unwrap();
    job.spec.attached.0
}

fn openai_key(fields: &str) -> Option<String> {
    let key = attached(fields).model_key(ModelProvider::OpenAi).cloned();
    key.map(|secret| secret.name)
}

#[test]
fn only_the_providers_own_server_gets_the_default_key() {
    let key = |api: &str| openai_key(&format!("model_apis: ['{api}']"));
    assert_eq!(key("openai").unwrap(), "openai-api-key");
    assert_eq!(
        key("openai=https://API.openai.com/").unwrap(),
        "openai-api-key"
    );
    assert_eq!(key("openai=https://a.example/v1"), None);
    assert_eq!(key("openai=http://api.openai.com/v1"), None);
    assert_eq!(key("openai=https://a.example/v1,secret=b").unwrap(), "b");
}

#[test]
fn the_secret_in_the_key_variable_is_the_key() {
    let secrets = "secrets: [{name: team, env: OPENAI_API_KEY}]";
    let key = openai_key(&format!("model_apis: openai\n{secrets}"));
    assert_eq!((key.as_deref(), openai_key(secrets)), (Some("team"), None));
}

#[test]
fn two_apis_can_share_a_key() {
    let apis =
        "model_apis: ['openai=https://a.example,secret=k', 'anthropic=https://a.example,secret=k']";
    assert_eq!(attached(apis).secrets.len(), 2);
}

#[test]
fn a_workload_in_the_url_is_granted_only_to_the_meter() {
    let apis = "model_apis: ['openai=http://llm:1', 'gemini=http://a.team.prism.internal']";
    let attached = attached(apis);
    assert!(attached.services.is_empty() && attached.uses_services());
    assert_eq!(Vec::from_iter(attached.model_services()), ["llm", "a.team"]);
}

#[test]
fn replacing_an_api_leaves_no_access_to_its_workload() {
    let mut attached = attached("model_apis: openai=http://llm:1");
    let other = "openai".parse().unwrap();
    attached.set_model_apis(vec![other]).unwrap();
    assert!(!attached.uses_services());
}

#[test]
fn a_budget_is_refused_if_a_server_without_a_key_can_be_reached_directly() {
    for (api, setting, is_refused) in [
        ("https://a.example", "network: internet", true),
        ("https://a.example", "network: ['*.b.example']", true),
        ("https://a.example", "network: [b.example]", false),
        ("https://a.example,secret=k", "network: internet", false),
        ("http://host.prism.internal:1", "network: internet", false),
        ("http://llm", "services: [llm]", true),
        ("http://llm.team.prism.internal", "services: ['*']", true),
        ("http://llm", "services: [db]\nnetwork: internet", false),
    ] {
        let error = |budget: &str| {
            let fields = format!("model_apis: ['openai={api}']\nmodel_budget: {{{budget}: 1}}");
            submission(&format!("job: a\n{fields}\n{setting}")).err()
        };
        for budget in ["usd", "tokens"] {
            let expected = is_refused.then(|| "model_apis".to_owned());
            assert_eq!(
                error(budget).map(|it| it.field),
                expected,
                "{api} {setting}"
            );
        }
        assert!(error("calls_per_minute").is_none());
    }
}

#[test]
fn a_workloads_budget_needs_a_key_for_a_server_in_the_cluster() {
    for (key, is_accepted) in [("", false), (",secret=k", true)] {
        let api = format!("model_apis: 'openai=http://llm{key}'");
        let text = format!("workload: a\nimage: a\n{api}\nmodel_budget: {{usd: 1}}");
        let parsed = parse_workload_file("a.yaml", text.as_bytes());
        assert_eq!(parsed.is_ok(), is_accepted, "{key}");
    }
}

#[test]
fn network_rules_can_lead_to_a_published_server() {
    for (network, is_avoidable) in [("", false), ("network: internet", true)] {
        let attached = attached(&format!("model_apis: openai=http://llm\n{network}"));
        let checked = attached.check_meter_is_unavoidable(false, &|name| name == "llm");
        assert_eq!(checked.is_err(), is_avoidable, "{network}");
    }
}

#[test]
fn jobs_sweeps_and_sandboxes_survive_their_requests() {
    for head in ["job: a", "sweep: a\nspace: {n: [1]}"] {
        let sent = submission(&format!("{head}\n{ALL}")).unwrap();
        let received = parse_wire(sent.wire_kind(), sent.to_wire().to_string()).unwrap();
        assert_eq!(received.spec.attached, sent.spec.attached);
    }
    let mut sandbox = parse_sandbox_wire(b"{}").unwrap();
    sandbox.attached.0 = attached(ALL);
    let body = sandbox_to_wire(&sandbox).to_string();
    assert_eq!(parse_sandbox_wire(body.as_bytes()), Ok(sandbox));
}

#[test]
fn workloads_and_agents_survive_their_requests() {
    let text = format!("name: a\ncommand: x\n{ALL}");
    let workload = parse_workload_file("a.yaml", text.as_bytes()).unwrap();
    let body = workload.to_request().to_string();
    let received = parse_workload_request(body.as_bytes(), &BTreeSet::new()).unwrap();
    assert_eq!(received.instance.attached, attached(ALL));
    let agent = parse_agent_draft("a.yaml", text.as_bytes()).unwrap().spec;
    assert_eq!(
        parse_agent_request(agent.to_request().as_bytes()),
        Ok(agent)
    );
}

#[test]
fn a_request_names_no_key_outside_its_api() {
    let body = submission(&format!("job: a\n{ALL}")).unwrap().to_wire();
    assert_eq!(body["secrets"], json!([{"name": "other", "env": "OTHER"}]));
    assert_eq!(body["model_apis"][0]["secret"], "own");
    assert_eq!(body["model_apis"][2], json!({"provider": "gemini"}));
}

#[test]
fn replacing_an_api_removes_its_key() {
    let mut attached = attached("model_apis: openai");
    let other = "openai=https://a.example".parse().unwrap();
    attached.set_model_apis(vec![other]).unwrap();
    assert_eq!(attached.secrets, []);
}

#[test]
fn a_key_is_shared_only_for_the_same_server_and_outside_the_sandbox() {
    let own = attached("model_apis: openai");
    for (fields, is_shared) in [
        ("model_apis: [{provider: openai, keep_bodies: true}]", true),
        ("model_apis: 'openai,secret=other'", false),
        (
            "model_apis: 'openai=https://a.example,secret=openai-api-key'",
            false,
        ),
        ("secrets: [openai-api-key]", false),
    ] {
        let job = attached(fields);
        assert_eq!(
            own.shares_model_key(&job, &job.secrets[0]),
            is_shared,
            "{fields}"
        );
    }
}

#[test]
fn an_api_needs_the_relay_and_https_needs_its_certificate() {
    for (fields, intercepts_tls) in [
        ("model_apis: openai", true),
        ("model_apis: openai=http://a.example", false),
        ("network: ['GET a.example/*']", true),
    ] {
        let attached = attached(fields);
        assert!(attached.has_network() && attached.needs_staging() && attached.needs_format_5());
        assert_eq!(attached.intercepts_tls(), intercepts_tls, "{fields}");
    }
    assert!(!attached("network: internet").needs_format_5());
}

#[test]
fn an_agent_can_have_a_budget_for_its_jobs_alone() {
    for fields in ["command: x", "external: true"] {
        let text = format!("agent: a\n{fields}\nmodel_budget: {{usd: 2}}");
        let sent = parse_agent_draft("a.yaml", text.as_bytes()).unwrap().spec;
        let spec = parse_agent_request(sent.to_request().as_bytes()).unwrap();
        let cost = spec.program.instance.attached.model_budget.cost;
        assert_eq!(cost, NanoUsd::from_dollars(2.0));
    }
}

#[test]
fn an_apps_budget_can_be_a_fraction() {
    let text = b"command: x\nmodel_apis: openai\nmodel_budget: {usd: 0.50}";
    let mut body = AppFile::parse("prism.yaml", text)
        .unwrap()
        .settings
        .to_value();
    body["workload"] = json!("a");
    let spec = parse_workload_request(body.to_string().as_bytes(), &BTreeSet::new()).unwrap();
    let cost = spec.instance.attached.model_budget.cost;
    assert_eq!(cost, NanoUsd::from_dollars(0.5));
}

#[test]
fn a_malformed_entry_or_budget_is_refused() {
    assert_errors(&[
        ("model_apis: [mistral]", "model_apis[0]", "openai=URL"),
        ("model_apis: [openai,secret=a]", "model_apis[1]", "quotes"),
        ("model_apis: 'openai,gemini'", "model_apis", "separately"),
        (
            "model_apis: [openai, openai=http://a]",
            "model_apis",
            "twice",
        ),
        (
            "model_apis: openai=http://localhost:1",
            "model_apis",
            "host.prism.internal",
        ),
        ("model_budget: {usd: 0}", "model_budget.usd", "above 0"),
        ("model_budget: {usd: 1}", "model_budget", "add an API"),
    ]);
}

#[test]
fn a_setting_that_would_avoid_the_meter_or_expose_the_key_is_refused() {
    for (setting, field) in [
        ("env: {OPENAI_API_KEY: hunter2}", "env.OPENAI_API_KEY"),
        (
            "env: {OPENAI_BASE_URL: 'https://hunter2.example'}",
            "env.OPENAI_BASE_URL",
        ),
        ("tasks: [{env: {CODEX_API_KEY: hunter2}}]", "tasks"),
        ("secrets: [{name: k, env: COPY}]", "secrets"),
        ("secrets: [{name: k, file: /key}]", "secrets"),
        (
            "secrets: [{name: k, env: OPENAI_API_KEY, file: /key}]",
            "secrets",
        ),
        ("secrets: [openai-api-key]", "secrets"),
        ("secrets: [codex-api-key]", "secrets"),
        ("isolation: none", "model_apis"),
        ("pools: [a]", "pools"),
        ("cluster: a", "cluster"),
        ("overflow: {clusters: [a]}", "overflow"),
    ] {
        let fields = format!("job: a\nmodel_apis: 'openai,secret=k'\n{setting}");
        let error = submission(&fields).unwrap_err();
        assert_eq!(error.field, field, "{error}");
        assert!(!error.message.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_setting_that_the_meter_would_ignore_is_refused() {
    for (setting, field) in [
        (
            "secrets: [{name: a, host: api.openai.com}]",
            Some("secrets"),
        ),
        (
            "secrets: [{name: a, host: api.openai.com, header: X-Team}]",
            None,
        ),
        ("secrets: [{name: a, host: a.example}]", None),
        ("network: ['GET api.openai.com/v1/*']", Some("network")),
        ("network: ['GET *.openai.com/*']", Some("network")),
        ("network: ['GET *.openai.com:8443/*']", None),
        (
            "secrets: [{name: a, host: '*.openai.com'}]",
            Some("secrets"),
        ),
        ("network: ['GET a.example/*', 'api.openai.com:443']", None),
    ] {
        let error = submission(&format!("job: a\nmodel_apis: openai\n{setting}")).err();
        assert_eq!(error.map(|it| it.field).as_deref(), field, "{setting}");
    }
}

#[test]
fn a_workload_whose_calls_cannot_be_metered_is_refused() {
    for (fields, field) in [
        ("kind: docker\nimage: a", "model_apis"),
        ("kind: vm\ndisks: [{path: /a.raw}]", "model_apis"),
        ("image: a\npools: [a]", "pools"),
        ("image: a\nservices: none", "services"),
    ] {
        let text = format!("workload: a\nmodel_apis: openai=http://llm\n{fields}");
        let error = parse_workload_file("a.yaml", text.as_bytes()).unwrap_err();
        assert_eq!(error.field, field, "{error}");
    }
}

#[test]
fn an_error_never_repeats_a_login() {
    for api in [
        "openai=https://u:hunter2@a.example",
        "https://u:hunter2@a.example",
    ] {
        let error = submission(&format!("job: a\nmodel_apis: ['{api}']")).unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
}
