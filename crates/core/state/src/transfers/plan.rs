//! Plans the moves for one volume or a whole node.

use std::collections::BTreeSet;

use prism_types::{NodeId, Rejection};

use super::target::TargetSearch;
use super::users::{DataGroup, UserIndex};
use crate::{DataSubject, OperationKind, OperationRequest, State};

/// The operations that take a node's data elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataPlan {
    /// One operation for each group of data that must share a node.
    pub requests: Vec<OperationRequest>,
    /// The data that is left out, with the reason.
    pub skipped: Vec<(DataSubject, String)>,
}

impl DataPlan {
    pub(super) fn skip(&mut self, subjects: Vec<DataSubject>, why: &str) {
        self.skipped
            .extend(subjects.into_iter().map(|it| (it, why.to_owned())));
    }
}

impl State {
    /// The move of `subject` and of the data that is used together with it.
    ///
    /// # Errors
    /// `not_found` if no node has the data.
    pub fn plan_move(
        &self,
        subject: &DataSubject,
        to: Option<NodeId>,
    ) -> Result<OperationRequest, Rejection> {
        let node = self.require_data_node(subject)?;
        let mut subjects = vec![subject.clone()];
        let index = UserIndex::new(self, true);
        let together = index.group(&subjects).data.into_iter();
        subjects.extend(together.filter(|it| it != subject && self.data_node(it) == Some(node)));
        Ok(OperationRequest {
            kind: OperationKind::Move { to },
            subjects,
            automatic: false,
        })
    }

    /// The moves that empty a node.
    ///
    /// # Errors
    /// Fails if no other node can take some movable data.
    pub fn plan_drain(&self, node: NodeId) -> Result<DataPlan, Rejection> {
        let (index, mut plan) = (UserIndex::new(self, true), DataPlan::default());
        for (mut subjects, group) in self.data_groups_on(&index, node) {
            subjects.retain(|it| self.data_node(it).is_some());
            let is_moving = subjects
                .iter()
                .flat_map(|it| self.operations_on(it))
                .any(|it| self.move_source(it).is_some());
            if subjects.is_empty() || is_moving {
                continue;
            }
            let kind = OperationKind::Move { to: None };
            let mut obstacle = group
                .users
                .iter()
                .find_map(|it| it.immovable_reason(self, &subjects));
            if subjects
                .iter()
                .any(|it| matches!(it, DataSubject::Sandbox { .. }))
                && let Some(user) = self.uninterruptible_user(&kind, &subjects)
            {
                obstacle = Some(format!("{user} is running; stop it and drain again"));
            }
            if let Some(why) = obstacle {
                plan.skip(subjects, &why);
                continue;
            }
            TargetSearch {
                state: self,
                kind: &kind,
                subjects: &subjects,
                group: &group,
            }
            .choose(None)?;
            plan.requests.push(OperationRequest {
                kind,
                subjects,
                automatic: true,
            });
        }
        Ok(plan)
    }

    /// Each group with its data that the node has or has lost.
    pub(super) fn data_groups_on<'a>(
        &self,
        index: &'a UserIndex<'a>,
        node: NodeId,
    ) -> Vec<(Vec<DataSubject>, DataGroup<'a>)> {
        let is_here = |it: &DataSubject| self.last_data_node(it) == Some(node);
        let volumes = self
            .volumes_on(node)
            .filter(|it| it.owner().is_none())
            .map(|it| DataSubject::Volume(it.key.clone()));
        let others = index
            .all_data()
            .filter(|it| !matches!(it, DataSubject::Volume(_)))
            .cloned();
        let mut left = BTreeSet::from_iter(volumes.chain(others).filter(is_here));
        let mut groups = Vec::new();
        while let Some(first) = left.pop_first() {
            let group = index.group(&[first]);
            let subjects = Vec::from_iter(group.data.iter().filter(|it| is_here(it)).cloned());
            for subject in &subjects {
                left.remove(subject);
            }
            groups.push((subjects, group));
        }
        groups
    }
}
