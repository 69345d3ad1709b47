//! The record of an agent type and its versions.

use prism_types::agent::UpgradePolicy;
use prism_types::{AgentId, Id, Millis, Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{AgentRecord, Budget, Digest, Payload, Text, TypeRollout};

/// A named program with versions. Its agents are named `TYPE/KEY`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentType {
    /// Never reused, and not the ID of any agent.
    pub id: AgentId,
    /// The namespace.
    pub namespace: Name,
    /// Unique among the namespace's types and top-level agents.
    pub name: Name,
    /// The retained versions, oldest first.
    pub versions: Vec<TypeVersion>,
    /// The version of the last deploy or rollback.
    pub current: u32,
    /// The version whose deploy last changed the owner.
    #[serde(default)]
    pub owned_since: u32,
    /// Which existing agents move to the current version.
    pub upgrade: UpgradePolicy,
    /// The share of failures above which a rollout halts.
    pub max_failure_percent: u8,
    /// How the current version has fared.
    pub rollout: TypeRollout,
    /// While ticks visit the agents to move or delete them, the last name visited.
    pub sweep: Option<Text>,
    /// The schedule of the version that new agents get, with its progress.
    pub schedule: Option<TypeSchedule>,
    /// Whether the type creates no agents and its schedule sends nothing, until the next deploy.
    pub paused: bool,
    /// The description and A2A settings of the last deploy. They need data format 5.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub listing: prism_types::agent::TypeListing,
    /// Whether the type is deleted once its agents are.
    pub deleting: bool,
    /// The creation time.
    pub created: TimeMs,
}

/// One version of a type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeVersion {
    /// Counts the type's versions, from 1.
    pub number: u32,
    /// The program and settings of its agents.
    pub template: TypeTemplate,
    /// The schedule of its last deploy, without progress. Changing it adds no version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<TypeSchedule>,
    /// Whether its rollout halted, or a rollback left it.
    pub rejected: bool,
    /// Whether no agent has worked on its program yet.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub untested: bool,
    /// Whether an agent or a turn has failed on it while it was untested.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub has_failed: bool,
    /// The method schemas that its program first declared, unless the template has some. Needs
    /// data format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<Payload>,
    /// The time of the deploy.
    pub created: TimeMs,
}

/// The content of a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeTemplate {
    /// The pinned program.
    pub program: Digest,
    /// Time for open steps before a stop, and for cleanup.
    pub grace: Millis,
    /// The input of new agents.
    pub input: Option<Payload>,
    /// The method schemas.
    pub methods: Option<Payload>,
    /// The budget of each new agent.
    pub budget: Budget,
}

/// Sends a message at each due time. The embedding state evaluates the expression.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeSchedule {
    /// The cron expression.
    pub cron: Text,
    /// An IANA time zone name.
    pub time_zone: Text,
    /// The recipient: a key, `*` for all agents, or `None` for a new agent each time.
    pub key: Option<Text>,
    /// The next due time.
    pub next_due: Option<TimeMs>,
    /// The last due time that fired.
    pub last_due: Option<TimeMs>,
    /// While ticks send that message to all agents, the last name visited.
    pub cursor: Option<Text>,
    /// Why that message did not reach a recipient.
    pub error: Option<Text>,
}

impl TypeVersion {
    /// The method schemas of its spec, or else those that its program has declared.
    pub fn methods(&self) -> Option<&Payload> {
        self.template.methods.as_ref().or(self.declared.as_ref())
    }
}

impl TypeSchedule {
    /// A copy without due times or progress.
    pub(crate) fn settings(&self) -> Self {
        Self {
            next_due: None,
            last_due: None,
            cursor: None,
            error: None,
            ..self.clone()
        }
    }
}

impl AgentType {
    /// A retained version.
    pub fn version(&self, number: u32) -> Option<&TypeVersion> {
        self.versions.iter().find(|it| it.number == number)
    }

    /// The version that new agents get.
    pub fn serving(&self) -> &TypeVersion {
        let fallback = self.rollout.halt.as_ref().and_then(|halt| halt.fallback);
        self.version(fallback.unwrap_or(self.current))
            .expect("the current and fallback versions are retained")
    }

    /// The method schemas to show to callers. A program declares its methods only when it starts,
    /// so a version that has yet to work shows those of an earlier one.
    pub fn methods(&self) -> Option<&Payload> {
        let serving = self.serving();
        let earlier = (self.versions.iter().rev())
            .filter(|it| serving.untested && it.number < serving.number)
            .find_map(|it| it.declared.as_ref());
        serving.methods().or(earlier)
    }

    /// The version that `agent` runs, if its methods are not known yet.
    pub fn undeclared_version(&self, agent: &AgentRecord) -> Option<u32> {
        let version = self.version(agent.membership.as_ref()?.version)?;
        // An agent whose upgrade waits for the end of a turn still runs the earlier program.
        (version.methods().is_none() && version.template.program == agent.program)
            .then_some(version.number)
    }

    /// Returns to the serving version's schedule, because its program may not expect the messages
    /// of another. The embedding state adds the first due time.
    pub(crate) fn restore_schedule(&mut self) {
        let wanted = self.serving().schedule.clone();
        if !self.deleting && self.schedule.as_ref().map(TypeSchedule::settings) != wanted {
            self.schedule = wanted;
        }
    }

    /// The newest version before the current one that has worked and was not rejected.
    pub fn earlier(&self) -> Option<&TypeVersion> {
        self.versions
            .iter()
            .rfind(|it| it.number < self.current && !it.rejected && !it.untested)
    }

    /// The version that a rollback uses by default. If none has worked, it is the newest earlier
    /// one that no agent has tried.
    pub fn rollback_target(&self) -> Option<&TypeVersion> {
        let is_untried =
            |it: &&TypeVersion| it.number < self.current && !it.rejected && !it.has_failed;
        self.earlier()
            .or_else(|| self.versions.iter().rfind(is_untried))
    }

    /// The ID under which a version's owner is stored. Each version has its own, so that a fallback
    /// never runs one token's program with another's rights.
    pub fn owner_key(&self, number: u32) -> Id {
        Id(self.id.0.0 ^ u128::from(number))
    }

    /// The start of its agents' names.
    pub(crate) fn prefix(&self) -> Text {
        format!("{}/", self.name).into()
    }

    pub(crate) fn payloads(&self) -> impl Iterator<Item = &Payload> {
        self.versions
            .iter()
            .flat_map(|it| it.template.input.iter().chain(it.methods()))
    }

    /// Whether the schedule's message has yet to reach some agents.
    pub(crate) fn is_broadcasting(&self) -> bool {
        self.schedule.as_ref().is_some_and(|it| it.cursor.is_some())
    }

    /// When the schedule fires next.
    pub fn next_due(&self) -> Option<TimeMs> {
        let schedule = self.schedule.as_ref()?;
        schedule.next_due.filter(|_| !self.paused && !self.deleting)
    }
}
