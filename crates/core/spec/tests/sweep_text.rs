//! Tests sweeps over programs that take flags and print their metric as text.

use prism_spec::{
    ExtendPolicy, JobSpec, MetricPattern, NewLimits, SpecError, TrailingObject, WireKind,
    last_object, parse_file, parse_wire,
};
use prism_types::JobId;

/// Also sends the spec through a request.
fn sweep(fields: &str) -> Result<JobSpec, SpecError> {
    let text = format!("sweep: a\n{fields}\n");
    let sent = parse_file("a.yaml", text.as_bytes())?.resolve(Default::default())?;
    Ok(parse_wire(WireKind::Sweep, sent.to_wire().to_string())?.spec)
}

fn commands(command: &str) -> Vec<String> {
    let fields = "space: {no-bias: [true, false, null, 3], lr: 1}\nflags: [no-bias]";
    let spec = sweep(&format!("command: {command}\n{fields}")).unwrap();
    let argv = |index| spec.command_of(index, JobId::default(), 1).unwrap().argv;
    Vec::from_iter((0..4).map(|index| argv(index).join("|")))
}

#[test]
fn a_flag_is_present_or_absent() {
    assert_eq!(
        commands("[x, '{no-bias}']"),
        ["x|--no-bias", "x", "x", "x|--no-bias=3"]
    );
    assert_eq!(
        commands("[x, '{args}']")[..2],
        ["x|--no-bias|--lr=1", "x|--lr=1"]
    );
    assert_eq!(
        commands("x {no-bias} y")[..2],
        ["sh|-c|x --no-bias y", "sh|-c|x  y"]
    );
}

#[test]
fn unknown_flags_and_unusable_patterns_are_refused() {
    for (fields, field) in [
        ("flags: [b]", "flags"),
        (
            "objective: {maximize: m, pattern: 'm: .+'}",
            "objective.pattern",
        ),
        (
            "objective: {maximize: m, pattern: 'm: ('}",
            "objective.pattern",
        ),
    ] {
        let error = sweep(&format!("command: x\nspace: {{a: [1]}}\n{fields}")).unwrap_err();
        assert!(error.to_string().contains(field), "{error}");
    }
}

#[test]
fn a_pattern_reports_each_line_of_a_running_beam() {
    let spec = sweep("command: x\nobjective: {maximize: m, pattern: 'val: (\\S+)'}").unwrap();
    let output = b"val: 0.1\rval: 0.50\x08\x08\nloss: 3\nval: \x1b[1m1e-3\x1b[0m\r\nval: nan\n";
    let points = spec.metric_scanner("m").feed(output);
    let lines = Vec::from_iter(points.iter().map(|point| &*point.line));
    assert_eq!(lines, [r#"{"m":0.50}"#, r#"{"m":1e-3}"#, r#"{"m":null}"#]);
    assert!(points[2].value.is_nan());
    assert!(spec.metric_scanner("other").feed(output).is_empty());
}

#[test]
fn the_last_match_joins_the_result_even_if_it_is_no_number() {
    let output = b"{\"m\": 1, \"epochs\": 2}\nval: 0.9\nval: n/a\ndone\n";
    let captured = MetricPattern::new(r"val: (\S+)")
        .unwrap()
        .last_match(output)
        .unwrap();
    let TrailingObject::Object(result) = last_object(output).with_captured("m", &captured) else {
        panic!("no result");
    };
    assert_eq!(result.text, r#"{"epochs":2,"m":"n/a"}"#);
}

#[test]
fn updates_and_extensions_share_one_sequence_of_revisions() {
    let file = |values: &str| sweep(&format!("command: x\nspace: {{a: [{values}]}}")).unwrap();
    let updated = file("1").with_limits(NewLimits::default()).unwrap();
    let extended = updated
        .extended(&file("1, 2"), ExtendPolicy::RequireSuperset)
        .unwrap();
    let again = extended.with_limits(NewLimits::default()).unwrap();
    assert_eq!(
        [updated, extended, again].map(|it| it.revision()),
        [1, 2, 3]
    );
}
