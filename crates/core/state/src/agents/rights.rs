//! Evaluates agents' declared rights. Each ancestor's rights also bind an agent, so that upgrading
//! one member of a tree cannot give a sub-agent more than its parent.

use prism_agents::{AgentName, AgentRecord};
use prism_spec::{AgentRights, JobSpec};
use prism_types::{AgentId, Reason, Rejection, Rights, TimeMs, TokenId};

use crate::{AccessNeeds, DataFormat, State};

/// The named object of an action that needs a right.
#[derive(Clone, Copy, Debug)]
pub enum AgentNeed<'a> {
    /// A secret for a job.
    Secret(&'a str),
    /// An agent to message, call or join.
    Agent(&'a str),
    /// A sub-agent to start.
    Spawn(&'a str),
    /// A topic.
    Topic(&'a str),
    /// A shared key.
    Key(&'a str),
}

impl State {
    /// An agent followed by its ancestors.
    pub fn agent_lineage<'a>(
        &'a self,
        agent: &'a AgentRecord,
    ) -> impl Iterator<Item = &'a AgentRecord> {
        std::iter::successors(Some(agent), move |child| {
            self.agents.agent(child.parent?).map(|parent| &**parent)
        })
    }

    /// The declared rights that bind an agent, nearest first.
    pub fn agent_rights<'a>(
        &'a self,
        agent: &'a AgentRecord,
    ) -> impl Iterator<Item = &'a AgentRights> {
        self.agent_lineage(agent)
            .filter_map(move |member| self.agent_program(member)?.rights.as_deref())
    }

    /// The upper bound that specs put on the host rights of an agent's jobs.
    pub fn agent_host_rights(&self, agent: &AgentRecord) -> Rights {
        self.agent_rights(agent)
            .map(AgentRights::host_rights)
            .fold(Rights::ALL, Rights::intersection)
    }

    /// The token of an agent's owner, if it is still valid and its user was not demoted.
    pub fn agent_owner_token(&self, id: AgentId, now: TimeMs) -> Option<TokenId> {
        self.valid_owner_token(id.0, &self.agents.agent(id)?.namespace, now)
    }

    /// Like [`Self::agent_owner_token`], for any resource of a namespace.
    pub fn valid_owner_token(
        &self,
        id: prism_types::Id,
        namespace: &prism_types::Name,
        now: TimeMs,
    ) -> Option<TokenId> {
        let token = self.token(self.owner(id)?.token)?;
        let is_demoted =
            token.user.is_some() && !self.permissions(token).can_submit(Some(namespace));
        (!is_demoted && token.expires.is_none_or(|at| at > now)).then_some(token.id)
    }

    /// Whether an agent's job steps must wait for a new owner. A cancelled agent cannot be taken over.
    pub fn agent_needs_takeover(&self, id: AgentId, now: TimeMs) -> bool {
        self.data_format() >= DataFormat::Volumes
            && self.agent_owner_token(id, now).is_none()
            && self
                .agents
                .agent(id)
                .is_some_and(|agent| !agent.is_ending())
    }

    /// Whether a token has run an external agent of this agent's tree.
    pub fn is_agent_runner(&self, agent: &AgentRecord, token: TokenId) -> bool {
        // One login can approve another, so they count as one credential.
        let credentials = [
            Some(self.principal(token)),
            self.creating_user(agent, token),
        ];
        self.agent_lineage(agent).any(|member| {
            member
                .runners
                .as_ref()
                .is_some_and(|all| credentials.iter().flatten().any(|id| all.contains(id)))
        })
    }

    /// An agent that the token has run and that this agent's budget binds: itself, or another member
    /// of its family.
    pub(crate) fn spender_run_by<'a>(
        &'a self,
        agent: &'a AgentRecord,
        token: TokenId,
    ) -> Option<&'a AgentRecord> {
        let family = agent.parent.is_none().then(|| agent.family());
        let members = (family.into_iter()).flat_map(|it| self.agents.family_members(it));
        let members = members.filter_map(|id| Some(&**self.agents.agent(id)?));
        (std::iter::once(agent).chain(members)).find(|it| self.is_agent_runner(it, token))
    }

    /// The principal of the user who created a token without being an administrator. Otherwise a
    /// login that runs an agent could create a second token to approve the agent's requests.
    fn creating_user(&self, agent: &AgentRecord, token: TokenId) -> Option<TokenId> {
        let user = self.token(token).filter(|it| it.agent.is_none())?.user?;
        let principal = self.token(TokenId(user.0))?;
        let grant = self
            .permissions(principal)
            .grant_in(Some(&agent.namespace))?;
        (grant.role < crate::Role::Admin).then_some(principal.id)
    }

    /// Checks one action.
    ///
    /// # Errors
    /// `forbidden` if the agent lacks the right, or is a fork and names the agent whose key it has.
    pub fn check_agent_right(
        &self,
        agent: &AgentRecord,
        need: AgentNeed<'_>,
    ) -> Result<(), Rejection> {
        // The agents of one type share their first segment, but each has its own tree.
        let root = self.agent_lineage(agent).last().unwrap_or(agent);
        let is_own = |name: &str| is_in_tree(name, &root.name);
        // A program that builds `TYPE/KEY` to reach itself would change its original instead.
        if let AgentNeed::Agent(name) = need
            && root.membership.is_some()
            && is_in_tree(name, root.first_name())
            && !is_own(name)
        {
            return Err(reaches_original(root));
        }
        for rights in self.agent_rights(agent) {
            let (field, patterns, name) = match need {
                AgentNeed::Agent(name) if is_own(name) => break,
                AgentNeed::Agent(name) => ("agents", &rights.agents, name),
                AgentNeed::Secret(name) => ("secrets", &rights.secrets, name),
                AgentNeed::Spawn(name) => ("spawn", &rights.spawn, name),
                AgentNeed::Topic(name) => ("topics", &rights.topics, name),
                AgentNeed::Key(name) => ("keys", &rights.keys, name),
            };
            if !patterns.matches(name) {
                let name = &name[..name.floor_char_boundary(200)];
                return Err(lacks(agent, &format!("{name:?} in `rights.{field}`")));
            }
        }
        Ok(())
    }

    /// Includes the ancestors' keys, because a sub-agent can report a secret to its parent.
    fn is_model_key_of_lineage(&self, agent: &AgentRecord, secret: &str) -> bool {
        let lineage = self.agent_lineage(agent);
        let mut programs = lineage.filter_map(|member| self.agent_program(member));
        programs.any(|program| {
            let attached = &program.instance.attached;
            let mut keys = attached.secrets.iter();
            keys.any(|it| it.name == secret && attached.model_api_of(it).is_some())
        })
    }

    /// Checks a step's job. It may mount the read-only paths that the agent itself mounts, and use
    /// the keys of the agent's own model APIs for the same servers.
    ///
    /// # Errors
    /// `forbidden` if the agent lacks a right.
    pub fn check_agent_job(&self, agent: &AgentRecord, job: &JobSpec) -> Result<(), Rejection> {
        if self.agent_rights(agent).any(|rights| !rights.jobs) {
            return Err(lacks(agent, "`rights.jobs`"));
        }
        let own = self.agent_program(agent).map(|it| &it.instance.attached);
        for secret in &job.attached.secrets {
            // `rights.secrets` would also let a job print the key.
            if own.is_some_and(|own| own.shares_model_key(&job.attached, secret)) {
                continue;
            }
            let name = &secret.name;
            // An agent without `rights` has its owner's, but its model keys must stay hidden from it.
            if self.is_model_key_of_lineage(agent, name)
                && self.agent_rights(agent).next().is_none()
            {
                return Err(lacks(agent, &format!("{name:?} in `rights.secrets`")));
            }
            self.check_agent_right(agent, AgentNeed::Secret(name))?;
        }
        let allowed = self.agent_host_rights(agent);
        if allowed.covers(AccessNeeds::of_job(job).rights()) {
            return Ok(());
        }
        let mut job = job.clone();
        if let Some(program) = self.agent_program(agent) {
            let own = &program.instance.attached.paths;
            job.volumes
                .retain(|path| !(path.read_only && own.contains(path)));
        }
        let missing = AccessNeeds::of_job(&job).rights().without(allowed);
        match missing.is_empty() {
            true => Ok(()),
            false => Err(lacks(agent, &format!("{missing} in `rights.allow`"))),
        }
    }
}

fn is_in_tree(name: &str, root: &AgentName) -> bool {
    let rest = name.strip_prefix(root.as_str());
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn reaches_original(fork: &AgentRecord) -> Rejection {
    let message = format!(
        "fork {} has the key of {}, and cannot reach that agent or its sub-agents; build the program's own address from its name, not from its key",
        fork.name,
        fork.first_name()
    );
    Rejection::new(Reason::Forbidden, message)
}

fn lacks(agent: &AgentRecord, right: &str) -> Rejection {
    let also = if agent.parent.is_some() {
        " and its ancestors"
    } else {
        ""
    };
    let message = format!(
        "agent {} needs {right}; add it to the spec and upgrade the agent{also}",
        agent.name
    );
    Rejection::new(Reason::Forbidden, message)
}
