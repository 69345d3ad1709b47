//! Implicit values of the canonical model.

use crate::budget::{LoadState, MAP_BYTES};
use crate::error::Result;
use crate::{ComposeNode, NodeMap, NodeValue, WarningKind};

pub(crate) const RESOURCE_SECTIONS: [&str; 4] = ["networks", "volumes", "secrets", "configs"];

pub(crate) fn apply(root: &mut ComposeNode, project: &str, state: &mut LoadState) -> Result<()> {
    root.remove("version");
    root.set("name", project);
    root.section("networks").section("default");
    for section in RESOURCE_SECTIONS {
        for (key, resource) in root.section(section).entries_mut() {
            state.charge(MAP_BYTES + project.len(), &resource.location)?;
            name_resource(resource, key, project)?;
        }
    }
    for network in root.select("networks.*") {
        network.section("ipam");
    }
    for service in root.select("services.*") {
        state.charge(MAP_BYTES, &service.location)?;
        if let Some(node) = service.remove("pull_refresh_after") {
            state.warn(
                WarningKind::Ignored,
                &node.location,
                "pull_refresh_after has no effect, as in Compose",
            );
        }
        service_defaults(service);
        hook_defaults(service, state)?;
        implicit_dependencies(service, state)?;
        match_printed_form(service);
    }
    Ok(())
}

fn name_resource(resource: &mut ComposeNode, key: &str, project: &str) -> Result<()> {
    if let Some(external) = resource.get_mut("external") {
        let legacy = external.remove("name");
        external.value = true.into();
        let name = resource.or_insert("name", legacy.as_ref().map_or(key, ComposeNode::text));
        if legacy.is_some_and(|legacy| legacy != *name) {
            return Err(name.location.invalid(format!(
                "`name` and `external.name` of `{key}` differ; use only `name`"
            )));
        }
    }
    resource.or_insert("name", format!("{project}_{key}"));
    Ok(())
}

fn service_defaults(service: &mut ComposeNode) {
    service.or_insert("command", NodeValue::Null);
    service.or_insert("entrypoint", NodeValue::Null);
    if !["networks", "network_mode", "provider"]
        .iter()
        .any(|key| service.has(key))
    {
        service.section("networks").set("default", NodeValue::Null);
    }
    if let Some(build) = service.get_mut("build") {
        build.or_insert("context", ".");
        if !build.has("dockerfile_inline") {
            build.or_insert("dockerfile", "Dockerfile");
        }
        build.section("args").retain(|_, value| !value.is_null());
        build.retain(|key, value| key != "args" || !value.is_zero());
    }
    let scale = service.get("scale").and_then(ComposeNode::as_i64);
    if let Some(deploy) = service.get_mut("deploy") {
        deploy.section("resources");
        deploy.section("placement");
        if let Some(scale) = scale {
            deploy.or_insert("replicas", scale);
        }
    }
    for secret in service.select("secrets.*") {
        let target = format!(
            "/run/secrets/{}",
            secret.str_of("source").unwrap_or_default()
        );
        secret.or_insert("target", target);
    }
    for pattern in ["gpus.*", "deploy.resources.reservations.devices.*"] {
        for request in service
            .select(pattern)
            .into_iter()
            .filter(|request| !request.has("device_ids"))
        {
            request.or_insert("count", NodeValue::Int(-1));
        }
    }
}

fn hook_defaults(service: &mut ComposeNode, state: &mut LoadState) -> Result<()> {
    let image = service.get("image").cloned();
    for hook in service.select("pre_start.*") {
        hook.or_insert("command", NodeValue::Null);
        if let Some(image) = &image {
            hook.or_insert("image", state.copy(image, &image.location)?.value);
        }
    }
    for rule in service.select("develop.watch.*") {
        rule.section("exec").or_insert("command", NodeValue::Null);
    }
    Ok(())
}

/// Adds the services named by `links`, shared namespaces and `volumes_from` to `depends_on`.
fn implicit_dependencies(service: &mut ComposeNode, state: &mut LoadState) -> Result<()> {
    let links = service
        .items_of("links")
        .iter()
        .map(|node| (node, node.text(), true));
    let namespaces = ["network_mode", "ipc", "pid", "uts"]
        .into_iter()
        .filter_map(|key| service.get(key))
        .filter_map(|node| Some((node, node.text().strip_prefix("service:")?, true)));
    let volumes = service
        .items_of("volumes_from")
        .iter()
        .filter(|node| !node.text().starts_with("container:"))
        .map(|node| (node, node.text(), false));
    let mut implied = Vec::new();
    for (node, text, restart) in links.chain(namespaces).chain(volumes) {
        state.charge(MAP_BYTES, &node.location)?;
        let mut dependency = node.derive(NodeMap::new());
        dependency.set("condition", "service_started");
        if restart {
            dependency.set("restart", true);
        }
        implied.push((
            text.split(':').next().unwrap_or(text).to_owned(),
            dependency,
        ));
    }
    for (name, dependency) in implied {
        service
            .section("depends_on")
            .make_map()
            .entry(name)
            .or_insert(dependency);
    }
    for dependency in service.select("depends_on.*") {
        dependency.or_insert("required", true);
    }
    Ok(())
}

/// Reproduces the irregular parts of Compose's JSON.
fn match_printed_form(service: &mut ComposeNode) {
    for bind in service.select("volumes.*.bind") {
        bind.retain(|key, value| key != "create_host_path" || value.is_zero());
    }
    for prefix in ["", "build."] {
        for limit in service
            .select(&format!("{prefix}ulimits.*"))
            .into_iter()
            .filter(|limit| limit.is_zero())
        {
            limit.make_map();
        }
        for hosts in service.select(&format!("{prefix}extra_hosts")) {
            if let NodeValue::List(items) = &mut hosts.value {
                items.sort_by(|a, b| a.text().cmp(b.text()));
            }
        }
    }
    for device in service.select("blkio_config.*.*") {
        for (key, printed) in [("path", "Path"), ("rate", "Rate"), ("weight", "Weight")] {
            if let Some(node) = device.remove(key) {
                device.set(printed, node.value);
            }
        }
    }
}
