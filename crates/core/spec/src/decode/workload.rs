//! Decodes a workload spec.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{MilliCpu, Name};

use super::{common, health, kind};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::{
    Attachments, InstanceSpec, IsolationSpec, RestartMode, RestartPolicy, WorkloadSpec, limits,
};

/// The fields of every kind.
const FIELDS: &[&str] = &[
    "workload",
    "name",
    "namespace",
    "kind",
    "replicas",
    "resources",
    "env",
    "labels",
    "secrets",
    "volumes",
    "network",
    "publish",
    "devices",
    "grace",
    "restart",
    "health",
];

pub(crate) fn workload(
    top: &Cursor<'_>,
    custom_kinds: &BTreeSet<String>,
) -> Result<WorkloadSpec, SpecError> {
    let name = name(top)?;
    let kind = kind::kind(top, FIELDS, custom_kinds)?;
    let replicas = top
        .get("replicas")
        .map_or(Ok(1), |c| c.count(0, limits::REPLICAS_MAX))?;
    let resources = common::resources(top)?;
    let mut requests = resources;
    if top.get("resources").is_none_or(|c| c.get("cpu").is_none()) {
        requests.cpu = MilliCpu(0);
    }
    let instance = Arc::new(InstanceSpec {
        name: Some(name.clone()),
        namespace: common::namespace(top)?,
        labels: common::labels(top)?,
        resources,
        requests,
        env: common::env(top)?,
        attached: attachments(top, replicas)?,
        timeout: None,
        restart: restart(top)?,
        health: top.get("health").map(|c| health::check(&c)).transpose()?,
        grace: common::grace(top)?,
        kind,
    });
    Ok(WorkloadSpec {
        name,
        replicas,
        instance,
    })
}

fn name(top: &Cursor<'_>) -> Result<Name, SpecError> {
    match (top.get("workload"), top.get("name")) {
        (Some(_), Some(c)) => Err(c.error("the name is set twice: use either workload or name")),
        (Some(c), None) | (None, Some(c)) => c.name(),
        (None, None) => Err(top.error("expected workload: at the top level, followed by a name")),
    }
}

fn attachments(top: &Cursor<'_>, replicas: u32) -> Result<Attachments, SpecError> {
    let attached = super::attachments::attachments(top, IsolationSpec::Sandbox)?;
    if replicas > 1 && !attached.publish.is_empty() {
        let message = format!("{replicas} replicas cannot share a published port; set replicas: 1");
        return Err(top.need("publish")?.error(message));
    }
    if let Some(list) = top.get("volumes") {
        for volume in list.items("a list of directories", limits::VOLUMES_MAX)? {
            let is_kept = volume.get("keep").is_some_and(|c| c.is_true());
            if volume.get("size").is_some() && !is_kept {
                let message = "a volume with `size` must outlive the instances; add `keep: true`";
                return Err(volume.error(message));
            }
        }
    }
    Ok(attached)
}

/// A policy name, or `{policy, max_retries}`.
fn restart(top: &Cursor<'_>) -> Result<RestartPolicy, SpecError> {
    let mut restart = RestartPolicy::new(RestartMode::Always);
    let Some(field) = top.get("restart") else {
        return Ok(restart);
    };
    if !field.is_table() {
        return restart_mode(&field).map(RestartPolicy::new);
    }
    field.only("a table", &["policy", "max_retries"])?;
    if let Some(c) = field.get("policy") {
        restart.policy = restart_mode(&c)?;
    }
    if let Some(c) = field.get("max_retries") {
        if restart.policy == RestartMode::Never {
            return Err(c.error("has no effect with policy: never; remove it"));
        }
        restart.max_retries = Some(c.count(0, u32::MAX)?);
    }
    Ok(restart)
}

fn restart_mode(c: &Cursor<'_>) -> Result<RestartMode, SpecError> {
    const MODES: &str = "always, unless-stopped, on-failure or never";
    match c.text(MODES, 64)? {
        "always" => Ok(RestartMode::Always),
        "unless-stopped" => Ok(RestartMode::UnlessStopped),
        "on-failure" => Ok(RestartMode::OnFailure),
        "never" => Ok(RestartMode::Never),
        other => Err(c.error(format!("expected {MODES}, found {}", quoted(other)))),
    }
}
