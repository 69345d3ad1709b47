//! `agent get`, and the reads that other subcommands share with it.

use clap::Args;
use prism_api::agent::{AgentView, ApprovalView};
use prism_api::{ApiRequest, routes};
use prism_types::Reason;
use serde_json::Value;

use super::{ALL_ITEMS, advice, show};
use crate::exit::Failure;
use crate::listing::{self, WatchArgs};
use crate::output::{CliOutput, Format, Table, doc, text};
use crate::server::{Server, typed};
use crate::verb::model::metered_summary;

/// Number of steps, of sub-agents and of forks in the summary.
const SUMMARY_ROWS: u64 = 20;

/// Show an agent with its steps, sub-agents, approvals and budget.
#[derive(Args, Debug)]
pub struct GetArgs {
    /// Agent name or ID
    agent: String,
    /// List only the steps, without the limit of 20
    #[arg(long)]
    steps: bool,
    /// Show only this step, with its full result
    #[arg(long, value_name = "NAME", conflicts_with = "steps")]
    step: Option<String>,
    #[command(flatten)]
    watch: WatchArgs,
}

pub(super) async fn run(args: &GetArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let steps = routes::AgentSteps.at(&args.agent);
    if args.steps {
        return listing::show_json(
            server,
            out,
            steps.untyped(),
            ALL_ITEMS,
            args.watch,
            &show::steps,
        )
        .await;
    }
    let render = async || {
        let Some(name) = &args.step else {
            return summary(&args.agent, server, out).await;
        };
        let found = items(steps.clone().query("step", name), server).await?;
        match found.first() {
            Some(step) if out.format == Format::Table => Ok(doc::yaml(step)),
            Some(step) => Ok(out.format_doc(step, Table::fields)),
            None => Err(
                Failure::internal(format!("agent {} has no step {name:?}", args.agent))
                    .with_reason(Reason::NotFound, "")
                    .next("list the steps with --steps"),
            ),
        }
    };
    listing::print_or_watch(out, args.watch, render).await
}

async fn summary(name: &str, server: &Server, out: &CliOutput) -> Result<String, Failure> {
    let answer = server.request(routes::AgentGet.at(name)).await?;
    if out.format != Format::Table {
        return Ok(out.format_doc(&answer, Table::fields));
    }
    let agent: AgentView = typed(&answer)?;
    let lines = |lines: String| text::escape_lines(&lines) + "\n";
    let more = |total: u64, command: String| match total.saturating_sub(SUMMARY_ROWS) {
        0 => String::new(),
        hidden => lines(format!("{hidden} more: {command}")),
    };
    let mut fields = show::fields(&agent, &answer);
    if let Some(origin) = agent.fork_origin() {
        fields.row(["forked from", &origin]);
    }
    if let Some(holder) = &agent.budget_of {
        fields.row(["budget", &format!("shared with {holder} and its forks")]);
    }
    if let Some(metered) = metered_summary(&agent.id.to_string(), server).await? {
        fields.row(["model calls", &metered]);
    }
    let mut sections = vec![out.rendered(&fields)];
    let steps = request(routes::AgentSteps, &agent)
        .query("order", "desc")
        .query("limit", SUMMARY_ROWS);
    match items(steps, server).await {
        Ok(steps) if steps.is_empty() => {}
        Ok(mut steps) => {
            steps.reverse();
            let all = advice::command("get --steps", &agent);
            sections.push(out.rendered(&show::steps(&steps)?) + &more(agent.steps, all));
        }
        // An agent that has lost its archived journal must still show why it is parked.
        Err(e) => sections.push(lines(format!("cannot read the steps: {}", e.message()))),
    }
    for (count, filter, subcommand) in [
        (agent.children, "parent", "ls --parent"),
        (agent.forks, "forked_from", "ls --forked-from"),
    ] {
        let related = routes::AgentList
            .query("namespace", &agent.namespace)
            .query(filter, &agent.name)
            .query("limit", SUMMARY_ROWS);
        if count > 0
            && let Some(page) = if_allowed(server.call(related).await)?
        {
            let all = advice::command(subcommand, &agent);
            sections.push(out.rendered(&show::agents(page.items)) + &more(count, all));
        }
    }
    sections.extend(
        approvals(&agent, server)
            .await?
            .iter()
            .map(advice::approval)
            .map(lines),
    );
    let warnings = advice::warnings(&agent).join("\n");
    sections.extend((!warnings.is_empty()).then(|| lines(warnings)));
    sections.extend(advice::notice(&agent).map(lines));
    Ok(sections.join("\n"))
}

/// Starts a request about an agent, in that agent's namespace.
pub(super) fn request<B, R>(route: ApiRequest<B, R>, agent: &AgentView) -> ApiRequest<B, R> {
    route.at(&agent.name).query("namespace", &agent.namespace)
}

pub(super) async fn view(name: &str, server: &Server) -> Result<AgentView, Failure> {
    server.call(routes::AgentGet.at(name)).await
}

/// Returns the first page of a list as JSON.
async fn items<R>(request: ApiRequest<(), R>, server: &Server) -> Result<Vec<Value>, Failure> {
    typed(&server.request(request).await?["items"])
}

/// Returns the first pending approvals of an agent and its descendants.
pub(super) async fn approvals(
    agent: &AgentView,
    server: &Server,
) -> Result<Vec<ApprovalView>, Failure> {
    let request = routes::ApprovalList
        .query("namespace", &agent.namespace)
        .query("agent", &agent.name);
    let page = if_allowed(server.call(request).await)?;
    Ok(page.map_or_else(|| agent.approvals.clone(), |page| page.items))
}

/// A token for one agent cannot list agents or approvals, so its commands omit them.
pub(super) fn if_allowed<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(e) if e.reason() == Some(Reason::Forbidden) => Ok(None),
        result => result.map(Some),
    }
}
