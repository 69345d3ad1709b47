//! `calls`: lists metered model calls, or shows one with its bodies.

use std::cell::{Cell, RefCell};

use clap::Args;
use prism_api::{ApiRequest, LIMIT_MAX, ModelCallPage, ModelCallView, log_time, routes};
use serde_json::{Value, json};

use super::call_table;
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{WatchArgs, print_or_watch};
use crate::output::{CliOutput, Format, Table, doc, text};
use crate::server::{Server, now, typed_all};
use crate::verb::workload::select::workload_name;
use crate::work::metered::{MeteredWork, local_job};

/// List metered model calls, newest first.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl calls
  prismctl calls chat/alice --turn 12
  prismctl calls job/label --since 1h -o csv
  prismctl calls --id 01k8z3v6m0000000000000000a-3

Prism records the calls of work that was started with --model-api. A ~ marks an
estimate. If a node with calls does not respond, the exit status is 3. Without
a server, NAME is a local run, by default the latest one.")]
pub struct CallsArgs {
    /// Name or ID; KIND/NAME selects a kind, STACK/SERVICE a service, and JOB.INDEX a task [default: all work]
    #[arg(value_name = "NAME", value_parser = workload_name)]
    pub work: Option<String>,
    /// Show only this call, with its bodies if they were kept
    #[arg(long, conflicts_with_all = ["turn", "model", "since", "limit", "watch"])]
    id: Option<String>,
    /// Show only the calls of this turn of an agent
    #[arg(long, value_name = "N")]
    turn: Option<u64>,
    /// Show only the calls to this model
    #[arg(long)]
    model: Option<String>,
    /// Show calls from this time on: an age such as 10m, a UTC date, or a time such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Maximum number of calls to show
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
    #[command(flatten)]
    watch: WatchArgs,
}

/// The merged pages of a list.
#[derive(Default)]
struct CallList {
    items: Vec<Value>,
    next: Option<String>,
    unavailable: Option<String>,
    notice: Option<String>,
}

impl CallsArgs {
    /// The job that the command would read if it refers to a local run.
    pub fn job(&self) -> Option<&str> {
        local_job(self.work.as_deref()?)
    }

    /// Runs the command.
    pub async fn run(&self, server: &Server, out: &CliOutput) -> CliResult {
        let mut request = routes::ModelCallList
            .maybe("turn", self.turn)
            .maybe("model", self.model.as_ref())
            .maybe("since", self.since.as_ref().map(|it| log_time(it, now())));
        if let Some(name) = &self.work {
            let work = MeteredWork::find(name, server).await?;
            request = request
                .query("namespace", work.namespace)
                .maybe("task", work.task);
            request
                .query
                .extend(work.ids.into_iter().map(|id| ("work", id)));
        }
        match &self.id {
            Some(id) => show_call(id, server, out).await.map(|()| Exit::Ok),
            None => self.show_list(&request, server, out).await,
        }
    }

    async fn show_list(
        &self,
        request: &ApiRequest<(), ModelCallPage>,
        server: &Server,
        out: &CliOutput,
    ) -> CliResult {
        let (exit, reported) = (Cell::new(Exit::Ok), RefCell::new(Vec::new()));
        let render = async || {
            let list = fetch(request, self.limit, server).await?;
            let gaps = Vec::from_iter(list.unavailable.iter().chain(&list.notice).cloned());
            if reported.replace(gaps.clone()) != gaps {
                gaps.iter().for_each(|gap| out.note(gap));
            }
            if list.unavailable.is_some() {
                exit.set(Exit::Partial);
            }
            if list.next.is_some() && !self.watch.watch {
                out.note("there are more calls: raise --limit to see them");
            }
            if out.format == Format::Table && list.items.is_empty() && !self.watch.watch {
                out.note("found no model calls");
                return Ok(String::new());
            }
            format_list(&list, out)
        };
        print_or_watch(out, self.watch, render).await?;
        Ok(exit.get())
    }
}

async fn fetch(
    request: &ApiRequest<(), ModelCallPage>,
    limit: u32,
    server: &Server,
) -> Result<CallList, Failure> {
    let mut list = CallList::default();
    loop {
        let size = (limit as usize - list.items.len()).min(LIMIT_MAX as usize);
        let request = request.clone().query("limit", size);
        let (page, mut json) = server.fetch(request.maybe("cursor", list.next)).await?;
        if let Value::Array(items) = json["items"].take() {
            list.items.extend(items);
        }
        list.next = page.next;
        list.unavailable = list.unavailable.or(page.unavailable);
        list.notice = list.notice.or(page.notice);
        if list.next.is_none() || list.items.len() >= limit as usize {
            return Ok(list);
        }
    }
}

fn format_list(list: &CallList, out: &CliOutput) -> Result<String, Failure> {
    Ok(match out.format {
        Format::Table => out.rendered(&call_table::list(&typed_all(&list.items)?)),
        Format::Ndjson => list.items.iter().map(doc::json_line).collect(),
        Format::Json | Format::Yaml | Format::Csv => {
            let page = json!({
                "items": list.items,
                "next": list.next,
                "unavailable": list.unavailable,
                "notice": list.notice,
            });
            out.format_doc(&page, Table::fields)
        }
    })
}

async fn show_call(id: &str, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let (call, answer): (ModelCallView, _) = server.fetch(routes::ModelCallGet.at(id)).await?;
    out.doc(&answer, || call_table::fields(&call))?;
    if out.format != Format::Table {
        return Ok(());
    }
    for (label, body) in [("request", &call.request), ("response", &call.response)] {
        if let Some(body) = body {
            out.print(&format!(
                "\n{label}:\n{}\n",
                text::escape_lines(body.trim_end())
            ))?;
        }
    }
    if call.bodies_truncated {
        out.note("a long body was kept without its middle");
    } else if call.request.is_none() {
        out.note("the bodies were not kept; to keep them, start the work with --keep-model-bodies");
    }
    Ok(())
}
