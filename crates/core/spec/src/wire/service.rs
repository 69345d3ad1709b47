//! The request form of a workload's network and container settings.

use prism_types::PortProtocol;
use serde_json::{Map, Value, json};

use super::instance::without_nulls;
use super::non_default;
use crate::contents::digest;
use crate::{
    ContainerOptions, ContentMount, ContentSource, InstanceSpec, KindSpec, RouteSpec, RouteTls,
    ServiceSpec,
};

/// An empty list is omitted.
pub(super) fn list<T>(items: &[T], write: impl Fn(&T) -> Value) -> Option<Value> {
    (!items.is_empty()).then(|| items.iter().map(write).collect())
}

pub(super) fn route(route: &RouteSpec) -> Value {
    let mut fields = json!(route);
    if let RouteTls::Secret { cert, key } = &route.tls {
        fields["tls"] = json!({"cert": cert, "key": key});
    }
    fields
}

pub(super) fn service_fields(service: &ServiceSpec) -> Map<String, Value> {
    let ports = match service.all_ports {
        true => (!service.isolated).then(|| json!("all")),
        false => list(&service.ports, |port| match port.protocol {
            PortProtocol::Tcp => json!(port.port),
            PortProtocol::Udp => json!(port.to_string()),
        }),
    };
    without_nulls(json!({
        "ports": ports,
        "services": service.isolated.then_some("none"),
        "depends_on": non_default(&service.depends_on),
    }))
}

pub(super) fn option_fields(options: &ContainerOptions) -> Map<String, Value> {
    let mut fields = json!(options);
    let hosts = list(&options.extra_hosts, |(name, address)| {
        json!(format!("{name}={address}"))
    });
    let tmpfs = list(&options.tmpfs, |mount| {
        let mut fields = json!(mount);
        fields["mode"] = octal(mount.mode);
        Value::Object(without_nulls(fields))
    });
    fields["extra_hosts"] = json!(hosts);
    fields["tmpfs"] = json!(tmpfs);
    fields["unlimited"] = Value::Null;
    fields["secret_access"] = Value::Null;
    without_nulls(fields)
}

/// The settings that requests cannot contain, by the names that plans give them.
pub(crate) fn stack_fields(spec: &InstanceSpec) -> Map<String, Value> {
    let service = &spec.service;
    let mut fields = without_nulls(json!({
        "stack": service.stack,
        "networks": service.networks,
        "links": service.links,
        "expose": non_default(&service.ports).filter(|_| service.all_ports),
        "unlimited": spec.options.unlimited,
        "requests": service.stack.as_ref().map(|_| spec.requests),
        "image_health": spec.program().map(|program| &program.image_health),
        "anonymous_volumes": spec.program().and_then(|program| non_default(&program.anonymous_volumes)),
        "restart.on_unhealthy": non_default(&spec.restart.on_unhealthy),
    }));
    if let KindSpec::Docker(docker) = &spec.kind {
        fields.insert("docker".to_owned(), json!(docker.host));
    }
    for (at, access) in &spec.options.secret_access {
        let settings = json!({"mode": octal(Some(access.mode)), "owner": access.owner});
        fields.insert(
            format!("secrets.{at}"),
            Value::Object(without_nulls(settings)),
        );
    }
    for mount in &spec.mounts {
        fields.insert(format!("mounts.{}", mount.at), content_mount(mount));
    }
    for volume in &spec.attached.volumes {
        let settings = without_nulls(json!({
            "subpath": volume.subpath,
            "no_copy": non_default(&volume.no_copy),
            "content": volume.sync,
        }));
        fields.insert(format!("volumes.{}", volume.at), Value::Object(settings));
    }
    fields
}

/// Text appears as its digest, because it can be long and can contain interpolated passwords.
fn content_mount(mount: &ContentMount) -> Value {
    let (content, path) = match &mount.source {
        ContentSource::Tree { digest, path } => (digest.clone(), non_default(path)),
        ContentSource::Text(text) => (digest(text.as_bytes()), None),
    };
    Value::Object(without_nulls(json!({
        "content": content,
        "path": path,
        "mode": octal(mount.mode),
        "uid": mount.uid,
        "gid": mount.gid,
    })))
}

fn octal(mode: Option<u32>) -> Value {
    json!(mode.map(|mode| format!("{mode:04o}")))
}
