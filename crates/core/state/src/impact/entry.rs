//! One effect of an action on one piece of data.

use prism_types::{Name, NodeId};

use super::KnownSnapshot;
use crate::{InstanceRecord, State, VolumeRecord};

/// The most users that a description names.
const USERS_NAMED: usize = 5;

/// What happens to the data, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataEffect {
    /// It is erased.
    Delete,
    /// Other content replaces it.
    Overwrite,
    /// It is not erased, but its users no longer get it.
    Abandon,
    /// It stays on a node that runs no work.
    Unavailable,
    /// It goes out of use, and can be used again.
    Keep,
}

impl DataEffect {
    /// The name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Overwrite => "overwrite",
            Self::Abandon => "abandon",
            Self::Unavailable => "unavailable",
            Self::Keep => "keep",
        }
    }

    const fn words(self) -> &'static str {
        match self {
            Self::Delete => "Deletes",
            Self::Overwrite => "Overwrites",
            Self::Abandon => "Abandons",
            Self::Unavailable => "Leaves",
            Self::Keep => "Keeps",
        }
    }

    /// Whether this needs consent when it is a side effect.
    pub const fn is_loss(self) -> bool {
        matches!(self, Self::Delete | Self::Overwrite | Self::Abandon)
    }
}

/// The kind of data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataKind {
    /// A managed volume, or a directory that a node offers.
    Volume,
    /// A path on a node.
    HostPath,
    /// A VM's disk in a storage pool.
    Disk,
    /// The files of a sandbox or replica.
    Files,
    /// A database among the files of a replica.
    Database,
    /// A sandbox snapshot.
    Snapshot,
    /// Everything that jobs produced.
    Results,
    /// Task logs on a node.
    Logs,
    /// Task outputs on a node.
    Outputs,
    /// Agents' steps and files, or shared keys.
    AgentState,
    /// A secret.
    Secret,
    /// The services of a stack.
    Stack,
    /// A backup repository in a directory.
    Repository,
    /// A built image.
    Image,
}

impl DataKind {
    /// The name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Volume => "volume",
            Self::HostPath => "host_path",
            Self::Disk => "disk",
            Self::Files => "files",
            Self::Database => "database",
            Self::Snapshot => "snapshot",
            Self::Results => "results",
            Self::Logs => "logs",
            Self::Outputs => "outputs",
            Self::AgentState => "agent_state",
            Self::Stack => "stack",
            Self::Secret => "secret",
            Self::Repository => "repository",
            Self::Image => "image",
        }
    }

    const fn words(self) -> &'static str {
        match self {
            Self::Volume => "volume",
            Self::HostPath => "host path",
            Self::Disk => "disk",
            Self::Files => "the files of",
            Self::Database => "database",
            Self::Snapshot => "snapshot",
            Self::Results => "the results, logs and outputs of",
            Self::Logs => "the task logs of",
            Self::Outputs => "the output files of",
            Self::AgentState => "the stored state of",
            Self::Stack => "stack",
            Self::Secret => "secret",
            Self::Repository => "repository",
            Self::Image => "image",
        }
    }
}

/// One effect of an action on one piece of data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataImpact {
    /// What happens to the data.
    pub effect: DataEffect,
    /// The kind of data.
    pub kind: DataKind,
    /// Its name or path, or the work that produced it.
    pub name: String,
    /// The namespace that owns it.
    pub namespace: Option<Name>,
    /// The node that holds it.
    pub node: Option<NodeId>,
    /// The cause or consequence as a clause. May be empty.
    pub detail: String,
    /// The work that uses it, such as `workload db`.
    pub users: Vec<String>,
}

impl DataImpact {
    /// An entry without a namespace, node or users.
    pub fn new(
        effect: DataEffect,
        kind: DataKind,
        name: impl ToString,
        detail: impl ToString,
    ) -> Self {
        Self {
            effect,
            kind,
            name: name.to_string(),
            namespace: None,
            node: None,
            detail: detail.to_string(),
            users: Vec::new(),
        }
    }

    /// Sets the namespace.
    #[must_use]
    pub fn within(mut self, namespace: &Name) -> Self {
        self.namespace = Some(namespace.clone());
        self
    }

    /// Sets the node.
    #[must_use]
    pub fn on(mut self, node: Option<NodeId>) -> Self {
        self.node = node;
        self
    }

    /// Adds a user.
    #[must_use]
    pub fn used_by(mut self, user: impl ToString) -> Self {
        self.users.push(user.to_string());
        self
    }

    pub(super) fn because(mut self, detail: impl ToString) -> Self {
        self.detail = detail.to_string();
        self
    }

    pub(super) fn of_volume(effect: DataEffect, volume: &VolumeRecord) -> Self {
        Self {
            namespace: volume.namespace().parse().ok(),
            node: Some(volume.node),
            ..Self::new(effect, DataKind::Volume, volume.name(), "")
        }
    }

    pub(super) fn of_snapshot(effect: DataEffect, snapshot: &KnownSnapshot) -> Self {
        Self {
            namespace: snapshot.namespace.clone(),
            node: snapshot.node,
            ..Self::new(effect, DataKind::Snapshot, &snapshot.name, "")
        }
    }

    /// `None` if the sandbox has no files.
    pub(super) fn of_sandbox(effect: DataEffect, sandbox: &InstanceRecord) -> Option<Self> {
        let node = sandbox.node.or(sandbox.disk_node)?;
        if sandbox.is_deleted() || (sandbox.state.is_final() && !sandbox.is_kept()) {
            return None;
        }
        let name = match &sandbox.spec.name {
            Some(name) => format!("sandbox {name}"),
            None => format!("sandbox {}", sandbox.id),
        };
        let entry = Self::new(effect, DataKind::Files, name, "");
        Some(entry.within(&sandbox.spec.namespace).on(Some(node)))
    }

    /// Sorts entries worst first, and joins those that differ only in their users.
    pub fn merged(mut entries: Vec<Self>) -> Vec<Self> {
        entries.sort();
        entries.dedup();
        entries.dedup_by(|next, kept| {
            let is_same = (next.effect, next.kind, next.node)
                == (kept.effect, kept.kind, kept.node)
                && (&next.name, &next.namespace) == (&kept.name, &kept.namespace)
                && next.detail == kept.detail;
            if is_same {
                kept.users.append(&mut next.users);
            }
            is_same
        });
        entries
    }

    /// The entry as a sentence.
    pub fn describe(&self, state: &State) -> String {
        let mut text = format!(
            "{} {} {}",
            self.effect.words(),
            self.kind.words(),
            self.name
        );
        if let Some(namespace) = self
            .namespace
            .as_ref()
            .filter(|it| it.as_str() != "default")
        {
            text += &format!(" in namespace {namespace}");
        }
        if let Some(node) = self.node.and_then(|id| state.node(id)) {
            text += &format!(" on node {}", node.record.name);
        }
        match self.users.len() {
            0 => {}
            1..=USERS_NAMED => text += &format!(" ({})", self.users.join(", ")),
            all => {
                let named = self.users[..USERS_NAMED].join(", ");
                text += &format!(" ({named} and {} more)", all - USERS_NAMED);
            }
        }
        if !self.detail.is_empty() {
            text += &format!(": {}", self.detail);
        }
        text + "."
    }
}

pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
