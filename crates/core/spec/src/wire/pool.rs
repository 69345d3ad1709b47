//! Writes a pool spec in the schema of its file.

use serde_json::{Value, json};

use crate::{PoolSpec, ProviderSpec};

pub(crate) fn to_wire(spec: &PoolSpec) -> Value {
    let settings = match &spec.provider {
        ProviderSpec::Slurm(slurm) => json!(slurm),
        ProviderSpec::Ec2(ec2) => json!(ec2),
        ProviderSpec::Command(command) => json!(command),
    };
    let mut worker = json!(spec.worker);
    worker["disconnect_timeout"] = super::duration(spec.worker.disconnect_timeout);
    let mut body = json!({
        "pool": spec.name,
        "provider": spec.provider.name(),
        "machine": {"cpu": spec.machine.cpu, "memory": spec.machine.memory, "gpu": spec.machine.gpu},
        "labels": spec.labels,
        "max": spec.max,
        "idle_timeout": super::duration(spec.idle_timeout),
        "max_lifetime": super::duration(spec.max_lifetime),
        "join_timeout": super::duration(spec.join_timeout),
        "listing_delay": super::duration(spec.listing_delay),
        "namespaces": spec.namespaces,
        "secret_namespace": spec.secret_namespace,
        "worker": without_unset(worker),
    });
    body[spec.provider.name()] = without_unset(settings);
    body
}

fn without_unset(mut table: Value) -> Value {
    if let Value::Object(fields) = &mut table {
        fields.retain(|_, value| !value.is_null());
    }
    table
}
