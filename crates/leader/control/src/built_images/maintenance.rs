//! Replaces lost copies of built images, and deletes the images that nothing needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prism_protocol::rpc;
use prism_state::{ImageCommand, ImageRecord, State};
use prism_types::{ConditionKind, Name, NodeId, Reason, Rejection};
use tokio::time::{Instant, sleep, timeout};

use super::UNAVAILABLE;
use crate::Control;

/// Changes within this time share a round, which also stays out of a deployment's way.
const PAUSE: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(60);
/// The interval in a cluster without built images.
const IDLE_INTERVAL: Duration = Duration::from_secs(3_600);
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that stalls, restarts or shuts down misses a round, which needs no action.
const UNAVAILABLE_GRACE: Duration = Duration::from_secs(30);
/// An image that this leader never knew may belong to a backup that is about to be restored.
const UNKNOWN_RETENTION: Duration = Duration::from_secs(24 * 3_600);

type Inventories = BTreeMap<NodeId, BTreeMap<String, bool>>;
type DigestsByNamespace = BTreeMap<Name, BTreeSet<String>>;

struct ImageMaintenance {
    control: Control,
    known: BTreeSet<String>,
    /// When the nodes may delete each image that has no record.
    orphans: BTreeMap<String, Instant>,
    expired: DigestsByNamespace,
    /// When each image that the last round found on no node was first missed.
    unavailable: BTreeMap<String, Instant>,
    last_round: Instant,
}

/// Runs for as long as the leader does.
pub(crate) async fn maintain(control: Control) {
    let mut maintenance = ImageMaintenance {
        control: control.clone(),
        known: BTreeSet::new(),
        orphans: BTreeMap::new(),
        expired: BTreeMap::new(),
        unavailable: BTreeMap::new(),
        last_round: Instant::now(),
    };
    let mut runner = control
        .runner(ConditionKind::ImageReplication.of(""))
        .late_after(crate::conditions::TRANSFER_TIME);
    loop {
        let _elapsed = timeout(INTERVAL, control.shared.images.changed.notified()).await;
        sleep(PAUSE).await;
        if maintenance.is_due().await {
            runner.round(async { Ok(maintenance.round().await?) }).await;
        }
    }
}

impl ImageMaintenance {
    /// Updates the set of known images, and marks those that left it for deletion.
    async fn refresh(&mut self) {
        // A pending image is committed before it leaves that list, so the list is read first.
        let tracker = &self.control.shared.images;
        let mut known = tracker.restored.lock().clone();
        known.extend(tracker.pending().iter().map(|it| it.0.clone()));
        self.control
            .read(|s| known.extend(s.built_images().map(|it| it.image.digest.clone())))
            .await;
        for digest in self.known.difference(&known) {
            self.orphans.insert(digest.clone(), Instant::now());
        }
        self.orphans.retain(|digest, _| !known.contains(digest));
        self.known = known;
    }

    /// A round calls every node, so most changes do not start one.
    async fn is_due(&mut self) -> bool {
        self.refresh().await;
        if self.known.is_empty() && self.orphans.is_empty() {
            return self.last_round.elapsed() >= IDLE_INTERVAL;
        }
        let (now, mut expired) = (self.control.now(), DigestsByNamespace::new());
        let inspect = |s: &State| {
            for record in s.expired_images(now) {
                expired
                    .entry(record.namespace.clone())
                    .or_default()
                    .insert(record.image.digest.clone());
            }
            s.built_images().any(|it| s.needs_image_copy(&it.holders))
        };
        let is_urgent = self.control.read(inspect).await || expired != self.expired;
        self.expired = expired;
        is_urgent || self.last_round.elapsed() >= INTERVAL
    }

    async fn round(&mut self) -> Result<(), Rejection> {
        self.last_round = Instant::now();
        self.collect().await?;
        // Reading the records first ensures that the inventories include every recorded copy.
        let records: Vec<ImageRecord> = self
            .control
            .read(|s| s.built_images().cloned().collect())
            .await;
        let nodes = self.control.data_nodes().await;
        let calls = Vec::from_iter(nodes.iter().map(|it| (it.id, rpc::ImageInventory {})));
        let responses = self.control.call_nodes(calls, NODE_TIMEOUT).await;
        let inventories: Inventories = responses
            .into_iter()
            .filter_map(|(id, it)| Some((id, it.ok()?)))
            .collect();
        let mut result = self.release(&inventories).await;
        let earlier = std::mem::take(&mut self.unavailable);
        for record in records {
            if let Err(error) = repair(&self.control, &record, &inventories).await {
                if error.reason == Reason::Lost {
                    let digest = &record.image.digest;
                    let since = earlier.get(digest).copied().unwrap_or(self.last_round);
                    self.unavailable.insert(digest.clone(), since);
                    if since.elapsed() < UNAVAILABLE_GRACE {
                        continue;
                    }
                }
                // Every namespace can read the condition, so it omits the name.
                let message = format!(
                    "image sha256:{:.12}: {}",
                    record.image.digest, error.message
                );
                result = Err(Rejection { message, ..error });
            }
        }
        result
    }

    /// Removes the records of expired images. Waits while any snapshots cannot be listed.
    async fn collect(&self) -> Result<(), Rejection> {
        if self.expired.is_empty() {
            return Ok(());
        }
        let (snapshots, 0) = self.control.snapshots(None).await else {
            return Ok(());
        };
        let used: BTreeSet<String> = snapshots
            .into_iter()
            .filter_map(|it| it.snapshot.origin?.image.digest().map(str::to_owned))
            .collect();
        for (namespace, digests) in &self.expired {
            if !digests.is_subset(&used) {
                let command = ImageCommand::Collect(namespace.clone(), digests - &used);
                self.control.propose(command.into(), None).await?;
            }
        }
        Ok(())
    }

    async fn release(&mut self, inventories: &Inventories) -> Result<(), Rejection> {
        self.refresh().await;
        let (now, mut calls) = (Instant::now(), Vec::new());
        self.orphans
            .retain(|digest, _| inventories.values().any(|it| it.contains_key(digest)));
        for (id, inventory) in inventories {
            let mut digests = Vec::from_iter(
                inventory
                    .keys()
                    .filter(|it| !self.known.contains(*it))
                    .cloned(),
            );
            digests.retain(|it| {
                *self
                    .orphans
                    .entry(it.clone())
                    .or_insert(now + UNKNOWN_RETENTION)
                    <= now
            });
            if !digests.is_empty() {
                calls.push((*id, rpc::ReleaseImages { digests }));
            }
        }
        if !calls.is_empty() {
            // A deposed leader does not know the newest images.
            self.control.confirm().await?;
        }
        let responses = self.control.call_nodes(calls, NODE_TIMEOUT).await;
        responses.into_iter().try_for_each(|(_, result)| result)
    }
}

/// Corrects a record's holders, and adds a copy if it needs one.
async fn repair(
    control: &Control,
    record: &ImageRecord,
    inventories: &Inventories,
) -> Result<(), Rejection> {
    let (digest, mut holders) = (&record.image.digest, record.holders.clone());
    let report = |copies: BTreeMap<NodeId, bool>| {
        let command = ImageCommand::ReportCopies(record.namespace.clone(), digest.clone(), copies);
        control.propose(command.into(), None)
    };
    let (mut changes, mut has_source) = (BTreeMap::new(), false);
    for (id, inventory) in inventories {
        has_source |= inventory.contains_key(digest);
        let is_held = inventory.get(digest) == Some(&true);
        let is_change = if is_held {
            holders.insert(*id)
        } else {
            holders.remove(id)
        };
        if is_change {
            changes.insert(*id, is_held);
        }
    }
    if !changes.is_empty() {
        report(changes).await?;
    }
    if !control.read(|s| s.needs_image_copy(&holders)).await {
        return Ok(());
    }
    if !has_source {
        return Err(Rejection::new(Reason::Lost, UNAVAILABLE));
    }
    if let Some(id) = control.add_image_copy(&record.image, &holders).await? {
        report(BTreeMap::from([(id, true)])).await?;
    }
    Ok(())
}
