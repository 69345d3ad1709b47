//! Decides which services share a node.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{Constraint, WorkloadSpec};
use prism_types::{Name, NodeId};

use crate::binds::ancestors;
use crate::report::StackReport;
use crate::translate::TranslatedService;

pub(crate) fn colocate(
    stack: &Name,
    single_node: bool,
    services: &mut [TranslatedService<'_>],
    report: &mut StackReport,
) {
    let groups = storage_groups(services);
    let names: Vec<Name> = services
        .iter()
        .map(|service| Name::derived_from(&format!("{stack}/{}", service.field.key)))
        .collect();
    for (service, group) in services.iter_mut().zip(&groups) {
        let is_shared = groups.iter().filter(|other| *other == group).count() > 1;
        let has_volume = service
            .workload
            .instance
            .attached
            .volumes
            .iter()
            .any(|volume| volume.keep);
        let policy = &mut service.workload.policy;
        if policy.per_node || policy.spread.is_some() {
            if has_volume || (is_shared && !policy.per_node) {
                report.refuse(&service.field_for("volumes"), "a volume or writable bind keeps this service on one node, so it cannot be global or spread; use read-only binds");
            }
        } else if single_node {
            policy.colocate = Some(stack.clone());
        } else if is_shared {
            policy.colocate = Some(names[*group].clone());
        }
    }
    check_constraints(single_node, services, report);
}

/// Pins the services with relative binds, and those that must share their node.
pub(crate) fn pin_to_directory(
    node: NodeId,
    services: &mut [TranslatedService<'_>],
    report: &mut StackReport,
) {
    let binding = std::mem::take(&mut report.binding_services);
    let groups: BTreeSet<Name> = services
        .iter()
        .filter(|service| binding.contains(service.field.key))
        .filter_map(|service| service.workload.policy.colocate.clone())
        .collect();
    for service in services {
        let (policy, has_bind) = (
            &service.workload.policy,
            binding.contains(service.field.key),
        );
        if has_bind && (policy.per_node || policy.spread.is_some()) {
            report.refuse(&service.field_for("volumes"), "the project's directory is on one node, so this service cannot be global or spread; use `configs`, or --binds copy");
        } else if has_bind
            || policy
                .colocate
                .as_ref()
                .is_some_and(|it| groups.contains(it))
        {
            service.pin(node, report);
        }
    }
}

/// For each service, the lowest index among those that it shares storage with, even indirectly.
fn storage_groups(services: &[TranslatedService<'_>]) -> Vec<usize> {
    let paths = || {
        services
            .iter()
            .flat_map(|service| &service.workload.instance.attached.paths)
    };
    let written: BTreeSet<&str> = paths()
        .filter(|bind| !bind.read_only)
        .flat_map(|bind| ancestors(&bind.path))
        .collect();
    let shared: BTreeSet<&str> = paths()
        .map(|bind| bind.path.as_str())
        .filter(|path| written.contains(path))
        .collect();
    let mut groups: Vec<usize> = (0..services.len()).collect();
    let mut first_users = BTreeMap::new();
    for (index, service) in services.iter().enumerate() {
        let attached = &service.workload.instance.attached;
        let paths = attached
            .paths
            .iter()
            .flat_map(|bind| ancestors(&bind.path))
            .filter(|path| shared.contains(path));
        for storage in attached
            .volumes
            .iter()
            .map(|volume| volume.name.as_str())
            .chain(paths)
        {
            let (own, other) = (
                groups[index],
                groups[*first_users.entry(storage).or_insert(index)],
            );
            for group in groups.iter_mut().filter(|group| **group == own.max(other)) {
                *group = own.min(other);
            }
        }
    }
    groups
}

/// Refuses constraints that would leave a group waiting for a node that cannot exist.
fn check_constraints(
    single_node: bool,
    services: &[TranslatedService<'_>],
    report: &mut StackReport,
) {
    let mut seen: BTreeMap<(&Name, &str), BTreeMap<&Constraint, &str>> = BTreeMap::new();
    for service in services {
        let WorkloadSpec {
            instance, policy, ..
        } = &service.workload;
        let Some(group) = &policy.colocate else {
            continue;
        };
        for own in &instance.attached.placement.constraints {
            let earlier = seen.entry((group, &own.key)).or_default();
            if let Some((other, name)) = earlier
                .iter()
                .find(|(other, _)| excludes(own, other) || excludes(other, own))
            {
                let fix = match single_node {
                    true => {
                        "a stack runs on one node by default; set `x-prism: {placement: any}` at the top level"
                    }
                    false => "they share a volume; give them the same constraint",
                };
                let reason = format!("needs {own} and service {name} needs {other}, but {fix}");
                service.refuse("constraints", &reason, report);
            }
            earlier.insert(own, service.field.key);
        }
    }
}

fn excludes(a: &Constraint, b: &Constraint) -> bool {
    // One node can have several kinds of GPU.
    !a.is_for_gpus() && !a.negated && !a.values.iter().any(|value| b.matches(Some(value)))
}
