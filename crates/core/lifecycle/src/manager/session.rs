//! The session with the leader: the handshake, and which orders are current.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::InstanceOrder;
use prism_types::{DesiredState, InstanceId, InstancePhase, InstanceStatus, RunReport};

use super::InstanceManager;
use crate::{Effect, NodeTime, SavedInstance};

/// Bounds the memory of a long session.
const MAX_TOMBSTONES: usize = 4_096;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SessionState {
    #[default]
    Closed,
    Handshake,
    Open,
}

#[derive(Debug, Default)]
pub(super) struct LeaderSession {
    pub(super) state: SessionState,
    /// Instances outside the wanted list, until the kept list arrives.
    unclaimed: BTreeSet<InstanceId>,
    /// Instances in neither list.
    pub(super) unknown: BTreeSet<InstanceId>,
    /// Last ordered generation of instances without a record, so that a late order cannot start them.
    tombstones: BTreeMap<InstanceId, u64>,
}

impl LeaderSession {
    pub(super) fn add_tombstone(&mut self, id: InstanceId, generation: u64) {
        if self.tombstones.len() >= MAX_TOMBSTONES {
            self.tombstones.pop_first();
        }
        self.tombstones.insert(id, generation);
    }
}

impl InstanceManager {
    pub(super) fn on_session_opened(&mut self) {
        self.session = LeaderSession {
            state: SessionState::Handshake,
            ..LeaderSession::default()
        };
        for instance in self.instances.values_mut() {
            instance.has_desired_state = false;
            // The handshake's digest leaves out these fields, so such a status is sent again.
            instance.reported = instance
                .record
                .status()
                .filter(|status| status.driver_status.is_none() && status.ports.is_none())
                .filter(|status| status.blocked.is_empty());
        }
    }

    pub(super) fn on_wanted(&mut self, wanted: &BTreeSet<InstanceId>, now: NodeTime) {
        self.session.state = SessionState::Open;
        let ids: Vec<InstanceId> = self.instances.keys().copied().collect();
        let mut unclaimed = BTreeSet::new();
        for id in ids {
            self.update(id, now, |instance| {
                if !instance.has_desired_state && !wanted.contains(&id) {
                    instance.on_unwanted();
                    unclaimed.insert(id);
                }
            });
        }
        self.session.unclaimed = unclaimed;
    }

    pub(super) fn on_kept(&mut self, kept: &[InstanceId]) {
        let mut unknown = std::mem::take(&mut self.session.unclaimed);
        for id in kept {
            unknown.remove(id);
        }
        unknown.retain(|id| {
            self.record(*id)
                .is_some_and(|record| record.desired != DesiredState::Deleted)
        });
        self.effects.push(Effect::MarkUnknown(unknown.clone()));
        self.session.unknown = unknown;
    }

    pub(super) fn on_unknown_expired(&mut self, id: InstanceId, now: NodeTime) {
        if self.session.unknown.remove(&id) {
            self.update(id, now, |instance| {
                instance.record.desired = DesiredState::Deleted
            });
        }
    }

    /// Replaces an outdated copy's record, unless that copy is running or being deleted.
    pub(super) fn on_moved_in(&mut self, mut record: SavedInstance, now: NodeTime) {
        let id = record.id;
        let is_busy = |it: &SavedInstance| it.is_active() || it.desired == DesiredState::Deleted;
        if is_busy(&record) || self.record(id).is_some_and(is_busy) {
            return;
        }
        if !self.instances.contains_key(&id) {
            self.insert(SavedInstance::new(id, Arc::clone(&record.spec)));
        }
        self.session.unclaimed.remove(&id);
        self.session.unknown.remove(&id);
        (record.desired, record.exit_unconfirmed) = (DesiredState::Stopped, false);
        self.update(id, now, |instance| instance.record = record);
    }

    pub(super) fn on_order(&mut self, order: InstanceOrder, now: NodeTime) {
        let id = order.id;
        if order.generation != 0 && order.generation < self.ordered_generation(id) {
            return;
        }
        self.session.unclaimed.remove(&id);
        self.session.unknown.remove(&id);
        match (self.instances.contains_key(&id), order.desired, &order.spec) {
            (true, ..) => {}
            (false, DesiredState::Running, Some(spec)) => {
                self.insert(SavedInstance {
                    port_check: order.ports.clone(),
                    ..SavedInstance::new(id, Arc::clone(spec))
                });
            }
            (false, ..) => return self.answer_without_record(&order, now),
        }
        self.update(id, now, |instance| instance.on_order(order));
    }

    /// Generation of this session's last accepted order for an instance, or 0.
    fn ordered_generation(&self, id: InstanceId) -> u64 {
        match self.instances.get(&id) {
            Some(instance) if instance.has_desired_state => instance.record.generation,
            _ => self.session.tombstones.get(&id).copied().unwrap_or(0),
        }
    }

    fn answer_without_record(&mut self, order: &InstanceOrder, now: NodeTime) {
        let phase = match order.desired {
            DesiredState::Running => {
                let detail = "internal error: the start order has no spec";
                InstancePhase::Exited(RunReport::not_started(now.wall, detail))
            }
            DesiredState::Stopped | DesiredState::Deleted => InstancePhase::Gone,
        };
        self.session.add_tombstone(order.id, order.generation);
        self.effects.push(Effect::Report {
            id: order.id,
            status: InstanceStatus::new(order.generation, phase),
        });
    }
}
