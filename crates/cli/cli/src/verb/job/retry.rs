//! `job retry`: rerun failed and cancelled tasks, optionally with new limits.

use prism_api::{JobView, routes};
use prism_spec::required_target;
use prism_types::{Bytes, JobId, JobState, MilliCpu, Reason};

use super::cancel::oldest_first;
use super::{TaskSelection, send_and_print, tasks_request};
use crate::bulk;
use crate::exit::Failure;
use crate::listing::fetch_all;
use crate::output::CliOutput;
use crate::server::Server;

/// Retry failed and cancelled tasks.
#[derive(clap::Args, Debug)]
pub struct RetryArgs {
    /// Job IDs or names; a name selects the newest such job, and `NAME.3` its task 3
    #[arg(required = true, value_name = "JOB")]
    pub(super) jobs: Vec<String>,
    #[command(flatten)]
    only: TaskSelection,
    /// New number of CPUs per task, such as 2 or 500m
    #[arg(long)]
    cpu: Option<MilliCpu>,
    /// New memory limit per task, such as 4Gi
    #[arg(long)]
    memory: Option<Bytes>,
    /// New disk space per task, such as 10Gi
    #[arg(long)]
    disk: Option<Bytes>,
    /// New time limit per attempt, such as 5m, or `none`
    #[arg(long, value_name = "TIME")]
    time_limit: Option<String>,
    /// New maximum number of concurrent tasks, or `none` for no limit
    #[arg(long, value_name = "N")]
    concurrency: Option<String>,
    /// New number of retries for a failed task
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// New priority, from -100 to 100
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<i32>,
}

pub(super) async fn run(args: &RetryArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let retry = async |job: &str| {
        let request = tasks_request(routes::JobRetry, job, &args.only.tasks)
            .maybe("cpu", args.cpu)
            .maybe("memory", args.memory)
            .maybe("disk", args.disk)
            .maybe("timeout", args.time_limit.as_ref())
            .maybe("concurrency", args.concurrency.as_ref())
            .maybe("retries", args.retries)
            .maybe("priority", args.priority);
        send_and_print(request, server, out).await?;
        let job = job.split('.').next().unwrap_or(job);
        if let Some(warning) =
            super::unschedulable_warning(&super::resolve_id(job, server).await?, server).await
        {
            out.note(&format!(
                "{warning}; to request less, first run: prismctl job cancel {job}"
            ));
        }
        Ok(())
    };
    // Retry the oldest first. A dependent job is newer, and would be cancelled again if its
    // dependency were still failed.
    let jobs = oldest_first(&args.jobs, server).await;
    bulk::for_each_name(&jobs, ("retried", "prismctl job ls"), out, retry).await?;
    out.note("retries use the originally submitted files; submit a new job to use changed files");
    // The note is only informational.
    let _ = note_cancelled_dependents(&jobs, server, out).await;
    Ok(())
}

/// Names the recent jobs that were cancelled because one of these had failed.
async fn note_cancelled_dependents(
    jobs: &[String],
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    const RECENT: u32 = 200;
    let mut upstream = Vec::new();
    for job in jobs {
        upstream.push(
            server
                .client()
                .call(routes::JobGet.at(job.split('.').next().unwrap_or(job)))
                .await?,
        );
    }
    let request = routes::JobList.query("state", JobState::Cancelled);
    let cancelled = fetch_all(server, request, RECENT).await?;
    for job in cancelled.into_iter().rev() {
        let depends_on = |dependency: &JobView| {
            let refers_to = |word: &str| {
                word == dependency.name
                    || word.parse::<JobId>().is_ok_and(|id| id == dependency.id)
                    || Some(word) == dependency.group.as_deref()
            };
            let mut required = job.after.iter().filter_map(|entry| required_target(entry));
            dependency.id < job.id
                && dependency.namespace == job.namespace
                && (required.any(refers_to)
                    || job.inputs.iter().flatten().any(|it| it.id == dependency.id))
        };
        if job.reason == Some(Reason::DependencyFailed) && upstream.iter().any(depends_on) {
            out.note(&format!(
                "dependent job {} stays cancelled until you run: prismctl job retry {}",
                job.name, job.id
            ));
            upstream.push(job);
        }
    }
    Ok(())
}
