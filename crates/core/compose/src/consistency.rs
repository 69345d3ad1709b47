//! Checks that involve more than one key.

use std::collections::{BTreeMap, BTreeSet};

use crate::defaults::RESOURCE_SECTIONS;
use crate::error::Result;
use crate::{ComposeNode, ErrorKind, NodeMap};

/// Checks the enabled services, then removes the resources that none of them uses.
pub(crate) fn check(root: &mut ComposeNode, disabled: &NodeMap) -> Result<()> {
    check_resources(root)?;
    let mut used = BTreeSet::new();
    let mut containers = BTreeMap::new();
    for (name, service) in root.entries_of("services") {
        check_service(name, service)?;
        if let Some(container) = service.get("container_name")
            && let Some(other) = containers.insert(container.text(), name)
        {
            return Err(container.location.invalid(format!(
                "services `{other}` and `{name}` have the same container_name"
            )));
        }
        for (section, target, node) in references(service) {
            used.insert((section, target.to_owned()));
            let is_disabled = section == "services" && disabled.contains_key(target);
            if root.get_path(&[section, target]).is_some()
                || (is_disabled && node.bool_of("required") == Some(false))
            {
                continue;
            }
            let cause = if is_disabled {
                "whose profile is not enabled"
            } else {
                &format!("which is not defined under the top-level `{section}`")
            };
            let kind = section.trim_end_matches('s');
            return Err(node.location.error(
                ErrorKind::UndefinedReference,
                format!("service `{name}` needs {kind} `{target}`, {cause}"),
            ));
        }
    }
    check_cycles(root.section("services"))?;
    for section in RESOURCE_SECTIONS.into_iter().chain(["models"]) {
        let resources = root.section(section);
        resources.retain(|name, _| used.contains(&(section, name.to_owned())));
        if resources.is_zero() {
            root.remove(section);
        }
    }
    Ok(())
}

/// Returns the section, name and position of everything that a service refers to.
fn references(service: &ComposeNode) -> Vec<(&'static str, &str, &ComposeNode)> {
    let mut found = Vec::new();
    for (key, section) in [
        ("depends_on", "services"),
        ("networks", "networks"),
        ("models", "models"),
    ] {
        found.extend(
            service
                .entries_of(key)
                .map(|(name, node)| (section, name, node)),
        );
    }
    for owner in [service].into_iter().chain(service.get("build")) {
        for section in ["volumes", "secrets", "configs"] {
            let items = owner
                .items_of(section)
                .iter()
                .filter(|item| item.str_of("type").is_none_or(|kind| kind == "volume"));
            found.extend(items.filter_map(|item| Some((section, item.str_of("source")?, item))));
        }
        found.extend(
            owner
                .entries_of("additional_contexts")
                .filter_map(|(_, node)| {
                    Some(("services", node.text().strip_prefix("service:")?, node))
                }),
        );
    }
    found
}

fn exclusive(node: &ComposeNode, name: &str, keys: &[&str]) -> Result<()> {
    let mut present = keys.iter().filter_map(|key| Some((key, node.get(key)?)));
    match (present.next(), present.next()) {
        (Some((first, _)), Some((second, node))) => Err(node.location.invalid(format!(
            "`{name}` has both `{first}` and `{second}`; remove one"
        ))),
        _ => Ok(()),
    }
}

fn check_resources(root: &ComposeNode) -> Result<()> {
    for (name, volume) in root.entries_of("volumes") {
        for key in ["driver", "driver_opts", "labels"] {
            exclusive(volume, name, &["external", key])?;
        }
    }
    for (section, sources) in [
        ("secrets", &["file", "environment"][..]),
        ("configs", &["file", "environment", "content"]),
    ] {
        for (name, resource) in root.entries_of(section) {
            exclusive(resource, name, sources)?;
            if !sources
                .iter()
                .chain(&["external", "driver"])
                .any(|key| resource.has(key))
            {
                return Err(resource.location.invalid(format!(
                    "{section}.{name} needs one of {}",
                    sources.join(", ")
                )));
            }
        }
    }
    Ok(())
}

fn check_service(name: &str, service: &ComposeNode) -> Result<()> {
    let refuse = |node: &ComposeNode, problem: &str| {
        Err(node.location.invalid(format!("service `{name}` {problem}")))
    };
    let find = |path: &str| path.split('.').try_fold(service, |node, key| node.get(key));
    let items = |path: &str| find(path).map_or(&[][..], ComposeNode::items);
    if !["image", "build", "provider"]
        .iter()
        .any(|key| service.has(key))
    {
        return refuse(service, "needs `image` or `build`");
    }
    exclusive(service, name, &["networks", "network_mode"])?;
    if let Some(build) = service.get("build") {
        exclusive(build, name, &["dockerfile", "dockerfile_inline"])?;
    }
    if let (Some(platform), Some(built)) = (find("platform"), find("build.platforms"))
        && !built.items().contains(platform)
    {
        return refuse(platform, "has a platform that is not in build.platforms");
    }
    for (key, other) in [
        ("scale", "deploy.replicas"),
        ("cpus", "deploy.resources.limits.cpus"),
        ("mem_limit", "deploy.resources.limits.memory"),
        ("pids_limit", "deploy.resources.limits.pids"),
        ("mem_reservation", "deploy.resources.reservations.memory"),
    ] {
        if let (Some(first), Some(second)) = (find(key), find(other))
            && first != second
        {
            return refuse(
                first,
                &format!("has different values for {key} and {other}; remove one"),
            );
        }
    }
    let replicas = find("scale")
        .or(find("deploy.replicas"))
        .and_then(ComposeNode::as_i64);
    if let (Some(container), Some(2..)) = (find("container_name"), replicas) {
        return refuse(container, "has several replicas; remove container_name");
    }
    for (key, min, max) in [("cpu_percent", 0, 100), ("oom_score_adj", -1000, 1000)] {
        if let Some(node) = find(key)
            && node
                .as_i64()
                .is_some_and(|value| value < min || value > max)
        {
            return refuse(node, &format!("needs {key} between {min} and {max}"));
        }
    }
    for request in items("gpus")
        .iter()
        .chain(items("deploy.resources.reservations.devices"))
    {
        exclusive(request, name, &["count", "device_ids"])?;
    }
    for rule in items("develop.watch") {
        if rule
            .str_of("action")
            .is_some_and(|action| action.starts_with("sync"))
            && !rule.has("target")
        {
            return refuse(rule, "has a sync rule without `target`");
        }
    }
    check_mounts(name, service)
}

fn check_mounts(name: &str, service: &ComposeNode) -> Result<()> {
    let tmpfs: BTreeSet<_> = service
        .items_of("tmpfs")
        .iter()
        .filter_map(|item| item.text().split(':').next())
        .collect();
    for mount in service.items_of("volumes") {
        let problem = match mount.str_of("target") {
            None => "has a mount without `target`",
            Some(target) if tmpfs.contains(target) => {
                &format!("mounts {target} in both `volumes` and `tmpfs`")
            }
            _ if mount.str_of("type") == Some("bind") && !mount.has("source") => {
                "has a bind mount without `source`"
            }
            _ => continue,
        };
        return Err(mount
            .location
            .invalid(format!("service `{name}` {problem}")));
    }
    Ok(())
}

/// Searches depth-first without recursion, because a chain can be as long as the file allows.
fn check_cycles(services: &ComposeNode) -> Result<()> {
    let mut finished = BTreeMap::new();
    for (start, service) in services.entries() {
        finished.entry(start).or_insert(false);
        let mut path = vec![(start, service.entries_of("depends_on"))];
        while let Some((name, edges)) = path.last_mut() {
            let Some((next, edge)) = edges.next() else {
                finished.insert(*name, true);
                path.pop();
                continue;
            };
            match (finished.get(next), services.get(next)) {
                (Some(false), _) => {
                    let names: Vec<_> = path
                        .iter()
                        .map(|step| step.0)
                        .skip_while(|name| *name != next)
                        .collect();
                    return Err(edge.location.error(
                        ErrorKind::Cycle,
                        format!("depends_on forms a cycle: {} -> {next}", names.join(" -> ")),
                    ));
                }
                (None, Some(service)) => {
                    finished.insert(next, false);
                    path.push((next, service.entries_of("depends_on")));
                }
                _ => {}
            }
        }
    }
    Ok(())
}
