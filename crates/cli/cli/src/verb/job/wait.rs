//! `job wait`: wait for a job or sweep to finish and show its progress.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use prism_api::{BestBeam, JobKind, ObjectiveView, TaskCounts, routes};
use prism_types::{JobState, Millis, Reason, parse_duration};
use serde_json::Value;

use super::print_job;
use crate::environment::print_failure_hints;
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::live::{LiveProgress, Progress};
use crate::output::{CliOutput, exact_numbers, human};
use crate::server::Server;
use crate::signals::is_hangup_ignored;

/// Minimum poll interval.
pub const POLL_MIN: Duration = Duration::from_millis(200);
/// Poll interval right after the wait starts.
const POLL_INITIAL: Duration = Duration::from_millis(10);
/// Maximum poll interval.
const POLL_MAX: Duration = Duration::from_secs(5);
/// Minimum interval between requests to explain a stalled job.
const EXPLAIN_INTERVAL: Duration = Duration::from_secs(5);
const EXPLAIN_DELAY: Duration = Duration::from_secs(3);

/// Wait for jobs to finish, showing progress.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl job wait nightly
  prismctl job wait load-1 load-2 load-3 --time-limit 2h

The exit code reports the worst outcome among the jobs. If --time-limit expires,
the exit code is 124 and the jobs keep running.")]
pub struct WaitArgs {
    /// Job IDs or names
    #[arg(required_unless_present = "group", value_name = "JOB")]
    pub jobs: Vec<String>,
    /// Wait for all jobs in this group; jobs that already finished count towards the exit code
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// Stop waiting after this time, such as 10m
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub time_limit: Option<Millis>,
}

/// Waits for a job, prints it, and returns the exit status for its outcome.
pub async fn run(job: &str, origin: &Origin, server: &Server, out: &CliOutput) -> CliResult {
    wait(
        job,
        origin,
        |response| print_job(response, out),
        server,
        out,
    )
    .await
}

/// Maps `NotLeader` to the unreachable exit code. The job's outcome is unknown, and code 1 would mean that it failed.
pub fn outcome_unknown(why: Failure) -> Failure {
    match why.reason() {
        Some(prism_types::Reason::NotLeader) => why.with_exit_code(Exit::Unreachable),
        _ => why,
    }
}

pub(super) async fn wait(
    job: &str,
    origin: &Origin,
    show: impl FnOnce(&Value) -> Result<(), Failure>,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let view = server.call(routes::JobGet.at(job)).await?;
    let id = view.id.to_string();
    let mut follower = JobFollower::new(out);
    let stopped = interruptible(follower.until_finished(server, &id, POLL_MIN)).await?;
    drop(follower);
    if stopped.is_none() {
        out.note(&format!(
            "no longer waiting; the job continues: prismctl job wait {id}"
        ));
        return Ok(Exit::Interrupted);
    }
    let (finished, response) = server.fetch(routes::JobGet.at(&*id)).await?;
    show(&response)?;
    if finished.counts.failed > 0 {
        out.note(&format!(
            "see why: prismctl job results {id} --state FAILED"
        ));
        if let Some(Ok(spec)) = finished.spec.map(serde_json::from_value) {
            print_failure_hints(server, &id, &spec, origin, out).await;
        }
    }
    if finished.kind == JobKind::Sweep && exit_status(finished.status) == Exit::Ok {
        let sweep = server.call(routes::SweepGet.at(&*id)).await?;
        for warning in crate::verb::sweep::doubts(&sweep) {
            out.note(&warning);
        }
        return Ok(crate::verb::sweep::exit_status(&sweep));
    }
    Ok(exit_status(finished.status))
}

/// Runs `work`. Returns `None` if SIGINT, SIGTERM or SIGHUP arrives first.
///
/// # Errors
/// Fails if `work` fails or the signal handlers cannot be installed.
pub async fn interruptible<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<Option<T>, Failure> {
    use tokio::signal::unix::{SignalKind, signal};
    let signal_error = |e| {
        Failure::failed(
            prism_types::Fault::Output,
            format!("cannot receive signals: {e}"),
        )
    };
    let mut interrupt = signal(SignalKind::interrupt()).map_err(signal_error)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(signal_error)?;
    let mut hangup = match is_hangup_ignored() {
        true => None,
        false => Some(signal(SignalKind::hangup()).map_err(signal_error)?),
    };
    tokio::select! {
        done = work => done.map(Some),
        _ = interrupt.recv() => Ok(None),
        _ = terminate.recv() => Ok(None),
        Some(()) = async { hangup.as_mut()?.recv().await } => Ok(None),
    }
}

/// The exit status for a job's final state.
pub fn exit_status(status: JobState) -> Exit {
    match status {
        JobState::Completed => Exit::Ok,
        JobState::PartiallyCompleted => Exit::Partial,
        JobState::Failed | JobState::Cancelled | JobState::Queued | JobState::Running => {
            Exit::Failure
        }
    }
}

/// Polls one job and displays its progress.
#[derive(Debug)]
pub struct JobFollower {
    /// `None` if the job's own output is shown instead. Only reasons for waiting are printed then.
    live: Option<LiveProgress>,
    explainer: StallExplainer,
}

/// The fields that each poll reads from a job or sweep.
#[derive(serde::Deserialize)]
struct JobPoll {
    status: JobState,
    paused: bool,
    counts: TaskCounts,
    #[serde(default)]
    best: Option<BestBeam>,
    #[serde(default)]
    objective: Option<ObjectiveView>,
    #[serde(default)]
    message: Option<String>,
    #[serde(default)]
    remote: Option<prism_api::RemoteJobView>,
}

impl JobFollower {
    /// Creates a follower with a progress display. Draws nothing yet.
    pub fn new(out: &CliOutput) -> Self {
        Self {
            live: Some(LiveProgress::new(out.live)),
            explainer: StallExplainer::default(),
        }
    }

    /// Creates a follower that shows no progress, and only reports why the job is waiting.
    pub fn without_progress() -> Self {
        Self {
            live: None,
            explainer: StallExplainer::default(),
        }
    }

    /// Polls until the job finishes, tolerating brief server outages.
    pub async fn until_finished(
        &mut self,
        server: &Server,
        id: &str,
        interval: Duration,
    ) -> Result<JobState, Failure> {
        let (mut sweep, mut last_note) = (self.live.is_some(), None);
        let (started, mut long_polled) = (Instant::now(), None);
        loop {
            let polled_at = Instant::now();
            let poll = match long_polled.take() {
                Some(poll) => Ok(poll),
                None => self.poll(server, id, &mut sweep).await,
            };
            let poll = poll.map_err(|e| match e.reason() {
                // With exit code 1, a script would assume that the job failed and resubmit it.
                Some(Reason::Unauthenticated) => e
                    .with_exit_code(Exit::Unreachable)
                    .append("the job continues"),
                _ => e,
            })?;
            let message = poll.message.clone().filter(|_| !poll.status.is_final());
            let note = self.note(server, id, &poll).await.or(message);
            match &mut self.live {
                Some(live) => live.show(&Progress {
                    total: poll.counts.total,
                    done: poll.counts.done(),
                    running: poll.counts.running,
                    failed: poll.counts.failed,
                    cancelled: poll.counts.cancelled,
                    best: poll.best.as_ref().map(|b| best(b, poll.objective.as_ref())),
                    note,
                }),
                None if note != last_note => {
                    if let Some(note) = &note {
                        let _ = writeln!(crate::stdio::stderr(), "{note}");
                    }
                    last_note = note;
                }
                None => {}
            }
            if poll.status.is_final() {
                return Ok(poll.status);
            }
            // Poll quickly at first, as a new job may finish at once. Poll less often if responses are slow.
            let interval = interval.min((started.elapsed() / 4).max(POLL_INITIAL));
            let pause = (polled_at.elapsed() * 4).clamp(interval, POLL_MAX);
            // A sweep needs its own poll, because the job response lacks its fields.
            long_polled = long_poll(server, id, pause).await.filter(|_| !sweep);
        }
    }

    async fn poll(&self, server: &Server, id: &str, sweep: &mut bool) -> Result<JobPoll, Failure> {
        if *sweep {
            let request = routes::SweepGet.at(id).query("summary", true);
            match server.call(request.returning::<JobPoll>()).await {
                Err(e) if e.reason().is_some() => *sweep = false,
                result => return result,
            }
        }
        server.call(routes::JobGet.at(id).returning()).await
    }

    /// Explains why no task is running, if none is.
    async fn note(&mut self, server: &Server, id: &str, poll: &JobPoll) -> Option<String> {
        if let Some(warning) = poll.remote.as_ref().and_then(super::remote::silence) {
            return Some(crate::output::text::escape(&warning));
        }
        if poll.paused {
            return Some(format!("paused; resume with: prismctl job resume {id}"));
        }
        let is_waiting = poll.counts.running + poll.counts.assigned == 0 && !poll.status.is_final();
        self.explainer.explain(is_waiting, id, server).await
    }
}

/// Asks the server why a job runs no task, at a limited rate.
#[derive(Debug, Default)]
pub struct StallExplainer {
    explanation: Option<(Instant, Option<String>)>,
}

impl StallExplainer {
    /// Returns the reason once the job has waited for some time.
    pub async fn explain(&mut self, is_waiting: bool, id: &str, server: &Server) -> Option<String> {
        if !is_waiting {
            self.explanation = None;
            return None;
        }
        match &self.explanation {
            // A short initial wait needs no explanation.
            None => {
                self.explanation = Some((Instant::now(), None));
                None
            }
            Some((at, None)) if at.elapsed() < EXPLAIN_DELAY => None,
            Some((at, text @ Some(_))) if at.elapsed() < EXPLAIN_INTERVAL => text.clone(),
            Some(_) => {
                let explained = server.explain(id).await.ok();
                let text = explained.map(crate::verb::explain::one_line);
                self.explanation = Some((Instant::now(), text.clone()));
                text
            }
        }
    }
}

/// Long-polls the job for `pause`, returning early if it finishes. Returns its state, or `None` if
/// the server gives none, as older servers do.
async fn long_poll(server: &Server, id: &str, pause: Duration) -> Option<JobPoll> {
    let timer = tokio::time::sleep(pause);
    let request = routes::JobGet.at(id).extra_timeout(pause);
    let request = request.query("wait", format!("{}ms", pause.as_millis()));
    // Leave waiting for an unreachable or busy server to the next poll.
    let call = server.call(request.returning::<JobPoll>());
    let response = tokio::time::timeout(pause + POLL_MIN, call).await;
    let poll = response.ok().and_then(Result::ok);
    if !poll.as_ref().is_some_and(|poll| poll.status.is_final()) {
        timer.await;
    }
    poll
}

/// Formats the best beam (trial): `best accuracy=0.9667 at lr=0.03 hidden=32`.
pub fn best(beam: &BestBeam, objective: Option<&ObjectiveView>) -> String {
    let metric = objective.map_or("result", |o| o.metric.as_str());
    let value = beam.result.get(metric).unwrap_or(&beam.result);
    let mut text = match metric {
        "best" => format!("best={}", scalar(value)),
        _ => format!("best {metric}={}", scalar(value)),
    };
    if let Some(seeds) = &beam.seeds {
        let (mean, spread) = prism_spec::mean_and_std_dev(seeds);
        text = format!(
            "best {metric}={} +/-{} over {} seeds",
            human::number(mean),
            human::number(spread),
            seeds.len()
        );
    }
    if beam.point.is_empty() {
        text.push_str(&format!(" by {}", beam.runner));
    } else {
        let point: Vec<String> = beam
            .point
            .iter()
            .filter(|(name, _)| beam.seeds.is_none() || *name != prism_spec::SEED)
            .map(|(k, v)| format!("{k}={}", exact(v)))
            .collect();
        text.push_str(&format!(" at {}", point.join(" ")));
        if beam.runner != "main" {
            text.push_str(&format!(" by {}", beam.runner));
        }
    }
    text
}

/// Formats a parameter without rounding, so that it can be reused exactly.
pub fn exact(v: &Value) -> String {
    match v {
        Value::Number(n) => n.to_string(),
        other => scalar(other),
    }
}

/// Formats a value for display: floats are rounded and strings are unquoted.
pub fn scalar(v: &Value) -> String {
    match v {
        Value::String(s) => exact_numbers::number(s).unwrap_or(s).to_owned(),
        Value::Number(n) if n.is_f64() => n.as_f64().map_or_else(|| n.to_string(), human::number),
        other => exact_numbers::json(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_best_beam_reads_as_a_sentence() {
        let beam: BestBeam = serde_json::from_value(json!({
            "index": 3, "runner": "main",
            "point": {"lr": 0.030_012_3, "hidden": 32}, "result": {"accuracy": 0.966_666}
        }))
        .unwrap();
        let objective = ObjectiveView {
            direction: "maximize".into(),
            metric: "accuracy".into(),
        };
        assert_eq!(
            best(&beam, Some(&objective)),
            "best accuracy=0.9667 at lr=0.0300123 hidden=32"
        );
    }

    #[test]
    fn the_final_state_sets_the_exit_code() {
        assert_eq!(exit_status(JobState::Completed).code(), 0);
        assert_eq!(exit_status(JobState::PartiallyCompleted).code(), 3);
        assert_eq!(exit_status(JobState::Failed).code(), 1);
        assert_eq!(exit_status(JobState::Cancelled).code(), 1);
    }
}
