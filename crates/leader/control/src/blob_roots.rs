//! Finds the blobs that the state names, for collection, repair and backups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use prism_agent_blobs::{BlobError, BlobRef, LiveRoots, Root, RootSummaries};
use prism_agents::{BlobKind, ColdBlobs};
use prism_state::State;
use prism_types::Name;

use crate::{Control, Leader};

/// The roots of resident and cold agents at one revision, so that an agent that cools or warms
/// later is still seen. It keeps the store's history in memory; load or drop it at once.
#[derive(Debug)]
pub struct RootSnapshot {
    resident: BTreeMap<Name, Vec<Root>>,
    cold: ColdBlobs,
}

/// Takes the roots of all agent data that the state refers to. Reads nothing from disk.
pub fn live_roots(state: &State) -> RootSnapshot {
    let mut resident = BTreeMap::<Name, Vec<Root>>::new();
    state.agents().visit_blobs(|namespace, kind, blob| {
        let roots = resident.entry(namespace.clone()).or_default();
        roots.push(root((kind, blob)));
    });
    RootSnapshot {
        resident,
        cold: state.agents().cold_blobs(),
    }
}

fn root((kind, blob): (BlobKind, BlobRef)) -> Root {
    match kind {
        BlobKind::Payload => Root::Payload(blob),
        BlobKind::Directory => Root::Directory(blob),
        BlobKind::Archive => Root::Archive(blob),
    }
}

impl RootSnapshot {
    /// Whether it is certain that there is no root.
    pub(crate) fn is_empty(&self) -> bool {
        self.resident.is_empty() && self.summaries().is_ok_and(|all| all.is_empty())
    }

    pub(crate) fn summaries(&self) -> Result<RootSummaries, BlobError> {
        let mut summaries = RootSummaries::new();
        for (namespace, roots) in &self.resident {
            let summary = summaries.entry(namespace.clone()).or_default();
            roots.iter().for_each(|root| summary.add(*root));
        }
        for (namespace, count) in self.cold.counts() {
            summaries.entry(namespace).or_default().count += count;
        }
        self.check_reads().map(|()| summaries)
    }

    /// A failed read of the index finds nothing, which must not pass for an absence of roots.
    fn check_reads(&self) -> Result<(), BlobError> {
        match self.cold.fault() {
            Some(fault) => Err(BlobError::Unavailable(fault.to_string())),
            None => Ok(()),
        }
    }
}

impl Control {
    /// Reads all roots of a snapshot, and releases it.
    ///
    /// # Errors
    /// Fails if the index of cold agents cannot be read.
    pub async fn load_roots(&self, snapshot: RootSnapshot) -> Result<LiveRoots, BlobError> {
        let namespaces = snapshot.summaries()?.into_keys().collect();
        self.load_roots_of(snapshot, namespaces).await
    }

    pub(crate) async fn load_roots_of(
        &self,
        snapshot: RootSnapshot,
        namespaces: BTreeSet<Name>,
    ) -> Result<LiveRoots, BlobError> {
        let spool = self.shared.blobs.spool.get().cloned();
        let loaded = prism_spawn::blocking(move || {
            let roots = namespaces.iter().map(|namespace| {
                let resident = snapshot.resident.get(namespace).into_iter().flatten();
                let cold = snapshot.cold.roots(namespace).map(root);
                (namespace.clone(), resident.copied().chain(cold))
            });
            let roots = LiveRoots::write(&spool.unwrap_or_else(std::env::temp_dir), roots)?;
            snapshot.check_reads().map(|()| roots)
        });
        (loaded.await).map_err(|error| BlobError::Unavailable(error.to_string()))?
    }
}

impl Leader {
    /// Sets the directory for large temporary files. Only the first call takes effect.
    #[must_use]
    pub fn with_spool(self, dir: PathBuf) -> Self {
        self.control.shared.blobs.spool.get_or_init(|| dir);
        self
    }
}
