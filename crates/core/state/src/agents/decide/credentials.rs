//! Issues tokens for one agent or type, and keeps an external agent's credential from supervising it.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_agents::{
    AgentCommand, AgentRecord, ApprovalOutcome, Budget, Resolution, Resume, StepKind,
};
use prism_types::{AgentId, Name, Noun, Reason, Rejection, Rights, Scope, TokenId};

use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, NewAgentToken, Reply, State, TokenRecord};

/// Agent tokens in one namespace. Submitters create them, so they have a limit of their own.
const TOKENS_MAX: usize = 5_000;

pub(crate) fn create_token(
    d: &mut ChangeBuilder<'_>,
    new: &NewAgentToken,
) -> Result<Reply, Rejection> {
    let (state, now) = (d.state, d.now);
    state.require_format_4("tokens for one agent")?;
    let creator = d.actor.as_ref().and_then(|actor| state.token(actor.token));
    let creator =
        creator.ok_or_else(|| Rejection::new(Reason::Forbidden, "your token was revoked"))?;
    let namespace = token_namespace(state, new, creator)?;
    let scope = Scope {
        namespaces: Some([namespace.clone()].into()),
        nouns: Some([Noun::Agents].into()),
        verbs: creator.scope.verbs.clone(),
    };
    let mut count = 0;
    for token in state.tokens().filter(|token| token.agent.is_some()) {
        if token.requested_expiry().is_some_and(|at| at <= now) {
            d.push(AccessChange::TokenRemoved(token.id));
        } else if token.scope.namespaces == scope.namespaces {
            count += 1;
        }
    }
    if count >= TOKENS_MAX {
        let message = format!(
            "namespace {namespace} has {TOKENS_MAX} agent tokens; revoke some with `prismctl agent token AGENT --revoke`"
        );
        return Err(Rejection::new(Reason::LimitReached, message));
    }
    d.push(AccessChange::Token(
        state.with_renewal(TokenRecord {
            id: new.id,
            name: new.name.clone(),
            role: new.role,
            scope,
            hash: new.hash,
            created: now,
            expires: new
                .expires
                .into_iter()
                .chain(state.expiry_limit(creator))
                .min(),
            logins: Vec::new(),
            from_login: None,
            renewed_until: None,
            rights: Rights::NONE,
            agent: Some(new.agent),
            browser: new.browser,
            caller: new.caller.clone(),
            plain: false,
            ..creator.clone()
        }),
    ));
    Ok(Reply::TokenCreated { id: new.id })
}

/// The namespace of the agent or type, if `creator` may create this token for it.
fn token_namespace<'a>(
    state: &'a State,
    new: &NewAgentToken,
    creator: &TokenRecord,
) -> Result<&'a Name, Rejection> {
    if new.caller.is_some() {
        state.require_format(crate::DataFormat::Turns, "caller tokens")?;
        let of = state.agents.type_by_id(new.agent);
        let removed = || Rejection::new(Reason::NotFound, "the agent type was removed");
        return Ok(&of.ok_or_else(removed)?.namespace);
    }
    let agent = super::known(state, new.agent)?;
    if new.browser.is_some() && state.is_agent_runner(agent, creator.id) {
        let message = format!(
            "token {:?} has run agent {}, so it cannot create browser tokens for it; use another token",
            creator.name, agent.name
        );
        return Err(Rejection::new(Reason::Forbidden, message));
    }
    Ok(&agent.namespace)
}

/// Revokes the matching caller tokens of a type. A filter that matches none is probably mistyped.
pub(crate) fn revoke_callers(
    d: &mut ChangeBuilder<'_>,
    of: AgentId,
    name: Option<&Name>,
    only: Option<TokenId>,
) -> Result<Reply, Rejection> {
    let state = d.state;
    let matching = state.tokens().filter(|token| {
        let caller = token.caller.as_ref().map(|grant| &grant.name);
        token.agent == Some(of)
            && name.is_none_or(|name| caller == Some(name))
            && only.is_none_or(|id| id == token.id)
    });
    let matching = Vec::from_iter(matching.map(|token| token.id));
    if matching.is_empty() && (name.is_some() || only.is_some()) {
        let message = "the agent type has no such caller token";
        return Err(Rejection::new(Reason::NotFound, message));
    }
    for id in matching {
        d.push(AccessChange::TokenRemoved(id));
    }
    Ok(Reply::Ok)
}

/// Revokes all of an agent's tokens, or only the given one.
pub(crate) fn revoke(
    d: &mut ChangeBuilder<'_>,
    agent: AgentId,
    only: Option<TokenId>,
) -> Result<Reply, Rejection> {
    let Some(id) = only else {
        remove_tokens(d, agent);
        return Ok(Reply::Ok);
    };
    if d.state
        .token(id)
        .is_none_or(|token| token.agent != Some(agent))
    {
        return Err(Rejection::new(
            Reason::NotFound,
            format!("the agent has no token {id}"),
        ));
    }
    d.push(AccessChange::TokenRemoved(id));
    Ok(Reply::Ok)
}

pub(super) fn remove_tokens(d: &mut ChangeBuilder<'_>, agent: AgentId) {
    let state = d.state;
    for token in state.tokens().filter(|token| token.agent == Some(agent)) {
        d.push(AccessChange::TokenRemoved(token.id));
    }
}

pub(crate) fn add_runner(
    d: &mut ChangeBuilder<'_>,
    id: AgentId,
    token: TokenId,
) -> Result<Reply, Rejection> {
    let state = d.state;
    let agent = super::known(state, id)?;
    let root = state.agent_lineage(agent).last().unwrap_or(agent);
    let mut runners: BTreeSet<TokenId> = root.runners.as_deref().cloned().unwrap_or_default();
    runners.retain(|runner| state.token(*runner).is_some());
    runners.insert(state.principal(token));
    super::run(d, &AgentCommand::SetRunners(root.id, Arc::new(runners))).map(Reply::Agent)
}

/// Refuses an approval or a higher budget from a token that has run the agent.
pub(super) fn check_supervisor(
    d: &ChangeBuilder<'_>,
    command: &AgentCommand,
) -> Result<(), Rejection> {
    let (Some(actor), AgentCommand::Answer(id, _) | AgentCommand::Resume(id, _)) =
        (&d.actor, command)
    else {
        return Ok(());
    };
    let agent = super::known(d.state, *id)?;
    check_creator(d.state, agent, actor.token)?;
    let is_runner = d.state.is_agent_runner(agent, actor.token);
    let (agent, action) = match command {
        AgentCommand::Answer(_, answer)
            if is_runner && answer.outcome == ApprovalOutcome::Approved =>
        {
            (agent, "approve its requests")
        }
        AgentCommand::Resume(_, resume)
            if is_runner && answers_approval(d.state, agent, resume) =>
        {
            (agent, "record the result of its approvals")
        }
        AgentCommand::Resume(_, resume) if raises_budget(d.state, agent, &resume.budget) => {
            match d.state.spender_run_by(agent, actor.token) {
                Some(spender) => (spender, "raise its budget"),
                None => return Ok(()),
            }
        }
        _ => return Ok(()),
    };
    let message = format!(
        "token {:?} has run agent {}, so it cannot {action}; use another token, and run new agents with one from `prismctl agent token AGENT --for program`",
        actor.name, agent.name
    );
    Err(Rejection::new(Reason::Forbidden, message))
}

/// A browser token answers on behalf of its creator, who may have run the agent since. Revoked
/// tokens are forgotten as runners, so the creator must still exist.
fn check_creator(state: &State, agent: &AgentRecord, token: TokenId) -> Result<(), Rejection> {
    if state.token(token).is_none_or(|it| it.browser.is_none()) {
        return Ok(());
    }
    let creator = state.owner(token.0).and_then(|it| state.token(it.token));
    if creator.is_some_and(|it| !state.is_agent_runner(agent, it.id)) {
        return Ok(());
    }
    let message = format!(
        "the creator of this browser token was revoked or has run agent {}, so it cannot answer approvals; get a new browser token",
        agent.name
    );
    Err(Rejection::new(Reason::Forbidden, message))
}

fn answers_approval(state: &State, agent: &AgentRecord, resume: &Resume) -> bool {
    matches!(resume.resolution, Some(Resolution::Result(_)))
        && state.agents.steps(agent.id).any(|step| {
            let is_selected = match &resume.step {
                Some(name) => *name == step.name,
                None => step.blocked.is_some() || step.state == prism_agents::StepState::Failed,
            };
            is_selected && step.kind == StepKind::Approval
        })
}

fn raises_budget(state: &State, agent: &AgentRecord, new: &Budget) -> bool {
    fn above<T: Ord>(old: Option<T>, new: Option<T>) -> bool {
        old.is_some() && new > old
    }
    let holder = state.agents.budget_holder(agent).map_or(agent, Arc::as_ref);
    let old = holder.budget.as_deref().copied().unwrap_or_default();
    above(old.cpu_time, new.cpu_time)
        || above(old.wall_time, new.wall_time)
        || above(old.tokens, new.tokens)
        || above(old.cost, new.cost)
}
