//! `job wait`: wait for a job or sweep to finish and show its progress.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use prism_api::{BestBeam, ExplainView, JobView, ObjectiveView, Op, TaskCounts};
use prism_client::RawRequest;
use prism_types::{JobState, Millis, Reason, parse_duration};
use serde_json::Value;

use super::one;
use crate::environment::note_missing;
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::live::{LiveProgress, Progress};
use crate::output::{CliOutput, exact_numbers, human};
use crate::server::{Server, typed};
use crate::signals::is_hangup_ignored;

/// Shortest time between two looks.
pub const LOOK_MIN: Duration = Duration::from_millis(200);
/// That of a job which has just begun.
const LOOK_FIRST: Duration = Duration::from_millis(10);
/// Longest.
const LOOK_MAX: Duration = Duration::from_secs(5);
/// Asking why nothing moves, at most so often.
const WHY_EVERY: Duration = Duration::from_secs(5);
const WHY_FIRST: Duration = Duration::from_secs(3);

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
    pub(super) group: Option<String>,
    /// Stop waiting after this time, such as 10m
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub time_limit: Option<Millis>,
}

/// Waits for a job, shows it, and ends as it ended.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(job: &str, origin: &Origin, server: &Server, out: &CliOutput) -> CliResult {
    wait(job, origin, |answer| one(answer, out), server, out).await
}

/// Without a leader nobody knows how a job ends; 1 would say that it failed.
pub fn end_unknown(why: Failure) -> Failure {
    match why.reason() {
        Some(prism_types::Reason::NotLeader) => why.ending(Exit::Unreachable),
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
    let first = server.ask(RawRequest::new(Op::JobGet).at(job)).await?;
    let view: JobView = typed(&first)?;
    let id = view.id.to_string();
    let mut follow = JobFollower::new(out);
    let stopped = interruptible(follow.until_over(server, &id, LOOK_MIN)).await?;
    drop(follow);
    if stopped.is_none() {
        out.note(&format!(
            "no longer waiting; the job continues: prismctl job wait {id}"
        ));
        return Ok(Exit::Interrupted);
    }
    let answer = server.ask(RawRequest::new(Op::JobGet).at(&*id)).await?;
    show(&answer)?;
    let over: JobView = typed(&answer)?;
    if over.counts.failed > 0 {
        out.note(&format!(
            "see why: prismctl job results {id} --state FAILED"
        ));
        if let Some(Ok(spec)) = over.spec.map(serde_json::from_value) {
            note_missing(server, &id, &spec, origin, out).await;
        }
    }
    if answer["kind"] == "sweep" && ended(over.status) == Exit::Ok {
        let sweep = server.ask(RawRequest::new(Op::SweepGet).at(&*id)).await?;
        let sweep = typed(&sweep)?;
        for doubt in crate::verb::sweep::doubts(&sweep) {
            out.note(&doubt);
        }
        return Ok(crate::verb::sweep::ended(&sweep));
    }
    Ok(ended(over.status))
}

/// What comes of `work`, or nothing when it is interrupted from the keyboard or told to end.
///
/// # Errors
/// What `work` says, or when signals cannot be received.
pub async fn interruptible<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<Option<T>, Failure> {
    use tokio::signal::unix::{SignalKind, signal};
    let deaf = |e| {
        Failure::failed(
            prism_types::Fault::Output,
            format!("cannot receive signals: {e}"),
        )
    };
    let mut interrupt = signal(SignalKind::interrupt()).map_err(deaf)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(deaf)?;
    let mut hangup = match is_hangup_ignored() {
        true => None,
        false => Some(signal(SignalKind::hangup()).map_err(deaf)?),
    };
    tokio::select! {
        done = work => done.map(Some),
        _ = interrupt.recv() => Ok(None),
        _ = terminate.recv() => Ok(None),
        Some(()) = async { hangup.as_mut()?.recv().await } => Ok(None),
    }
}

/// The exit code that goes with how a job ended.
pub fn ended(status: JobState) -> Exit {
    match status {
        JobState::Completed => Exit::Ok,
        JobState::PartiallyCompleted => Exit::Partial,
        JobState::Failed | JobState::Cancelled | JobState::Queued | JobState::Running => {
            Exit::Failure
        }
    }
}

/// Looks at one job again and again, and draws how far it is.
#[derive(Debug)]
pub struct JobFollower {
    /// `None`: what is to be seen is the job's own output, and a reason to wait.
    live: Option<LiveProgress>,
    why: Option<(Instant, Option<String>)>,
}

/// What one look tells.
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
    /// Nothing is drawn yet.
    pub fn new(out: &CliOutput) -> Self {
        Self {
            live: Some(LiveProgress::new(out.live)),
            why: None,
        }
    }

    /// One that draws nothing, and only says why nothing runs.
    pub fn unseen() -> Self {
        Self {
            live: None,
            why: None,
        }
    }

    /// Returns when the job is over. A server that is away for a moment is waited for.
    ///
    /// # Errors
    /// What the server says.
    pub async fn until_over(
        &mut self,
        server: &Server,
        id: &str,
        often: Duration,
    ) -> Result<JobState, Failure> {
        let (mut sweep, mut told) = (self.live.is_some(), None);
        let (began, mut waited) = (Instant::now(), None);
        loop {
            let asked = Instant::now();
            let look = match waited.take() {
                Some(look) => Ok(look),
                None => self.look(server, id, &mut sweep).await,
            };
            let look = look.map_err(|e| match e.reason() {
                // With 1 a script would take the job for failed, and submit it once more.
                Some(Reason::Unauthenticated) => {
                    e.ending(Exit::Unreachable).and("the job continues")
                }
                _ => e,
            })?;
            let said = look.message.clone().filter(|_| !look.status.is_final());
            let note = self.note(server, id, &look).await.or(said);
            match &mut self.live {
                Some(live) => live.show(&Progress {
                    total: look.counts.total,
                    done: look.counts.done(),
                    running: look.counts.running,
                    failed: look.counts.failed,
                    cancelled: look.counts.cancelled,
                    best: look.best.as_ref().map(|b| best(b, look.objective.as_ref())),
                    note,
                }),
                None if note != told => {
                    if let Some(note) = &note {
                        let _ = writeln!(crate::stdio::stderr(), "{note}");
                    }
                    told = note;
                }
                None => {}
            }
            if look.status.is_final() {
                return Ok(look.status);
            }
            // One that has just begun may be over in a moment; one that is long to describe is looked at less often.
            let often = often.min((began.elapsed() / 4).max(LOOK_FIRST));
            let pause = (asked.elapsed() * 4).clamp(often, LOOK_MAX);
            // What a sweep shows is more than its job tells.
            waited = pause_unless_over(server, id, pause)
                .await
                .filter(|_| !sweep);
        }
    }

    async fn look(&self, server: &Server, id: &str, sweep: &mut bool) -> Result<JobPoll, Failure> {
        if *sweep {
            let ask = RawRequest::new(Op::SweepGet).at(id).query("summary", true);
            match server.ask(ask).await {
                Ok(answer) => return typed(&answer),
                Err(e) if e.reason().is_some() => *sweep = false,
                Err(e) => return Err(e),
            }
        }
        typed(&server.ask(RawRequest::new(Op::JobGet).at(id)).await?)
    }

    /// Why nothing runs, if nothing does.
    async fn note(&mut self, server: &Server, id: &str, look: &JobPoll) -> Option<String> {
        if let Some(warning) = look.remote.as_ref().and_then(super::remote::silence) {
            return Some(crate::output::text::escape(&warning));
        }
        if look.paused {
            return Some(format!("paused; resume with: prismctl job resume {id}"));
        }
        let waits = look.counts.running + look.counts.assigned == 0 && !look.status.is_final();
        if !waits {
            self.why = None;
            return None;
        }
        match &self.why {
            // The first moments of a job say nothing yet.
            None => {
                self.why = Some((Instant::now(), None));
                None
            }
            Some((at, None)) if at.elapsed() < WHY_FIRST => None,
            Some((at, text @ Some(_))) if at.elapsed() < WHY_EVERY => text.clone(),
            Some(_) => {
                let answer = server.explain(id).await.ok();
                let text = answer
                    .and_then(|a| typed::<ExplainView>(&a).ok())
                    .map(crate::verb::explain::one_line);
                self.why = Some((Instant::now(), text.clone()));
                text
            }
        }
    }
}

/// Lets so much time pass, or less if the job ends; answers how it is then, if the server tells. One of an earlier version does not.
async fn pause_unless_over(server: &Server, id: &str, pause: Duration) -> Option<JobPoll> {
    let passed = tokio::time::sleep(pause);
    let ask = RawRequest::new(Op::JobGet).at(id).patient(pause);
    let ask = ask.query("wait", format!("{}ms", pause.as_millis()));
    // A server that is away or busy is the next look's to wait for.
    let answer = tokio::time::timeout(pause + LOOK_MIN, server.ask(ask)).await;
    let look: Option<JobPoll> = answer.ok().and_then(|answer| typed(&answer.ok()?).ok());
    if !look.as_ref().is_some_and(|look| look.status.is_final()) {
        passed.await;
    }
    look
}

/// `best accuracy=0.9667 at lr=0.03 hidden=32`.
pub fn best(beam: &BestBeam, objective: Option<&ObjectiveView>) -> String {
    let metric = objective.map_or("result", |o| o.metric.as_str());
    let value = beam.result.get(metric).unwrap_or(&beam.result);
    let mut text = match metric {
        "best" => format!("best={}", scalar(value)),
        _ => format!("best {metric}={}", scalar(value)),
    };
    if let Some(seeds) = &beam.seeds {
        let (mean, spread) = prism_spec::mean_and_spread(seeds);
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

/// A value as a beam got it, to be typed again.
pub fn exact(v: &Value) -> String {
    match v {
        Value::Number(n) => n.to_string(),
        other => scalar(other),
    }
}

/// A value as people read it: numbers short, text without quotes.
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
    fn how_it_ended_is_the_exit_code() {
        assert_eq!(ended(JobState::Completed).code(), 0);
        assert_eq!(ended(JobState::PartiallyCompleted).code(), 3);
        assert_eq!(ended(JobState::Failed).code(), 1);
        assert_eq!(ended(JobState::Cancelled).code(), 1);
    }
}
