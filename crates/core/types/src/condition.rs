//! Conditions: current problems of background work, which has no caller to return an error to.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use crate::{Millis, Name, TimeMs};

const EXPIRY_WARNING: u64 = 30 * Millis::DAY.0;
const EXPIRY_CRITICAL: u64 = 7 * Millis::DAY.0;
const TEXT_CHARS_MAX: usize = 600;

crate::named_enum! {
    /// The background work that has a problem.
    ConditionKind {
        /// A route's certificate is invalid, expires soon, or cannot be obtained by ACME.
        RouteCertificate = "route_certificate",
        /// A server's API certificate file expires soon or cannot be reloaded.
        ApiCertificate = "api_certificate",
        /// A node's certificate expires soon or cannot be renewed, by Prism or Vault.
        NodeCertificate = "node_certificate",
        /// The root CA expires soon, or a server cannot follow its rotation.
        RootCertificate = "root_certificate",
        /// A secret cannot be refreshed from Vault.
        VaultSecret = "vault_secret",
        /// A pool cannot obtain, list or remove machines.
        Pool = "pool",
        /// A webhook's deliveries fail.
        Webhook = "webhook",
        /// A push to a stack's Git repository was not deployed.
        StackDeploy = "stack_deploy",
        /// Another cluster fails its health check.
        Federation = "federation",
        /// History is not reaching PostgreSQL.
        HistoryExport = "history_export",
        /// A node's spans are not reaching the collector.
        TraceExport = "trace_export",
        /// A node's logs are not reaching the collector.
        LogExport = "log_export",
        /// A node cannot copy outputs or snapshots to the bucket.
        BucketUpload = "bucket_upload",
        /// A server cannot copy the files of workloads.
        FileReplication = "file_replication",
        /// A built image is unavailable, or cannot get its second copy.
        ImageReplication = "image_replication",
        /// Agents' data cannot be archived, repaired or collected.
        AgentStorage = "agent_storage",
        /// The journal or state of an agent is near its limit.
        AgentCapacity = "agent_capacity",
        /// A server does not respond or store new entries, or the list of voters cannot be changed.
        ServerReplication = "server_replication",
        /// The identity provider cannot be asked about logged-in users.
        LoginRenewal = "login_renewal",
        /// A volume is lost, or its node is offline.
        VolumeUnavailable = "volume_unavailable",
        /// An instance has been starting or stopping for a long time, with no reason given.
        InstanceStalled = "instance_stalled",
        /// Another loop of the leader, which the subject names, fails or hangs.
        ClusterMaintenance = "cluster_maintenance",
        /// Another loop of a node, which the subject names, fails or hangs.
        NodeMaintenance = "node_maintenance",
        /// A deleted workload's volumes cannot be removed.
        VolumeRemoval = "volume_removal",
        /// A node cannot remove old logs.
        LogRetention = "log_retention",
        /// A server cannot save the metrics of workloads.
        MetricsStorage = "metrics_storage",
        /// The latest backup of a volume, a VM or the cluster failed.
        BackupFailed = "backup_failed",
        /// A scheduled backup is late.
        BackupOverdue = "backup_overdue",
        /// A backup repository cannot be listed or pruned.
        BackupRepository = "backup_repository",
        /// A push to an app's Git repository was not deployed.
        AppDeploy = "app_deploy",
        /// A volume's files are older than the cluster or a backup last saw them.
        VolumeRolledBack = "volume_rolled_back",
        /// A backup is much smaller than the one before it.
        BackupShrank = "backup_shrank",
        /// A backup needs files of its repository that are damaged or missing.
        BackupDamaged = "backup_damaged",
        /// A schedule leaves out data that it cannot back up.
        BackupIncomplete = "backup_incomplete",
        /// An app's replica is not scaled away or moved, because it has a database outside volumes.
        AppDatabase = "app_database",
    }
}

crate::named_enum! {
    /// How urgent a condition is.
    ConditionSeverity {
        /// Something fails, and may recover.
        Warning = "warning",
        /// An outage has begun or is near.
        Critical = "critical",
    }
}

/// Identifies a condition for as long as it lasts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConditionKey {
    /// The name of a [`ConditionKind`]. It is text so that older servers can read newer kinds.
    pub kind: String,
    /// The affected object or activity, such as a host name. May be empty.
    pub subject: String,
    /// The namespace of the subject.
    pub namespace: Option<Name>,
    /// The node that has the problem.
    pub node: Option<Name>,
}

/// A current problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// Identifies the condition.
    pub key: ConditionKey,
    /// How urgent it is.
    pub severity: ConditionSeverity,
    /// The cause.
    pub message: String,
}

impl ConditionKind {
    /// The key of this kind's condition for `subject`.
    pub fn of(self, subject: &str) -> ConditionKey {
        ConditionKey {
            kind: self.as_str().to_owned(),
            subject: subject.to_owned(),
            namespace: None,
            node: None,
        }
    }
}

impl ConditionKey {
    /// Shows the condition to the users of a namespace.
    #[must_use]
    pub fn in_namespace(mut self, namespace: &Name) -> Self {
        self.namespace = Some(namespace.clone());
        self
    }

    /// Creates a warning.
    pub fn warning(self, message: impl Display) -> Condition {
        Condition {
            key: self,
            severity: ConditionSeverity::Warning,
            message: single_line(&message.to_string()),
        }
    }

    /// Creates a critical condition.
    pub fn critical(self, message: impl Display) -> Condition {
        Condition {
            severity: ConditionSeverity::Critical,
            ..self.warning(message)
        }
    }

    /// The condition of a certificate that is near or past its expiry. The thresholds shrink with
    /// the lifetime, so that a short-lived certificate is renewed before it reaches them.
    pub fn expiry(self, (from, until): (TimeMs, TimeMs), now: TimeMs) -> Option<Condition> {
        let (lifetime, left) = (until.since(from).0, until.since(now).0);
        if left > EXPIRY_WARNING.min(lifetime / 4) {
            return None;
        }
        let verb = if now > until { "expired" } else { "expires" };
        let message = format!("the certificate {verb} at {}", until.utc());
        Some(match left > EXPIRY_CRITICAL.min(lifetime / 12) {
            true => self.warning(message),
            false => self.critical(message),
        })
    }
}

impl Display for ConditionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.kind)?;
        match &self.namespace {
            Some(namespace) => write!(f, " {namespace}/{}", self.subject)?,
            None if self.subject.is_empty() => {}
            None => write!(f, " {}", self.subject)?,
        }
        self.node
            .as_ref()
            .map_or(Ok(()), |node| write!(f, " on {node}"))
    }
}

impl Condition {
    /// Attributes a node's report to that node, whatever the report claims, and bounds its size.
    #[must_use]
    pub fn reported_by(self, node: &Name) -> Self {
        Self {
            key: ConditionKey {
                kind: single_line(&self.key.kind),
                subject: single_line(&self.key.subject),
                namespace: None,
                node: Some(node.clone()),
            },
            severity: self.severity,
            message: single_line(&self.message),
        }
    }
}

/// Messages quote other systems, and end up in terminals and in the store.
fn single_line(text: &str) -> String {
    let chars = text.trim().chars().take(TEXT_CHARS_MAX);
    chars
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::ConditionSeverity::{Critical, Warning};
    use super::*;

    #[test]
    fn expiry_thresholds_follow_the_lifetime() {
        let hours = |count: u64| TimeMs(count * 3_600_000);
        for (lifetime, age, expected) in [
            (24, 14, None),
            (24, 18, Some(Warning)),
            (24, 22, Some(Critical)),
            (24, 99, Some(Critical)),
            (365 * 24, 334 * 24, None),
            (365 * 24, 335 * 24, Some(Warning)),
            (365 * 24, 358 * 24, Some(Critical)),
        ] {
            let key = ConditionKind::NodeCertificate.of("");
            let found = key.expiry((hours(0), hours(lifetime)), hours(age));
            assert_eq!(found.map(|it| it.severity), expected, "{age}/{lifetime}");
        }
    }

    #[test]
    fn a_node_reports_only_about_itself() {
        let key = ConditionKind::Pool
            .of("a\nb")
            .in_namespace(&"team".parse().unwrap());
        let condition = key.warning("x").reported_by(&"w1".parse().unwrap());
        assert_eq!(condition.key.to_string(), "pool a b on w1");
    }

    #[test]
    fn the_guide_lists_every_kind() {
        let guide = include_str!("../../../../docs/how-to/monitor.md");
        for kind in ConditionKind::ALL {
            assert!(guide.contains(&format!("| `{kind}` |")), "{kind}");
        }
    }
}
