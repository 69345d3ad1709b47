//! `agent logs`: print an agent's output. Each node keeps the output of the runs that it hosted.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use prism_api::agent::{AgentState, AgentView};
use prism_api::{Stream, routes};
use prism_client::LogsQuery;
use prism_types::{NodeId, Reason, ReplayLineFilter};

use super::{follow, get, stream};
use crate::exit::{Exit, Failure};
use crate::output::CliOutput;
use crate::output::screen::TerminalFilter;
use crate::server::Server;
use crate::verb::job::copy_to;
use crate::verb::merged_log::{LogFilterArgs, MergedLog};
use crate::verb::workload::logs::is_unavailable;
use crate::verb::workload::tail;

/// The agent may continue elsewhere, so a lost node must not hold up the reader.
const OPEN_WAIT: Duration = Duration::from_secs(10);

/// Print the output of an agent.
///
/// Lines from replays are omitted, unless they match --grep.
#[derive(Args, Debug)]
pub struct LogsArgs {
    /// Agent name or ID
    agent: String,
    /// Keep printing, across restarts and waits, until the agent finishes
    #[arg(short, long)]
    pub follow: bool,
    #[command(flatten)]
    filter: LogFilterArgs,
    /// Print the text that this step's latest attempt has streamed instead
    #[arg(long, value_name = "NAME", conflicts_with_all = ["tail", "since", "until", "grep", "timestamps"])]
    step: Option<String>,
}

impl LogsArgs {
    pub(crate) fn new(agent: &str, follow: bool, filter: &LogFilterArgs) -> Self {
        Self {
            agent: agent.to_owned(),
            follow,
            filter: filter.clone(),
            step: None,
        }
    }
}

pub(crate) async fn run(args: &LogsArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let agent = get::view(&args.agent, server).await?;
    if let Some(step) = &args.step {
        return stream::print(&agent, step, args.follow, server, out).await;
    }
    let mut logs = LogReader::new(args.filter.lines.tail, false, server, out);
    let request =
        get::request(routes::AgentLogLines, &agent).flag("partial", args.filter.is_unset());
    if (args.follow || agent.fence > 0 && !agent.external)
        && let Some(log) =
            MergedLog::open(request.untyped(), &args.filter, args.follow, server).await?
    {
        return Box::pin(print_merged(log, &agent, args.follow, logs)).await;
    }
    match agent.node {
        _ if args.follow => {
            if follow::until(AgentState::is_finished, &agent, logs)
                .await?
                .is_none()
            {
                out.note(&format!("agent {} was removed", agent.name));
            }
        }
        Some(node) => {
            logs.print(&agent, node).await?;
            logs.print_warnings(&agent);
        }
        None => out.note(&format!("agent {} has not run on a node", agent.name)),
    }
    Ok(())
}

/// Prints the log beside the agent's warnings and requests for approval.
async fn print_merged(
    log: MergedLog,
    agent: &AgentView,
    follows: bool,
    mut notices: LogReader<'_>,
) -> Result<(), Failure> {
    let (server, out) = (notices.server, notices.out);
    let mut output = std::pin::pin!(log.print(server, out));
    if !follows {
        let exit = output.await?;
        notices.print_warnings(agent);
        return match exit {
            Exit::Ok => Ok(()),
            _ => Err(Failure::internal("the log is incomplete")
                .with_reason(Reason::Lost, "")
                .with_exit(exit)),
        };
    }
    tokio::select! {
        printed = &mut output => {
            printed?;
        }
        ended = follow::until(AgentState::is_finished, agent, notices.without_output()) => {
            ended?;
            output.await?;
        }
    }
    if follow::refresh(agent, server).await?.is_none() {
        out.note(&format!("agent {} was removed", agent.name));
    }
    Ok(())
}

/// Prints the output that it has not printed before.
pub(super) struct LogReader<'a> {
    pub(super) server: &'a Server,
    pub(super) out: &'a CliOutput,
    tail: Option<u32>,
    stderr_only: bool,
    cursors: BTreeMap<(NodeId, Stream), (LogsQuery, ReplayLineFilter, TerminalFilter)>,
    last_node: Option<NodeId>,
    /// The fence of a run that has ended and was printed in full.
    drained: Option<u64>,
    has_warned: bool,
    skips_output: bool,
    shown_warnings: Vec<String>,
}

impl<'a> LogReader<'a> {
    pub(super) fn new(
        tail: Option<u32>,
        stderr_only: bool,
        server: &'a Server,
        out: &'a CliOutput,
    ) -> Self {
        Self {
            server,
            out,
            tail,
            stderr_only,
            cursors: BTreeMap::new(),
            last_node: None,
            drained: None,
            has_warned: false,
            skips_output: false,
            shown_warnings: Vec::new(),
        }
    }

    /// Prints only the agent's warnings.
    pub(super) fn without_output(mut self) -> Self {
        self.skips_output = true;
        self
    }

    /// Reads the agent's node, and the rest from its previous node after a move.
    pub(super) async fn catch_up(&mut self, agent: &AgentView) -> Result<(), Failure> {
        let previous = std::mem::replace(&mut self.last_node, agent.node);
        if self.skips_output || self.drained == Some(agent.fence) {
            return Ok(());
        }
        for node in previous
            .filter(|_| previous != agent.node)
            .into_iter()
            .chain(agent.node)
        {
            let result = self.print(agent, node).await;
            self.drained = (result.is_ok() && agent.instance.is_none()).then_some(agent.fence);
            match result {
                Ok(()) => self.has_warned = false,
                Err(e) if !is_unavailable(&e) => return Err(e),
                Err(e) if matches!(e.reason(), Some(Reason::NotFound | Reason::WrongState)) => {}
                Err(_) if self.has_warned => {}
                Err(e) => {
                    self.out
                        .note(&format!("some output is unavailable: {}", e.message()));
                    self.has_warned = true;
                }
            }
        }
        self.tail = None;
        Ok(())
    }

    pub(super) fn print_warnings(&mut self, agent: &AgentView) {
        let shown = std::mem::replace(&mut self.shown_warnings, super::advice::warnings(agent));
        for warning in self.shown_warnings.iter().filter(|it| !shown.contains(it)) {
            self.out.note(warning);
        }
    }

    async fn print(&mut self, agent: &AgentView, node: NodeId) -> Result<(), Failure> {
        let (client, out) = (self.server.client(), self.out);
        for stream in [Stream::Stdout, Stream::Stderr] {
            let open = async |query: &LogsQuery| {
                let request = get::request(routes::AgentLogs, agent)
                    .query("node", node)
                    .query("stream", stream)
                    .maybe("offset", query.offset);
                match tokio::time::timeout(OPEN_WAIT, client.stream(request)).await {
                    Ok(opened) => opened.map_err(Failure::from),
                    Err(_) => Err(Failure::internal(format!("node {node} does not respond"))
                        .with_reason(Reason::Timeout, "")),
                }
            };
            let is_stderr = self.stderr_only || stream == Stream::Stderr;
            let (query, replays, screen) = self.cursors.entry((node, stream)).or_default();
            if let Some(lines) = self.tail {
                query.offset = Some(tail::offset(open(&LogsQuery::default()).await?, lines).await?);
            }
            let mut write = async |data: &[u8]| {
                let shown = replays.feed(data);
                match out.forward(is_stderr, screen, &shown).await {
                    Err(closed) if closed.is_quiet() && out.ignores_broken_pipe => Ok(()),
                    written => written,
                }
            };
            copy_to(out, &mut write, query, &open).await?;
        }
        Ok(())
    }
}
