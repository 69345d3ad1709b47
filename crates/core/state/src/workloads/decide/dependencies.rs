//! Refuses dependency cycles, and restarts the workloads that follow a dependency's updates.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Name, Reason, Rejection};

use super::{WorkloadOverlay, change};
use crate::WorkloadRecord;
use crate::decide::draft::ChangeBuilder;

pub(super) fn check_cycles(after: &WorkloadOverlay<'_>) -> Result<(), Rejection> {
    let mut starts = after.changed.values().filter(|w| after.is_retargeted(w));
    match starts.find_map(|start| cycle_through(after, start)) {
        Some(cycle) => {
            let message =
                format!("`depends_on` forms the cycle {cycle}; remove one of these dependencies");
            Err(Rejection::new(Reason::Invalid, message))
        }
        None => Ok(()),
    }
}

/// A depth-first search without recursion, because a chain can include every workload.
fn cycle_through(after: &WorkloadOverlay<'_>, start: &WorkloadRecord) -> Option<String> {
    let mut seen = BTreeSet::new();
    let mut path = vec![(&start.name, after.dependencies(start).iter())];
    while let Some((_, edges)) = path.last_mut() {
        let Some(edge) = edges.next() else {
            path.pop();
            continue;
        };
        if edge.workload == start.name {
            let names: Vec<&str> = path.iter().map(|(name, _)| name.as_str()).collect();
            return Some(format!("{} -> {}", names.join(" -> "), start.name));
        }
        if seen.insert(&edge.workload)
            && let Some(next) = after.named(&start.namespace, &edge.workload)
        {
            path.push((&next.name, after.dependencies(next).iter()));
        }
    }
    None
}

/// The dependents asked for this with `restart: true`, so the caller needs no rights to their specs.
pub(super) fn restart_dependents(
    d: &mut ChangeBuilder<'_>,
    may_restart: &dyn Fn(&Name) -> bool,
) -> Result<(), Rejection> {
    let mut due = due_restarts(&WorkloadOverlay::of(d));
    due.retain(|(workload, _)| may_restart(&workload.name));
    for (mut workload, dependency) in due {
        change::start_again(
            d,
            &mut workload,
            &format!("because its dependency {dependency} changed"),
        )?;
        workload.version += 1;
        workload.updated = d.now;
        super::store(d, workload);
    }
    Ok(())
}

/// Each direct or indirect follower of a retargeted workload, with the dependency that it follows.
pub(super) fn due_restarts(after: &WorkloadOverlay<'_>) -> Vec<(WorkloadRecord, Name)> {
    let mut updated: Vec<_> = after
        .changed
        .values()
        .copied()
        .filter(|w| after.is_retargeted(w) && !w.stopped)
        .collect();
    if updated.is_empty() {
        return Vec::new();
    }
    let mut followers: BTreeMap<(&Name, &Name), Vec<&WorkloadRecord>> = BTreeMap::new();
    let is_waiting = |w: &WorkloadRecord| w.rollout.awaits_dependencies && w.rollout.is_active();
    for workload in after.all().filter(|w| !w.stopped && !is_waiting(w)) {
        for dependency in after
            .dependencies(workload)
            .iter()
            .filter(|dependency| dependency.restart)
        {
            followers
                .entry((&workload.namespace, &dependency.workload))
                .or_default()
                .push(workload);
        }
    }
    let (mut due, mut seen) = (Vec::new(), BTreeSet::new());
    while let Some(dependency) = updated.pop() {
        for follower in followers
            .remove(&(&dependency.namespace, &dependency.name))
            .unwrap_or_default()
        {
            if !after.is_retargeted(follower) && seen.insert(follower.id) {
                due.push((follower.clone(), dependency.name.clone()));
                updated.push(follower);
            }
        }
    }
    due
}
