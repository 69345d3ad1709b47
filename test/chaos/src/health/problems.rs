//! Finds the problems in the API's views, and the condition that must name each.

use prism_api::{BackupView, ConditionView, PeerView, RepositoryView, VolumeStatus, VolumeView};
use prism_types::ConditionKind;

/// The parts of the cluster that a fault can leave broken.
#[derive(Debug, Default)]
pub struct ClusterView {
    /// The number of suspect and offline nodes.
    pub unresponsive_nodes: u32,
    /// The members of the Raft group.
    pub servers: Vec<PeerView>,
    /// The volumes of all namespaces.
    pub volumes: Vec<VolumeView>,
    /// The backups in all repositories.
    pub backups: Vec<BackupView>,
    /// The repositories, with the findings of their checks.
    pub repositories: Vec<RepositoryView>,
}

/// A node, server, volume, backup or repository that has not recovered from a fault.
#[derive(Debug, PartialEq, Eq)]
pub struct UnhealedProblem {
    /// The kind of condition that must name it, or `None` if it must heal.
    pub kind: Option<ConditionKind>,
    /// The affected object.
    pub subject: String,
}

impl UnhealedProblem {
    /// A problem that may last while a condition of this kind names `subject`.
    pub fn new(kind: ConditionKind, subject: &str) -> Self {
        Self {
            kind: Some(kind),
            subject: subject.to_owned(),
        }
    }

    /// Whether one of the conditions has this kind, and this subject or a part of it.
    pub fn is_named_by(&self, conditions: &[ConditionView]) -> bool {
        conditions.iter().any(|condition| {
            let rest = condition.subject.strip_prefix(&self.subject);
            self.kind.is_some_and(|it| it.as_str() == condition.kind)
                && rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
        })
    }
}

impl ClusterView {
    /// Lists everything that has not healed.
    pub fn problems(&self) -> Vec<UnhealedProblem> {
        let mut found = Vec::new();
        if self.unresponsive_nodes > 0 {
            found.push(UnhealedProblem {
                kind: None,
                subject: format!("{} unresponsive nodes", self.unresponsive_nodes),
            });
        }
        for server in &self.servers {
            if !server.voter || (!server.leader && server.behind != Some(0)) {
                let name = server.name.as_ref().map(|it| it.as_str());
                let name = name.unwrap_or(&server.address);
                found.push(UnhealedProblem::new(ConditionKind::ServerReplication, name));
            }
        }
        for volume in &self.volumes {
            found.extend(
                volume_problems(volume).map(|kind| UnhealedProblem::new(kind, &volume.name)),
            );
        }
        for backup in self.backups.iter().filter(|it| it.damaged == Some(true)) {
            found.push(UnhealedProblem::new(
                ConditionKind::BackupDamaged,
                &backup.volume,
            ));
        }
        for repository in &self.repositories {
            let check = repository.check.as_ref();
            if check.is_some_and(|it| it.damaged_files > 0 || !it.problems.is_empty()) {
                let name = repository.name.as_str();
                found.push(UnhealedProblem::new(ConditionKind::BackupRepository, name));
            }
        }
        found
    }
}

fn volume_problems(volume: &VolumeView) -> impl Iterator<Item = ConditionKind> {
    let availability = match volume.state {
        _ if volume.rolled_back == Some(true) => Some(ConditionKind::VolumeRolledBack),
        Some(VolumeStatus::Lost | VolumeStatus::Offline) => Some(ConditionKind::VolumeUnavailable),
        Some(VolumeStatus::Available | VolumeStatus::Replaced) | None => None,
    };
    let backup = volume.backup.as_ref();
    let overdue = backup.is_some_and(|it| it.overdue);
    let failed = backup.is_some_and(|it| it.error.is_some());
    availability
        .into_iter()
        .chain(overdue.then_some(ConditionKind::BackupOverdue))
        .chain(failed.then_some(ConditionKind::BackupFailed))
}
