//! Agent files and requests.

use prism_spec::{AgentSpec, SpecError, parse_agent_draft, parse_agent_request};

fn parse(text: &str) -> Result<AgentSpec, SpecError> {
    parse_agent_draft("agent.yaml", text.as_bytes()).map(|draft| draft.spec)
}

#[test]
fn a_request_parses_back_to_its_spec() {
    for fields in [
        "command: [run]",
        "command: [run]\ntype: {a2a: true, description: Answers questions}",
        "command: [run]\ntype: {a2a: {raw: true, files: [image/*, application/pdf]}}",
        "command: [run]\nignore: ['*.log', '!keep.log']",
        "command: [run]\nisolation: microvm\nkeep_warm: 0s",
        "image: python\nkind: microvm\nidle_after: 1s\nkeep_warm: 1h",
        "external: true\nrights: {}",
        "external: true\nrights: {jobs: true, allow: [host-paths], keys: ['a*']}",
        "external: true\ngrace: 1m\nlabels: {a: b}",
        "image: python\nidle_after: never\npriority: 3\nsecrets: [key]\nnetwork: internet\nservices: [db]",
        "command: run\nbudget: {cpu_time: 1h, tokens: 9, cost: 0.07}\nmethods: {ask: {input: {type: string}}}",
    ] {
        let spec = parse(&format!("agent: a\n{fields}")).unwrap();
        assert_eq!(
            parse_agent_request(spec.to_request().as_bytes()).unwrap(),
            spec
        );
    }
}

#[test]
fn the_input_keeps_its_key_order_and_digits() {
    let input = r#"{"z":-123456789012345678901234567890,"a":[1.10,0,null,"\u0000",[],{}]}"#;
    let spec = parse(&format!("agent: a\ncommand: x\ninput: {input}")).unwrap();
    let sent = parse_agent_request(spec.to_request().as_bytes()).unwrap();
    assert_eq!(sent.input.as_deref(), Some(input));
}

#[test]
fn the_program_excludes_the_name_input_and_budget() {
    let first = parse("agent: a\ncommand: x\ninput: 1").unwrap();
    let second = parse("agent: b\ncommand: x\nbudget: {tokens: 5}").unwrap();
    assert_eq!(first.program.digest(), second.program.digest());
    assert_ne!(first.request_digest(), second.request_digest());
}

#[test]
fn only_the_default_idle_time_keeps_a_process_warm_by_default() {
    let program = |line: &str| {
        parse(&format!("agent: a\ncommand: x\n{line}"))
            .unwrap()
            .program
    };
    assert_eq!(program("").time_frozen().0, 600_000);
    assert_eq!(program("idle_after: 1s").time_frozen().0, 0);
    assert_eq!(program("keep_warm: 10m").digest(), program("").digest());
    assert!(!program("").request_fields().contains_key("keep_warm"));
}

#[test]
fn an_error_names_its_field() {
    for (line, field) in [
        ("ignore: build", "ignore"),
        ("kind: vm", "kind"),
        ("isolation: none", "isolation"),
        ("kind: microvm\nisolation: sandbox", "isolation"),
        ("idle_after: never\nkeep_warm: 1m", "keep_warm"),
        ("external: true", "command"),
        ("budget: {cost: -1}", "budget.cost"),
        ("budget: {wall_time: 0}", "budget.wall_time"),
        ("methods: {ask: {inptu: {}}}", "methods.ask"),
        ("volumes: [{name: v, at: /agent/data}]", "volumes"),
    ] {
        assert_eq!(
            parse(&format!("agent: a\ncommand: x\n{line}"))
                .unwrap_err()
                .field,
            field
        );
    }
}

#[test]
fn a2a_is_off_when_false_and_refuses_a_malformed_media_type() {
    let with = |a2a: &str| parse(&format!("agent: a\ncommand: x\ntype: {{a2a: {a2a}}}"));
    assert_eq!(with("false").unwrap().as_type.unwrap().listing.a2a, None);
    let error = with("{files: [pdf]}").unwrap_err().to_string();
    assert!(error.contains("type.a2a.files[0]"), "{error}");
}
