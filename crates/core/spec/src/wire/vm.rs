//! The request form of a VM's settings.

use serde_json::{Map, Value, json};

use super::instance::{duration, without_nulls};
use super::non_default;
use super::service::list;
use crate::contents::digest;
use crate::{VmDisk, VmImage, VmLogin, VmNetwork, VmSpec};

pub(super) fn fields(vm: &VmSpec) -> Value {
    json!({
        "image": vm.image.as_ref().map(image),
        "disks": list(&vm.disks, disk),
        "networks": list(&vm.networks, network),
        "login": vm.login.as_ref().map(login),
        "cloud_init": vm.cloud_init,
        "firmware": vm.firmware,
        "ready_timeout": duration(vm.ready_timeout),
    })
}

/// Plans list disks by name, and user data by digest, because it is long and can contain passwords.
pub(crate) fn plan_fields(vm: &VmSpec) -> Map<String, Value> {
    let disks = vm.disks.iter().map(|it| (it.name.to_string(), disk(it)));
    without_nulls(json!({
        "disks": Map::from_iter(disks),
        "cloud_init": vm.cloud_init.as_ref().map(|text| digest(text.as_bytes())),
    }))
}

fn image(image: &VmImage) -> Value {
    Value::Object(without_nulls(json!({
        "url": image.url,
        "digest": image.digest.to_string(),
        "format": image.format,
    })))
}

fn disk(disk: &VmDisk) -> Value {
    Value::Object(without_nulls(json!({
        "name": disk.name,
        "device": disk.device,
        "pool": disk.pool(),
        "path": disk.path(),
        "size": disk.size,
        "format": disk.format,
        "read_only": non_default(&disk.read_only),
    })))
}

fn network(network: &VmNetwork) -> Value {
    Value::Object(without_nulls(json!({
        "network": network.network,
        "mac_address": network.mac_address.map(|mac| mac.to_string()),
        "ip_address": network.ip_address,
    })))
}

fn login(login: &VmLogin) -> Value {
    Value::Object(without_nulls(json!({
        "user": login.user,
        "ssh_keys": non_default(&login.ssh_keys),
        "password": login.password_secret.as_ref().map(|name| json!({"secret": name})),
    })))
}
