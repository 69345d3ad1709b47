//! Fuzz targets for agent specs and the calls of an agent's program.

use prism_api::agent::AgentCall;
use prism_types::named;

use super::{Parser, outcome, texts};

const SPEC_SEED: &str = r#"{"agent": "a", "command": ["x"], "input": {"n": [1, null]}, "budget": {"cpu_time": "1h", "cost": 2.5}, "idle_after": "never", "methods": {"m": {"input": {"type": "string"}}}}"#;
const CALL_SEEDS: &[&str] = &[
    r#"{"name": "f/s", "input": {"b": "\u00e9", "a": [1e9]}, "sleep": {"for": 1.5}}"#,
    r#"{"name": "s", "spawn": {"name": "c", "input": null, "budget": {"wall_time": "1h"}}}"#,
    r#"{"name": "s", "result": null, "usage": {"cost": 0.1}, "set": [{"key": "k", "value": 1}]}"#,
    r#"{"fiber": "f", "number": 1, "state": {}, "keep": ["f/s"]}"#,
];

pub(super) const SPEC: Parser = Parser {
    name: "agent-request",
    seeds: || texts(&[SPEC_SEED]),
    harness: || Box::new(|input| outcome(prism_spec::parse_agent_request(input))),
    quick_inputs: 4_000,
};

pub(super) const CALL: Parser = Parser {
    name: "agent-call",
    seeds: || texts(CALL_SEEDS),
    harness: || Box::new(parse_call),
    quick_inputs: 4_000,
};

/// An accepted call must reach the leader unchanged.
fn parse_call(input: &[u8]) -> String {
    let calls = ["step", "finish", "stash"].map(|name| AgentCall::parse(name, input));
    for call in calls.iter().flatten() {
        let bytes = named::append(call, Vec::new()).expect("a call can be encoded");
        assert_eq!(named::decode::<AgentCall>(&bytes).ok().as_ref(), Some(call));
    }
    calls.map(outcome).concat()
}
