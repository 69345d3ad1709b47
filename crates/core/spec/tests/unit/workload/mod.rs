//! Tests of the service network's fields, container settings and validation.

mod built;
mod files;

use prism_spec::{SpecError, WorkloadSpec, parse_workload_file};

/// Parses a minimal file with `extra` from line 3 on.
fn file(extra: &str) -> Result<WorkloadSpec, SpecError> {
    let text = format!("workload: web\nimage: web\n{extra}\n");
    parse_workload_file("web.yaml", text.as_bytes())
}
