//! Published ports: of the jobs and sandboxes on one node, or of all workloads.

use std::collections::BTreeMap;

use prism_types::{Id, PublishedPort};

/// Ports by number, holder and position in the holder's spec.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PortTable(BTreeMap<(u16, Id, usize), PublishedPort>);

impl PortTable {
    pub fn insert(&mut self, holder: Id, ports: &[PublishedPort]) {
        for (position, port) in ports.iter().enumerate() {
            self.0
                .insert((port.outside.port(), holder, position), *port);
        }
    }

    pub fn remove(&mut self, holder: Id, ports: &[PublishedPort]) {
        for (position, port) in ports.iter().enumerate() {
            self.0.remove(&(port.outside.port(), holder, position));
        }
    }

    /// Whether a holder that `counts` has a port that conflicts with `port`.
    pub fn conflicts(&self, port: &PublishedPort, counts: impl Fn(Id) -> bool) -> bool {
        self.holders(*port).any(counts)
    }

    /// The holders of the ports that conflict with `port`.
    pub fn holders(&self, port: PublishedPort) -> impl Iterator<Item = Id> {
        let number = port.outside.port();
        self.0
            .range((number, Id::new(0, 0), 0)..)
            .take_while(move |((other, ..), _)| *other == number)
            .filter(move |(_, held)| held.conflicts_with(&port))
            .map(|((_, holder, _), _)| *holder)
    }
}
