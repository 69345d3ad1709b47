//! `job wait` for several jobs. All must be finished at the same time, because one may be retried while
//! another is awaited.

use std::collections::HashSet;
use std::time::Duration;

use prism_api::{JobKind, JobView, routes};
use prism_types::{Millis, Reason};
use serde_json::Value;

use super::wait::{WaitArgs, exit_status, wait};
use super::{cancel, local_runs, print_job};
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Format, Table, human};
use crate::server::{Server, typed};
use crate::verb::run::RunAccess;

/// The exit code that `timeout(1)` uses.
const TIMED_OUT: u8 = 124;

/// A job being waited for.
struct AwaitedJob {
    id: String,
    /// The most recently fetched view.
    view: Value,
    /// The exit status, once the job's outcome has been reported.
    exit: Option<Exit>,
    /// Whether this is a local run instead of a job on the server.
    is_local: bool,
}

struct JobWaiter<'a> {
    jobs: Vec<AwaitedJob>,
    group: Option<&'a str>,
    /// `None` if all jobs are local runs.
    server: Option<&'a Server>,
    out: &'a CliOutput,
    /// Whether to print all jobs as one list, because the format allows only one document.
    is_list: bool,
}

/// Time allowed for each [`LOOKUP_BATCH`] initial job lookups, even if `--time-limit` is shorter.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const LOOKUP_BATCH: u32 = 20;

/// Waits for all selected jobs and returns the worst exit status.
pub async fn all(args: &WaitArgs, server: Option<&Server>, out: &CliOutput) -> CliResult {
    if let Some(server) = server {
        server.client().enable_outage_wait();
    }
    until_all_finished(args, server, out)
        .await
        .map_err(super::wait::outcome_unknown)
}

async fn until_all_finished(
    args: &WaitArgs,
    server: Option<&Server>,
    out: &CliOutput,
) -> CliResult {
    let is_several = args.jobs.len() > 1 || args.group.is_some();
    let mut waiter = JobWaiter {
        jobs: Vec::new(),
        group: args.group.as_deref(),
        server,
        out,
        is_list: is_several && matches!(out.format, Format::Json | Format::Yaml | Format::Csv),
    };
    let started = tokio::time::Instant::now();
    let limit = args.time_limit.map_or(Duration::MAX, |limit| {
        let batches = u32::try_from(args.jobs.len()).unwrap_or(u32::MAX) / LOOKUP_BATCH + 1;
        Duration::from_millis(limit.0).max(LOOKUP_TIMEOUT * batches)
    });
    let Ok(found) = tokio::time::timeout(limit, waiter.add_all(&args.jobs)).await else {
        out.note("the time limit expired before the server responded");
        return Ok(Exit::Program(TIMED_OUT));
    };
    found?;
    let exit = match args.time_limit {
        None => waiter.until_finished().await?,
        Some(limit) => waiter.wait_with_limit(limit, started.elapsed()).await?,
    };
    if let (Some(server), Exit::Ok) = (server, exit) {
        for name in &args.jobs {
            cancel::note_not_awaited(name, server, out).await;
        }
    }
    if waiter.is_list {
        let views = waiter.jobs.into_iter().map(|job| job.view);
        out.doc(&views.collect(), Table::fields)?;
    }
    Ok(exit)
}

async fn fetch_job(job: &str, server: Option<&Server>) -> Result<Value, Failure> {
    match server {
        Some(server) => server.request(routes::JobGet.at(job)).await,
        None => Ok(serde_json::json!(local_runs::job(job)?)),
    }
}

/// The exit status that waiting for a finished job gives. A completed sweep may still lack a best beam.
async fn final_exit(
    job: &JobView,
    server: Option<&Server>,
    out: &CliOutput,
) -> Result<Option<Exit>, Failure> {
    let (id, exit) = (job.id.to_string(), exit_status(job.status));
    if !job.status.is_final() || job.kind != JobKind::Sweep || exit != Exit::Ok {
        return Ok(job.status.is_final().then_some(exit));
    }
    let judge = async |node: &Server| {
        let sweep = node.call(routes::SweepGet.at(&*id)).await?;
        Ok(crate::verb::sweep::exit_status(&sweep))
    };
    match server {
        Some(server) => judge(server).await.map(Some),
        None => local_runs::access(&id, RunAccess::Read, out, judge)
            .await
            .map(Some),
    }
}

/// Keeps renewing a hold on the jobs, so that retention does not delete some while others are awaited. Never returns.
async fn hold(ids: Vec<String>, server: Option<&Server>) -> CliResult {
    const PAUSE_MIN: Duration = Duration::from_millis(50);
    const ROUND_MIN: Duration = Duration::from_secs(2);
    if let Some(server) = server.filter(|_| ids.len() > 1) {
        let count = u32::try_from(ids.len()).unwrap_or(u32::MAX);
        let pause = (ROUND_MIN / count).max(PAUSE_MIN);
        let seconds = (pause * count * 5).as_secs().min(3_600);
        for id in ids.iter().cycle() {
            let held = server.request(routes::JobGet.at(id).query("hold", seconds));
            // Older servers reject `hold`, but they do not delete jobs either.
            if held
                .await
                .is_err_and(|e| e.reason() == Some(Reason::Invalid))
            {
                break;
            }
            tokio::time::sleep(pause).await;
        }
    }
    std::future::pending().await
}

impl JobWaiter<'_> {
    /// Whether a job that the server lacks should be looked up among the local runs.
    fn may_be_local(&self, failure: &Failure) -> bool {
        failure.reason() == Some(Reason::NotFound)
            && self.server.is_some_and(|server| !server.target().explicit)
    }

    /// Resolves all names up front, to report unknown ones immediately and pin each to its current job.
    async fn add_all(&mut self, names: &[String]) -> Result<(), Failure> {
        for job in names {
            match fetch_job(job, self.server).await {
                Err(e) if self.may_be_local(&e) => {
                    self.add(fetch_job(job, None).await.map_err(|_| e)?, None, true)?
                }
                view => self.add(view?, None, false)?,
            }
        }
        self.add_group().await
    }

    fn add(&mut self, view: Value, exit: Option<Exit>, is_local: bool) -> Result<(), Failure> {
        let id = typed::<JobView>(&view)?.id.to_string();
        self.jobs.push(AwaitedJob {
            id,
            view,
            exit,
            is_local,
        });
        Ok(())
    }

    /// Adds the group's jobs that are not tracked yet. Table output omits those already finished,
    /// as there may be years of them.
    async fn add_group(&mut self) -> Result<(), Failure> {
        let Some(group) = self.group else {
            return Ok(());
        };
        let (mut all, is_local) = match self.server {
            Some(server) => match cancel::jobs_in_group(group, server, false).await {
                Err(e) if self.may_be_local(&e) => (
                    local_runs::group_jobs(group, self.out)
                        .await
                        .map_err(|_| e)?,
                    true,
                ),
                all => (all?, false),
            },
            None => (local_runs::group_jobs(group, self.out).await?, true),
        };
        let known: HashSet<&str> = self.jobs.iter().map(|job| job.id.as_str()).collect();
        all.retain(|job| !known.contains(job.id.to_string().as_str()));
        let mut failed = 0;
        for job in &all {
            let mut view = serde_json::json!(job);
            let exit = final_exit(job, self.server.filter(|_| !is_local), self.out).await?;
            let has_failed = exit.is_some_and(|exit| exit != Exit::Ok);
            failed += u64::from(has_failed);
            if has_failed && self.out.format != Format::Table {
                // List entries omit the failure reason.
                view = fetch_job(&job.id.to_string(), self.server)
                    .await
                    .unwrap_or(view);
            }
            if exit.is_some() && self.out.format == Format::Ndjson {
                print_job(&view, self.out)?;
            }
            self.add(view, exit, is_local)?;
        }
        if failed > 0 {
            self.out.note(&format!(
                "{} in the group did not complete: prismctl job ls --group {group}",
                human::plural(failed, "job")
            ));
        }
        Ok(())
    }

    async fn wait_with_limit(&mut self, limit: Millis, spent: Duration) -> CliResult {
        let done = tokio::time::timeout(
            Duration::from_millis(limit.0).saturating_sub(spent),
            self.until_finished(),
        );
        if let Ok(done) = done.await {
            return done;
        }
        self.report_remaining().await?;
        let exits: Option<Vec<Exit>> = self.jobs.iter().map(|job| job.exit).collect();
        if let Some(exits) = exits {
            return Ok(exits.into_iter().fold(Exit::Ok, worse));
        }
        self.out.note(&format!(
            "timed out after {limit}; unfinished jobs continue"
        ));
        Ok(Exit::Program(TIMED_OUT))
    }

    async fn until_finished(&mut self) -> CliResult {
        let active = self.jobs.iter().filter(|job| job.exit.is_none());
        let held = hold(active.map(|job| job.id.clone()).collect(), self.server);
        tokio::select! {
            done = self.wait_in_order() => done,
            never = held => never,
        }
    }

    async fn wait_in_order(&mut self) -> CliResult {
        let (server, out, is_list) = (self.server, self.out, self.is_list);
        while self.jobs.iter().any(|job| job.exit.is_none()) {
            for AwaitedJob {
                id,
                view,
                exit,
                is_local,
            } in self.jobs.iter_mut().filter(|job| job.exit.is_none())
            {
                let mut show = |response: &Value| {
                    view.clone_from(response);
                    if is_list {
                        Ok(())
                    } else {
                        print_job(response, out)
                    }
                };
                if (*is_local || server.is_none())
                    && let Some(rejected) = crate::verb::run::rejected_view(id)
                {
                    show(&rejected)?;
                    *exit = Some(Exit::Failure);
                    continue;
                }
                let wait =
                    async |node: &Server| wait(id, &Origin::unknown(), show, node, out).await;
                let outcome = match server.filter(|_| !*is_local) {
                    Some(server) => wait(server).await?,
                    None => local_runs::access(id, RunAccess::Read, out, wait).await?,
                };
                if outcome == Exit::Interrupted {
                    return Ok(outcome);
                }
                *exit = Some(outcome);
            }
            self.find_retried().await?;
            // A job in the group may have submitted more. `NotFound` means that retention deleted them all.
            match self.add_group().await {
                Err(e) if e.reason() != Some(Reason::NotFound) => return Err(e),
                _ => {}
            }
        }
        let exits = self.jobs.iter().filter_map(|job| job.exit);
        Ok(exits.fold(Exit::Ok, worse))
    }

    /// Resumes waiting for jobs that were retried after their outcome was reported.
    async fn find_retried(&mut self) -> Result<(), Failure> {
        if self.server.is_none() || self.jobs.len() < 2 {
            return Ok(());
        }
        let finished = |view: &Value| typed::<JobView>(view).map(|job| job.finished);
        for job in self
            .jobs
            .iter_mut()
            .filter(|job| job.exit != Some(Exit::Ok))
        {
            match fetch_job(&job.id, self.server).await {
                Ok(latest) if finished(&latest)? != finished(&job.view)? => job.exit = None,
                Err(e) if e.reason() != Some(Reason::NotFound) => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }

    /// After the time limit, reports jobs that finished while an earlier one was awaited.
    async fn report_remaining(&mut self) -> Result<(), Failure> {
        for job in self.jobs.iter_mut().filter(|job| job.exit.is_none()) {
            // An unreachable server must not delay the exit.
            let latest = tokio::time::timeout(
                Duration::from_secs(2),
                fetch_job(&job.id, self.server.filter(|_| !job.is_local)),
            );
            let Ok(Ok(view)) = latest.await else { break };
            job.view = view;
            let server = self.server.filter(|_| !job.is_local);
            job.exit = final_exit(&typed(&job.view)?, server, self.out).await?;
            if !self.is_list && (job.exit.is_some() || self.out.is_one_document()) {
                print_job(&job.view, self.out)?;
            }
        }
        Ok(())
    }
}

/// The worse of two exit statuses. Partial success ranks between success and failure.
fn worse(a: Exit, b: Exit) -> Exit {
    let rank = |exit: Exit| [Exit::Ok, Exit::Partial].iter().position(|e| *e == exit);
    match rank(b).unwrap_or(2) > rank(a).unwrap_or(2) {
        true => b,
        false => a,
    }
}
