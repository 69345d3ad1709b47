//! Backup policies, and the rule for which policy covers which data.

use prism_spec::ScheduleSpec;
use prism_types::{Millis, MissedPolicy, Name, OverlapPolicy, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{BackupRetention, DataSubject, State};

/// The data that a policy covers. The narrowest scope overrides the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupScope {
    /// One volume or VM.
    Subject(DataSubject),
    /// The volumes of the stack with this namespace and name.
    Stack(Name, Name),
    /// All persistent volumes, all VM disks, and the cluster's own data.
    Cluster,
}

impl BackupScope {
    /// The namespace that owns the policy.
    pub fn namespace(&self) -> Option<Name> {
        match self {
            Self::Subject(subject) => subject.namespace(),
            Self::Stack(namespace, _) => Some(namespace.clone()),
            Self::Cluster => None,
        }
    }

    pub(crate) fn key(&self) -> String {
        match self {
            Self::Subject(subject) => subject.key(),
            Self::Stack(namespace, name) => format!("stack.{namespace}.{name}"),
            Self::Cluster => "all".to_owned(),
        }
    }
}

impl std::fmt::Display for BackupScope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Subject(subject) => write!(f, "{subject}"),
            Self::Stack(_, name) => write!(f, "stack {name}"),
            Self::Cluster => f.write_str("the cluster"),
        }
    }
}

/// When backups are due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupTiming {
    /// At once, and then this long after the previous backup.
    Every(Millis),
    /// At the times of a cron expression. Missed times result in one backup.
    Cron {
        /// The expression.
        cron: String,
        /// An IANA time zone name.
        time_zone: String,
    },
}

fn cron_schedule(cron: &str, time_zone: &str) -> ScheduleSpec {
    ScheduleSpec {
        cron: cron.to_owned(),
        time_zone: time_zone.to_owned(),
        overlap: OverlapPolicy::Skip,
        missed: MissedPolicy::Skip,
    }
}

impl BackupTiming {
    pub(super) fn next_after(&self, time: TimeMs) -> TimeMs {
        match self {
            Self::Every(interval) => time.after(*interval),
            Self::Cron { cron, time_zone } => cron_schedule(cron, time_zone)
                .next_after(time)
                .unwrap_or(TimeMs(u64::MAX)),
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        match self {
            Self::Every(Millis(0..1_000)) => {
                Err("the interval between backups must be at least 1s".to_owned())
            }
            Self::Every(_) => Ok(()),
            Self::Cron { cron, time_zone } => cron_schedule(cron, time_zone).check_cron(),
        }
    }
}

/// `backup-policies/SCOPE`: a backup schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    /// The data to back up.
    pub scope: BackupScope,
    /// Where the backups go.
    pub repository: Name,
    /// When they are due.
    pub timing: BackupTiming,
    /// Which of them are kept.
    pub retention: BackupRetention,
    /// A shell command that runs in a user of the data before each backup.
    pub hook: Option<String>,
    /// The rights of the policy's author, which limit the workloads that the hook may run in.
    #[serde(default)]
    pub hook_rights: prism_types::Rights,
    /// The token that set the hook.
    #[serde(default)]
    pub hook_owner: Option<crate::OwnerRecord>,
    /// Whether the hook may not run, which fails the backups until the policy is set again.
    #[serde(default)]
    pub hook_paused: bool,
    /// Whether the policy's author may delete backups, and so shorten the terms of existing ones.
    #[serde(default)]
    pub is_set_by_operator: bool,
    /// Restores the data on another node once its node has been offline this long.
    pub recover_after: Option<Millis>,
    /// When the policy last changed. Ignored in commands.
    pub updated: TimeMs,
}

impl State {
    /// All backup policies, by scope.
    pub fn backup_policies(&self) -> impl Iterator<Item = &BackupPolicy> {
        self.backups.policies.values()
    }

    /// The policy with exactly this scope.
    pub fn backup_policy(&self, scope: &BackupScope) -> Option<&BackupPolicy> {
        self.backups.policies.get(scope)
    }

    /// The narrowest policy that covers a subject.
    pub fn backup_policy_for(&self, subject: &DataSubject) -> Option<&BackupPolicy> {
        self.backup_policy(&BackupScope::Subject(subject.clone()))
            .or_else(|| self.inherited_policy(subject))
    }

    /// The policy that covers a subject that has none of its own.
    pub(super) fn inherited_policy(&self, subject: &DataSubject) -> Option<&BackupPolicy> {
        let cluster = self.backup_policy(&BackupScope::Cluster);
        match subject {
            DataSubject::Sandbox { .. } => None,
            // A volume with an owner is the scratch space of one job or sandbox.
            DataSubject::Volume(key) if key.split('.').count() > 2 => None,
            DataSubject::Volume(key) => self.stack_policy_for(key).or(cluster),
            DataSubject::Replica { .. } | DataSubject::Cluster => cluster,
        }
    }

    /// The subject of a scope, or the volumes that it covers.
    pub fn data_in_scope(&self, scope: &BackupScope) -> Vec<DataSubject> {
        let volumes =
            match scope {
                BackupScope::Subject(subject) => return vec![subject.clone()],
                BackupScope::Stack(namespace, name) => {
                    let stack = self.stack(namespace, name);
                    Vec::from_iter(self.volumes_in(namespace).filter(|it| {
                        stack.is_some_and(|stack| self.stack_uses_volume(stack, &it.key))
                    }))
                }
                BackupScope::Cluster => {
                    Vec::from_iter(self.volumes().filter(|it| it.owner().is_none()))
                }
            };
        volumes
            .into_iter()
            .map(|it| DataSubject::Volume(it.key.clone()))
            .collect()
    }

    fn stack_policy_for(&self, key: &str) -> Option<&BackupPolicy> {
        let first = BackupScope::Subject(DataSubject::Cluster);
        let mut policies = self.backups.policies.range(first..).map(|(_, it)| it);
        policies.find(|policy| match &policy.scope {
            BackupScope::Stack(namespace, name)
                if key.split('.').next() == Some(namespace.as_str()) =>
            {
                let stack = self
                    .stack(namespace, name)
                    .or_else(|| self.removed_stack(namespace, name));
                stack.is_some_and(|stack| self.stack_uses_volume(stack, key))
            }
            _ => false,
        })
    }
}
