//! Garbage collection. A pass repairs a namespace, and removes the objects that were unreferenced
//! in two consecutive passes and were not pinned in between.
//!
//! A save cannot lose the race with a pass. It either holds a pin, or stores or touches the object,
//! which changes the stamp that the removal depends on. The stamp also defeats a deposed leader's
//! delayed removal. The second pass gives time to readers, and to uploads under a previous leader.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Name, NodeId};

use crate::repair::NamespaceRepair;
use crate::schedule::{NamespaceStatus, PassCounts};
use crate::survey::{ObjectSurvey, SurveyedObject};
use crate::{BlobAnswer, BlobCall, BlobError, ListedObject, LiveRoots, ReplicatedBlobs, ServerSet};

impl ReplicatedBlobs {
    /// Until the guard is dropped, no object is removed and no pass begins.
    pub async fn suspend_collection(&self) -> impl Send + use<> {
        self.ledger.suspension.clone().lock_owned().await
    }

    /// Ages the pins of uploads. The owner calls this regularly, also during a pass.
    pub fn expire_pins(&self) {
        self.ledger.pins.advance();
    }

    /// Runs one round: a pass for each namespace that is due. Continues after errors and returns one.
    pub async fn collect(&self) -> Result<(), BlobError> {
        let mut schedule = self.ledger.schedule.lock().await;
        let (summaries, servers) = (
            self.cluster.summaries().await?,
            self.cluster.servers().await,
        );
        let mut namespaces = self.stored_namespaces(&servers).await;
        namespaces.extend(summaries.keys().cloned());
        schedule.retain(&namespaces);
        let mut due = BTreeMap::new();
        for name in namespaces {
            let status = NamespaceStatus {
                roots: summaries.get(&name).copied().unwrap_or_default(),
                servers: servers.clone(),
            };
            let uploads = self.ledger.pins.take_uploads(&name);
            let is_due = schedule.advance(&name, &status, uploads);
            if is_due || self.ledger.failed.lock().contains(&name) {
                due.insert(name, status);
            }
        }
        if due.is_empty() {
            return Ok(());
        }
        // During a restore, the roots lack objects whose pins have expired.
        let suspension = self.ledger.suspension.lock().await;
        let names = due.keys().cloned().collect();
        let roots = self.cluster.roots(names).await?;
        drop(suspension);
        let mut result = Ok(());
        for (name, status) in due {
            self.ledger.failed.lock().remove(&name);
            let passed = self.pass(&roots, &name, servers.clone()).await;
            self.ledger.pins.settle(&name);
            match passed {
                Ok(counts) => schedule.record(name, status, counts),
                Err(error) => {
                    self.ledger.failed.lock().insert(name);
                    result = result.and(Err(error));
                }
            }
        }
        result
    }

    async fn stored_namespaces(&self, servers: &ServerSet) -> BTreeSet<Name> {
        let mut namespaces = BTreeSet::new();
        for server in &servers.connected {
            if let Ok(BlobAnswer::Namespaces(names)) =
                self.cluster.call(*server, BlobCall::Namespaces).await
            {
                namespaces.extend(names);
            }
        }
        namespaces
    }

    async fn pass(
        &self,
        roots: &LiveRoots,
        namespace: &Name,
        servers: ServerSet,
    ) -> Result<PassCounts, BlobError> {
        let mut survey = ObjectSurvey::new(self, roots, namespace, servers);
        let mut repair = NamespaceRepair::new(self, namespace, None);
        let (mut counts, mut removed) = (PassCounts::default(), Ok(()));
        while let Some(mut batch) = survey.next_batch().await {
            repair.add_copies(&survey.servers.connected, &batch).await;
            counts.objects += batch.len() as u64;
            batch.retain(|object| !object.is_live);
            if batch.is_empty() || survey.unmarked.is_some() {
                continue;
            }
            let _suspension = self.ledger.suspension.lock().await;
            let unreferenced = batch.len();
            self.ledger.pins.retain_expired(namespace, &mut batch);
            counts.garbage += (unreferenced - batch.len()) as u64;
            counts.objects -= batch.len() as u64;
            removed = removed.and(self.remove(namespace, batch).await);
        }
        repair.finish(survey).and(removed).map(|()| counts)
    }

    async fn remove(
        &self,
        namespace: &Name,
        objects: Vec<SurveyedObject>,
    ) -> Result<(), BlobError> {
        let mut by_server = BTreeMap::<NodeId, Vec<ListedObject>>::new();
        for SurveyedObject { id, copies, .. } in objects {
            for (server, stamp) in copies {
                let listed = by_server.entry(server).or_default();
                listed.push(ListedObject { id, stamp });
            }
        }
        let mut result = Ok(());
        for (server, listed) in by_server {
            let call = BlobCall::Remove(namespace.clone(), listed);
            result = result.and(self.cluster.call(server, call).await.map(drop));
        }
        result
    }
}
