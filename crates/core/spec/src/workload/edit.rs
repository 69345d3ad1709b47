//! Changes single settings of a workload, and leaves the rest of its spec as it is.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{Bytes, MilliCpu};
use serde::{Deserialize, Serialize};

use super::{RouteSpec, WorkloadSpec, parse_workload_request};
use crate::{InstanceSpec, NamedVolume, SecretUse, SpecError, with_monitor_overhead};

/// One changed setting. A stack stores these, and repeats them on its Compose file at each deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SettingEdit {
    /// Sets or removes a variable.
    Variable {
        /// The variable.
        name: String,
        /// `None` removes it.
        value: Option<String>,
    },
    /// Sets a variable from a secret, in place of its value or earlier secret.
    AttachSecret {
        /// The variable.
        variable: String,
        /// The secret's name.
        secret: String,
    },
    /// Removes every use of the secret with this name.
    DetachSecret(String),
    /// Adds a route, in place of one with the same address.
    AddRoute(RouteSpec),
    /// Removes the route with this [`RouteSpec::address`].
    RemoveRoute(String),
    /// Sets the CPU limit.
    Cpu(MilliCpu),
    /// Sets the memory limit.
    Memory(Bytes),
    /// Sets the number of replicas.
    Replicas(u32),
    /// Mounts a volume, in place of any other at its path.
    Mount(NamedVolume),
    /// Removes the mount at this path.
    Unmount(String),
}

impl SettingEdit {
    /// Names the setting, without its value.
    pub fn field(&self) -> String {
        match self {
            Self::Variable { name, .. } => format!("env.{name}"),
            Self::AttachSecret { secret, .. } | Self::DetachSecret(secret) => {
                format!("secrets.{secret}")
            }
            Self::AddRoute(route) => format!("routes.{}", route.address()),
            Self::RemoveRoute(address) => format!("routes.{address}"),
            Self::Cpu(_) => "resources.cpu".to_owned(),
            Self::Memory(_) => "resources.memory".to_owned(),
            Self::Replicas(_) => "replicas".to_owned(),
            Self::Mount(NamedVolume { at, .. }) | Self::Unmount(at) => format!("volumes.{at}"),
        }
    }

    /// Whether `spec` already has this edit's result.
    pub fn holds_in(&self, spec: &WorkloadSpec) -> bool {
        let (instance, routes) = (&*spec.instance, &spec.policy.routes);
        let (attached, unlimited) = (&instance.attached, instance.options.unlimited);
        match self {
            Self::Variable { name, value } => instance.env.get(name) == value.as_ref(),
            Self::AttachSecret { variable, secret } => {
                attached.secrets.contains(&as_variable(secret, variable))
            }
            Self::DetachSecret(name) => attached
                .secrets
                .iter()
                .all(|it| it.name != *name || attached.model_api_of(it).is_some()),
            Self::AddRoute(route) => routes.contains(route),
            Self::RemoveRoute(address) => routes.iter().all(|it| it.address() != *address),
            Self::Cpu(cpu) => instance.resources.cpu == *cpu && !unlimited.cpu,
            Self::Memory(memory) => instance.resources.memory == *memory && !unlimited.memory,
            Self::Replicas(count) => spec.replicas == Some(*count),
            Self::Mount(new) => {
                let mut volumes = attached.volumes.iter();
                volumes.any(|it| it.at == new.at && it.name == new.name)
            }
            Self::Unmount(at) => {
                attached.volumes.iter().all(|it| it.at != *at)
                    && attached.paths.iter().all(|it| it.at != *at)
            }
        }
    }

    fn apply(&self, spec: &mut WorkloadSpec) {
        let (instance, routes) = (Arc::make_mut(&mut spec.instance), &mut spec.policy.routes);
        match self {
            Self::Variable { name, value } => {
                instance.env.remove(name);
                instance
                    .env
                    .extend(value.clone().map(|value| (name.clone(), value)));
            }
            Self::AttachSecret { variable, secret } => {
                instance.env.remove(variable);
                detach(instance, &|it| it.env.as_ref() == Some(variable));
                let attached = &mut instance.attached;
                attached.secrets.push(as_variable(secret, variable));
            }
            Self::DetachSecret(name) => detach(instance, &|it| it.name == *name),
            Self::AddRoute(route) => {
                routes.retain(|it| !it.has_address_of(route));
                routes.push(route.clone());
            }
            Self::RemoveRoute(address) => routes.retain(|it| it.address() != *address),
            Self::Cpu(cpu) => set_cpu(instance, *cpu),
            Self::Memory(memory) => set_memory(instance, *memory),
            Self::Replicas(count) => spec.replicas = Some(*count),
            Self::Mount(volume) => {
                unmount(instance, &volume.at);
                // A parent is mounted before the paths below it.
                let volumes = &mut instance.attached.volumes;
                let position = volumes.iter().position(|it| it.at > volume.at);
                volumes.insert(position.unwrap_or(volumes.len()), volume.clone());
            }
            Self::Unmount(at) => unmount(instance, at),
        }
    }
}

impl WorkloadSpec {
    /// This spec with the edits. It keeps its resolved image, so an edit never changes the code.
    ///
    /// # Errors
    /// As [`Self::validate`].
    pub fn edited(&self, edits: &[SettingEdit]) -> Result<Self, SpecError> {
        let mut spec = self.clone();
        for edit in edits {
            if !edit.holds_in(&spec) {
                edit.apply(&mut spec);
            }
        }
        spec.validate()?;
        // Only a Compose file may nest its mounts, which is why `validate` allows that.
        if spec.instance.service.stack.is_none() {
            let kinds = BTreeSet::from([spec.instance.kind.name().to_owned()]);
            parse_workload_request(spec.to_request().to_string().as_bytes(), &kinds)
                .map_err(|error| spec.error(&error.field, error.message))?;
        }
        Ok(spec)
    }
}

fn as_variable(secret: &str, variable: &str) -> SecretUse {
    SecretUse {
        name: secret.to_owned(),
        env: Some(variable.to_owned()),
        ..SecretUse::default()
    }
}

/// The key of a model API belongs to `model_apis`, so it stays.
fn detach(instance: &mut InstanceSpec, is_selected: &dyn Fn(&SecretUse) -> bool) {
    let attached = &instance.attached;
    let (removed, kept): (Vec<_>, Vec<_>) = attached
        .secrets
        .iter()
        .cloned()
        .partition(|it| is_selected(it) && attached.model_api_of(it).is_none());
    instance.attached.secrets = kept;
    for file in removed.iter().filter_map(|it| it.file.as_ref()) {
        instance.options.secret_access.remove(file);
    }
}

fn unmount(instance: &mut InstanceSpec, at: &str) {
    instance.attached.volumes.retain(|it| it.at != at);
    instance.attached.paths.retain(|it| it.at != at);
}

/// In a workload file, a stated CPU limit is also reserved. In a Compose file, it is not.
fn set_cpu(instance: &mut InstanceSpec, cpu: MilliCpu) {
    let was_limited = !std::mem::take(&mut instance.options.unlimited.cpu);
    let reserves_all = instance.service.stack.is_none()
        || was_limited && instance.requests.cpu >= instance.resources.cpu;
    instance.resources.cpu = cpu;
    instance.requests.cpu = match reserves_all {
        true => cpu,
        false => instance.requests.cpu.min(cpu),
    };
}

fn set_memory(instance: &mut InstanceSpec, memory: Bytes) {
    let was_limited = !std::mem::take(&mut instance.options.unlimited.memory);
    let reserves_all = was_limited && instance.requests.memory >= instance.resources.memory;
    instance.resources.memory = memory;
    instance.requests.memory = if instance.kind.is_guest() {
        with_monitor_overhead(instance.resources).memory
    } else if reserves_all {
        memory
    } else {
        instance.requests.memory.min(memory)
    };
}
