//! The validated workload spec, read from a file or an API request.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{Millis, Name};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{HealthCheck, HealthProbe, InstanceSpec, KindSpec, SpecError, decode, document, wire};

/// A number of identical instances that the cluster keeps running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkloadSpec {
    /// Unique within the namespace of `instance`.
    pub name: Name,
    /// Number of instances.
    pub replicas: u32,
    /// The spec of each instance.
    pub instance: Arc<InstanceSpec>,
}

/// Parses a workload file. `name` selects the format as in [`crate::parse_file`].
///
/// # Errors
/// Returns the line and field of the first problem.
pub fn parse_workload_file(name: &str, bytes: &[u8]) -> Result<WorkloadSpec, SpecError> {
    document::with_file(name, bytes, |top| decode::workload(top, &BTreeSet::new()))
}

/// Parses the body of `PUT /workloads/{name}`. `custom_kinds` are the kinds that nodes offer;
/// built-in names among them have no effect.
///
/// # Errors
/// Returns the position and field of the first problem.
pub fn parse_workload_request(
    bytes: &[u8],
    custom_kinds: &BTreeSet<String>,
) -> Result<WorkloadSpec, SpecError> {
    wire::with_body(bytes, |top| decode::workload(top, custom_kinds))
}

impl WorkloadSpec {
    /// The request body that [`parse_workload_request`] parses back to this spec. Volume paths from
    /// a file must be made absolute first.
    pub fn to_request(&self) -> Value {
        let spec = &*self.instance;
        let mut resources = json!(spec.resources);
        // A stated CPU limit would also be reserved.
        if let (0, Some(fields)) = (spec.requests.cpu.0, resources.as_object_mut()) {
            fields.retain(|key, _| key != "cpu");
        }
        let mut body = json!({
            "workload": self.name,
            "namespace": spec.namespace,
            "kind": spec.kind.name(),
            "replicas": self.replicas,
            "resources": resources,
            "env": spec.env,
            "labels": spec.labels,
            "grace": spec.grace.map(duration),
            "restart": spec.restart,
            "health": spec.health.as_ref().map(health),
        });
        match &spec.kind {
            KindSpec::Process(process) => {
                body["command"] = json!(process.command);
                body["workdir"] = json!(process.workdir);
                body["pids"] = json!(process.pids);
            }
            KindSpec::Custom(custom) => body["config"] = json!(custom.config),
            // The decoder refuses this kind by its name.
            KindSpec::Container(_) => {}
        }
        if let Value::Object(fields) = &mut body {
            fields.retain(|_, value| !value.is_null());
            wire::attachments(&spec.attached, &spec.attached.paths, fields);
        }
        body
    }
}

fn health(check: &HealthCheck) -> Value {
    let mut fields = match &check.probe {
        HealthProbe::Http { port, path } => json!({"http": path, "port": port}),
        HealthProbe::Tcp { port } => json!({"tcp": port}),
        HealthProbe::Command(command) => json!({"command": command}),
    };
    fields["interval"] = duration(check.interval);
    fields["timeout"] = duration(check.timeout);
    fields["retries"] = json!(check.retries);
    fields["start_period"] = duration(check.start_period);
    fields
}

fn duration(length: Millis) -> Value {
    Value::String(format!("{}ms", length.0))
}
