//! Commands on agent types.

use prism_types::agent::UpgradePolicy;
use prism_types::{AgentId, Id, Millis, Name, TimeMs};

use crate::{AgentName, Payload, Text, TypeSchedule, TypeTemplate};

/// A request about a type. Pairs of names are a namespace and a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentTypeCommand {
    /// Creates a type, or gives it a new version or settings. Replies `Deployed`.
    Deploy(Box<NewVersion>),
    /// Makes a retained version the current one. Replies `Deployed`.
    Rollback(Name, Name, u32),
    /// Stops the creation of agents, and the schedule.
    Pause(Name, Name),
    /// Deletes a type with its agents. It is refused if there are any, unless the flag is set.
    Remove(Name, Name, bool),
    /// Creates `TYPE/KEY` in a namespace if it is missing. Replies `Created` or `Attached`.
    Open(Name, AgentName),
    /// Calls an agent, which is created if it is missing. Replies `Called`.
    Call(Box<KeyedCall>),
    /// Fires schedules, and then does the work of [`crate::AgentCommand::Tick`].
    Fire(Vec<ScheduleFiring>),
}

/// A deploy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewVersion {
    /// The type's ID, if it is new.
    pub id: AgentId,
    /// The namespace.
    pub namespace: Name,
    /// The type's name.
    pub name: Name,
    /// The content.
    pub template: TypeTemplate,
    /// Agents get a new owner with a new version, so this adds one even for the same content.
    pub changes_owner: bool,
    /// Which existing agents move.
    pub upgrade: UpgradePolicy,
    /// The share of failures above which the rollout halts.
    pub max_failure_percent: u8,
    /// The schedule, with its first due time.
    pub schedule: Option<TypeSchedule>,
    /// The description and A2A settings.
    pub listing: prism_types::agent::TypeListing,
}

/// Like [`crate::AgentCommand::Call`], for a callee that may not have an ID yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyedCall {
    /// The namespace.
    pub namespace: Name,
    /// The callee.
    pub to: AgentName,
    /// The call's ID.
    pub id: Id,
    /// The method.
    pub method: Text,
    /// The argument.
    pub body: Payload,
    /// The method schemas against which the argument was checked.
    pub schemas: Option<Payload>,
    /// Fail after this time.
    pub timeout: Millis,
}

/// One due time of a type's schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleFiring {
    /// The namespace.
    pub namespace: Name,
    /// The type.
    pub name: Name,
    /// The latest due time that has passed.
    pub due: TimeMs,
    /// The first due time that has not.
    pub next: Option<TimeMs>,
    /// Whether the namespace's quota allows another agent.
    pub may_create: bool,
}
