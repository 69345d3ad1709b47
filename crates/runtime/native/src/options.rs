//! Converts a spec's container options to runtime settings.

use std::net::IpAddr;

use prism_driver::{DriverError, DriverResult};
use prism_runtime::{
    ContainerSettings, HOST_GATEWAY, Limits, MemoryMount, ProcessSettings, ResourceLimit,
};
use prism_spec::{ContainerOptions, InstanceSpec, TmpfsMount};
use prism_types::{Bytes, MilliCpu};

pub(crate) fn container_settings(spec: &InstanceSpec) -> DriverResult<ContainerSettings> {
    let options = &spec.options;
    let extra_hosts = options
        .extra_hosts
        .iter()
        .map(|(name, address)| Ok((name.clone(), host_address(address)?)));
    let limit = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
    let ulimits = options.ulimits.iter().map(|(name, range)| ResourceLimit {
        name: name.clone(),
        soft: limit(range.soft),
        hard: limit(range.hard),
    });
    Ok(ContainerSettings {
        domainname: options.domainname.clone(),
        extra_hosts: extra_hosts.collect::<DriverResult<_>>()?,
        read_only: options.read_only,
        tmpfs: options.tmpfs.iter().map(memory_mount).collect(),
        subpath_mounts: spec
            .replaceable_mounts()
            .into_iter()
            .map(Into::into)
            .collect(),
        file_mounts: spec.file_mounts().map(Into::into).collect(),
        shm_size: options.shm_size,
        build: None,
        process: ProcessSettings {
            ulimits: ulimits.collect(),
            cap_add: options.cap_add.clone(),
            cap_drop: options.cap_drop.clone(),
            docker_defaults: spec.is_native_container(),
            no_new_privileges: spec.is_native_container() && options.no_new_privileges,
        },
    })
}

fn host_address(text: &str) -> DriverResult<IpAddr> {
    if text == ContainerOptions::HOST_GATEWAY {
        return Ok(HOST_GATEWAY.into());
    }
    text.parse().map_err(|_| {
        DriverError::Invalid(format!(
            "extra_hosts: {text:?} is not an IP address or host-gateway"
        ))
    })
}

fn memory_mount(tmpfs: &TmpfsMount) -> MemoryMount {
    let default = MemoryMount::new(&tmpfs.at);
    MemoryMount {
        size: tmpfs.size,
        mode: tmpfs.mode.unwrap_or(default.mode),
        uid: tmpfs.uid.unwrap_or(default.uid),
        gid: tmpfs.gid.unwrap_or(default.gid),
        exec: tmpfs.exec,
        ..default
    }
}

/// The limits to enforce. An unlimited resource has its amount only for scheduling.
pub(crate) fn enforced_limits(spec: &InstanceSpec, pids: u32, log_bytes: u64) -> Limits {
    let mut limits = Limits::new(&spec.resources, pids, log_bytes);
    if spec.options.unlimited.cpu {
        limits.cpu = MilliCpu(0);
    }
    if spec.options.unlimited.memory {
        limits.memory = Bytes(0);
    }
    let reserved = spec.reserves().memory;
    limits.memory_reserved =
        (reserved < spec.resources.memory || spec.options.unlimited.memory).then_some(reserved);
    limits
}
