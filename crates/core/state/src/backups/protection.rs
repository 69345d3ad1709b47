//! Decides whether the backups in the catalog still protect their data.

use std::collections::BTreeSet;

use prism_types::{Condition, ConditionKind, Name, NodeId};

use crate::{BackupRecord, DataSubject, RepositoryLocation, State};

impl State {
    /// The node with a repository's directory. `None` for a bucket, or if the node is gone.
    pub(crate) fn repository_node(&self, name: &Name) -> Option<NodeId> {
        let RepositoryLocation::Directory { node, .. } = &self.repository(name)?.location else {
            return None;
        };
        self.index.cluster.node_by_name.get(node).copied()
    }

    /// Whether a repository is a directory on a node that is not in the cluster.
    pub fn is_repository_lost(&self, name: &Name) -> bool {
        let location = self.repository(name).map(|it| &it.location);
        matches!(location, Some(RepositoryLocation::Directory { .. }))
            && self.repository_node(name).is_none()
    }

    /// Whether a backup's repository is lost, or has a new node or location where the backup has
    /// not been seen yet.
    pub fn is_backup_lost(&self, backup: &BackupRecord) -> bool {
        let name = &backup.key.repository;
        let unverified = self.repository(name).and_then(|it| it.unverified_up_to);
        self.is_repository_lost(name) || unverified.is_some_and(|time| backup.time <= time)
    }

    /// Whether a backup exists that does not depend on `node`.
    pub(crate) fn has_backup_outside(&self, subject: &DataSubject, node: NodeId) -> bool {
        self.current_backups(subject)
            .any(|it| self.repository_node(&it.key.repository) != Some(node))
    }

    /// Whether the backup is of a removed volume whose name is in use again.
    pub fn is_of_earlier_volume(&self, backup: &BackupRecord) -> bool {
        let subject = &backup.key.subject;
        let newest_first = self.backups_of(subject).iter().rev();
        self.last_data_node(subject).is_some()
            && newest_first
                .take_while(|it| it.position() >= backup.position())
                .any(|it| it.is_final && it.cluster == backup.cluster)
    }

    /// Marks each subject's newest listed backup as final if the data is gone, or may have been
    /// created since.
    pub fn mark_orphans(&self, newest_first: &mut [BackupRecord]) {
        let mut seen = BTreeSet::from([DataSubject::Cluster]);
        for backup in newest_first {
            if self.owns_backup(backup) && seen.insert(backup.key.subject.clone()) {
                backup.is_final |= self.is_orphan(backup);
            }
        }
    }

    fn is_orphan(&self, backup: &BackupRecord) -> bool {
        let subject = &backup.key.subject;
        let Some(node) = self.data_node(subject) else {
            return self.last_data_node(subject).is_none();
        };
        // A copy from a move that the state forgot has a new record, but this backup's generation.
        let has_generation = match subject {
            DataSubject::Volume(key) => self
                .volume_on(key, node)
                .is_some_and(|it| (1..=it.backup_generation).contains(&backup.generation)),
            _ => false,
        };
        self.data_since(subject) > Some(backup.time) && !has_generation
    }

    /// Whether another cluster wrote the backup before its namespace was created here. It may
    /// belong to another team, so only an admin may restore it.
    pub fn predates_namespace(&self, backup: &BackupRecord) -> bool {
        let name = backup.key.subject.namespace();
        let namespace = name.and_then(|it| self.namespace(&it));
        !self.owns_backup(backup) && namespace.is_some_and(|it| backup.time < it.created)
    }

    /// Warns if `repository` is in the data directory of the subject's node, and no other has a backup.
    pub fn local_backup_warning(&self, subject: &DataSubject, repository: &Name) -> Option<String> {
        let RepositoryLocation::Directory { node, path: None } =
            &self.repository(repository)?.location
        else {
            return None;
        };
        let is_local = self.data_node(subject)? == self.repository_node(repository)?;
        let has_other = self
            .current_backups(subject)
            .any(|it| it.key.repository != *repository);
        (is_local && !has_other).then(|| {
            format!("{subject} and all its backups are in the data directory of node {node}; use a repository on another node or in a bucket")
        })
    }

    /// This cluster's backups, newest first, without those that are damaged, of removed volumes or in
    /// lost repositories.
    pub(crate) fn current_backups<'a>(
        &'a self,
        subject: &DataSubject,
    ) -> impl Iterator<Item = &'a BackupRecord> + use<'a> {
        self.backups_of(subject)
            .iter()
            .rev()
            .filter(move |it| self.owns_backup(it))
            .take_while(|it| !it.is_final)
            .filter(move |it| !self.is_backup_lost(it) && !it.integrity.is_damaged)
    }

    /// An unlisted repository gets its condition from the leader's attempts to list it.
    pub(super) fn lost_repository_conditions(&self) -> Vec<Condition> {
        self.repositories()
            .filter(|it| it.is_listed && self.is_repository_lost(&it.name))
            .map(|it| {
                let message = "its node is not in the cluster, so its backups cannot be restored; give it a new location with `prismctl repository add`, or remove it";
                ConditionKind::BackupRepository.of(it.name.as_str()).critical(message)
            })
            .collect()
    }
}
