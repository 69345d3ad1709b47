//! `agent pause`, `resume` and `rm`.

use std::time::Duration;

use clap::Args;
use prism_api::agent::{AgentState, AgentView, ResumeBody};
use prism_api::{ApiRequest, Op, routes};
use prism_types::{Millis, Reason, parse_duration};

use super::budget::BudgetArgs;
use super::select::{self, SelectorArgs};
use super::{advice, follow, get, show};
use crate::exit::Failure;
use crate::impact::ImpactReport;
use crate::model_args::ModelLimitArgs;
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::model::limit_update;
use crate::verb::workload::wait::{STALL_LIMIT, TimeLimit};
use crate::{bulk, json_arg};

pub(super) const LIST: &str = "prismctl agent ls";
const REMOVAL_POLL: Duration = Duration::from_millis(100);

/// The agents to change.
#[derive(Args, Debug)]
pub struct AgentNames {
    /// Agent names or IDs
    #[arg(required = true, value_name = "AGENT")]
    pub(super) agents: Vec<String>,
}

/// Resume paused, parked or failed agents.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent resume research --max-cost 20
  prismctl agent resume coder --max-model-usd 50
  prismctl agent resume billing --result '{\"paid\": true}'
  prismctl agent resume --type chat --reason attempts_exhausted

Finished steps keep their results. If a step's outcome is unknown or its input
has changed, check whether it took effect and give --retry, --result or --fail.")]
pub struct ResumeArgs {
    /// Agent name or ID
    #[arg(required_unless_present_any = select::FLAGS, conflicts_with_all = select::FLAGS)]
    agent: Option<String>,
    #[command(flatten)]
    selector: SelectorArgs,
    /// Run the step again
    #[arg(long, group = "decision")]
    retry: bool,
    /// Record this result for the step: JSON, plain text, @FILE, or - for standard input
    #[arg(
        long,
        value_name = "VALUE",
        group = "decision",
        conflicts_with_all = select::FLAGS,
        allow_negative_numbers = true
    )]
    result: Option<String>,
    /// Record the step as failed
    #[arg(long, group = "decision")]
    fail: bool,
    /// Let a diverged program run its new steps, which can repeat recorded effects
    #[arg(long)]
    accept_divergence: bool,
    /// Skip a step that an upgrade added, for all earlier messages; --result gives its result
    #[arg(long, conflicts_with_all = ["retry", "fail", "accept_divergence", "step"])]
    skip: bool,
    /// Fail the turn in progress without running it further, and serve the next message
    #[arg(long, conflicts_with_all = ["decision", "accept_divergence", "skip"])]
    skip_turn: bool,
    /// The step to decide [default: the step that parked the agent]
    #[arg(long, value_name = "NAME", requires = "decision")]
    step: Option<String>,
    #[command(flatten)]
    budget: BudgetArgs,
    #[command(flatten)]
    model_limits: ModelLimitArgs,
}

/// Cancel agents and delete their journals, directories and sub-agents.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent rm research
  prismctl agent rm --type chat --state completed,failed

`agent ls` with the same flags shows which agents would be removed.")]
pub struct RemoveArgs {
    /// Agent names or IDs
    #[arg(value_name = "AGENT", required_unless_present_any = select::FLAGS, conflicts_with_all = select::FLAGS)]
    agents: Vec<String>,
    #[command(flatten)]
    selector: SelectorArgs,
    /// Return without waiting for the removal
    #[arg(short, long)]
    detach: bool,
    /// Stop waiting after this long and exit with status 124 [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(super) time_limit: Option<Millis>,
}

impl AgentNames {
    pub(super) async fn apply(
        &self,
        route: ApiRequest<(), prism_api::agent::AgentView>,
        done: &str,
        server: &Server,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        let one = async |name: &str| {
            let (agent, answer) = server.fetch(route.clone().at(name)).await?;
            show::confirm(&answer, &advice::status(&agent), out)
        };
        bulk::for_each_name(&self.agents, (done, LIST), out, one).await
    }
}

pub(super) async fn resume(
    args: ResumeArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let body = ResumeBody {
        step: args.step,
        retry: args.retry.then_some(true),
        result: args.result.as_deref().map(json_arg::read).transpose()?,
        fail: args.fail.then_some(true),
        accept_divergence: args.accept_divergence.then_some(true),
        skip: args.skip.then_some(true),
        skip_turn: args.skip_turn.then_some(true),
        release: None,
        budget: args.budget.body(),
    };
    let limits = limit_update(&args.model_limits);
    let set_limits = limits.as_ref().map(|update| {
        move |it: &AgentView| {
            routes::ModelBudgetSet
                .at(it.id.to_string())
                .json(update)
                .untyped()
        }
    });
    let Some(name) = &args.agent else {
        let mut agents = args.selector.fetch(server).await?;
        agents.retain(is_resumable);
        if let Some(request) = &set_limits {
            select::apply(&agents, request, "set the model budget of", server, out).await?;
        }
        let request = |it: &AgentView| {
            routes::AgentResume
                .at(it.id.to_string())
                .exact_json(&body)
                .untyped()
        };
        let resumed = select::apply(&agents, &request, "resumed", server, out).await?;
        return select::report(&resumed, "resumed", out);
    };
    let agent = get::view(name, server).await?;
    if let Some(request) = &set_limits {
        server.request(request(&agent)).await?;
    }
    let request = get::request(routes::AgentResume, &agent).exact_json(&body);
    let (resumed, answer) = server.fetch(request).await.map_err(|e| match e.reason() {
        Some(Reason::Forbidden | Reason::Unauthenticated) => e,
        _ => e.or_next(advice::next_step(&agent)),
    })?;
    show::confirm(&answer, &advice::status(&resumed), out)
}

/// An agent that is paused with its parent resumes with it.
fn is_resumable(agent: &AgentView) -> bool {
    matches!(
        agent.state,
        AgentState::Paused | AgentState::Parked | AgentState::Failed
    ) && agent.reason.as_deref() != Some("parent_paused")
}

async fn remove_selected(
    args: &RemoveArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let agents = args.selector.fetch(server).await?;
    let request = |it: &AgentView| routes::AgentDelete.at(it.id.to_string()).untyped();
    let removed = select::apply(&agents, &request, "removed", server, out).await?;
    if args.detach {
        return select::report(&removed, "removing", out);
    }
    let limit = TimeLimit::start(args.time_limit);
    for agent in &agents {
        await_removal(agent, limit, server).await?;
    }
    select::report(&removed, "removed", out)
}

fn pending_removal(agent: &AgentView) -> String {
    format!("agent {} will be removed once it has stopped", agent.name)
}

async fn await_removal(
    agent: &AgentView,
    limit: TimeLimit,
    server: &Server,
) -> Result<(), Failure> {
    while follow::refresh(agent, server).await?.is_some() {
        let pause = tokio::time::sleep(REMOVAL_POLL);
        limit
            .run(STALL_LIMIT, &pending_removal(agent), pause)
            .await
            .map_err(Failure::after_change)?;
    }
    Ok(())
}

pub(super) async fn remove(
    args: &RemoveArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    if args.agents.is_empty() {
        return remove_selected(args, server, out).await;
    }
    let one = async |name: &str| -> Result<(), Failure> {
        let agent = get::view(name, server).await?;
        let impact = ImpactReport::of(Op::AgentDelete, &agent.id.to_string(), server).await?;
        server
            .request(get::request(routes::AgentDelete, &agent))
            .await?;
        impact.print(out);
        if args.detach {
            out.note(&pending_removal(&agent));
            return Ok(());
        }
        await_removal(&agent, TimeLimit::start(args.time_limit), server).await?;
        out.note(&format!("removed agent {name}"));
        Ok(())
    };
    bulk::for_each_name(&args.agents, ("removed", LIST), out, one).await
}
