//! Serializes a workload spec and its instance spec back into an API request body.

use prism_types::{Bytes, Millis};
use serde_json::{Map, Value, json};

use super::{non_default, service};
use crate::{
    HealthCheck, HealthProbe, InstanceSpec, KindSpec, ScalePolicy, UpdatePolicy, WorkloadPolicy,
    WorkloadSpec,
};

impl WorkloadSpec {
    /// The request body that [`crate::parse_workload_request`] parses back to this spec, without
    /// the resolved inputs and the settings that only stacks have.
    /// Volume paths from a file must be made absolute first.
    pub fn to_request(&self) -> Value {
        let policy = &self.policy;
        let replicas = match policy.per_node {
            true => json!("per_node"),
            false => json!(self.replicas),
        };
        let mut body = without_nulls(json!({"workload": self.name, "replicas": replicas}));
        body.extend(fields(&self.instance));
        body.extend(policy_fields(policy));
        body.extend(without_nulls(json!({"revision_id": self.revision_id})));
        Value::Object(body)
    }
}

/// The fields of a request that change without a new revision, except `replicas`.
pub(crate) fn policy_fields(policy: &WorkloadPolicy) -> Map<String, Value> {
    without_nulls(json!({
        "spread": policy.spread,
        "colocate": policy.colocate,
        "priority": non_default(&policy.priority),
        "update": non_default(&policy.update).map(update),
        "scale": policy.scale.as_ref().map(scale),
        "publish": non_default(&policy.publish),
        "proxy_protocol": non_default(&policy.proxy_protocol),
        "routes": service::list(&policy.routes, service::route),
        "allow_namespaces": non_default(&policy.allow_namespaces),
    }))
}

/// The fields of a request that belong to the revision.
pub(crate) fn fields(spec: &InstanceSpec) -> Map<String, Value> {
    let mut resources = without_nulls(json!(spec.resources));
    // Omit the CPU limit if no CPU is reserved, because an explicit limit would be parsed as a reservation too.
    if spec.requests.cpu.0 == 0 {
        resources.retain(|key, _| key != "cpu");
    }
    // A VM's root disk is listed in `disks`.
    if spec.vm().is_some() {
        resources.retain(|key, _| key != "disk");
    }
    let mut body = without_nulls(json!({
        "namespace": spec.namespace,
        "kind": spec.kind.name(),
        "image": spec.written_image(),
    }));
    if let Some(program) = spec.program() {
        body.extend(without_nulls(json!({
            "entrypoint": program.entrypoint,
            "command": program.command,
            "args": program.args,
            "user": program.user,
            "workdir": program.workdir,
            "stop_signal": program.stop_signal,
            "init": program.init,
            "health": program.ignore_image_health.then_some("none"),
            "image_volumes": program.ignore_image_volumes.then_some(false),
        })));
    }
    body.extend(without_nulls(match &spec.kind {
        KindSpec::Process(process) => json!({"pids": process.pids}),
        KindSpec::Container(container) => json!({"pids": container.pids}),
        KindSpec::Docker(docker) => json!({
            "pids": docker.pids,
            "privileged": non_default(&docker.privileged),
            "cpu_shares": docker.cpu_shares,
        }),
        KindSpec::Custom(custom) => json!({"config": custom.config}),
        KindSpec::Vm(vm) => super::vm::fields(vm),
        KindSpec::MicroVm(microvm) => {
            json!({"pids": microvm.container.pids, "monitor": microvm.monitor})
        }
    }));
    body.extend(without_nulls(json!({
        "resources": resources,
        "env": spec.env,
        "labels": spec.labels,
        "grace": spec.grace.map(duration),
        "restart": without_nulls(json!({
            "policy": spec.restart.policy,
            "max_retries": spec.restart.max_retries,
        })),
        "health": spec.health.as_ref().map(health),
        "trees": non_default(&spec.project.trees),
    })));
    super::attachments(&spec.attached, &spec.attached.paths, &mut body);
    if spec.service.stack.is_none() {
        add_app_defaults(spec, &mut body);
    }
    super::offload(&spec.attached, &mut body);
    body.extend(service::service_fields(&spec.service));
    body.extend(service::option_fields(&spec.options));
    body
}

/// Writes a small reservation and volumes without a size limit so that they can be applied again.
fn add_app_defaults(spec: &InstanceSpec, body: &mut Map<String, Value>) {
    if spec.requests.memory < spec.resources.memory {
        body.insert(
            "reserve".to_owned(),
            json!({"memory": spec.requests.memory}),
        );
    }
    let volumes = body.get_mut("volumes").and_then(Value::as_array_mut);
    for volume in volumes
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        // Without `size`, the entry mounts the existing volume.
        if volume.get("size") == Some(&json!(Bytes(0))) {
            volume.retain(|key, _| key != "size" && key != "keep");
        }
    }
}

pub(crate) fn update(policy: &UpdatePolicy) -> Value {
    let mut fields = json!(policy);
    fields["min_healthy"] = duration(policy.min_healthy);
    fields["deadline"] = duration(policy.deadline);
    if let Some(drain) = policy.drain {
        fields["drain"] = duration(drain);
    }
    fields
}

fn scale(policy: &ScalePolicy) -> Value {
    let mut fields = json!(policy);
    fields["cooldown"] = duration(policy.cooldown);
    fields["idle"] = json!((policy.min == 0).then(|| duration(policy.idle)));
    Value::Object(without_nulls(fields))
}

pub(crate) fn without_nulls(object: Value) -> Map<String, Value> {
    let Value::Object(mut fields) = object else {
        return Map::new();
    };
    fields.retain(|_, value| !value.is_null());
    fields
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
    if let Some(interval) = check.start_interval {
        fields["start_interval"] = duration(interval);
    }
    fields
}

pub(super) fn duration(length: Millis) -> Value {
    Value::String(format!("{}ms", length.0))
}
