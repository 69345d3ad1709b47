//! Plans the backup of a whole cluster, and the recovery of its data after a restore.

use std::collections::BTreeSet;

use prism_types::Name;

use crate::{DataPlan, DataSubject, OperationKind, OperationRequest, State};

impl State {
    /// Backups of all persistent data, with the hooks of its schedules, and of the cluster itself.
    pub fn plan_cluster_backup(&self, repository: &Name) -> DataPlan {
        let (mut left, mut plan) = (self.backup_subjects(), DataPlan::default());
        left.retain(|it| match it {
            DataSubject::Volume(key) => self.volume(key).is_some_and(|it| it.owner().is_none()),
            _ => true,
        });
        let hook_of = |it: &DataSubject| self.backup_policy_for(it).and_then(|it| it.hook.clone());
        let mut order = Vec::from_iter(left.iter().cloned());
        // A hook runs in a user of its operation's first subject.
        order.sort_by_key(|it| hook_of(it).is_none());
        for first in order {
            if !left.contains(&first) {
                continue;
            }
            let (repository, hook) = (repository.clone(), hook_of(&first));
            let mut subjects = self.backup_group(&first);
            subjects.retain(|it| (hook_of(it).is_none() || hook_of(it) == hook) && left.remove(it));
            let node = self.data_node(&first).and_then(|id| self.node(id));
            let kind = if first == DataSubject::Cluster {
                OperationKind::ClusterBackup { repository }
            } else if node.is_some_and(|it| it.record().state != prism_types::NodeState::Offline) {
                OperationKind::Backup { repository, hook }
            } else {
                plan.skipped.extend(
                    subjects
                        .into_iter()
                        .map(|it| (it, "it is lost, or its node is offline".to_owned())),
                );
                continue;
            };
            plan.requests.push(OperationRequest {
                kind,
                subjects,
                automatic: false,
            });
        }
        plan
    }

    /// The recovery of the data on all removed nodes. Never uses an unrelated cluster's backups.
    pub fn plan_cluster_recovery(&self) -> DataPlan {
        let volumes = self.volumes().filter(|it| it.is_lost()).map(|it| it.node);
        let slots = self
            .workloads()
            .flat_map(|it| it.lost_slots.values())
            .map(|it| it.node);
        let nodes = BTreeSet::from_iter(volumes.chain(slots).filter(|id| self.node(*id).is_none()));
        let mut all = DataPlan::default();
        for plan in nodes
            .into_iter()
            .flat_map(|id| self.plan_recovery(id, None))
        {
            all.skipped.extend(plan.skipped);
            for request in plan.requests {
                match request
                    .subjects
                    .iter()
                    .find(|it| self.latest_related_backup(it).is_none())
                {
                    None => all.requests.push(request),
                    Some(subject) => {
                        let why = format!(
                            "the backups of {subject} are from a later time or another cluster; to use one, run `prismctl volume restore`"
                        );
                        all.skipped
                            .extend(request.subjects.into_iter().map(|it| (it, why.clone())));
                    }
                }
            }
        }
        all
    }
}
