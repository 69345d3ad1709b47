//! Views of agent types, and the requests that change them.

use std::collections::BTreeMap;

use prism_types::{Labels, TimeMs};

use super::MethodSchemas;

words! {
    /// State of an agent type.
    pub enum AgentTypeState {
        /// New keys get the current version.
        Active = "ACTIVE",
        /// Agents without a process are being moved to the current version.
        Updating = "UPDATING",
        /// The current version failed. Agents that had not run it return to their earlier version.
        Halted = "HALTED",
        /// The type was paused with its owner's token, and creates no agents until the next deploy.
        Paused = "PAUSED",
        /// The type is removed once its agents are.
        Removing = "REMOVING",
    }
}

wire! {
    /// A versioned program. The first message or call to `TYPE/KEY` creates an agent from it.
    pub struct AgentTypeView {
        /// Name, unique among the namespace's types and top-level agents.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Name of the token that last deployed or rolled back the type. It owns the agents.
        pub owner: Option<String>,
        /// Current state.
        pub state: AgentTypeState,
        /// Why the rollout halted.
        pub message: Option<String>,
        /// Version of the last deploy or rollback.
        pub version: u32,
        /// Version that new agents get. It differs from `version` after a halt.
        pub serving: u32,
        /// `waiting` or `pinned`.
        pub upgrade: String,
        /// Share of failed agents above which a rollout halts.
        pub max_failure_percent: u32,
        /// Number of agents, without sub-agents.
        pub agents: u64,
        /// The last 10 versions and any older ones that agents still have, oldest first.
        pub versions: Vec<AgentTypeVersion>,
        /// The schedule.
        pub schedule: Option<AgentTypeSchedule>,
        /// Labels of the current version.
        pub labels: Labels,
        /// Creation time.
        pub created: TimeMs,
        /// Version that a rollback uses by default; `null` if none is safe.
        pub rollback_version: Option<u32>,
        /// The spec's description.
        pub description: Option<String>,
        /// Present if the type is served over A2A.
        pub a2a: Option<super::A2aSettingsView>,
        /// Whether your token may call the type's agents; `null` in the result of a deploy.
        pub may_call: Option<bool>,
        /// Names of the methods; `null` until the spec or a started agent has declared some.
        pub methods: Option<Vec<String>>,
        /// Schemas of those methods; `null` except when you get a single type.
        pub schemas: Option<BTreeMap<String, MethodSchemas>>,
    }

    /// One version of an agent type.
    pub struct AgentTypeVersion {
        /// Version number, from 1.
        pub number: u32,
        /// Number of agents that have it.
        pub agents: u64,
        /// Number of those that have failed, or are parked because of the program.
        pub broken: u64,
        /// Whether its rollout halted or was rolled back.
        pub rejected: bool,
        /// Time of the deploy; `null` if the version is too old for a rollback.
        pub created: Option<TimeMs>,
    }

    /// The schedule of an agent type.
    pub struct AgentTypeSchedule {
        /// Cron expression.
        pub cron: String,
        /// IANA time zone name.
        pub time_zone: String,
        /// Key of the recipient, or `*` for all agents; `null` creates an agent each time.
        pub key: Option<String>,
        /// Next due time.
        pub next: Option<TimeMs>,
        /// Last due time that fired.
        pub last: Option<TimeMs>,
        /// Why the last message did not reach a recipient.
        pub error: Option<String>,
    }

    /// Result of a deploy or rollback, or of its dry run.
    pub struct AgentTypeDeployed {
        /// `false` if the type already had this program and these settings.
        pub changed: bool,
        /// Number of agents that move at once, without waking.
        pub upgraded: u64,
        /// Number of those that are parked or failed, and resume unless a step needs a decision.
        pub resumed: u64,
        /// Number of agents that move when they next wait, or after their open turn.
        pub deferred: u64,
        /// Number of moving agents without turns, whose recorded steps the new program must replay.
        #[serde(default)]
        pub replaying: u64,
        /// Number of agents that keep their version.
        pub unchanged: u64,
        /// The type after the change. Its agents may still be moving.
        pub agent_type: AgentTypeView,
    }

    /// The version to return to.
    #[request]
    #[derive(Default)]
    pub struct AgentTypeRollbackBody {
        /// A retained version; the current one retries a halted rollout. Default: the newest earlier one that was not rejected and has worked, or else one that no agent has tried.
        pub version: Option<u32>,
    }
}

impl MethodSchemas {
    /// Returns the keyword `description` of the input's schema, which describes the method.
    pub fn description(&self) -> Option<String> {
        let schema: serde_json::Value = serde_json::from_str(self.input.as_ref()?.as_str()).ok()?;
        schema["description"].as_str().map(str::to_owned)
    }
}
