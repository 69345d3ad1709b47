//! Admits model calls under their limits. This is the leader's memory between commits: the
//! reservations of open calls, and the growth that the state's totals do not have yet.
//!
//! All times come from the leader's monotonic clock.

mod direct_access;
mod meter;
mod rules;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prism_agents::{AgentChange, RecordKey};
use prism_types::model::{MeterSnapshot, ModelSpend, ModelTerms, RefusalCause};
use prism_types::{Id, Millis, NodeId, NodeState, TimeMs};

use super::WideSpend;
use super::limits::ModelScope;
use super::record::{MeterReport, ModelAttribution};
use crate::ledger::set_entry;
use crate::{AgentStateChange, Change, DataFormat, ModelChange, State};
use meter::LiveMeter;

pub use rules::CallVerdict;

/// How long a new leader waits for nodes to report their calls in progress.
const RECOVERY_TIME: Millis = Millis(5_000);
/// After this time without a report, a node is asked about its open calls.
const REFRESH_AFTER: Millis = Millis(10_000);
/// After this time without a report, a meter's reservations expire.
const RESERVATION_EXPIRY: Millis = Millis(300_000);
/// How long a final meter is remembered, so that a delayed snapshot cannot reopen its calls.
const FINAL_RETENTION: Millis = Millis(30_000);
const NODE_METERS_MAX: usize = 50_000;
const RATE_WINDOW: Millis = Millis(60_000);

/// The model calls in progress, as one leader knows them.
#[derive(Debug)]
pub struct CallAdmission {
    meters: BTreeMap<NodeId, BTreeMap<Id, LiveMeter>>,
    uncommitted: BTreeSet<(NodeId, Id)>,
    /// The sums of [`LiveMeter::pending`], so that a request visits no other meter.
    pending: BTreeMap<ModelScope, [WideSpend; 2]>,
    /// For each scope with a rate limit, when its recent calls were admitted.
    starts: BTreeMap<ModelScope, VecDeque<TimeMs>>,
    /// The nodes that may have calls or growth that only an earlier leader knew, and whether
    /// limited calls wait for each.
    unread_nodes: BTreeMap<NodeId, bool>,
    recovery_end: TimeMs,
    refusals: BTreeMap<RefusalCause, u64>,
}

impl CallAdmission {
    /// Creates the admission of a leader that takes over at `now`.
    pub fn new(state: &State, now: TimeMs) -> Self {
        let has_metered_work = !state.models.owners.is_empty()
            || state.has_cold_metered_work()
            || (state.instances()).any(|it| !it.spec.attached.model_apis.is_empty());
        let nodes = state.nodes().map(|node| node.record());
        let unread_nodes = nodes
            .filter(|node| has_metered_work && state.node_supports(node.id, DataFormat::Turns))
            // Work with a model API never runs on a pool's node.
            .filter(|node| node.pool.is_none())
            .map(|node| (node.id, node.state != NodeState::Offline));
        Self {
            meters: BTreeMap::new(),
            uncommitted: BTreeSet::new(),
            pending: BTreeMap::new(),
            starts: BTreeMap::new(),
            unread_nodes: unread_nodes.collect(),
            recovery_end: now.after(RECOVERY_TIME),
            refusals: BTreeMap::new(),
        }
    }

    /// Takes in a snapshot, and returns the terms of its owner. `None` if the node may not report it.
    pub fn hear(
        &mut self,
        state: &State,
        node: NodeId,
        snapshot: &MeterSnapshot,
        now: TimeMs,
    ) -> Option<ModelTerms> {
        let (id, owner) = (snapshot.meter, snapshot.owner);
        if self.meter(node, id).is_none() {
            let attribution = state.meter_attribution(node, id, owner)?;
            let (mark, meters) = (state.meter_mark(id), self.meters.entry(node).or_default());
            if meters.len() >= NODE_METERS_MAX || (mark.is_none() && !state.has_room_for_meter()) {
                return None;
            }
            meters.insert(id, LiveMeter::new(owner, attribution, mark));
        }
        for cause in self.edit(node, id, |meter| meter.hear(snapshot, now))? {
            *self.refusals.entry(cause).or_default() += 1;
        }
        let scopes = &self.meter(node, id)?.scopes;
        let is_limited = scopes.iter().any(|it| state.scope_limits(it).is_some());
        Some(ModelTerms { is_limited })
    }

    /// Takes in all meters of a node.
    pub fn hear_all(&mut self, state: &State, node: NodeId, all: &[MeterSnapshot], now: TimeMs) {
        for snapshot in all {
            self.hear(state, node, snapshot, now);
        }
        self.unread_nodes.remove(&node);
    }

    /// The nodes that limited calls still wait for.
    pub fn awaited_nodes(&self, now: TimeMs) -> impl Iterator<Item = NodeId> {
        let is_recovering = now < self.recovery_end;
        let nodes = is_recovering.then_some(&self.unread_nodes);
        let nodes = nodes.into_iter().flatten();
        nodes.filter_map(|(node, is_awaited)| is_awaited.then_some(*node))
    }

    /// The nodes that this leader has not read yet, or whose open calls may have ended unreported.
    pub fn nodes_to_read(&self, now: TimeMs) -> BTreeSet<NodeId> {
        let is_quiet =
            |it: &LiveMeter| !it.calls.is_empty() && now.since(it.last_heard) >= REFRESH_AFTER;
        let nodes = self.meters.iter();
        let quiet = nodes.filter(|(_, meters)| meters.values().any(is_quiet));
        let quiet = quiet.map(|(node, _)| node);
        quiet.chain(self.unread_nodes.keys()).copied().collect()
    }

    /// The meters whose marks are behind, for [`crate::ModelCommand::Record`].
    pub fn uncommitted(&self) -> Vec<MeterReport> {
        let report = |&(node, meter): &(NodeId, Id)| {
            let live = self.meter(node, meter)?;
            Some(MeterReport {
                node,
                meter,
                owner: live.owner,
                spent: live.spent,
                is_final: live.is_final,
            })
        };
        self.uncommitted.iter().filter_map(report).collect()
    }

    /// Follows committed changes. No request may be decided between applying them to the state and
    /// this call, because their growth would count twice.
    pub fn observe(&mut self, state: &State, changes: &[Change]) {
        let mut removed_agents = BTreeSet::new();
        for change in changes {
            if let Change::Model(ModelChange::Mark(id, Some(mark))) = change {
                self.edit(mark.node, *id, |meter| meter.set_mark(mark));
                self.reattribute(mark.node, *id, &mark.attribution);
            } else if let Change::Agent(AgentStateChange::Table(change)) = change
                && let AgentChange::Remove(RecordKey::Agent(id)) = change
            {
                removed_agents.insert(id.0);
            }
        }
        if !removed_agents.is_empty() {
            self.follow_budget_holders(state, &removed_agents);
        }
    }

    /// Updates the meters that counted for a removed agent. One without a mark is in no change.
    fn follow_budget_holders(&mut self, state: &State, removed: &BTreeSet<Id>) {
        let mut orphans = Vec::new();
        for (node, meters) in &self.meters {
            for (id, meter) in meters {
                if (meter.attribution.lineage.last()).is_some_and(|it| removed.contains(it)) {
                    orphans.push((*node, *id, meter.owner));
                }
            }
        }
        for (node, id, owner) in orphans {
            if let Some(attribution) = state.meter_attribution(node, id, owner) {
                self.reattribute(node, id, &attribution);
            }
        }
    }

    /// Moves a meter's pending calls to its new scopes, which change when a fork takes over its
    /// family's budget.
    fn reattribute(&mut self, node: NodeId, id: Id, attribution: &ModelAttribution) {
        let meters = self.meters.get_mut(&node);
        if let Some(meter) = meters.and_then(|it| it.get_mut(&id))
            && meter.attribution != *attribution
        {
            let (pending, none) = (meter.pending(), Default::default());
            replace_pending(&mut self.pending, &meter.scopes, pending, none);
            meter.attribution.clone_from(attribution);
            meter.scopes = meter.attribution.scopes();
            replace_pending(&mut self.pending, &meter.scopes, none, pending);
        }
    }

    /// Forgets final and silent meters, with their reservations.
    pub fn expire(&mut self, now: TimeMs) {
        for (node, meters) in &mut self.meters {
            meters.retain(|id, meter| {
                let retention = match meter.is_final && !meter.needs_commit() {
                    true => FINAL_RETENTION,
                    false => RESERVATION_EXPIRY,
                };
                let is_kept = now.since(meter.last_heard) < retention;
                if !is_kept {
                    let (old, new) = (meter.pending(), Default::default());
                    replace_pending(&mut self.pending, &meter.scopes, old, new);
                    self.uncommitted.remove(&(*node, *id));
                }
                is_kept
            });
        }
        self.meters.retain(|_, meters| !meters.is_empty());
        self.starts
            .retain(|_, starts| starts.back().is_some_and(|at| now.since(*at) < RATE_WINDOW));
    }

    /// Counts the calls that ended without being admitted, since the last time.
    pub fn take_refusals(&mut self) -> BTreeMap<RefusalCause, u64> {
        std::mem::take(&mut self.refusals)
    }

    fn meter(&self, node: NodeId, id: Id) -> Option<&LiveMeter> {
        self.meters.get(&node)?.get(&id)
    }

    /// Changes a meter, and updates the sums and indexes.
    fn edit<R>(&mut self, node: NodeId, id: Id, f: impl FnOnce(&mut LiveMeter) -> R) -> Option<R> {
        let meter = self.meters.get_mut(&node)?.get_mut(&id)?;
        let old = meter.pending();
        let result = f(meter);
        replace_pending(&mut self.pending, &meter.scopes, old, meter.pending());
        match meter.needs_commit() {
            true => self.uncommitted.insert((node, id)),
            false => self.uncommitted.remove(&(node, id)),
        };
        Some(result)
    }
}

fn replace_pending(
    sums: &mut BTreeMap<ModelScope, [WideSpend; 2]>,
    scopes: &[ModelScope],
    old: [ModelSpend; 2],
    new: [ModelSpend; 2],
) {
    for scope in scopes.iter().filter(|_| old != new) {
        let [mut growth, mut reserved] = sums.get(scope).copied().unwrap_or_default();
        growth.replace(old[0], new[0]);
        reserved.replace(old[1], new[1]);
        let is_needed = growth.unless_zero().or(reserved.unless_zero()).is_some();
        set_entry(sums, scope.clone(), is_needed.then_some([growth, reserved]));
    }
}
