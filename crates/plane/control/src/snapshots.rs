//! Queries nodes for their snapshots, which the cluster state does not record. Used for listings,
//! retention and quotas.

mod copies;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prism_protocol::{NodeError, NodeRpc, Snapshot, SnapshotCall};
use prism_state::{Command, NamespaceRecord, RemovedKind, RemovedRecord, State};
use prism_types::{Millis, Name, NodeId, NodeState, Reason, Rejection, TimeMs};

use crate::Control;

/// How long a node may take to say which snapshots it has.
const NODE_WAIT: Duration = Duration::from_secs(5);
/// How often it is asked meanwhile whether it is connected.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// A snapshot, and where it is.
pub struct LocatedSnapshot {
    /// It.
    pub snapshot: Snapshot,
    /// Its node.
    pub on: NodeId,
    /// The way to that.
    pub node: Arc<dyn NodeRpc>,
    /// Whether the node found the snapshot in the bucket, not on its own disk.
    pub from_bucket: bool,
}

impl std::fmt::Debug for LocatedSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "snapshot {} on {}", self.snapshot.info.id, self.on)
    }
}

/// Whose it is. Nobody's, if its namespace is gone, or if it is of an earlier release and its sandbox is forgotten.
pub fn snapshot_namespace<'a>(state: &'a State, of: &Snapshot) -> Option<&'a NamespaceRecord> {
    let sandbox = of.info.sandbox;
    let name = of.origin.as_ref().map(|origin| &origin.namespace);
    let name = name.or_else(|| Some(&state.sandbox(sandbox)?.spec.namespace))?;
    state.namespace(name).filter(|n| n.is_older_than(sandbox.0))
}

/// All that one node has.
///
/// # Errors
/// The node's.
pub async fn snapshots_of(node: &dyn NodeRpc) -> Result<Vec<Snapshot>, NodeError> {
    match node.snapshot_call(SnapshotCall::List).await {
        Err(e) if e.reason == Reason::Unsupported => {
            let all = node.snapshots(None).await?.into_iter();
            Ok(all.map(|info| Snapshot { info, origin: None }).collect())
        }
        listed => listed,
    }
}

/// The ages that hold anywhere, the shortest first.
pub(crate) fn ages(state: &State, now: TimeMs) -> BTreeSet<Millis> {
    let names = state.namespaces().map(|(record, _)| Some(&record.name));
    let limits = names.chain([None]).map(|name| state.limits(name, now));
    limits.filter_map(|limits| limits.age).collect()
}

impl Control {
    /// A node that is not offline is waited for: just after a server's start none is connected yet.
    async fn connected(&self, id: NodeId) -> Option<Arc<dyn NodeRpc>> {
        loop {
            if let Some(node) = self.node(id) {
                return Some(node);
            }
            let state = |s: &State| Some(s.node(id)?.record().state);
            if self.read(state).await? == NodeState::Offline {
                return None;
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    /// Tells the state what the snapshots take of those namespaces whose quota limits the disk.
    ///
    /// # Errors
    /// When this server leads no more.
    pub async fn count_snapshots(&self) -> Result<(), Rejection> {
        let is_any_limited = |s: &State| s.namespaces().any(|(n, _)| n.quota.disk.is_some());
        if !self.read(is_any_limited).await {
            return Ok(());
        }
        // Those of a node that is away count again when it is back.
        let (all, _) = self.snapshots(None).await;
        let changed = |state: &State| -> Vec<Command> {
            let mut sums: BTreeMap<&Name, u64> = BTreeMap::new();
            for LocatedSnapshot { snapshot, .. } in &all {
                if let Some(namespace) = snapshot_namespace(state, snapshot) {
                    *sums.entry(&namespace.name).or_default() += snapshot.info.bytes;
                }
            }
            let limited = state.namespaces().filter(|(n, _)| n.quota.disk.is_some());
            let changed = limited.filter_map(|(namespace, _)| {
                let (name, bytes) = (namespace.name.clone(), sums.get(&namespace.name));
                let bytes = bytes.copied().unwrap_or(0).next_multiple_of(1 << 20);
                (bytes != namespace.snapshots).then_some(Command::SetSnapshotBytes { name, bytes })
            });
            changed.collect()
        };
        for command in self.read(changed).await {
            self.propose(command, None).await?;
        }
        Ok(())
    }

    /// Keeps when and why a snapshot was removed, for those who ask for it.
    ///
    /// # Errors
    /// When this server leads no more.
    pub async fn note_removed(&self, snapshot: &Snapshot, why: String) -> Result<(), Rejection> {
        let whose = |s: &State| Some(snapshot_namespace(s, snapshot)?.name.clone());
        if let (Some(namespace), Ok(id)) = (self.read(whose).await, snapshot.info.id.parse()) {
            let record = RemovedRecord {
                id,
                kind: RemovedKind::Snapshot,
                group: None,
                name: snapshot.origin.as_ref().and_then(|o| o.name.clone()),
                namespace,
                at: self.now(),
                why,
            };
            self.propose(
                Command::NoteRemoved(snapshot.info.sandbox, Box::new(record)),
                None,
            )
            .await?;
        }
        Ok(())
    }

    /// Removes those that were unused for as long as their namespace keeps things, and that no sandbox has come from which is still there.
    pub(crate) async fn expire_snapshots(&self, ages: BTreeSet<Millis>) {
        for age in ages {
            for LocatedSnapshot { snapshot, node, .. } in self.snapshots(Some(age)).await.0 {
                let id = &snapshot.info.id;
                let is_due = |s: &State| {
                    let namespace = snapshot_namespace(s, &snapshot).map(|n| &n.name);
                    let mut there = s.instances().filter(|b| !b.state.is_final() || b.is_kept());
                    s.limits(namespace, self.now()).age == Some(age)
                        && !namespace.is_some_and(|name| s.is_template_snapshot(name, id))
                        && !there.any(|b| b.spec.snapshot() == Some(id.as_str()))
                };
                if self.read(is_due).await
                    && node
                        .snapshot_call(SnapshotCall::Remove(id.clone()))
                        .await
                        .is_ok()
                {
                    let why = format!(
                        "by the retention policy: it was not used for {}",
                        age.in_days()
                    );
                    tracing::info!(snapshot = id, "removed {why}");
                    let _leads_no_more = self.note_removed(&snapshot, why).await;
                }
            }
        }
        let _leads_no_more = self.count_snapshots().await;
    }
}
