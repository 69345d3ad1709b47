//! The order in which services stop. Shutdowns, drains, updates and removals all use this rule.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Name;

/// The namespace and name of a workload.
pub type QualifiedName<'a> = (&'a Name, &'a Name);

type Edges<'a> = BTreeMap<QualifiedName<'a>, BTreeSet<QualifiedName<'a>>>;

/// What a node must know about a service to stop it in order without a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRelations {
    /// The workload's namespace.
    pub namespace: Name,
    /// The workload.
    pub name: Name,
    /// The workloads that it depends on, directly or through others.
    pub dependencies: BTreeSet<Name>,
}

impl ServiceRelations {
    /// The service's name in a [`StopOrder`].
    pub fn key(&self) -> QualifiedName<'_> {
        (&self.namespace, &self.name)
    }
}

/// A graph of `depends_on` entries.
#[derive(Debug, Default)]
pub struct StopOrder<'a> {
    dependencies: Edges<'a>,
    dependents: Edges<'a>,
}

impl<'a> StopOrder<'a> {
    /// The graph of these services.
    pub fn of(services: impl IntoIterator<Item = &'a ServiceRelations>) -> Self {
        let mut order = Self::default();
        for service in services {
            for dependency in &service.dependencies {
                order.add(service.key(), dependency);
            }
        }
        order
    }

    /// Records that `service` depends on a workload of its namespace.
    pub fn add(&mut self, service: QualifiedName<'a>, dependency: &'a Name) {
        let dependency = (service.0, dependency);
        self.dependencies
            .entry(service)
            .or_default()
            .insert(dependency);
        self.dependents
            .entry(dependency)
            .or_default()
            .insert(service);
    }

    /// The services that must keep running until those in `leaving` have exited: their direct and
    /// indirect dependencies. Members of a cycle, which mixed revisions can form, do not wait for
    /// each other, so at least one of `leaving` is always free to stop.
    pub fn held_by(&self, leaving: &[QualifiedName<'a>]) -> BTreeSet<QualifiedName<'a>> {
        let components = self.components(leaving);
        let mut entered = BTreeSet::new();
        for (service, component) in &components {
            for dependency in self.dependencies.get(service).into_iter().flatten() {
                if components[dependency] != *component {
                    entered.insert(components[dependency]);
                }
            }
        }
        components
            .into_iter()
            .filter(|(_, component)| entered.contains(component))
            .map(|(service, _)| service)
            .collect()
    }

    /// Numbers the strongly connected components that `roots` reach, with Kosaraju's algorithm.
    /// It does not recurse, because a chain can include every workload.
    fn components(&self, roots: &[QualifiedName<'a>]) -> BTreeMap<QualifiedName<'a>, usize> {
        let (mut reached, mut postorder) = (BTreeSet::new(), Vec::new());
        let mut stack = Vec::from_iter(roots.iter().map(|root| (*root, false)));
        while let Some((service, is_expanded)) = stack.pop() {
            if is_expanded {
                postorder.push(service);
            } else if reached.insert(service) {
                stack.push((service, true));
                let next = self.dependencies.get(&service).into_iter().flatten();
                stack.extend(next.map(|dependency| (*dependency, false)));
            }
        }
        let mut components = BTreeMap::new();
        for (number, first) in postorder.into_iter().rev().enumerate() {
            let mut stack = vec![first];
            while let Some(service) = stack.pop() {
                if reached.remove(&service) {
                    components.insert(service, number);
                    stack.extend(self.dependents.get(&service).into_iter().flatten().copied());
                }
            }
        }
        components
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a service, and the edge `ab` means that `a` depends on `b`.
    fn held(edges: &str, leaving: &str) -> String {
        let names: BTreeMap<char, Name> = ('a'..='z')
            .map(|c| (c, c.to_string().parse().expect("a letter is a name")))
            .collect();
        let key = |c: char| (&names[&'z'], &names[&c]);
        let mut order = StopOrder::default();
        for edge in edges.split(' ').map(str::as_bytes) {
            order.add(key(char::from(edge[0])), key(char::from(edge[1])).1);
        }
        let held = order.held_by(&Vec::from_iter(leaving.chars().map(key)));
        held.iter().map(|(_, name)| name.as_str()).collect()
    }

    #[test]
    fn a_dependency_waits_for_its_last_dependent() {
        assert_eq!(held("ab ac bd cd", "abcd"), "bcd");
        assert_eq!(held("ab ac bd cd", "cd"), "d");
        assert_eq!(held("ab ac bd cd", "d"), "");
    }

    #[test]
    fn the_order_passes_through_a_service_that_has_exited() {
        assert_eq!(held("ab bc", "ac"), "bc");
    }

    #[test]
    fn a_cycle_stops_together_between_its_dependents_and_dependencies() {
        assert_eq!(held("ab bc cb cd", "abcd"), "bcd");
        assert_eq!(held("ab bc cb cd", "bcd"), "d");
    }
}
