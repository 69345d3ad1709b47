//! Tests of `sweeps::curve`.

use prism_gateway::internals::Curve;
use prism_spec::MetricScanner;

#[test]
fn a_long_curve_is_thinned_evenly_and_keeps_its_ends() {
    let mut curve = Curve::new(MetricScanner::new("loss"));
    for step in 1..=1000 {
        curve.feed(curve.offset, format!("{{\"loss\": {step}}}\n").as_bytes());
    }
    let steps = (1..1000_u32).step_by(16).chain([1000]);
    let expected: Vec<_> = steps.map(|step| (step, Some(f64::from(step)))).collect();
    assert_eq!(curve.points, expected);
}

#[test]
fn lines_may_span_reads_and_nan_has_no_value() {
    let mut curve = Curve::new(MetricScanner::new("loss"));
    for part in ["starting\n{\"lo", "ss\": 2}\r\n{\"loss\": NaN}"] {
        curve.feed(curve.offset, part.as_bytes());
    }
    curve.finish();
    assert_eq!(curve.points, [(1, Some(2.0)), (2, None)]);
    assert!(!curve.has_gap);
}

#[test]
fn dropped_output_is_noticed() {
    let mut curve = Curve::new(MetricScanner::new("loss"));
    curve.feed(4096, b"{\"loss\": 2}\n");
    assert!(curve.has_gap);
}
