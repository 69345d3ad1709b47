//! Lists local runs and applies multi-job subcommands to them when no server is configured.

use prism_api::JobView;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{FilterArgs, JobCommand, cancel, listing, wait_all};
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{ListArgs, print_or_watch, rendered};
use crate::output::{CliOutput, Table};
use crate::server::{Server, typed, typed_all};
use crate::verb::run::{self, RunAccess};

impl FilterArgs {
    fn takes(&self, job: &Value) -> bool {
        let state = self.state.is_none_or(|s| job["status"] == s.as_str());
        let is = |field: &str, wanted: &Option<String>| {
            wanted.as_ref().is_none_or(|wanted| job[field] == **wanted)
        };
        state && is("name", &self.name) && is("group", &self.group) && is("owner", &self.owner)
    }
}

/// Whether a job has a label that is written `KEY=VALUE`.
fn has(job: &Value, label: &str) -> bool {
    let pair = label.split_once('=');
    pair.is_some_and(|(key, value)| job["labels"][key] == value)
}

/// Lists the jobs; `None` when there are none.
///
/// # Errors
/// When the output cannot be written.
pub async fn jobs(list: &ListArgs, which: &FilterArgs, out: &CliOutput) -> Option<CliResult> {
    show(list, which, out, |_| true, listing).await
}

/// Lists the sweeps; `None` when there are none.
///
/// # Errors
/// When the output cannot be written.
pub async fn sweeps<T: DeserializeOwned>(
    list: &ListArgs,
    which: &FilterArgs,
    out: &CliOutput,
    table: impl Fn(Vec<T>) -> Table,
) -> Option<CliResult> {
    show(list, which, out, |job| job["kind"] == "sweep", table).await
}

async fn show<T: DeserializeOwned>(
    list: &ListArgs,
    which: &FilterArgs,
    out: &CliOutput,
    is_meant: impl Fn(&Value) -> bool,
    table: impl Fn(Vec<T>) -> Table,
) -> Option<CliResult> {
    if !run::all(out).await.iter().any(&is_meant) {
        return None;
    }
    out.note("no server is configured or reachable; showing local runs");
    if let Some(other) = crate::server_hints::unknown_server() {
        out.note(&other);
    }
    let shown = print_or_watch(out, list.watch, async || {
        let mut jobs = run::all(out).await;
        jobs.retain(|job| is_meant(job) && which.takes(job));
        jobs.retain(|job| list.labels.iter().all(|label| has(job, label)));
        jobs.truncate(list.limit as usize);
        rendered(out, &json!({"items": jobs, "next": null}), &table)
    });
    Some(shown.await.map(|()| Exit::Ok))
}

/// Does a command that no single node can answer: about several jobs that ran here, or one that was refused.
pub async fn several(command: &JobCommand, out: &CliOutput) -> Option<CliResult> {
    match command {
        JobCommand::Wait(args)
            if (args.jobs.len() > 1 || args.group.is_some()) && run::has_any() =>
        {
            Some(wait_all::all(args, None, out).await)
        }
        JobCommand::Get { job } => {
            Some(super::print_job(&run::refused_view(job)?, out).map(|()| Exit::Ok))
        }
        JobCommand::Wait(args) => Some(
            super::print_job(&run::refused_view(args.jobs.first()?)?, out).map(|()| Exit::Failure),
        ),
        JobCommand::Cancel(args) if args.selects_several() && run::has_any() => {
            Some(cancel::cancel_local(args, out).await)
        }
        _ => None,
    }
}

fn not_here(which: &str) -> Failure {
    cancel::not_found(&format!("{which} among the local runs"))
}

/// The last job of this name or id.
pub(super) fn job(name: &str) -> Result<JobView, Failure> {
    typed(&run::view_of(name).ok_or_else(|| not_here(name))?)
}

/// Jobs by one of their fields, the newest first.
pub(super) async fn find(
    field: &str,
    value: &str,
    out: &CliOutput,
) -> Result<Vec<JobView>, Failure> {
    let mut jobs = run::all(out).await;
    jobs.retain(|job| job[field] == value);
    typed_all(&jobs)
}

/// The jobs of a group, which has some.
pub(super) async fn of_group(group: &str, out: &CliOutput) -> Result<Vec<JobView>, Failure> {
    let jobs = find("group", group, out).await?;
    match jobs.is_empty() {
        true => Err(not_here(&format!("in group {group}"))),
        false => Ok(jobs),
    }
}

/// Does something through the node of a job.
pub(super) async fn visit(
    job: &str,
    visit: RunAccess,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let done = Box::pin(run::of_last(job, visit, out, work)).await;
    done.unwrap_or_else(|| Err(not_here(job)))
}
