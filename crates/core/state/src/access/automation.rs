//! Finds the webhooks, schedules and agents that act on behalf of tokens.

use prism_agents::{AgentRecord, AgentTypeCommand};
use prism_types::{Name, Noun, TimeMs, TokenId};

use crate::{
    AccessCommand, AccessNeeds, AgentStateCommand, Command, ScheduleChange, ScheduleCommand,
    ScheduleRecord, State, WebhookRecord,
};

/// A webhook, schedule, agent or backup hook, with its owner.
#[derive(Clone, Debug)]
pub struct OwnedAutomation {
    /// The resource type.
    pub resource: Noun,
    /// The resource's ID.
    pub id: String,
    /// The command that pauses it.
    pub pause: Command,
    /// The resource's namespace.
    pub namespace: Option<Name>,
    /// The resource's name.
    pub name: String,
    /// The name of the owning token.
    pub owner: String,
    /// The owning token. For a webhook that recorded only a name, every token that could own it.
    pub tokens: Vec<TokenId>,
    /// Whether it is paused.
    pub paused: bool,
    /// Whether it fails because its user has lost a right.
    pub lacks_right: bool,
}

impl OwnedAutomation {
    /// Whether its token was revoked, has expired, lost a needed right, or may no longer submit in its namespace.
    pub fn is_orphaned(&self, state: &State, now: TimeMs) -> bool {
        let mut tokens = self.tokens.iter().filter_map(|id| state.token(*id));
        self.lacks_right
            || tokens.all(|token| {
                token.expires.is_some_and(|at| at <= now)
                    || !state.permissions(token).can_submit(self.namespace.as_ref())
            })
    }
}

impl State {
    /// Returns everything that acts for an owner. This reads every agent, so a server instead calls
    /// [`State::automation_of_others`] and [`State::agent_automation`].
    pub fn automation(&self) -> impl Iterator<Item = OwnedAutomation> {
        let agents = self
            .agents
            .agents()
            .filter_map(|it| self.agent_automation(it));
        self.automation_of_others().chain(agents)
    }

    /// Describes an unfinished agent that has an owner. An agent stands for its children of the same
    /// owner, which pause with it.
    pub fn agent_automation(&self, agent: &AgentRecord) -> Option<OwnedAutomation> {
        let owner = self.owner(agent.id.0)?;
        let parent = agent.parent.and_then(|id| self.agents.agent(id));
        let follows_parent =
            parent.is_some_and(|it| !it.is_ending() && self.owner(it.id.0) == Some(owner));
        (!agent.is_ending() && !follows_parent).then(|| OwnedAutomation {
            resource: Noun::Agents,
            id: agent.id.to_string(),
            pause: AgentStateCommand::Table(prism_agents::AgentCommand::Pause(agent.id)).into(),
            namespace: Some(agent.namespace.clone()),
            name: agent.name.to_string(),
            owner: owner.name.to_string(),
            tokens: vec![owner.token],
            paused: agent.pause.is_some(),
            lacks_right: false,
        })
    }

    /// Returns the webhooks, schedules, agent types and backup hooks that have an owner.
    pub fn automation_of_others(&self) -> impl Iterator<Item = OwnedAutomation> {
        let webhooks = self
            .webhooks()
            .filter(|hook| !hook.owner.is_empty())
            .map(|hook| OwnedAutomation {
                resource: Noun::Webhooks,
                id: hook.id.to_string(),
                pause: AccessCommand::PauseWebhook(hook.namespace.clone(), hook.id).into(),
                namespace: Some(hook.namespace.clone()),
                name: hook.name.to_string(),
                owner: hook.owner.clone(),
                tokens: self.webhook_tokens(hook),
                paused: hook.paused,
                lacks_right: hook.allow_private
                    && hook.progress.last_error.is_some()
                    && !self.webhook_allows_private(hook),
            });
        let schedules = self.schedules().filter_map(|schedule| {
            let owner = schedule.owner.as_ref()?;
            Some(OwnedAutomation {
                resource: Noun::Schedules,
                id: schedule.id.to_string(),
                pause: ScheduleCommand::Change {
                    id: schedule.id,
                    change: ScheduleChange::Pause,
                }
                .into(),
                namespace: Some(schedule.namespace.clone()),
                name: schedule.name.to_string(),
                owner: owner.name.to_string(),
                tokens: vec![owner.token],
                paused: schedule.paused,
                lacks_right: self.schedule_lacks_right(schedule, owner.token),
            })
        });
        webhooks
            .chain(schedules)
            .chain(self.agent_type_automation())
            .chain(self.backup_hooks())
    }

    fn agent_type_automation(&self) -> impl Iterator<Item = OwnedAutomation> {
        self.agents.types().filter_map(|record| {
            let (owner, namespace) = (self.agent_type_owner(record)?, &record.namespace);
            let pause = AgentTypeCommand::Pause(namespace.clone(), record.name.clone());
            Some(OwnedAutomation {
                resource: Noun::Agents,
                id: record.id.to_string(),
                pause: AgentStateCommand::Table(prism_agents::AgentCommand::Type(pause)).into(),
                namespace: Some(namespace.clone()),
                name: format!("{}/*", record.name),
                owner: owner.name.to_string(),
                tokens: vec![owner.token],
                paused: record.paused,
                lacks_right: false,
            })
        })
    }

    fn schedule_lacks_right(&self, schedule: &ScheduleRecord, owner: TokenId) -> bool {
        let token = self.token(owner).filter(|token| token.user.is_some());
        token
            .zip(self.scheduled_spec(schedule.id))
            .is_some_and(|(token, spec)| {
                let held = self.permissions(token).rights_in(&schedule.namespace);
                AccessNeeds::of_job(spec).check(self, held).is_err()
            })
    }

    fn backup_hooks(&self) -> impl Iterator<Item = OwnedAutomation> {
        self.backup_policies().filter_map(|policy| {
            let (owner, scope) = (policy.hook_owner.as_ref()?, &policy.scope);
            Some(OwnedAutomation {
                resource: Noun::Volumes,
                id: scope.key(),
                pause: crate::BackupCommand::PauseHook(scope.clone()).into(),
                namespace: scope.namespace(),
                name: format!("backup hook of {scope}"),
                owner: owner.name.to_string(),
                tokens: vec![owner.token],
                paused: policy.hook_paused,
                lacks_right: false,
            })
        })
    }

    fn webhook_tokens(&self, hook: &WebhookRecord) -> Vec<TokenId> {
        if let Some(id) = hook.owner_token {
            return vec![id];
        }
        self.tokens()
            .filter(|token| token.name == hook.owner && token.created <= hook.updated)
            .filter(|token| token.scope.allows_namespace(&hook.namespace))
            .map(|token| token.id)
            .collect()
    }
}
