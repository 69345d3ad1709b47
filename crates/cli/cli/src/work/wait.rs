//! `wait`: waits until work has finished, or a service is ready.

use clap::Args;
use prism_api::{WorkType, WorkloadState, routes};
use prism_types::{Millis, Reason, parse_duration};
use serde_json::json;

use super::NameArgs;
use super::find::{SearchScope, service_workload};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format, Table};
use crate::server::Server;
use crate::verb::job::{self, JobCommand};
use crate::verb::workload::settle;
use crate::verb::workload::wait::{LONG_POLL, TimeLimit};
use crate::verb::{agent, build, pipeline};

const AWAITED: SearchScope = SearchScope {
    kinds: &[
        WorkType::Job,
        WorkType::Sweep,
        WorkType::Pipeline,
        WorkType::Agent,
        WorkType::Build,
        WorkType::Workload,
        WorkType::Stack,
    ],
    prefers_active: false,
};

/// Wait until work has finished, or a service is ready.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl wait train
  prismctl wait agent/research --time-limit 2h

The exit code reports the outcome of a job, sweep, pipeline, agent or build, or
of the latest update of a workload or stack. An agent that is paused or parked
counts as failed. Ctrl-C leaves the work running.")]
pub struct WorkWaitArgs {
    #[command(flatten)]
    pub(super) name: NameArgs,
    /// Stop waiting after this time, such as 10m, and exit with status 124
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(super) time_limit: Option<Millis>,
}

impl WorkWaitArgs {
    pub(super) fn for_job(&self, name: &str) -> JobCommand {
        JobCommand::Wait(job::WaitArgs {
            jobs: vec![name.to_owned()],
            group: None,
            time_limit: self.time_limit,
        })
    }

    pub(super) async fn run(self, server: &Server, out: &CliOutput) -> CliResult {
        server.client().enable_outage_wait();
        let (work, limit) = (self.name.name(), TimeLimit::start(self.time_limit));
        match limit.look_up(work.kind_in(AWAITED, server)).await? {
            WorkType::Agent => agent::wait(work.name, limit, server, out).await,
            WorkType::Pipeline => pipeline::wait(work.name, limit, server, out).await,
            WorkType::Build => {
                let finished = async {
                    let mut view = server.call(routes::BuildGet.at(work.name)).await?;
                    while !view.status.is_final() {
                        let next = routes::BuildGet.at(view.id.to_string());
                        view = server.call(next.waiting(LONG_POLL)).await?;
                    }
                    crate::image_build::outcome(view)
                };
                let view = limit.run(Millis(u64::MAX), "the build continues", finished);
                build::print_image(&view.await??, out)?;
                Ok(Exit::Ok)
            }
            WorkType::Workload => services(&[work.name.to_owned()], limit, server, out).await,
            WorkType::Stack => {
                let names = limit.look_up(workloads_of(work.name, server)).await?;
                services(&names, limit, server, out).await
            }
            _ => job::run(self.for_job(work.name), server, out).await,
        }
    }
}

/// The workloads of `STACK` or `STACK/SERVICE`.
async fn workloads_of(name: &str, server: &Server) -> Result<Vec<String>, Failure> {
    if name.contains('/') {
        return Ok(vec![service_workload(name, server).await?]);
    }
    let stack = server.call(routes::StackGet.at(name)).await?;
    let lasting = stack
        .services
        .into_iter()
        .filter(|it| it.one_off != Some(true) && it.status != WorkloadState::Deleting);
    let names = Vec::from_iter(lasting.map(|it| it.workload.name));
    if names.is_empty() {
        let why = format!(
            "stack {name} is {} and has no service to wait for",
            stack.status
        );
        return Err(Failure::internal(why).with_reason(Reason::WrongState, ""));
    }
    Ok(names)
}

async fn services(
    names: &[String],
    limit: TimeLimit,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let mut views = Vec::new();
    for name in names {
        let view = settle::ready(name, limit, server, out).await?;
        if view.stopped {
            return Err(Failure::internal(format!("workload {name} is stopped"))
                .with_reason(Reason::WrongState, "")
                .next(crate::verb::workload::change::start_hint(&view)));
        }
        if out.format == Format::Table {
            out.print(&format!(
                "workload {name} is {}: {}/{} ready\n",
                view.status, view.ready, view.replicas
            ))?;
        }
        views.push(view);
    }
    if out.format != Format::Table {
        out.doc(&json!({"items": views}), Table::fields)?;
    }
    Ok(Exit::Ok)
}
