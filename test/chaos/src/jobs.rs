//! Submits array jobs, retrying with the same idempotency key until acknowledged. Finally checks that each acknowledged job
//! exists once and each task has exactly one result.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use prism_api::routes;
use prism_e2e::chaos::Random;
use serde_json::{Value, json};

use crate::cluster_client::{ClusterAccess, ClusterClient};
use crate::counts::{CallOutcome, Counts};

/// Timeout for one submission attempt.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum pause between two jobs, in milliseconds.
const PAUSE_MAX_MS: u64 = 3_000;
/// Maximum number of jobs per run.
const JOBS_MAX: usize = 2_000;
/// The number of finished jobs that retention keeps in runs longer than a minute.
pub const JOBS_KEPT: usize = 200;
/// How long retention keeps finished jobs and their events in those runs: a third of the shortest run with a verdict on growth.
pub const RETENTION_AGE: Duration = Duration::from_secs(600);
/// Timeout for all jobs to finish once the faults have stopped.
const FINISH_TIMEOUT: Duration = Duration::from_secs(240);

/// A job that the client has tried to submit.
#[derive(Clone, Debug)]
pub struct Job {
    /// The job's name, also used as its idempotency key.
    pub name: String,
    created: Instant,
    tasks: u64,
    id: Option<String>,
    /// Number of attempts with an unknown outcome.
    unanswered: u64,
    /// The number of extra task attempts, once the results have been checked.
    checked: Option<u64>,
}

impl Job {
    fn body(&self) -> Value {
        json!({
            "job": self.name, "array": self.tasks, "retries": 5,
            "resources": {"cpu": "50m", "memory": "24Mi"},
            "command": ["sh", "-c", "echo '{\"index\": '$PRISM_TASK_INDEX', \"job\": \"'$0'\"}'", self.name],
        })
    }

    /// Makes one submission attempt.
    fn submit(&mut self, api: &ClusterClient, server: usize, counts: &Mutex<Counts>) -> Result<()> {
        let request = routes::JobSubmit.key(&*self.name).any_json(&self.body());
        let response = api.request(server, request);
        let outcome = match &response {
            Ok(_) => CallOutcome::Known,
            Err(e) if e.outcome() == prism_types::Outcome::NotApplied => CallOutcome::NotApplied,
            Err(_) => CallOutcome::Unknown,
        };
        let mut counts = counts.lock();
        let error = response.as_ref().err().map(ToString::to_string);
        counts.record_call("submit", outcome, error);
        drop(counts);
        if let Ok(view) = response {
            let id = view["id"].as_str().context("a job has an id")?.to_owned();
            let known = self.id.get_or_insert_with(|| id.clone());
            ensure!(
                *known == id,
                "job {} was {known} and is now {id}",
                self.name
            );
        } else {
            self.unanswered += u64::from(outcome == CallOutcome::Unknown);
        }
        Ok(())
    }
}

/// Totals over all checked jobs.
#[derive(Clone, Copy, Debug, Default)]
pub struct JobTotals {
    /// Number of jobs.
    pub jobs: u64,
    /// Number of task results.
    pub tasks: u64,
    /// Number of submissions retried after an unknown outcome.
    pub repeated: u64,
    /// Number of task attempts beyond each task's first.
    pub attempts: u64,
}

/// Submits jobs until `stop` is set, and returns them.
///
/// # Errors
/// Fails if one idempotency key produces two jobs, or a job has wrong results.
pub fn client(
    access: &ClusterAccess,
    counts: &Mutex<Counts>,
    mut random: Random,
    stop: &AtomicBool,
) -> Result<Vec<Job>> {
    let api = ClusterClient::with_timeout(access, SUBMIT_TIMEOUT)?;
    let mut jobs: Vec<Job> = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        if jobs.last().is_none_or(|job| job.id.is_some()) && jobs.len() < JOBS_MAX {
            jobs.push(Job {
                name: format!("j{}-{:x}", jobs.len(), random.seed() & 0xffff),
                created: Instant::now(),
                tasks: 5 + random.below(20),
                id: None,
                unanswered: 0,
                checked: None,
            });
        }
        let server = random.below(api.servers() as u64) as usize;
        if let Some(job) = jobs.last_mut().filter(|job| job.id.is_none()) {
            job.submit(&api, server, counts)?;
            // Sometimes resubmit an acknowledged job, to check that the same job is returned.
            if job.id.is_some() && random.below(4) == 0 {
                let other = random.below(api.servers() as u64) as usize;
                job.submit(&api, other, counts)?;
            }
        }
        check_older(&api, server, &mut jobs)?;
        std::thread::sleep(random.duration_below(PAUSE_MAX_MS));
    }
    Ok(jobs)
}

/// Checks older jobs that have completed, before retention deletes them. A failed request is repeated by a later call.
fn check_older(api: &ClusterClient, server: usize, jobs: &mut [Job]) -> Result<()> {
    let older = jobs.len().saturating_sub(JOBS_KEPT / 2);
    for (at, job) in jobs.iter_mut().enumerate() {
        let is_due = at < older || job.created.elapsed() > RETENTION_AGE / 2;
        if !is_due || job.id.is_none() || job.checked.is_some() {
            continue;
        }
        let view = match api.request(server, routes::JobGet.at(id(job))) {
            Ok(view) => view,
            Err(error) if error.reason() == Some(prism_types::Reason::NotFound) => {
                bail!("the acknowledged job {} is missing: {error}", job.name)
            }
            Err(_) => break,
        };
        if matches!(view["status"].as_str(), Some("QUEUED" | "RUNNING")) {
            continue;
        }
        // By the end of the run, retention would have deleted the evidence.
        ensure!(view["status"] == "COMPLETED", "job {}: {view}", job.name);
        let Ok(lines) = api.results(server, id(job)) else {
            break;
        };
        job.checked = Some(check_results(&lines, job)?);
    }
    Ok(())
}

/// Resubmits unacknowledged jobs, waits for all jobs to finish and checks their results.
///
/// # Errors
/// Fails if a job does not complete, or a job or result does not exist exactly once.
pub fn check(
    access: &ClusterAccess,
    counts: &Mutex<Counts>,
    jobs: &mut [Job],
) -> Result<JobTotals> {
    let api = ClusterClient::with_timeout(access, Duration::from_secs(20))?;
    let mut totals = JobTotals::default();
    for (at, job) in jobs.iter_mut().enumerate() {
        if job.id.is_none() {
            job.submit(&api, at % api.servers(), counts)?;
        }
        ensure!(job.id.is_some(), "job {} is not taken in the end", job.name);
        totals.repeated += job.unanswered;
    }
    let started = Instant::now();
    for (at, job) in jobs.iter().enumerate() {
        // A job that retention cannot have deleted is checked again for results that were lost since.
        totals.attempts += match job.checked {
            Some(attempts)
                if jobs.len() > JOBS_KEPT || job.created.elapsed() > RETENTION_AGE / 2 =>
            {
                attempts
            }
            _ => wait_and_check(&api, at % api.servers(), job, started)
                .with_context(|| format!("checking job {}", job.name))?,
        };
        totals.jobs += 1;
        totals.tasks += job.tasks;
    }
    check_unique(&api, jobs)?;
    Ok(totals)
}

/// Waits for a job to complete and checks its results. Returns the number of extra attempts.
fn wait_and_check(api: &ClusterClient, server: usize, job: &Job, started: Instant) -> Result<u64> {
    let view = loop {
        let view = api.request(server, routes::JobGet.at(id(job)))?;
        if !matches!(view["status"].as_str(), Some("QUEUED" | "RUNNING")) {
            break view;
        }
        ensure!(
            started.elapsed() < FINISH_TIMEOUT,
            "job {} is not over after {} s: {view}",
            job.name,
            FINISH_TIMEOUT.as_secs()
        );
        std::thread::sleep(Duration::from_millis(100));
    };
    ensure!(view["status"] == "COMPLETED", "job {}: {view}", job.name);
    check_results(&api.results(server, id(job))?, job)
}

fn id(job: &Job) -> &str {
    job.id.as_deref().unwrap_or_default()
}

/// Checks that each task has exactly one result, its own. Returns the number of extra attempts.
fn check_results(lines: &[Value], job: &Job) -> Result<u64> {
    let mut indices = Vec::new();
    let mut attempts = 0;
    for task in lines {
        ensure!(task["status"] == "COMPLETED", "job {}: {task}", job.name);
        let is_own = task["result"]["index"] == task["index"] && task["result"]["job"] == *job.name;
        ensure!(is_own, "job {}: the result of another: {task}", job.name);
        indices.extend(task["index"].as_u64());
        attempts += task["attempt"].as_u64().unwrap_or(1).saturating_sub(1);
    }
    indices.sort_unstable();
    ensure!(
        indices.iter().copied().eq(0..job.tasks),
        "job {} of {} tasks has results of {indices:?}",
        job.name,
        job.tasks
    );
    Ok(attempts)
}

/// Checks that each job exists exactly once unless retention deleted it, and that there are no others.
fn check_unique(api: &ClusterClient, jobs: &[Job]) -> Result<()> {
    let mut names: BTreeMap<String, u32> = BTreeMap::new();
    let mut cursor: Option<String> = None;
    loop {
        let request = routes::JobList
            .query("limit", 1_000)
            .maybe("cursor", cursor.take());
        let page = api.request(0, request)?;
        for job in page["items"].as_array().into_iter().flatten() {
            let name = job["name"].as_str().unwrap_or_default();
            *names.entry(name.to_owned()).or_default() += 1;
        }
        match page["next"].as_str() {
            Some(next) => cursor = Some(next.to_owned()),
            None => break,
        }
    }
    let is_at_limit = names.len() >= JOBS_KEPT;
    for job in jobs {
        let times = names.remove(&job.name).unwrap_or(0);
        let may_expire = is_at_limit || job.created.elapsed() > RETENTION_AGE;
        let is_expired = times == 0 && may_expire && job.checked.is_some();
        ensure!(
            times == 1 || is_expired,
            "job {} is there {times} times",
            job.name
        );
    }
    ensure!(names.is_empty(), "there are jobs that nobody asked for");
    Ok(())
}
