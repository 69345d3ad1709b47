//! Validates workloads that code has built. Their request form goes through the decoder, so files and
//! stacks share its rules. Only mounts and the settings that requests lack are checked here.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::WorkloadSpec;
use crate::decode::{container_path, host_name};
use crate::error::quoted;
use crate::{
    ContentSource, InstanceSpec, KindSpec, ServiceSpec, SpecError, TextPosition, is_digest, limits,
    paths, wire,
};

impl WorkloadSpec {
    /// The fields that [`Self::apply_fields`] accepts.
    pub const EXTENSION_FIELDS: &[&str] = &[
        "routes",
        "scale",
        "update",
        "constraints",
        "spread",
        "network",
        "services",
        "allow_namespaces",
        "proxy_protocol",
        "pools",
        "export_secrets",
    ];

    /// Checks the rules of workload files, except that mounts can be nested, as in Compose.
    ///
    /// # Errors
    /// Returns the first problem. Its `field` is named as in a workload file, and it has no line.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.decode_request(self.to_request())?;
        let spec = &*self.instance;
        let checks = [
            ("volumes", check_volumes(spec)),
            ("volumes", check_content(spec)),
            ("networks", check_names(&spec.service)),
            ("kind", check_docker(spec)),
            ("publish", self.check_exposure()),
            ("replicas", self.check_replicas()),
            ("update.max_unavailable", self.check_update()),
        ];
        checks
            .into_iter()
            .try_for_each(|(field, result)| result.map_err(|why| self.error(field, why)))
    }

    /// Sets workload fields from a table such as a Compose service's `x-prism`, and validates the
    /// result. `update` and `constraints` are merged by key; other fields are replaced.
    ///
    /// # Errors
    /// As [`Self::validate`]. The spec is then unchanged.
    pub fn apply_fields(&mut self, fields: &Value) -> Result<(), SpecError> {
        wire::with_body(fields.to_string().as_bytes(), |top| {
            top.check_fields("a table of workload fields", Self::EXTENSION_FIELDS)
        })
        .map_err(|error| self.error(&error.field, error.message))?;
        let mut body = self.to_request();
        for (name, value) in fields.as_object().into_iter().flatten() {
            match (&mut body[name], value) {
                (_, Value::Null) => {}
                (Value::Object(old), Value::Object(new)) if name != "scale" => {
                    old.extend(new.clone())
                }
                (old, new) => old.clone_from(new),
            }
        }
        // Compose's default count must not reset the autoscaler at every apply.
        if self.replicas == Some(1) && !self.policy.per_node && !fields["scale"].is_null() {
            body["replicas"] = Value::Null;
        }
        let mut new = self.decode_request(body)?;
        let decoded = std::mem::replace(&mut new.instance, Arc::clone(&self.instance));
        let decoded = Arc::unwrap_or_clone(decoded);
        let instance = Arc::make_mut(&mut new.instance);
        instance.attached.network = decoded.attached.network;
        instance.attached.placement = decoded.attached.placement;
        instance.attached.offload = decoded.attached.offload;
        instance.attached.services = decoded.attached.services;
        instance.service.isolated = decoded.service.isolated;
        new.policy.one_shot = self.policy.one_shot;
        new.validate()?;
        *self = new;
        Ok(())
    }

    /// Decodes `body` without its volumes.
    fn decode_request(&self, mut body: Value) -> Result<Self, SpecError> {
        body["volumes"] = Value::Null;
        let kinds = BTreeSet::from([self.instance.kind.name().to_owned()]);
        super::parse_workload_request(body.to_string().as_bytes(), &kinds)
            .map_err(|error| self.error(&error.field, error.message))
    }

    pub(super) fn error(&self, field: &str, message: String) -> SpecError {
        let place = TextPosition::default();
        SpecError::new(self.name.as_str(), place, field.to_owned(), message)
    }

    fn check_exposure(&self) -> Result<(), String> {
        if !self.instance.attached.publish.is_empty() {
            return Err("a workload's published ports belong to its policy".to_owned());
        }
        let counts_requests = self
            .policy
            .scale
            .as_ref()
            .is_some_and(|scale| scale.counts_requests() && scale.queue.is_none());
        if (self.policy.is_exposed() || counts_requests) && !self.instance.is_service_member() {
            let message = "published ports, routes and scaling on requests need the service network; remove `network_mode: host`";
            return Err(message.to_owned());
        }
        Ok(())
    }
}

fn check_volumes(spec: &InstanceSpec) -> Result<(), String> {
    let (by_path, by_name) = (&spec.attached.paths, &spec.attached.volumes);
    let count = by_path.len() + by_name.len() + spec.mounts.len();
    at_most(count, "mounts", limits::MOUNTS_MAX)?;
    at_most(
        spec.anonymous_volumes().count(),
        "anonymous volumes",
        limits::VOLUMES_MAX,
    )?;
    for at in spec.anonymous_volumes() {
        check_mount_point(at, &spec.kind)?;
    }
    for volume in by_path {
        check_mount_point(&volume.at, &spec.kind)?;
        let path = &volume.path;
        if !path.starts_with('/') || path.len() > limits::PATH_MAX || path.contains('\0') {
            return Err(format!("{} is not a valid absolute path", quoted(path)));
        }
    }
    for volume in by_name {
        check_mount_point(&volume.at, &spec.kind)?;
        volume.subpath.as_deref().map(paths::clean).transpose()?;
        volume.sync.as_deref().map(check_digest).transpose()?;
    }
    spec.check_mount_points()
}

fn check_content(spec: &InstanceSpec) -> Result<(), String> {
    let mut bytes = 0;
    for mount in &spec.mounts {
        check_mount_point(&mount.at, &spec.kind)?;
        if let Some(mode) = mount.mode.filter(|mode| *mode > 0o777) {
            return Err(format!(
                "{} has mode {mode:04o}; expected 0000 to 0777",
                mount.at
            ));
        }
        match &mount.source {
            ContentSource::Text(text) => bytes += text.len(),
            ContentSource::Tree { digest, path } => {
                check_digest(digest)?;
                if !path.is_empty() {
                    paths::clean(path)?;
                }
            }
        }
    }
    at_most(bytes, "bytes of inline content", limits::MOUNT_TEXT_MAX)
}

fn check_mount_point(at: &str, kind: &KindSpec) -> Result<(), String> {
    match container_path(at, kind)? {
        normal if normal == at => Ok(()),
        normal => Err(format!("write the mount point {} as {normal}", quoted(at))),
    }
}

fn check_digest(digest: &str) -> Result<(), String> {
    match is_digest(digest) {
        true => Ok(()),
        false => Err(format!("{} is not the SHA-256 of a tree", quoted(digest))),
    }
}

fn check_names(service: &ServiceSpec) -> Result<(), String> {
    let mut aliases = service
        .networks
        .values()
        .flatten()
        .chain(service.links.keys());
    at_most(service.networks.len(), "networks", limits::ATTACHED_MAX)?;
    at_most(aliases.clone().count(), "aliases", limits::ATTACHED_MAX)?;
    for network in service.networks.keys() {
        at_most(network.len(), "bytes in a name", limits::HOST_NAME_MAX)?;
    }
    aliases.try_for_each(|alias| host_name(alias).map(drop))
}

fn check_docker(spec: &InstanceSpec) -> Result<(), String> {
    let KindSpec::Docker(docker) = &spec.kind else {
        return Ok(());
    };
    if let Some(at) = &docker.host.socket {
        check_mount_point(at, &spec.kind)?;
    }
    let bytes = json!(docker.host).to_string().len();
    at_most(bytes, "bytes of Docker options", limits::DOCKER_OPTIONS_MAX)
}

fn at_most(count: usize, unit: &str, limit: usize) -> Result<(), String> {
    match count > limit {
        true => Err(format!("{count} {unit}; the limit is {limit}")),
        false => Ok(()),
    }
}
