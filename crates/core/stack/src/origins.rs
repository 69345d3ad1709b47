//! Traces a problem back to the services and Compose keys that caused it.

use std::collections::{BTreeMap, BTreeSet};

use prism_compose::ComposeProject;

use crate::field::KeyField;
use crate::report::StackReport;
use crate::{KeyRefusal, StackPermission};

/// Workload fields, each with the keys of a service that can set it.
const SOURCES: &[(&str, &str)] = &[
    ("command", "command entrypoint"),
    (
        "constraints",
        "x-prism.constraints deploy.placement.constraints platform",
    ),
    ("devices", "devices"),
    ("env", "environment"),
    ("health", "healthcheck"),
    ("image", "image build"),
    ("network", "x-prism.network dns extra_hosts"),
    ("publish", "ports"),
    ("replicas", "deploy.replicas scale x-prism.scale"),
    (
        "resources",
        "deploy.resources mem_reservation gpus mem_limit cpus",
    ),
    ("routes", "x-prism.routes"),
    ("secrets", "secrets configs"),
    ("spread", "deploy.placement.preferences x-prism.spread"),
    ("update", "deploy.update_config x-prism.update"),
    ("volumes", "volumes configs secrets tmpfs"),
];

/// The keys of `service` that set a workload's top-level `field`.
pub(crate) fn sources<'a>(service: &KeyField<'a>, field: &str) -> Vec<KeyField<'a>> {
    let known = SOURCES.iter().find(|entry| entry.0 == field);
    known
        .map_or(field, |entry| entry.1)
        .split(' ')
        .filter_map(|path| {
            path.split('.')
                .try_fold(service.clone(), |table, key| table.get(key))
        })
        .collect()
}

/// The Compose keys behind the fields of one service's workload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceKeys(BTreeMap<&'static str, BTreeSet<String>>);

impl ServiceKeys {
    pub(crate) fn new(service: &KeyField<'_>, report: &StackReport) -> Self {
        let prefix = format!("{}.", service.path);
        let mut keys = Self::default();
        let mut add = |field: &'static str, path: &str| {
            let key = path.strip_prefix(&prefix).unwrap_or(path);
            keys.0.entry(field).or_default().insert(key.to_owned());
        };
        for &(field, _) in SOURCES {
            for source in sources(service, field) {
                add(field, &source.path);
            }
        }
        // One key of any service moves the whole stack to Docker.
        if let Some(reason) = report.docker_reasons.first() {
            add("kind", &reason.key);
        }
        for need in &report.permissions {
            if need.permission == StackPermission::Privileged && need.note.key.starts_with(&prefix)
            {
                // Admission reports a refusal by the node's policy under either field.
                add("privileged", &need.note.key);
                add("volumes", &need.note.key);
            }
        }
        keys
    }

    /// The keys of every top-level field that has some.
    pub fn by_field(&self) -> BTreeMap<&'static str, Vec<String>> {
        self.0
            .iter()
            .map(|(field, keys)| (*field, keys.iter().cloned().collect()))
            .collect()
    }

    /// The keys that set `field`, such as `ports` for `publish[0]`. Keys of other services have
    /// their full path.
    pub fn behind(&self, field: &str) -> Vec<&str> {
        let top = field.split(['.', '[']).next().unwrap_or_default();
        self.0
            .get(top)
            .into_iter()
            .flatten()
            .map(String::as_str)
            .collect()
    }
}

/// Adds the services that use a top-level network, volume, secret or config to its refusals.
pub(crate) fn name_users(
    project: &ComposeProject,
    refusals: BTreeSet<KeyRefusal>,
) -> Vec<KeyRefusal> {
    let users = definition_users(project);
    let mut refusals = Vec::from_iter(refusals);
    for refusal in &mut refusals {
        // Names can contain dots, so every prefix of the path is tried.
        let mut paths = std::iter::successors(Some(refusal.key.as_str()), |&path| {
            path.rsplit_once('.').map(|parts| parts.0)
        });
        if let Some(names) = paths.find_map(|path| users.get(path))
            && let Some(first) = names.first()
        {
            let suffix = match names.len() - 1 {
                0 => format!(" (used by service {first})"),
                more => format!(" (used by service {first} and {more} more)"),
            };
            refusal.message.push_str(&suffix);
        }
    }
    refusals
}

fn definition_users(project: &ComposeProject) -> BTreeMap<String, BTreeSet<&str>> {
    let mut users: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for (name, service) in project.services() {
        for (network, _) in service.entries_of("networks") {
            users
                .entry(format!("networks.{network}"))
                .or_default()
                .insert(name);
        }
        for section in ["volumes", "secrets", "configs"] {
            for item in service.items_of(section) {
                if let (None | Some("volume"), Some(source)) =
                    (item.str_of("type"), item.str_of("source"))
                {
                    users
                        .entry(format!("{section}.{source}"))
                        .or_default()
                        .insert(name);
                }
            }
        }
    }
    users
}
