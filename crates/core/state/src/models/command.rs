//! Commands on the totals, budgets and prices of model calls.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::model::{ModelBudget, ModelPrice};
use prism_types::{AgentId, Id, NodeId, Reason, Rejection};

use super::record::{BudgetOverride, MeterReport};
use super::{charge, compact, pauses, removed_work};
use crate::access::audit::{AuditSubject, with_namespace};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{DataFormat, EventRecord, ModelChange, Reply, State, Subject};

/// Every answer to a node's report carries all prices.
const PRICES_MAX: usize = 256;
const MODEL_NAME_BYTES_MAX: usize = 200;

/// A command on metered model calls.
#[derive(Clone, Debug)]
pub enum ModelCommand {
    /// Replaces the budget of a job, sandbox, workload or agent, until its spec changes the same limits.
    SetBudget {
        /// The work.
        work: Id,
        /// All of its limits.
        budget: ModelBudget,
    },
    /// Lets work make calls again after an unmetered reply.
    AcceptUnmetered(Id),
    /// Sets or removes the operator's price of a model.
    SetPrice(String, Option<Box<ModelPrice>>),
    /// Adds the growth of each meter since its mark.
    Record(Vec<MeterReport>),
    /// Pauses an agent if one of its limits on cost or tokens is spent.
    PauseAgent(AgentId),
    /// Ends such a pause if none is spent.
    ContinueAgent(AgentId),
    /// Forgets removed work that no node can report on. For each node that was just read, has the
    /// jobs and instances that still have a meter there.
    ReleaseOwners(BTreeMap<NodeId, BTreeSet<Id>>),
    /// Merges old rows and removes obsolete records. Monthly totals do not change.
    Compact {
        /// Above this many rows, recent days are merged too, and then nodes.
        max_rows: usize,
    },
}

impl AreaCommand for ModelCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        d.state
            .require_format(DataFormat::Turns, "model budgets and prices")?;
        match self {
            Self::SetBudget { work, budget } => set_budget(d, *work, *budget)?,
            Self::AcceptUnmetered(work) => accept_unmetered(d, *work)?,
            Self::SetPrice(model, price) => set_price(d, model, price.as_deref())?,
            Self::Record(reports) => charge::record(d, reports),
            Self::PauseAgent(id) => pauses::pause(d, *id),
            Self::ContinueAgent(id) => pauses::lift(d, *id),
            Self::ReleaseOwners(metered) => removed_work::release(d, metered),
            Self::Compact { max_rows } => compact::compact(d, *max_rows),
        }
        Ok(Reply::Ok)
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        let subject = match self {
            Self::SetBudget { work, .. } | Self::AcceptUnmetered(work) => state.work_subject(*work),
            _ => None,
        };
        with_namespace(state, subject.unwrap_or(Subject::Cluster))
    }

    fn refine_audit(&self, _: &ChangeBuilder<'_>, event: &mut EventRecord) {
        if let Self::SetPrice(model, _) = self {
            event.resource = Some(format!("model-price/{model}"));
        }
    }
}

/// Checks that the work exists, and that an agent's program does not lift its own limits.
fn check_work(d: &ChangeBuilder<'_>, work: Id) -> Result<(), Rejection> {
    let state = d.state;
    if state.work_subject(work).is_none() {
        let message = format!("there is no job, sandbox, workload or agent {work}");
        return Err(Rejection::new(Reason::NotFound, message));
    }
    if let Some(actor) = &d.actor
        && let Some(agent) = state.agents.agent(AgentId(state.top_level_work(work)))
        && let Some(agent) = state.spender_run_by(agent, actor.token)
    {
        let message = format!(
            "token {:?} has run agent {}, so it cannot change its model budget; use another token",
            actor.name, agent.name
        );
        return Err(Rejection::new(Reason::Forbidden, message));
    }
    Ok(())
}

fn set_budget(d: &mut ChangeBuilder<'_>, work: Id, budget: ModelBudget) -> Result<(), Rejection> {
    check_work(d, work)?;
    let replaces = d.state.spec_model_budget(work);
    let new = BudgetOverride::of(budget, replaces);
    if d.state.budget_override(work) != new.as_ref() {
        d.push(ModelChange::Budget(work, new.map(Box::new)));
    }
    Ok(())
}

fn accept_unmetered(d: &mut ChangeBuilder<'_>, work: Id) -> Result<(), Rejection> {
    check_work(d, work)?;
    let top = d.state.top_level_work(work);
    let total = d.state.work_total(top).copied();
    if let Some(mut total) = total.filter(|it| it.has_unaccepted) {
        total.has_unaccepted = false;
        d.push(ModelChange::WorkTotal(top, Some(Box::new(total))));
    }
    Ok(())
}

fn set_price(
    d: &mut ChangeBuilder<'_>,
    model: &str,
    price: Option<&ModelPrice>,
) -> Result<(), Rejection> {
    check_model_name(model)?;
    let state = d.state;
    let prices = &state.models.prices;
    let old = prices.get(model);
    if old.is_none() && price.is_none() {
        let message = format!(
            "model {model:?} has no price override; list them with `prismctl model price ls`"
        );
        return Err(Rejection::new(Reason::NotFound, message));
    }
    if old.is_none() && prices.len() >= PRICES_MAX {
        let message = format!(
            "the limit of {PRICES_MAX} price overrides is reached; remove one with `prismctl model price rm MODEL`"
        );
        return Err(Rejection::new(Reason::LimitReached, message));
    }
    if old != price {
        let price = price.copied().map(Box::new);
        d.push(ModelChange::Price(model.to_owned(), price));
    }
    Ok(())
}

fn check_model_name(model: &str) -> Result<(), Rejection> {
    let stem = model.strip_suffix('*').unwrap_or(model);
    let is_printable = |c: char| !c.is_control() && !c.is_whitespace() && c != '*';
    if (1..=MODEL_NAME_BYTES_MAX).contains(&model.len()) && stem.chars().all(is_printable) {
        return Ok(());
    }
    let shown = &model[..model.floor_char_boundary(60)];
    let message = format!(
        "invalid model name {shown:?}: use 1 to {MODEL_NAME_BYTES_MAX} bytes without spaces, with `*` only at the end"
    );
    Err(Rejection::new(Reason::Invalid, message))
}
