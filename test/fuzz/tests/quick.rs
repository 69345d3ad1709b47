//! Fuzzes every parser with fixed seeds. Checks for panics and, where applicable, round trips and independence from chunk
//! boundaries.

use prism_fuzz::{PARSERS, StopCondition, run};

fn fuzz_shard(shard: usize, shards: usize) {
    let is_long = std::env::var_os("PRISM_TEST_LONG").is_some_and(|value| value == "1");
    for parser in PARSERS.iter().skip(shard).step_by(shards) {
        let inputs = if is_long {
            parser.quick_inputs
        } else {
            parser.quick_inputs.div_ceil(20)
        };
        let report = run(parser, 1, StopCondition::Inputs(inputs));
        assert_eq!(
            report.inputs, inputs,
            "{}: {:?}",
            parser.name, report.failure
        );
        assert!(
            report.shapes > 1,
            "{}: every answer was the same",
            parser.name
        );
        if let Some(failure) = report.failure {
            let input = String::from_utf8_lossy(&failure.input).into_owned();
            panic!("{}: {}\n{input}", parser.name, failure.message);
        }
    }
}

#[test]
fn no_parser_panics_half() {
    fuzz_shard(0, 2);
}

#[test]
fn no_parser_panics_other_half() {
    fuzz_shard(1, 2);
}

/// Seeds must parse successfully, or their mutations would only exercise each parser's first check.
#[test]
fn seeds_of_network_parsers_are_valid() {
    for (name, words) in [
        ("worker-session", &["2 messages", "3 messages"][..]),
        (
            "session-resume",
            &["settled", "buckets differ", "found 2000"],
        ),
        (
            "member-questions",
            &["join;", "where;", "request;", "directions;"],
        ),
        (
            "raft-messages",
            &[
                "hello append",
                "hello vote",
                "hello pre-vote",
                "hello transfer",
            ],
        ),
        ("gossip-bodies", &["ok"]),
        ("certificates", &["ok"]),
        ("join-token", &["ok"]),
    ] {
        let found = PARSERS.iter().find(|p| p.name == name);
        let parser = found.unwrap_or_else(|| panic!("no parser {name}"));
        let mut harness = (parser.harness)();
        let results: Vec<String> = (parser.seeds)().iter().map(|seed| harness(seed)).collect();
        for word in words {
            let is_reached = results.iter().any(|a| a.contains(word));
            assert!(is_reached, "{name}: nobody says {word:?}: {results:#?}");
        }
    }
}
