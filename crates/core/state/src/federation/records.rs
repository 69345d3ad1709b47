//! Stored records of other clusters and of the jobs sent to them.

use prism_types::{JobId, Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::Counts;

/// Label that a sent job carries on the other cluster. Its value is the [`CopyKey`].
pub const HOME_LABEL: &str = "prism.home-job";

/// `clusters/NAME`: another Prism cluster. Its token is the internal secret [`Self::token_secret`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// Unique name.
    pub name: Name,
    /// API address, without a trailing slash.
    pub url: String,
    /// Certificate pin; `None` for plain HTTP on loopback.
    pub pin: Option<String>,
    /// Namespace there in which jobs run. Default: the job's own.
    pub namespace: Option<Name>,
    /// Namespaces here that may use it; empty for all.
    pub namespaces: Vec<Name>,
    /// When it was first added.
    pub created: TimeMs,
    /// When it was last set. Differs after every change.
    pub updated: TimeMs,
}

impl ClusterRecord {
    /// Namespace and name of the secret that holds a cluster's token.
    pub fn token_secret(cluster: &Name) -> (Name, String) {
        (
            crate::access::namespace::default_name(),
            format!(".cluster.{cluster}"),
        )
    }

    /// Whether jobs of a namespace may go there.
    pub fn admits(&self, namespace: &Name) -> bool {
        self.namespaces.is_empty() || self.namespaces.contains(namespace)
    }
}

/// Identifies one move of a job. A job that runs again elsewhere gets a new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CopyKey {
    /// The job at home.
    pub job: JobId,
    /// Counts the job's moves, from 1.
    pub serial: u32,
}

impl std::fmt::Display for CopyKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.job, self.serial)
    }
}

/// `remote-jobs/JOB.SERIAL`: something that may exist on another cluster.
///
/// It is committed before anything is sent, and outlives the job until that cluster has deleted
/// the copy and its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRecord {
    /// The move that created it.
    pub key: CopyKey,
    /// The other cluster.
    pub cluster: Name,
    /// Namespace there.
    pub namespace: Name,
    /// Number of secrets that may still be stored there.
    pub secrets: u32,
}

impl CopyRecord {
    /// Name on the other cluster of the job's secret at `position`.
    pub fn secret_name(&self, position: u32) -> String {
        format!("sent.{}.{position}", self.key)
    }
}

/// The part of a job's record that describes its run on another cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteRun {
    /// The other cluster.
    pub cluster: Name,
    /// Namespace there.
    pub namespace: Name,
    /// The job's ID there, once that cluster has accepted it.
    pub job: Option<JobId>,
    /// Rises with each retry there, so that an older report cannot finish the job again.
    pub generation: u32,
    /// The last reported task counts.
    pub counts: Option<Counts>,
    /// The pause state that was last delivered.
    pub paused: bool,
    /// Since when the cluster has not answered.
    pub unknown_since: Option<TimeMs>,
    /// Why the cluster is unreachable, or why the latest call for this job failed.
    pub error: Option<String>,
}

/// A job's past moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MoveHistory {
    /// Serial of the latest move.
    pub serial: u32,
    /// The latest failure of each cluster.
    pub failures: Vec<MoveFailure>,
}

/// A cluster refused a job, lost it or stayed silent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveFailure {
    /// The other cluster.
    pub cluster: Name,
    /// When the job came back.
    pub at: TimeMs,
    /// A description of the failure.
    pub message: String,
}
