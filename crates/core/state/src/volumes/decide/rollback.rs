//! Holds a volume whose files have gone back in time, as they do when a node returns from a disk
//! snapshot. Serving them would hide the loss, and their backups would displace the newer ones.

use std::collections::BTreeMap;

use prism_types::{DesiredState, NodeId, Reason};

use super::{emit, store};
use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::jobs::decide::job;
use crate::{
    BackupRecord, Change, DataFormat, DataSubject, InstanceRecord, Node, NodeRecord, State,
    VolumeChange, VolumeRecord, VolumeState,
};

/// Holds a reported copy if it is older than `known`. It keeps the known generations, so that the
/// hold ends by itself if the newer files come back.
pub(super) fn hold_if_older(
    d: &mut ChangeBuilder<'_>,
    new: &mut VolumeRecord,
    known: &VolumeRecord,
) -> bool {
    if d.state.data_format() < DataFormat::Turns || !new.is_behind(known) {
        return false;
    }
    (new.generation, new.backup_generation) = (known.generation, known.backup_generation);
    new.state = VolumeState::RolledBack;
    if !known.is_rolled_back() {
        new.since = d.now;
        emit(
            d,
            new,
            "volume.rolled_back",
            "went back in time and is held",
        );
    }
    true
}

/// Stops all work on the volumes that this decision holds. The controllers of replicas would do so
/// too, but only after a node's handshake had let them start.
pub(crate) fn stop_users(d: &mut ChangeBuilder<'_>, node: &Node) {
    let keys = Vec::from_iter(d.changes.iter().filter_map(|change| match change {
        Change::Volume(VolumeChange::Put(it)) if it.is_rolled_back() => Some(it.key.clone()),
        _ => None,
    }));
    if keys.is_empty() {
        return;
    }
    job::cancel_users_of(
        d,
        |key| keys.iter().any(|it| it == key),
        "went back in time",
    );
    let (state, held) = (
        d.state,
        Vec::from_iter(keys.into_iter().map(DataSubject::Volume)),
    );
    for user in state
        .instances_on(node)
        .filter(|it| state.uses_any(it, &held))
    {
        let user = InstanceRecord {
            disconnected: false,
            ..user.clone()
        };
        let (reason, why) = (Some(Reason::Cancelled), "its volume went back in time");
        if state.needs_consent_to_delete(&user) {
            crate::workloads::decide::databases::set_aside(d, &user, why);
        } else if user.is_workload() && !user.is_deleted() {
            instance::delete(d, &user, reason, why);
        } else if user.desired == DesiredState::Running && !user.state.is_final() {
            instance::stop(d, &user, reason, why);
        }
    }
}

/// Raises the recorded generations to those of backups that this cluster wrote but does not
/// remember, because its state has gone back in time. It holds nothing, because what the state
/// knows of a node's files is just as old until that node has reported again.
pub(crate) fn remember_backups(d: &mut ChangeBuilder<'_>, listed: &[BackupRecord]) {
    let mut raised = BTreeMap::<&str, VolumeRecord>::new();
    for backup in listed {
        if let Some((volume, generation)) = volume_of_forgotten(d.state, backup) {
            let record = raised.entry(&volume.key).or_insert_with(|| volume.clone());
            record.generation = record.generation.max(generation);
            record.backup_generation = record.backup_generation.max(backup.generation);
        }
    }
    raised.into_values().for_each(|it| store(d, it));
}

fn volume_of_forgotten<'a>(
    state: &'a State,
    backup: &BackupRecord,
) -> Option<(&'a VolumeRecord, u64)> {
    let DataSubject::Volume(key) = &backup.key.subject else {
        return None;
    };
    let volume = state.volume_on(key, state.data_node(&backup.key.subject)?)?;
    let known = state.backups_of(&backup.key.subject);
    let is_forgotten = state.owns_backup(backup)
        && backup.time >= volume.since
        && known.iter().all(|it| it.generation < backup.generation);
    is_forgotten.then_some((volume, backup.volume_generation?))
}

impl State {
    /// The volumes in use for which a node's last report shows older files than their records.
    pub fn volumes_behind_records(&self, node: NodeId) -> impl Iterator<Item = &VolumeRecord> {
        let node = self.node(node).map(Node::record);
        node.into_iter().flat_map(|node| {
            self.volumes_on(node.id).filter(move |it| {
                let reported = VolumeRecord::new(&it.key, node, it.size, it.since);
                it.is_available() && !it.removing && reported.is_behind(it)
            })
        })
    }
}

/// Holds the volumes that are behind their records, on a node that has reported to this leader.
pub(super) fn hold_behind_records(d: &mut ChangeBuilder<'_>, node: NodeId) {
    let (state, mut held) = (d.state, Vec::new());
    for volume in state.volumes_behind_records(node) {
        let description = "is older than its latest backup and is held";
        emit(d, volume, "volume.rolled_back", description);
        held.push(VolumeRecord {
            state: VolumeState::RolledBack,
            since: d.now,
            ..volume.clone()
        });
    }
    store_with_offers(d, held);
    if let Some(node) = state.node(node) {
        stop_users(d, node);
    }
}

/// Puts held copies back into use with the files that they have.
pub(crate) fn accept(d: &mut ChangeBuilder<'_>, held: &[&VolumeRecord]) {
    let (state, mut accepted) = (d.state, Vec::new());
    for volume in held {
        if let Some(node) = state.node(volume.node) {
            let description = format!("was accepted with its older files {}", d.by_caller());
            emit(d, volume, "volume.accepted", &description);
            accepted.push(VolumeRecord::new(
                &volume.key,
                node.record(),
                volume.size,
                d.now,
            ));
        }
    }
    store_with_offers(d, accepted);
}

/// A node's offers must list exactly its available volumes.
fn store_with_offers(d: &mut ChangeBuilder<'_>, volumes: Vec<VolumeRecord>) {
    let (state, mut nodes) = (d.state, BTreeMap::<NodeId, NodeRecord>::new());
    for volume in volumes {
        let Some(node) = state.node(volume.node).map(Node::record) else {
            continue;
        };
        let offers = &mut nodes.entry(node.id).or_insert_with(|| node.clone()).offers;
        if volume.is_available() {
            offers.replaced_volumes.remove(&volume.key);
            offers
                .managed_volumes
                .insert(volume.key.clone(), volume.size);
        } else {
            offers.managed_volumes.remove(&volume.key);
            offers.replaced_volumes.insert(volume.key.clone());
        }
        store(d, volume);
    }
    nodes.into_values().for_each(|node| d.put_node(node));
}
