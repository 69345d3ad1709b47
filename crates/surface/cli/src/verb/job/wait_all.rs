//! `job wait` for several jobs. All must be finished at the same time, because one may be retried while
//! another is awaited.

use std::collections::HashSet;
use std::time::Duration;

use prism_api::{JobView, Op};
use prism_client::RawRequest;
use prism_types::{Millis, Reason};
use serde_json::Value;

use super::wait::{WaitArgs, ended, wait};
use super::{cancel, local_runs, one};
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Format, Table, human};
use crate::server::{Server, typed};
use crate::verb::run::RunAccess;

/// As `timeout` of the shell ends.
const TIMED_OUT: u8 = 124;

/// A job that is waited for.
struct AwaitedJob {
    id: String,
    /// As it was seen last.
    view: Value,
    /// How it ended, once that is told.
    exit: Option<Exit>,
    /// Whether it ran on this machine without the server that the others have.
    is_here: bool,
}

struct JobWaiter<'a> {
    jobs: Vec<AwaitedJob>,
    group: Option<&'a str>,
    /// Without one they are runs of this machine.
    server: Option<&'a Server>,
    out: &'a CliOutput,
    /// Several are one document, where a form has no place for one after the other.
    is_list: bool,
}

/// A server has so long to say how so many jobs stand, however short the wait is to be.
const FIRST_ANSWER: Duration = Duration::from_secs(5);
const ANSWERS: u32 = 20;

/// Waits for them, and ends as the worst of them.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn all(args: &WaitArgs, server: Option<&Server>, out: &CliOutput) -> CliResult {
    if let Some(server) = server {
        server.client().wait_from_the_start();
    }
    until_all_ended(args, server, out)
        .await
        .map_err(super::wait::end_unknown)
}

async fn until_all_ended(args: &WaitArgs, server: Option<&Server>, out: &CliOutput) -> CliResult {
    let is_several = args.jobs.len() > 1 || args.group.is_some();
    let mut waiting = JobWaiter {
        jobs: Vec::new(),
        group: args.group.as_deref(),
        server,
        out,
        is_list: is_several && matches!(out.format, Format::Json | Format::Yaml | Format::Csv),
    };
    let began = tokio::time::Instant::now();
    let limit = args.time_limit.map_or(Duration::MAX, |limit| {
        let each = u32::try_from(args.jobs.len()).unwrap_or(u32::MAX) / ANSWERS + 1;
        Duration::from_millis(limit.0).max(FIRST_ANSWER * each)
    });
    let Ok(found) = tokio::time::timeout(limit, waiting.add_all(&args.jobs)).await else {
        out.note("the time limit expired before the server responded");
        return Ok(Exit::Program(TIMED_OUT));
    };
    found?;
    let exit = match args.time_limit {
        None => waiting.until_over().await?,
        Some(limit) => waiting.at_most(limit, began.elapsed()).await?,
    };
    if let (Some(server), Exit::Ok) = (server, exit) {
        for name in &args.jobs {
            cancel::note_not_awaited(name, server, out).await;
        }
    }
    if waiting.is_list {
        let views = waiting.jobs.into_iter().map(|job| job.view);
        out.doc(&views.collect(), Table::fields)?;
    }
    Ok(exit)
}

async fn look(job: &str, server: Option<&Server>) -> Result<Value, Failure> {
    match server {
        Some(server) => server.ask(RawRequest::new(Op::JobGet).at(job)).await,
        None => Ok(serde_json::json!(local_runs::job(job)?)),
    }
}

/// Keeps the rule of a server that keeps little from removing some of these while others are waited for. Never returns.
async fn hold(ids: Vec<String>, server: Option<&Server>) -> CliResult {
    const PAUSE_LEAST: Duration = Duration::from_millis(50);
    const ROUND_LEAST: Duration = Duration::from_secs(2);
    if let Some(server) = server.filter(|_| ids.len() > 1) {
        let count = u32::try_from(ids.len()).unwrap_or(u32::MAX);
        let pause = (ROUND_LEAST / count).max(PAUSE_LEAST);
        let seconds = (pause * count * 5).as_secs().min(3_600);
        for id in ids.iter().cycle() {
            let held = server.ask(RawRequest::new(Op::JobGet).at(id).query("hold", seconds));
            // A server of an earlier version does not know that, and removes nothing.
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
    /// Whether what the server does not have is looked for among the runs without it.
    fn may_be_here(&self, failure: &Failure) -> bool {
        failure.reason() == Some(Reason::NotFound)
            && self.server.is_some_and(|server| !server.target().named)
    }

    /// A name that is wrong is told now, and means the job that it means now.
    async fn add_all(&mut self, names: &[String]) -> Result<(), Failure> {
        for job in names {
            match look(job, self.server).await {
                Err(e) if self.may_be_here(&e) => {
                    self.add(look(job, None).await.map_err(|_| e)?, None, true)?
                }
                view => self.add(view?, None, false)?,
            }
        }
        self.add_group().await
    }

    fn add(&mut self, view: Value, exit: Option<Exit>, is_here: bool) -> Result<(), Failure> {
        let id = typed(&view["id"])?;
        self.jobs.push(AwaitedJob {
            id,
            view,
            exit,
            is_here,
        });
        Ok(())
    }

    /// Adds the jobs of the group that are not known yet. Those that are over are not shown one by one to people: there may be years of them.
    async fn add_group(&mut self) -> Result<(), Failure> {
        let Some(group) = self.group else {
            return Ok(());
        };
        let (mut all, is_here) = match self.server {
            Some(server) => match cancel::of_group(group, server, false).await {
                Err(e) if self.may_be_here(&e) => (
                    local_runs::of_group(group, self.out).await.map_err(|_| e)?,
                    true,
                ),
                all => (all?, false),
            },
            None => (local_runs::of_group(group, self.out).await?, true),
        };
        let known: HashSet<&str> = self.jobs.iter().map(|job| job.id.as_str()).collect();
        all.retain(|job| !known.contains(job.id.to_string().as_str()));
        let mut failed = 0;
        for job in &all {
            let (mut view, exit) = (serde_json::json!(job), ended(job.status));
            let exit = job.status.is_final().then_some(exit);
            let has_failed = exit.is_some_and(|exit| exit != Exit::Ok);
            failed += u64::from(has_failed);
            if has_failed && self.out.format != Format::Table {
                // A list does not say why.
                view = look(&job.id.to_string(), self.server).await.unwrap_or(view);
            }
            if exit.is_some() && self.out.format == Format::Ndjson {
                one(&view, self.out)?;
            }
            self.add(view, exit, is_here)?;
        }
        if failed > 0 {
            self.out.note(&format!(
                "{} in the group did not complete: prismctl job ls --group {group}",
                human::plural(failed, "job")
            ));
        }
        Ok(())
    }

    async fn at_most(&mut self, limit: Millis, spent: Duration) -> CliResult {
        let done = tokio::time::timeout(
            Duration::from_millis(limit.0).saturating_sub(spent),
            self.until_over(),
        );
        if let Ok(done) = done.await {
            return done;
        }
        self.tell_the_rest().await?;
        let exits: Option<Vec<Exit>> = self.jobs.iter().map(|job| job.exit).collect();
        if let Some(exits) = exits {
            return Ok(exits.into_iter().fold(Exit::Ok, worse));
        }
        self.out.note(&format!(
            "timed out after {limit}; unfinished jobs continue"
        ));
        Ok(Exit::Program(TIMED_OUT))
    }

    async fn until_over(&mut self) -> CliResult {
        let open = self.jobs.iter().filter(|job| job.exit.is_none());
        let held = hold(open.map(|job| job.id.clone()).collect(), self.server);
        tokio::select! {
            done = self.in_turn() => done,
            never = held => never,
        }
    }

    async fn in_turn(&mut self) -> CliResult {
        let (server, out, is_list) = (self.server, self.out, self.is_list);
        while self.jobs.iter().any(|job| job.exit.is_none()) {
            for AwaitedJob {
                id,
                view,
                exit,
                is_here,
            } in self.jobs.iter_mut().filter(|job| job.exit.is_none())
            {
                let mut show = |answer: &Value| {
                    view.clone_from(answer);
                    if is_list { Ok(()) } else { one(answer, out) }
                };
                if (*is_here || server.is_none())
                    && let Some(refused) = crate::verb::run::refused_view(id)
                {
                    show(&refused)?;
                    *exit = Some(Exit::Failure);
                    continue;
                }
                let wait = async |on: &Server| wait(id, &Origin::unknown(), show, on, out).await;
                let how = match server.filter(|_| !*is_here) {
                    Some(server) => wait(server).await?,
                    None => local_runs::visit(id, RunAccess::Look, out, wait).await?,
                };
                if how == Exit::Interrupted {
                    return Ok(how);
                }
                *exit = Some(how);
            }
            self.find_retried().await?;
            // A member may have submitted others; and all may have been removed by rule.
            match self.add_group().await {
                Err(e) if e.reason() != Some(Reason::NotFound) => return Err(e),
                _ => {}
            }
        }
        let exits = self.jobs.iter().filter_map(|job| job.exit);
        Ok(exits.fold(Exit::Ok, worse))
    }

    /// Has those waited for anew that were taken up again since their end was told.
    async fn find_retried(&mut self) -> Result<(), Failure> {
        if self.server.is_none() || self.jobs.len() < 2 {
            return Ok(());
        }
        for job in self
            .jobs
            .iter_mut()
            .filter(|job| job.exit != Some(Exit::Ok))
        {
            match look(&job.id, self.server).await {
                Ok(now) if now["finished"] != job.view["finished"] => job.exit = None,
                Err(e) if e.reason() != Some(Reason::NotFound) => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }

    /// The time is over: shows those that have ended behind one that has not.
    async fn tell_the_rest(&mut self) -> Result<(), Failure> {
        for job in self.jobs.iter_mut().filter(|job| job.exit.is_none()) {
            // A server that is away must not hold up the end.
            let now = tokio::time::timeout(
                Duration::from_secs(2),
                look(&job.id, self.server.filter(|_| !job.is_here)),
            );
            let Ok(Ok(view)) = now.await else { break };
            job.view = view;
            let status = typed::<JobView>(&job.view)?.status;
            job.exit = status.is_final().then(|| ended(status));
            if !self.is_list && (status.is_final() || self.out.is_one_document()) {
                one(&job.view, self.out)?;
            }
        }
        Ok(())
    }
}

/// The worse of two; some tasks that completed are better than none.
fn worse(a: Exit, b: Exit) -> Exit {
    let rank = |exit: Exit| [Exit::Ok, Exit::Partial].iter().position(|e| *e == exit);
    match rank(b).unwrap_or(2) > rank(a).unwrap_or(2) {
        true => b,
        false => a,
    }
}
