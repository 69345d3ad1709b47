//! The results of repository checks, and when the next ones are due.

use std::collections::BTreeMap;

use prism_types::{Millis, Name, NodeId, Reason, Rejection, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{BackupRecord, DataFormat, RepositoryRecord, State};

/// The delay before a part's first check, and after a failed one.
const RETRY_DELAY: Millis = Millis(3_600_000);

/// The known state of the data that a backup needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupIntegrity {
    /// Whether some of it is missing or corrupt.
    pub is_damaged: bool,
    /// All of it has been read back since this time.
    pub verified: Option<TimeMs>,
}

/// The checks of one part of a repository: the backups of a namespace, or those of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartCheck {
    /// `None` for the cluster's part.
    pub namespace: Option<Name>,
    /// When a user asked for a full check that has not finished yet.
    pub requested: Option<TimeMs>,
    /// When the latest check ended.
    pub finished: Option<TimeMs>,
    /// When a check last read a share of the data, or all of it.
    pub read: Option<TimeMs>,
    /// The findings of the latest check.
    pub findings: CheckFindings,
}

/// The result of one check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckFindings {
    /// The bytes that were read.
    pub bytes: u64,
    /// The number of damaged packs, which are the files that hold the data.
    pub damaged_packs: u64,
    /// Damage to other files, and repairs that failed.
    pub problems: Vec<String>,
    /// Why the check did not complete.
    pub error: Option<String>,
}

/// How much of a part's data a check reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckKind {
    /// Only what is known to be damaged, to update the affected backups.
    Repair,
    /// One day's share.
    Scheduled,
    /// Everything, for the request from this time.
    Requested(TimeMs),
}

impl PartCheck {
    /// The part's directory in the repository.
    pub fn path(&self) -> String {
        match &self.namespace {
            Some(name) => format!("namespaces/{name}"),
            None => "cluster".to_owned(),
        }
    }

    /// The findings that need a person, each as a sentence without the part's name.
    pub fn problems(&self) -> impl Iterator<Item = String> {
        let CheckFindings {
            problems, error, ..
        } = &self.findings;
        let error = error.iter().map(|it| format!("the check failed: {it}"));
        error.chain(problems.iter().cloned())
    }

    fn is_due(&self, now: TimeMs) -> bool {
        let (last, interval) = match self.findings.error {
            Some(_) => (self.finished, RETRY_DELAY),
            None => (self.read, Millis::DAY),
        };
        // A time in the future means that the clock was set back.
        last.is_none_or(|last| !(last..last.after(interval)).contains(&now))
    }
}

impl State {
    /// A repository's checks, without those of removed namespaces.
    pub fn checks_of<'a>(
        &'a self,
        repository: &'a RepositoryRecord,
    ) -> impl Iterator<Item = &'a PartCheck> {
        let exists = |name: &Name| self.namespace(name).is_some();
        repository
            .checks
            .iter()
            .filter(move |it| it.namespace.as_ref().is_none_or(exists))
    }

    /// Refuses a backup that could reuse damaged data, because its node is too old to know the marks.
    pub fn check_node_avoids_damage(
        &self,
        id: NodeId,
        (repository, namespace): &(Name, Option<Name>),
    ) -> Result<(), Rejection> {
        let mut checks = self
            .repository(repository)
            .into_iter()
            .flat_map(|it| &it.checks);
        let has_damage =
            checks.any(|it| it.namespace == *namespace && it.findings.damaged_packs > 0);
        let older = self.node(id).map(|it| it.record()).filter(|it| {
            has_damage && DataFormat::from_reported(it.facts.data_format) < DataFormat::Turns
        });
        older.map_or(Ok(()), |node| {
            let message = format!(
                "repository {repository} has damaged data, which a backup from node {} could reuse; upgrade that node",
                node.name
            );
            Err(Rejection::new(Reason::WrongState, message))
        })
    }

    /// The backups in one part of a repository.
    pub fn backups_in<'a>(
        &'a self,
        repository: &'a Name,
        namespace: &'a Option<Name>,
    ) -> impl Iterator<Item = &'a BackupRecord> {
        let catalog = self.backups.catalog.iter();
        catalog
            .filter(move |(subject, _)| subject.namespace() == *namespace)
            .flat_map(|(_, backups)| backups)
            .filter(move |it| it.key.repository == *repository)
    }

    /// A full check that a user waits for, by repository and namespace.
    pub fn requested_check(&self) -> Option<((Name, Option<Name>), CheckKind)> {
        self.repositories().find_map(|repository| {
            self.checks_of(repository).find_map(|it| {
                let part = (repository.name.clone(), it.namespace.clone());
                Some((part, CheckKind::Requested(it.requested?)))
            })
        })
    }

    /// The parts that hold this cluster's backups, each with the time of its oldest one.
    pub fn written_parts(&self) -> BTreeMap<(Name, Option<Name>), TimeMs> {
        let mut parts = BTreeMap::<_, TimeMs>::new();
        for backup in self.backups().filter(|it| self.owns_backup(it)) {
            let part = (
                backup.key.repository.clone(),
                backup.key.subject.namespace(),
            );
            let oldest = parts.entry(part).or_insert(backup.time);
            *oldest = backup.time.min(*oldest);
        }
        parts
    }

    /// The parts whose daily check is due. Reads the whole catalog.
    pub fn due_checks(&self, now: TimeMs) -> Vec<(Name, Option<Name>)> {
        if self.data_format() < DataFormat::Turns {
            return Vec::new();
        }
        let mut due = BTreeMap::new();
        for (part, oldest) in self.written_parts() {
            due.insert(part, !(oldest..oldest.after(RETRY_DELAY)).contains(&now));
        }
        for repository in self.repositories() {
            for check in self.checks_of(repository) {
                let part = (repository.name.clone(), check.namespace.clone());
                due.insert(part, check.is_due(now));
            }
        }
        due.retain(|(name, _), is_due| *is_due && !self.is_repository_lost(name));
        due.into_keys().collect()
    }
}
