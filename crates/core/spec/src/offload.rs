//! Rules that let work leave the cluster's own nodes, for a pool's machines or another cluster.

use prism_types::{Millis, Name, is_default};
use serde::{Deserialize, Serialize};

/// The `pools`, `cluster`, `overflow`, `rerun_after` and `export_secrets` fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct OffloadRules {
    /// The pools whose machines may run the job.
    #[serde(skip_serializing_if = "is_default")]
    pub pools: NameFilter,
    /// The cluster that must run the job.
    #[serde(skip_serializing_if = "is_default")]
    pub cluster: Option<Name>,
    /// The clusters that may run the job if it waits too long here.
    #[serde(skip_serializing_if = "is_default")]
    pub overflow: Option<OverflowRule>,
    /// How long the job's cluster must be silent before the job may run elsewhere. `None`: never.
    #[serde(skip_serializing_if = "is_default")]
    pub rerun_after: Option<Millis>,
    /// Whether the job's secrets may leave this cluster's own nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub export_secrets: bool,
}

/// Moves a job to another cluster when none of its tasks has started in time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OverflowRule {
    /// The candidates.
    pub clusters: NameFilter,
    /// How long the job waits here first.
    pub after: Millis,
    /// Whether the nearest cluster is preferred to the first one. Needs data format 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub by_latency: bool,
}

impl OverflowRule {
    /// The default of [`Self::after`].
    pub const DEFAULT_AFTER: Millis = Millis(300_000);
}

/// Names in order of preference. The entry `*` matches every name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NameFilter(pub Vec<String>);

impl NameFilter {
    /// The entry that matches every name.
    pub const ANY: &str = "*";

    /// Whether the filter matches nothing.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The position of the first entry that matches `name`. Lower is preferred.
    pub fn rank(&self, name: &Name) -> Option<usize> {
        let matches = |entry: &String| entry == name.as_str() || entry == Self::ANY;
        self.0.iter().position(matches)
    }

    /// Whether an entry matches `name`.
    pub fn matches(&self, name: &Name) -> bool {
        self.rank(name).is_some()
    }

    /// The entries other than `*`.
    pub fn names(&self) -> impl Iterator<Item = Name> + '_ {
        self.0.iter().filter_map(|entry| entry.parse().ok())
    }
}

impl crate::Attachments {
    /// Checks the offload rules against the other attachments.
    ///
    /// # Errors
    /// Returns the field at fault and the problem.
    pub fn check_offload(&self) -> Result<(), (&'static str, String)> {
        let rules = &self.offload;
        if rules.rerun_after.is_some() && rules.cluster.is_none() && rules.overflow.is_none() {
            let why = "applies only to work on another cluster; set `cluster` or `overflow`";
            return Err(("rerun_after", why.to_owned()));
        }
        if !rules.pools.is_empty() && !self.services.is_empty() {
            let why = "cannot be combined with `services`, because tasks on borrowed machines are outside the service network";
            return Err(("pools", why.to_owned()));
        }
        if !rules.pools.is_empty() && !self.job_inputs.is_empty() {
            let why = "cannot be combined with `inputs` from other jobs, because borrowed machines may not read the cluster's outputs";
            return Err(("pools", why.to_owned()));
        }
        Ok(())
    }
}
