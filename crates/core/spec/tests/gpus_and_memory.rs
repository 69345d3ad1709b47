//! Tests GPU constraints and `retry_memory`.

use prism_spec::{JobSpec, SpecError, parse_file};
use prism_types::{Bytes, GpuDevice};

fn job(fields: &str) -> Result<JobSpec, SpecError> {
    let text = format!("job: a\ncommand: [x]\n{fields}\n");
    let document = parse_file("a.yaml", text.as_bytes())?;
    Ok(document.resolve(Default::default())?.spec)
}

fn accepts(constraints: &str, device: &GpuDevice) -> bool {
    let spec = job(&format!("constraints: {{{constraints}}}")).unwrap();
    spec.attached.placement.accepts_gpu(device)
}

#[test]
fn a_gpu_matches_by_whole_words_and_a_minimum() {
    let device = GpuDevice {
        model: Some("NVIDIA A100-SXM4-80GB".into()),
        memory: Some(Bytes(80 << 30)),
        ..GpuDevice::default()
    };
    for (constraints, expected) in [
        ("node.gpu.model: a100", true),
        ("node.gpu.model: A100 80GB", true),
        ("node.gpu.model: A10", false),
        ("node.gpu.model: [H100, A100]", true),
        ("node.gpu.model: {not: A100}", false),
        ("node.gpu.model: {not: T4}", true),
        ("node.gpu.min_memory: 80Gi", true),
        ("node.gpu.min_memory: 81Gi", false),
        ("node.gpu.model: T4, node.gpu.min_memory: 1G", false),
    ] {
        assert_eq!(accepts(constraints, &device), expected, "{constraints}");
    }
}

#[test]
fn an_unknown_gpu_meets_no_constraint() {
    for constraints in ["node.gpu.model: {not: T4}", "node.gpu.min_memory: 1G"] {
        assert!(!accepts(constraints, &GpuDevice::default()));
    }
}

#[test]
fn unusable_values_are_refused_at_their_field() {
    for (fields, field) in [
        ("constraints: {node.gpu.memory: 40G}", "node.gpu.memory"),
        ("constraints: {node.gpu.min_memory: 40}", "min_memory"),
        ("constraints: {node.gpu.min_memory: [1G, 2G]}", "min_memory"),
        (
            "constraints: {node.gpu.min_memory: {not: 1G}}",
            "min_memory",
        ),
        ("constraints: {node.gpu.model: '-'}", "node.gpu.model"),
        ("retry_memory: {max: 1Gi}", "retry_memory"),
        ("retries: 1\nretry_memory: {max: 1Mi}", "retry_memory.max"),
        ("retries: 1\nretry_memory: {max: 1Gi, factor: 1}", "factor"),
    ] {
        let error = job(fields).unwrap_err();
        assert!(error.field.contains(field), "{fields}: {error}");
    }
}
