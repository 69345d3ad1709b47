//! The settings that make an agent spec a type.

use prism_types::agent::{TypeListing, UpgradePolicy};
use prism_types::{MissedPolicy, OverlapPolicy};
use serde_json::{Value, json};

use crate::{InstanceSpec, ScheduleSpec};

/// The `type` field of an agent spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentTypeSpec {
    /// Which existing agents move to a new version.
    pub upgrade: UpgradePolicy,
    /// A rollout halts when more than this share of the agents that ran the version have failed.
    pub max_failure_percent: u8,
    /// When to send a message.
    pub schedule: Option<ScheduleSpec>,
    /// The recipient of that message: a key, `*` for all agents, or `None` for a new agent.
    pub schedule_key: Option<String>,
    /// The description, and whether the type is served over A2A.
    pub listing: TypeListing,
}

impl Default for AgentTypeSpec {
    fn default() -> Self {
        Self {
            upgrade: UpgradePolicy::Waiting,
            max_failure_percent: 10,
            schedule: None,
            schedule_key: None,
            listing: TypeListing::default(),
        }
    }
}

impl AgentTypeSpec {
    /// The due times of a type's schedule.
    pub fn timing(cron: &str, time_zone: &str) -> ScheduleSpec {
        ScheduleSpec {
            cron: cron.to_owned(),
            time_zone: time_zone.to_owned(),
            overlap: OverlapPolicy::default(),
            missed: MissedPolicy::default(),
        }
    }

    pub(crate) fn to_request(&self) -> Value {
        let mut fields =
            json!({"upgrade": self.upgrade, "max_failure_percent": self.max_failure_percent});
        if let Some(timing) = &self.schedule {
            fields["schedule"] = json!({"cron": timing.cron, "time_zone": timing.time_zone});
            if let Some(key) = &self.schedule_key {
                fields["schedule"]["key"] = json!(key);
            }
        }
        if let Some(description) = &self.listing.description {
            fields["description"] = json!(description);
        }
        if let Some(a2a) = &self.listing.a2a {
            fields["a2a"] = json!({"raw": a2a.raw, "files": a2a.files});
        }
        fields
    }
}

impl InstanceSpec {
    /// The full name of the agent that this instance runs. The identity has only its portable form.
    pub fn agent_name(&self) -> Option<&str> {
        let portable = self.agent.as_ref()?.name.as_str();
        Some(self.env.get("PRISM_AGENT").map_or(portable, String::as_str))
    }
}
