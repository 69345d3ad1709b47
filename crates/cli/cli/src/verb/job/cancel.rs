//! `job cancel`, and lookup of all jobs with a given name or group.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use prism_api::{JobView, routes};
use prism_types::{JobId, JobState, Reason};
use serde_json::{Value, json};

use super::{TaskSelection, listing, local_runs, print_job, tasks_request};
use crate::bulk;
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{fetch_all, rendered};
use crate::output::{CliOutput, human};
use crate::server::Server;
use crate::verb::run::RunAccess;

/// A list limit higher than the number of jobs that any server retains.
const LIST_LIMIT: u32 = 10_000_000;
const DEFAULT_NAMESPACE: &str = "default";

/// Cancel jobs or individual tasks; completed tasks keep their results.
#[derive(Args, Debug)]
pub struct CancelArgs {
    /// Job IDs or names; a name selects the newest such job, and `NAME.3` its task 3
    #[arg(required_unless_present = "group", value_name = "JOB")]
    pub(super) jobs: Vec<String>,
    #[command(flatten)]
    only: TaskSelection,
    /// Cancel all active jobs with this name, not only the newest
    #[arg(long, conflicts_with = "tasks")]
    all: bool,
    /// Cancel all active jobs in this group
    #[arg(long, value_name = "NAME", conflicts_with = "tasks")]
    pub(super) group: Option<String>,
}

/// Cancels the selected jobs or tasks.
pub async fn cancel(args: &CancelArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let cancel = async |job: &str| {
        if args.all {
            let named = server.call(routes::JobGet.at(job)).await?;
            let jobs = find("name", &named.name, server, true).await?;
            return cancel_all(&jobs, &format!("the name {}", named.name), server, out).await;
        }
        cancel_one(job, args, server, out).await
    };
    // Cancel the newest first, so that no job starts because an earlier one was cancelled.
    let mut jobs = oldest_first(&args.jobs, server).await;
    jobs.reverse();
    let all = async {
        let result =
            bulk::for_each_name(&jobs, ("cancelled", "prismctl job ls"), out, cancel).await;
        if let Some(group) = &args.group {
            let jobs = jobs_in_group(group, server, true).await?;
            cancel_all(&jobs, &format!("the group {group}"), server, out).await?;
        }
        result
    };
    match args.group.is_some() && !jobs.is_empty() {
        true => out.merge_documents(all).await,
        false => all.await,
    }
}

/// Sorts job names by submission order. Tasks of one job are merged, as in `fit.2,5`, so that they take one request.
pub(super) async fn oldest_first(names: &[String], server: &Server) -> Vec<String> {
    let mut jobs: Vec<(Option<JobId>, String)> = Vec::new();
    for name in names {
        let (job, task) = name.rsplit_once('.').unwrap_or((name, ""));
        let id = match names.len() {
            1 => None,
            _ => super::resolve_id(job, server).await.ok(),
        };
        let id = id.and_then(|id| id.parse().ok());
        let has_tasks = |(other, text): &&mut (_, String)| *other == id && text.contains('.');
        match jobs.iter_mut().find(has_tasks) {
            Some((Some(_), text)) if !task.is_empty() => *text = format!("{text},{task}"),
            _ => jobs.push((id, name.clone())),
        }
    }
    jobs.sort_by_key(|(id, _)| *id);
    jobs.into_iter().map(|(_, name)| name).collect()
}

async fn cancel_one(
    job: &str,
    args: &CancelArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let (view, response) = server
        .fetch(tasks_request(routes::JobCancel, job, &args.only.tasks))
        .await?;
    print_job(&response, out)?;
    if args.only.tasks.is_empty() {
        note_still_active(job, &view, server, out).await;
    }
    Ok(())
}

impl CancelArgs {
    pub(super) fn selects_several(&self) -> bool {
        self.jobs.len() > 1 || self.all || self.group.is_some()
    }
}

/// Cancels local runs, each through its own embedded node.
pub(super) async fn cancel_local(args: &CancelArgs, out: &CliOutput) -> CliResult {
    let (mut named, mut found) = (args.jobs.clone(), Vec::new());
    if args.all {
        for job in std::mem::take(&mut named) {
            found.extend(local_runs::find("name", &local_runs::job(&job)?.name, out).await?);
        }
    }
    if let Some(group) = &args.group {
        found.extend(local_runs::group_jobs(group, out).await?);
    }
    found.retain(|job| !job.status.is_final());
    named.sort_by_cached_key(|job| std::cmp::Reverse(local_runs::job(job).ok().map(|job| job.id)));
    named.extend(found.iter().map(|job| job.id.to_string()));
    if named.is_empty() {
        out.note("all matching jobs have already finished");
    }
    let cancel = async |job: &str| {
        let work =
            async |server: &Server| cancel_one(job, args, server, out).await.map(|()| Exit::Ok);
        let name = job.rsplit_once('.').map_or(job, |(name, _task)| name);
        local_runs::access(name, RunAccess::Cancel, out, work)
            .await
            .map(drop)
    };
    bulk::for_each_name(&named, ("cancelled", "prismctl job ls"), out, cancel).await?;
    Ok(Exit::Ok)
}

/// Cancels `jobs`, which are newest first so that none starts because an earlier one was cancelled.
async fn cancel_all(
    jobs: &[JobView],
    selector: &str,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    // Jobs are cancelled by ID, so the server cannot detect that no namespace was selected.
    if let Some(job) = jobs
        .first()
        .filter(|job| job.namespace != DEFAULT_NAMESPACE)
        && server.target().namespace.is_none()
        && server
            .request(routes::NamespaceGet.at(DEFAULT_NAMESPACE))
            .await
            .is_ok()
    {
        return Err(ambiguous_namespace(selector, &job.namespace));
    }
    let mut cancelled: Vec<Value> = Vec::new();
    for job in jobs {
        let request = routes::JobCancel.at(job.id.to_string());
        match server.request(request).await {
            Ok(response) => cancelled.push(response),
            // The job finished in the meantime.
            Err(e) if matches!(e.reason(), Some(Reason::WrongState | Reason::NotFound)) => {}
            Err(e) => return Err(e),
        }
    }
    let count = human::plural(cancelled.len() as u64, "job");
    let list = json!({"items": cancelled, "next": null});
    match out.is_one_document() {
        true => out.doc(&list, crate::output::Table::fields)?,
        false => out.print(&rendered(out, &list, listing)?)?,
    }
    out.note(&format!("cancelled {count} with {selector}"));
    Ok(())
}

/// Lists the jobs of a group, newest first.
///
/// # Errors
/// Fails if the group has no jobs in any state, or the request fails.
pub async fn jobs_in_group(
    group: &str,
    server: &Server,
    active_only: bool,
) -> Result<Vec<JobView>, Failure> {
    let found = find("group", group, server, active_only).await?;
    if found.is_empty() && find("group", group, server, false).await?.is_empty() {
        return Err(not_found(&format!("in group {group}")));
    }
    Ok(found)
}

pub(super) fn not_found(which: &str) -> Failure {
    Failure::failed(
        prism_types::Fault::NotPrism,
        format!("there is no job {which}"),
    )
    .with_reason(Reason::NotFound, "")
    .next("prismctl job ls")
}

/// Lists all jobs whose `field` equals `value`, newest first.
async fn find(
    field: &'static str,
    value: &str,
    server: &Server,
    active_only: bool,
) -> Result<Vec<JobView>, Failure> {
    // List queued jobs before running ones, so that a job that starts in between is not missed.
    let states: &[_] = match active_only {
        true => &[Some(JobState::Queued), Some(JobState::Running)],
        false => &[None],
    };
    let mut found: BTreeMap<JobId, JobView> = BTreeMap::new();
    for state in states {
        let request = routes::JobList.query(field, value).maybe("state", *state);
        let list = fetch_all(server, request, LIST_LIMIT).await?;
        found.extend(list.into_iter().map(|job| (job.id, job)));
    }
    narrow_to_one_namespace(found.into_values().rev().collect(), value)
}

/// Narrows jobs to one namespace: `default` if it has any, or else the only namespace that does.
fn narrow_to_one_namespace(mut jobs: Vec<JobView>, name: &str) -> Result<Vec<JobView>, Failure> {
    let all: BTreeSet<&str> = jobs.iter().map(|job| &*job.namespace).collect();
    if all.contains(DEFAULT_NAMESPACE) {
        jobs.retain(|job| job.namespace == DEFAULT_NAMESPACE);
    } else if all.len() > 1 {
        return Err(ambiguous_namespace(name, &Vec::from_iter(all).join(", ")));
    }
    Ok(jobs)
}

fn ambiguous_namespace(name: &str, namespaces: &str) -> Failure {
    let why = format!(
        "{name} has jobs in {namespaces} but none in the default namespace: choose one with --namespace"
    );
    Failure::failed(prism_types::Fault::NotPrism, why).with_reason(Reason::Conflict, "")
}

/// The active jobs that have the name and namespace of the job `id`, on a server or among the local runs.
///
/// # Errors
/// Fails if the job does not exist, or a request fails.
pub async fn active_namesakes(
    id: &str,
    server: Option<&Server>,
    out: &CliOutput,
) -> Result<Vec<JobView>, Failure> {
    let (job, mut others) = match server {
        Some(server) => {
            let job = server.call(routes::JobGet.at(id)).await?;
            let scoped = job.namespace.parse().map(|it| server.in_namespace(&it));
            let others = find("name", &job.name, scoped.as_ref().unwrap_or(server), true).await?;
            (job, others)
        }
        None => {
            let job = local_runs::job(id)?;
            let others = local_runs::find("name", &job.name, out).await?;
            (job, others)
        }
    };
    others.retain(|it| it.namespace == job.namespace && !it.status.is_final());
    Ok(others)
}

/// Prints a note if other jobs with the cancelled job's name are still active.
async fn note_still_active(name: &str, cancelled: &JobView, server: &Server, out: &CliOutput) {
    let mut others = find("name", name, server, true).await.unwrap_or_default();
    others.retain(|job| job.id != cancelled.id);
    if let Some(other) = others.iter().find(|job| job.owner != cancelled.owner) {
        let [own, others] =
            [cancelled, other].map(|job| job.owner.as_deref().unwrap_or("somebody"));
        out.note(&format!(
            "cancelled the newest {name}, owned by {own}; job {}, owned by {others}, is still active. To undo: prismctl job retry {}",
            other.id, cancelled.id
        ));
    } else if !others.is_empty() {
        out.note(&format!(
            "{} with this name still active; cancel all with: prismctl job cancel {name} --all",
            human::plural(others.len() as u64, "more job")
        ));
    }
}

/// After waiting for a job by name, prints a note if other jobs with that name are still active.
pub(super) async fn note_not_awaited(name: &str, server: &Server, out: &CliOutput) {
    if name.parse::<JobId>().is_ok() {
        return;
    }
    let others = find("name", name, server, true).await.unwrap_or_default();
    if !others.is_empty() {
        out.note(&format!(
            "{} named {name} still active: a name selects only the newest job; use --group to wait for several",
            human::plural(others.len() as u64, "other job")
        ));
    }
}
