//! The TCP ports on which an instance listens, and those that it must open to become ready.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{ExpectedPage, Millis, PageResult};

/// The most ports that readiness takes from one source, such as a published range.
pub const WATCHED_PORTS_MAX: usize = 32;

/// Whether the port is in the range from which Linux assigns ports at random.
pub const fn is_ephemeral_port(port: u16) -> bool {
    port >= 32_768
}

/// Names ports in a message: "port 80" or "ports 80, 443".
pub fn ports_text(ports: &[u16]) -> String {
    let plural = if ports.len() == 1 { "" } else { "s" };
    let numbers = Vec::from_iter(ports.iter().map(u16::to_string));
    format!("port{plural} {}", numbers.join(", "))
}

/// The result of a scan of a run's ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct PortStatus {
    /// Ports that accept connections.
    pub open: BTreeSet<u16>,
    /// Declared or awaited ports that do not.
    pub closed: BTreeSet<u16>,
    /// The answers to visitors' requests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pages: Vec<PageResult>,
    /// Whether one of those answers keeps the run from being ready.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub has_wrong_answer: bool,
}

/// Decides when an instance is ready. With a health check, only `pages` applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PortCheck {
    /// Declared ports on which the previous instance listened. All must open.
    pub required: BTreeSet<u16>,
    /// Ports that are declared in place of one on which it listened. One must open.
    pub moved_to: BTreeSet<u16>,
    /// Undeclared ports on which it listened. Each must open, or another port in its place.
    pub inherited: BTreeSet<u16>,
    /// Ports that the program may never open. They are awaited for `brief_wait`.
    pub expected: BTreeSet<u16>,
    /// Published and routed ports, whose traffic also reaches a listener on the loopback address.
    pub published: BTreeSet<u16>,
    /// The wait for `expected`. The other limits are multiples of it.
    pub brief_wait: Millis,
    /// Whether the wait has no limit, because a rollout can return to a revision that works.
    pub strict: bool,
    /// The pages to request once the ports are open or the health check has passed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pages: Vec<ExpectedPage>,
}

impl PortCheck {
    /// The usual value of `brief_wait`.
    pub const BRIEF_WAIT: Millis = Millis(5_000);

    /// All ports that the check waits for.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        [
            &self.required,
            &self.moved_to,
            &self.inherited,
            &self.expected,
        ]
        .into_iter()
        .flatten()
        .copied()
    }

    /// The ports that keep a run of this age from being ready.
    pub fn missing(&self, open: &BTreeSet<u16>, age: Millis) -> Vec<u16> {
        let has_waited = |times: u64| age.0 >= self.brief_wait.0.saturating_mul(times);
        if !self.strict && has_waited(6) {
            return Vec::new();
        }
        let mut missing = &self.required - open;
        if self.moved_to.is_disjoint(open) {
            missing.extend(&self.moved_to);
        }
        if !has_waited(1) {
            missing.extend(self.expected.difference(open));
        }
        missing.extend(self.missing_inherited(open, has_waited(2)));
        Vec::from_iter(missing)
    }

    /// One random port stands in for another at once. A fixed port counts as moved only after a
    /// wait, because a program may open an additional port before its main one.
    fn missing_inherited(&self, open: &BTreeSet<u16>, has_waited: bool) -> Vec<u16> {
        let (random, mut fixed): (Vec<u16>, Vec<u16>) = self
            .inherited
            .difference(open)
            .copied()
            .partition(|port| is_ephemeral_port(*port));
        let added = &(open - &self.inherited) - &self.required;
        let replaced = added
            .iter()
            .filter(|port| is_ephemeral_port(**port))
            .count()
            .min(random.len());
        if has_waited && added.len() - replaced >= fixed.len() {
            fixed.clear();
        } else if !has_waited && replaced < random.len() {
            fixed.extend(random);
        }
        fixed
    }

    /// The check for the later runs of an instance that became ready with these ports.
    #[must_use]
    pub fn after_pass(&self, open: &BTreeSet<u16>) -> Self {
        Self {
            required: self.ports().filter(|port| open.contains(port)).collect(),
            published: self.published.clone(),
            brief_wait: self.brief_wait,
            ..Self::default()
        }
    }
}
