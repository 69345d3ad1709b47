//! `job cancel`, and lookup of all jobs with a given name or group.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use prism_api::{JobView, Op};
use prism_client::RawRequest;
use prism_types::{JobId, JobState, Reason};
use serde_json::{Value, json};

use super::{OnlyTasks, listing, local_runs, one, some};
use crate::bulk;
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{pages, rendered};
use crate::output::{CliOutput, human};
use crate::server::{Server, typed, typed_all};
use crate::verb::run::RunAccess;

/// More than any server keeps.
const MOST: u32 = 10_000_000;
const DEFAULT: &str = "default";

/// Cancel jobs or individual tasks; completed tasks keep their results.
#[derive(Args, Debug)]
pub struct CancelArgs {
    /// Job IDs or names; a name selects the newest such job, and `NAME.3` its task 3
    #[arg(required_unless_present = "group", value_name = "JOB")]
    pub(super) jobs: Vec<String>,
    #[command(flatten)]
    only: OnlyTasks,
    /// Cancel all active jobs with this name, not only the newest
    #[arg(long, conflicts_with = "tasks")]
    all: bool,
    /// Cancel all active jobs in this group
    #[arg(long, value_name = "NAME", conflicts_with = "tasks")]
    pub(super) group: Option<String>,
}

/// Ends them.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn cancel(args: &CancelArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let cancel = async |job: &str| {
        if args.all {
            let named: JobView = typed(&server.ask(RawRequest::new(Op::JobGet).at(job)).await?)?;
            let jobs = find("name", &named.name, server, true).await?;
            return end(&jobs, &format!("the name {}", named.name), server, out).await;
        }
        cancel_one(job, args, server, out).await
    };
    // So that none begins because an earlier one is over.
    let mut jobs = oldest_first(&args.jobs, server).await;
    jobs.reverse();
    let all = async {
        let done = bulk::each(&jobs, ("cancelled", "prismctl job ls"), out, cancel).await;
        if let Some(group) = &args.group {
            let jobs = of_group(group, server, true).await?;
            end(&jobs, &format!("the group {group}"), server, out).await?;
        }
        done
    };
    match args.group.is_some() && !jobs.is_empty() {
        true => out.as_one(all).await,
        false => all.await,
    }
}

/// Names in the order in which their jobs were submitted. Tasks of one job are joined, as `fit.2,5`: they go in one request.
pub(super) async fn oldest_first(names: &[String], server: &Server) -> Vec<String> {
    let mut jobs: Vec<(Option<JobId>, String)> = Vec::new();
    for name in names {
        let (job, task) = name.rsplit_once('.').unwrap_or((name, ""));
        let id = match names.len() {
            1 => None,
            _ => super::id_of(job, server).await.ok(),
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
    let answer = server
        .ask(some(Op::JobCancel, job, &args.only.tasks))
        .await?;
    one(&answer, out)?;
    if args.only.tasks.is_empty() {
        note_others(job, &typed(&answer)?, server, out).await;
    }
    Ok(())
}

impl CancelArgs {
    pub(super) fn names_several(&self) -> bool {
        self.jobs.len() > 1 || self.all || self.group.is_some()
    }
}

/// Ends runs of this machine, each through its own node.
pub(super) async fn cancel_here(args: &CancelArgs, out: &CliOutput) -> CliResult {
    let (mut named, mut found) = (args.jobs.clone(), Vec::new());
    if args.all {
        for job in std::mem::take(&mut named) {
            found.extend(local_runs::find("name", &local_runs::job(&job)?.name, out).await?);
        }
    }
    if let Some(group) = &args.group {
        found.extend(local_runs::of_group(group, out).await?);
    }
    found.retain(|job| !job.status.is_final());
    named.sort_by_cached_key(|job| std::cmp::Reverse(local_runs::job(job).ok().map(|job| job.id)));
    named.extend(found.iter().map(|job| job.id.to_string()));
    if named.is_empty() {
        out.note("all matching jobs have already finished");
    }
    let cancel = async |job: &str| {
        let work = async |on: &Server| cancel_one(job, args, on, out).await.map(|()| Exit::Ok);
        let name = job.rsplit_once('.').map_or(job, |(name, _task)| name);
        local_runs::visit(name, RunAccess::End, out, work)
            .await
            .map(drop)
    };
    bulk::each(&named, ("cancelled", "prismctl job ls"), out, cancel).await?;
    Ok(Exit::Ok)
}

/// Ends jobs, the newest first, so that none begins because an earlier one is over.
async fn end(
    jobs: &[JobView],
    whose: &str,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    // They are ended by their ids, so the server cannot tell that no namespace was said.
    if let Some(job) = jobs.first().filter(|job| job.namespace != DEFAULT)
        && server.target().namespace.is_none()
        && server
            .ask(RawRequest::new(Op::NamespaceGet).at(DEFAULT))
            .await
            .is_ok()
    {
        return Err(say_which(whose, &job.namespace));
    }
    let mut ended: Vec<Value> = Vec::new();
    for job in jobs {
        let ask = RawRequest::new(Op::JobCancel).at(job.id.to_string());
        match server.ask(ask).await {
            Ok(answer) => ended.push(answer),
            // It was over in the meantime.
            Err(e) if matches!(e.reason(), Some(Reason::WrongState | Reason::NotFound)) => {}
            Err(e) => return Err(e),
        }
    }
    let many = human::plural(ended.len() as u64, "job");
    let list = json!({"items": ended, "next": null});
    match out.is_one_document() {
        true => out.doc(&list, crate::output::Table::fields)?,
        false => out.print(&rendered(out, &list, listing)?)?,
    }
    out.note(&format!("cancelled {many} with {whose}"));
    Ok(())
}

/// The jobs of a group, or those that are not over, the newest first.
///
/// # Errors
/// When there is none at all, or what the server says.
pub async fn of_group(group: &str, server: &Server, open: bool) -> Result<Vec<JobView>, Failure> {
    let found = find("group", group, server, open).await?;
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
    .because(Reason::NotFound, "")
    .next("prismctl job ls")
}

/// Jobs by one of their fields, on all pages, the newest first.
async fn find(
    field: &'static str,
    value: &str,
    server: &Server,
    open: bool,
) -> Result<Vec<JobView>, Failure> {
    // In this order none is missed that begins meanwhile.
    let states: &[_] = match open {
        true => &[Some(JobState::Queued), Some(JobState::Running)],
        false => &[None],
    };
    let mut found: BTreeMap<JobId, JobView> = BTreeMap::new();
    for state in states {
        let ask = RawRequest::new(Op::JobList)
            .query(field, value)
            .maybe("state", *state);
        let list = pages(server, &ask, MOST).await?;
        let items = list["items"].as_array().map_or(&[][..], Vec::as_slice);
        found.extend(
            typed_all::<JobView>(items)?
                .into_iter()
                .map(|job| (job.id, job)),
        );
    }
    of_one_namespace(found.into_values().rev().collect(), value)
}

/// Without a namespace to work in, a name or group means that of `default`, or of the only one that has it.
fn of_one_namespace(mut jobs: Vec<JobView>, name: &str) -> Result<Vec<JobView>, Failure> {
    let all: BTreeSet<&str> = jobs.iter().map(|job| &*job.namespace).collect();
    if all.contains(DEFAULT) {
        jobs.retain(|job| job.namespace == DEFAULT);
    } else if all.len() > 1 {
        return Err(say_which(name, &Vec::from_iter(all).join(", ")));
    }
    Ok(jobs)
}

fn say_which(name: &str, namespaces: &str) -> Failure {
    let why = format!(
        "{name} has jobs in {namespaces} but none in the default namespace: choose one with --namespace"
    );
    Failure::failed(prism_types::Fault::NotPrism, why).because(Reason::Conflict, "")
}

/// Says so where others of the name go on.
async fn note_others(name: &str, ended: &JobView, server: &Server, out: &CliOutput) {
    let mut others = find("name", name, server, true).await.unwrap_or_default();
    others.retain(|job| job.id != ended.id);
    if let Some(other) = others.iter().find(|job| job.owner != ended.owner) {
        let [own, others] = [ended, other].map(|job| job.owner.as_deref().unwrap_or("somebody"));
        out.note(&format!(
            "cancelled the newest {name}, owned by {own}; job {}, owned by {others}, is still active. To undo: prismctl job retry {}",
            other.id, ended.id
        ));
    } else if !others.is_empty() {
        out.note(&format!(
            "{} with this name still active; cancel all with: prismctl job cancel {name} --all",
            human::plural(others.len() as u64, "more job")
        ));
    }
}

/// Says so where a name was waited for, and other jobs of it go on.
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
