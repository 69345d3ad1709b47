//! Plans the recovery of a lost node's data, and decides when that is safe without a user.

use std::collections::BTreeMap;

use prism_types::offer::DataGuards;
use prism_types::{LEASE_WAIT, Millis, NodeId, NodeState, Rejection, TimeMs};

use super::target::TargetSearch;
use super::users::UserIndex;
use super::{DataPlan, wrong_state};
use crate::{BackupKey, DataSubject, OperationKind, OperationRequest, State};

/// Services are frozen separately, so one round of backups has small gaps between them.
const SERVICE_GAP_MAX: Millis = Millis(60_000);

impl State {
    /// Finds a node by its name or ID. A removed node with lost data overrides a new node with its name.
    ///
    /// # Errors
    /// `not_found` if there is no such node.
    pub fn find_data_node(&self, text: &str) -> Result<NodeId, Rejection> {
        let volumes = self
            .volumes()
            .filter(|it| it.is_lost())
            .map(|it| (it.node, &it.node_name));
        let slots = self
            .workloads()
            .flat_map(|it| it.lost_slots.values())
            .filter(|it| it.had_disks)
            .map(|it| (it.node, &it.node_name));
        let current = self.find_node(text).map(|it| it.record().id);
        if current
            .as_ref()
            .is_ok_and(|id| self.online_node(*id).is_none())
        {
            return current;
        }
        let lost = volumes
            .chain(slots)
            .find(|(id, name)| name.as_str() == text || id.to_string() == text);
        lost.map_or(current, |(id, _)| Ok(id))
    }

    /// The operations that restore the latest backups of a node's unavailable data.
    ///
    /// # Errors
    /// Fails if the node is online and has lost nothing.
    pub fn plan_recovery(&self, node: NodeId, to: Option<NodeId>) -> Result<DataPlan, Rejection> {
        let (index, mut plan) = (UserIndex::new(self, false), DataPlan::default());
        let online = self.online_node(node);
        for (mut subjects, group) in self.data_groups_on(&index, node) {
            subjects.retain(|it| online.is_none() || self.data_node(it).is_none());
            let (subjects, missing): (Vec<_>, Vec<_>) = subjects.into_iter().partition(|it| {
                self.latest_backup(it)
                    .is_some_and(|backup| !self.predates_namespace(backup))
            });
            if let Some(first) = missing.first() {
                let removal = self
                    .node(node)
                    .filter(|_| online.is_none())
                    .map(|it| format!("`prismctl node rm {}` and ", it.record().name));
                let why = format!(
                    "it is used together with {first}, which has no backup; give that up with {}`prismctl volume rm {}`, then recover again",
                    removal.unwrap_or_default(),
                    first.name()
                );
                plan.skip(missing, "it has no backup");
                plan.skip(subjects, &why);
            } else if subjects
                .iter()
                .flat_map(|it| self.operations_on(it))
                .any(|it| !it.kind.sources().is_empty())
            {
                plan.skip(subjects, "it is already being restored");
            } else if !subjects.is_empty() {
                let backups = subjects
                    .iter()
                    .filter_map(|it| Some(self.latest_backup(it)?.key.clone()))
                    .collect();
                let kind = OperationKind::Recover { backups, to };
                let search = TargetSearch {
                    state: self,
                    kind: &kind,
                    subjects: &subjects,
                    group: &group,
                };
                match search.choose(to) {
                    Ok(_) => plan.requests.push(OperationRequest {
                        kind,
                        subjects,
                        automatic: false,
                    }),
                    Err(error) => plan.skip(subjects, &error.message),
                }
            }
        }
        match online.filter(|_| plan == DataPlan::default()) {
            Some(node) => Err(wrong_state(format!(
                "node {0} is online and has lost no data; if it has just failed, wait until it is OFFLINE. To empty it, run: prismctl node drain {0} --move-volumes",
                node.record().name
            ))),
            None => Ok(plan),
        }
    }

    /// The time between backups that are restored together, if it is long or separates one user's volumes.
    pub fn backup_gap(&self, keys: &[BackupKey]) -> Option<Millis> {
        let gap_among = |subjects: &[DataSubject]| -> Option<Millis> {
            let chosen = keys.iter().filter(|it| subjects.contains(&it.subject));
            let times = Vec::from_iter(chosen.filter_map(|it| Some(self.backup(it)?.time)));
            let gap = times.iter().max()?.since(*times.iter().min()?);
            (gap.0 > 0).then_some(gap)
        };
        let subjects = Vec::from_iter(keys.iter().map(|it| it.subject.clone()));
        let gap = gap_among(&subjects)?;
        if gap > SERVICE_GAP_MAX {
            return Some(gap);
        }
        let index = UserIndex::new(self, false);
        let users = index.group(&subjects).users;
        users.iter().filter_map(|it| gap_among(&it.data)).max()
    }

    /// Why a policy cannot safely recover the data.
    pub fn automatic_recovery_obstacle(&self, subject: &DataSubject) -> Option<String> {
        let writers = self.data_writers(subject);
        let writer = writers.iter().find(|it| !it.spec.supports_lease())?;
        Some(format!(
            "{subject} is not recovered automatically, because {} (kind {}) would keep writing to it if prismd died; use `prismctl node recover`",
            self.data_user_name(writer),
            writer.spec.kind.name()
        ))
    }

    /// Whether the policy's delay has passed, and the lease that the node confirmed has expired.
    pub fn is_recovery_due(&self, subject: &DataSubject, now: TimeMs) -> bool {
        self.recovery_time(subject).is_some_and(|it| it <= now)
            && self.automatic_recovery_obstacle(subject).is_none()
    }

    fn recovery_time(&self, subject: &DataSubject) -> Option<TimeMs> {
        let node = self.node(self.data_node(subject)?)?.record();
        if node.state != NodeState::Offline {
            return None;
        }
        // Only a user may choose the backup of an earlier volume or an unrelated cluster.
        self.latest_related_backup(subject)
            .filter(|it| !it.is_final)?;
        let confirmed = (*node.offers.data_guards.get(&subject.key())?)?;
        let delay = self.backup_policy_for(subject)?.recover_after?;
        // No leader renews the lease of an offline node.
        Some(node.since.after(delay.max(confirmed)).after(LEASE_WAIT))
    }

    /// Whether a policy should now recover one of the node's volumes.
    pub fn has_due_recovery(&self, node: NodeId, now: TimeMs) -> bool {
        self.volumes_on(node).any(|it| {
            it.is_available() && self.is_recovery_due(&DataSubject::Volume(it.key.clone()), now)
        })
    }

    /// The online nodes whose guards are out of date, with the guards that they need.
    pub fn outdated_data_guards(&self) -> Vec<(NodeId, DataGuards)> {
        let mut wanted = BTreeMap::<NodeId, DataGuards>::new();
        let backups = self
            .active_operations()
            .filter(|it| it.kind.target_repository().is_some());
        for subject in self
            .backed_up_subjects()
            .chain(backups.flat_map(|it| &it.subjects))
        {
            if let Some(node) = self.data_node(subject) {
                let delay = self
                    .backup_policy_for(subject)
                    .and_then(|it| it.recover_after);
                wanted.entry(node).or_default().insert(subject.key(), delay);
            }
        }
        let online = self
            .nodes()
            .map(|it| it.record())
            .filter(|it| it.state == NodeState::Healthy);
        online
            .filter_map(|node| {
                let guards = wanted.remove(&node.id).unwrap_or_default();
                let is_outdated =
                    guards != node.offers.data_guards || node.offers.awaits_data_guards;
                is_outdated.then_some((node.id, guards))
            })
            .collect()
    }
}
