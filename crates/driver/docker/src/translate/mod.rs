//! Translates a spec to the engine's container settings. Pure.

#[cfg(test)]
mod tests;

use std::collections::HashMap;

use bollard::models::{
    ContainerCreateBody, DeviceMapping, HealthConfig, HostConfig, HostConfigLogConfig,
    ImageInspect, Mount, PortBinding, PortMap, RestartPolicy, RestartPolicyNameEnum, SystemInfo,
};
use prism_driver::{DiskSource, DriverError, DriverResult, StagedInstance};
use prism_runtime::Limits;
use prism_spec::{DockerSpec, InstanceSpec, KindSpec, of_its_share};
use prism_types::{Env, GRACE, GRACE_VARIABLE, PortProtocol, PublishedPort, grace_text};

const CPU_PERIOD_US: i64 = 100_000;
const MIN_CPU_QUOTA_US: i64 = 1_000;
/// The engine's default, which must be known to append to it.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Refuses settings that the operator forbids or that the engine would ignore.
pub(crate) fn check<'a>(
    spec: &'a InstanceSpec,
    staged: &StagedInstance,
    engine: &SystemInfo,
    allow_privileged: bool,
) -> DriverResult<&'a DockerSpec> {
    let KindSpec::Docker(docker) = &spec.kind else {
        return Err(DriverError::Unsupported(format!(
            "the Docker driver cannot run the kind {:?}",
            spec.kind.name()
        )));
    };
    let attached = &spec.attached;
    let limits = [
        ("memory", true, engine.memory_limit),
        ("pids", docker.pids > 0, engine.pids_limit),
        ("cpu", spec.resources.cpu.0 > 0, engine.cpu_cfs_quota),
        ("cpu", docker.cpu_shares.is_some(), engine.cpu_shares),
    ];
    if let Some((name, ..)) = limits
        .iter()
        .find(|(_, needed, supported)| *needed && *supported == Some(false))
    {
        return Err(DriverError::Unsupported(format!(
            "this node's Docker engine cannot enforce {name} limits; enable the {name} cgroup controller for it"
        )));
    }
    let problem = if docker.privileged && !allow_privileged {
        "this node does not allow privileged containers"
    } else if !attached.network.is_empty()
        || attached.secrets.iter().any(|secret| secret.host.is_some())
    {
        "Docker containers support neither `network` rules nor `host` secrets; use `kind: container`"
    } else if matches!(staged.disk, DiskSource::Snapshot(_)) {
        "Docker containers cannot start from a snapshot"
    } else if spec.main_command().is_empty() {
        "the image has no ENTRYPOINT or CMD; set `command`"
    } else {
        return Ok(docker);
    };
    Err(DriverError::Unsupported(problem.to_owned()))
}

pub(crate) fn container(
    spec: &InstanceSpec,
    docker: &DockerSpec,
    staged: &StagedInstance,
    image: ImageInspect,
    mounts: Vec<Mount>,
) -> ContainerCreateBody {
    let ports = port_bindings(&spec.attached.publish);
    let image_env = image
        .config
        .and_then(|config| config.env)
        .unwrap_or_default();
    ContainerCreateBody {
        image: image.id,
        hostname: spec.name.as_ref().map(ToString::to_string),
        // With an entrypoint, the engine does not add the image's CMD.
        entrypoint: Some(spec.main_command()),
        user: spec.user().map(str::to_owned),
        working_dir: spec.workdir().map(str::to_owned),
        env: Some(environment(spec, staged, &image_env)),
        exposed_ports: Some(ports.keys().cloned().collect()),
        // The engine uses these two when it shuts down.
        stop_signal: Some(spec.stop_signal().to_string()),
        stop_timeout: i64::try_from(spec.grace.unwrap_or(GRACE).0.div_ceil(1_000)).ok(),
        healthcheck: Some(HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..Default::default()
        }),
        host_config: Some(HostConfig {
            mounts: Some(mounts),
            port_bindings: Some(ports),
            ..host_config(spec, docker, staged)
        }),
        ..Default::default()
    }
}

fn host_config(spec: &InstanceSpec, docker: &DockerSpec, staged: &StagedInstance) -> HostConfig {
    let memory = i64::try_from(spec.resources.memory.max(Limits::MIN_MEMORY).0).unwrap_or(i64::MAX);
    let cpu = i64::from(spec.resources.cpu.0);
    let devices = staged.devices.iter().map(|path| DeviceMapping {
        path_on_host: Some(path.display().to_string()),
        path_in_container: Some(path.display().to_string()),
        cgroup_permissions: Some("rw".to_owned()),
    });
    let rotation = [("max-size", "10m"), ("max-file", "3")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    HostConfig {
        memory: Some(memory),
        memory_swap: Some(memory),
        cpu_period: (cpu > 0).then_some(CPU_PERIOD_US),
        cpu_quota: (cpu > 0).then_some((cpu * CPU_PERIOD_US / 1_000).max(MIN_CPU_QUOTA_US)),
        cpu_shares: docker.cpu_shares.map(i64::from),
        pids_limit: Some(i64::from(docker.pids)),
        privileged: Some(docker.privileged),
        init: Some(spec.wants_init()),
        devices: Some(devices.collect()),
        network_mode: Some("bridge".to_owned()),
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        // The `local` log driver of Docker 20.10 drops the newline of lines above 16 KiB.
        log_config: Some(HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(HashMap::from(rotation)),
        }),
        ..Default::default()
    }
}

/// Variables take effect in this order: defaults, image, spec, staged.
fn environment(spec: &InstanceSpec, staged: &StagedInstance, image_env: &[String]) -> Vec<String> {
    let mut env = Env::from_iter([("PATH", DEFAULT_PATH), ("PYTHONUNBUFFERED", "1")]);
    env.extend(of_its_share(spec.resources.cpu));
    env.extend(image_env.iter().filter_map(|pair| pair.split_once('=')));
    env.extend(&spec.env);
    staged.env.apply_to(&mut env);
    env.set(GRACE_VARIABLE, grace_text(spec.grace.unwrap_or(GRACE)));
    env.iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

fn port_bindings(published: &[PublishedPort]) -> PortMap {
    let mut ports = PortMap::new();
    for port in published {
        let protocol = match port.protocol {
            PortProtocol::Tcp => "tcp",
            PortProtocol::Udp => "udp",
        };
        let bindings = ports
            .entry(format!("{}/{protocol}", port.inside))
            .or_default();
        bindings.get_or_insert_default().push(PortBinding {
            host_ip: Some(port.outside.ip().to_string()),
            host_port: Some(port.outside.port().to_string()),
        });
    }
    ports
}

/// Identifies the settings without storing the secrets among them.
pub(crate) fn digest(body: &ContainerCreateBody) -> String {
    let mut json = serde_json::to_value(body).expect("the settings are valid JSON");
    json.sort_all_objects();
    crate::sha256(json.to_string().as_bytes())
}
