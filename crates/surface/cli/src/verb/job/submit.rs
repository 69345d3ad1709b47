//! `job submit`: submit a job file, script or command.

use clap::Args;
use prism_api::{CandidateView, ExplainView, JobView, Op};
use prism_client::{RawRequest, with_candidate_causes};
use prism_spec::Submission;
use prism_types::{FailureCause, Name};
use serde_json::Value;

use super::submission_args::WhatArgs;
use super::wait;
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Format, human};
use crate::server::{Server, typed};
use crate::spec_file;

/// Submit a job file, script or command.
#[derive(Args, Debug)]
#[command(
    override_usage = "prismctl job submit FILE [OPTIONS]\n       prismctl job submit [OPTIONS] SCRIPT [ARG]...\n       prismctl job submit [--array N] [OPTIONS] -- COMMAND...",
    after_help = "\
Examples:
  prismctl job submit job.yaml --wait
  prismctl job submit --array 10 --file data.csv fit.py data.csv
  prismctl job submit - < job.yaml
  prismctl job submit --array 100 --cpu 250m -- sh -c 'echo $PRISM_TASK_INDEX'
  seq 10 20 | prismctl job submit --map - --env PORT=80 -- echo {item}

Prints the job ID on standard output. With --wait, prints the final status
instead (-o json includes the ID). It is safe to repeat a submission with the
same --key. A file with a `schedule` creates or updates a schedule instead."
)]
pub struct SubmitArgs {
    #[command(flatten)]
    what: WhatArgs,
    /// Wait for the job to finish; the exit code reports the outcome
    #[arg(short, long)]
    wait: bool,
    /// Idempotency key: submitting again with the same key creates no second job
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Start after this job or group completes; `some:JOB` needs one completed task, `any:JOB` accepts any outcome; may be repeated
    #[arg(long, value_delimiter = ',', value_name = "JOB")]
    after: Vec<String>,
    /// Scheduling priority from -100 to 100; higher runs first
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-100..=100))]
    priority: Option<i32>,
    /// Add the job to a group, which other jobs can wait for with --after
    #[arg(long, value_name = "NAME")]
    group: Option<Name>,
}

/// Submits, and waits if asked to.
///
/// # Errors
/// When the file is wrong, or what the server says.
pub async fn run(args: SubmitArgs, server: &Server, out: &CliOutput) -> CliResult {
    let Some(mut submission) = args.what.submission(&|| false, out)? else {
        return Ok(Exit::Ok);
    };
    let spec = &mut submission.spec;
    spec.after.extend(args.after);
    spec.priority = args.priority.unwrap_or(spec.priority);
    spec.group = args.group.or(spec.group.take());
    spec_file::place(&mut submission, server.target().namespace.as_ref());
    if args.wait && submission.schedule.is_some() {
        return Err(Failure::usage("--wait cannot be used with a `schedule`")
            .next("submit the file without --wait"));
    }
    let has_key = args.key.is_some();
    // A schedule outlives the digest, and a request that is repeated with its key must not change.
    if submission.schedule.is_none() && !has_key {
        super::image_digest::record(server, &mut submission.spec).await;
    }
    let answer = send(server, &submission, args.key, args.what.attached.queue).await?;
    if submission.schedule.is_some() {
        return crate::verb::schedule::report(&answer, out);
    }
    if let Ok(job) = typed(&answer) {
        note_over(&job, has_key, out);
    }
    let origin = args.wait.then(|| args.what.origin());
    submitted(&answer, origin.as_ref(), server, out).await
}

/// Says so where a submission runs nothing.
fn note_over(job: &JobView, has_key: bool, out: &CliOutput) {
    let why = match &job.message {
        _ if !job.status.is_final() => return,
        _ if has_key && job.started.is_some() => format!(
            "this --key belongs to the job submitted at {}, so no new job was started",
            human::moment(job.created)
        ),
        Some(message) if has_key => format!(
            "{message}; this --key has referred to that job since {}; rerun it with: prismctl job retry {}",
            human::moment(job.created),
            job.id
        ),
        Some(message) => message.clone(),
        None => return,
    };
    out.note(&format!("{} is already {}: {why}", job.name, job.status));
}

/// Sends a job or sweep; answers what the server says of it.
///
/// # Errors
/// What the server says.
pub async fn send(
    server: &Server,
    submission: &Submission,
    key: Option<String>,
    queue: bool,
) -> Result<Value, Failure> {
    if !server.is_embedded
        && let Some(doubt) = crate::lints::permissions::of_umask(&submission.spec)
    {
        use std::io::Write;
        let _nobody_reads_it = writeln!(crate::stdio::stderr(), "{doubt}");
    }
    let spec = &submission.spec;
    let request = match submission.schedule {
        Some(_) if server.is_embedded => return Err(crate::verb::schedule::needs_submit()),
        Some(_) => RawRequest::new(Op::ScheduleApply)
            .at(spec.name.as_str())
            .query("namespace", &spec.namespace),
        None if spec.sweep().is_some() => RawRequest::new(Op::SweepSubmit),
        None => RawRequest::new(Op::JobSubmit),
    };
    let mut ask = request.json(&crate::project::upload::body(server, submission).await?);
    if submission.spec.has_project() || !submission.local.environments.is_empty() {
        ask = ask.patient(crate::project::upload::PATIENCE);
    }
    if let Some(key) = key {
        ask = ask.key(key);
    }
    if_it_fits(server, ask, queue)
        .await
        .inspect(super::after::warn_submitted)
}

/// Submits work, which is refused where no node could ever run it unless it is to `queue`.
///
/// # Errors
/// What the server says.
pub async fn if_it_fits(server: &Server, ask: RawRequest, queue: bool) -> Result<Value, Failure> {
    match server.ask(ask.clone().query("fit", !queue)).await {
        // A server of an earlier version.
        Err(e) if e.has_cause(FailureCause::UnknownParameter) => server.ask(ask).await,
        Err(e) if fits_nowhere(&e) && !server.is_embedded => {
            let way = if queue {
                "a new managed volume needs a suitable node now, even with --queue"
            } else if e.has_cause(FailureCause::NodeTooSmall) {
                "request less (`resources`, or --cpu, --memory and --disk), or use --queue to wait for a larger node"
            } else {
                "use --queue to wait for a suitable node, or `prismctl run --local` to run without the server"
            };
            Err(e.next(way))
        }
        answer => answer,
    }
}

fn fits_nowhere(e: &Failure) -> bool {
    e.has_cause(FailureCause::NoSuitableNode) || e.has_cause(FailureCause::NodeTooSmall)
}

/// Warns if no current node can ever run the work.
pub async fn warn(id: &str, server: &Server, out: &CliOutput) {
    let Some(explained) = explanation(id, server).await else {
        return;
    };
    unusable_pools(&explained).for_each(|note| out.note(&note));
    if let Some(why) = why_never(&explained, server).await {
        out.note(&why);
    }
}

/// Warns about each pool that the job opted in to but cannot use.
pub async fn note_unusable_pools(id: &str, server: &Server, out: &CliOutput) {
    if let Some(explained) = explanation(id, server).await {
        unusable_pools(&explained).for_each(|note| out.note(&note));
    }
}

fn unusable_pools(explained: &ExplainView) -> impl Iterator<Item = String> {
    let unusable = explained.pools.iter().flatten().filter(|pool| !pool.fits);
    unusable.map(|pool| format!("pool {}: {}", pool.pool, pool.reason))
}

async fn explanation(id: &str, server: &Server) -> Option<ExplainView> {
    let answer = server.ask(RawRequest::new(Op::Explain).at(id)).await.ok()?;
    Some(with_candidate_causes(typed(&answer).ok()?))
}

/// That sentence for a job or sandbox, if it is so.
pub async fn never(id: &str, server: &Server) -> Option<String> {
    why_never(&explanation(id, server).await?, server).await
}

async fn why_never(explained: &ExplainView, server: &Server) -> Option<String> {
    if explained.cluster.is_some() || explained.pools.iter().flatten().any(|pool| pool.fits) {
        return None;
    }
    let never = |node: &CandidateView| {
        let why = node.reason.as_deref().filter(|_| !node.fits)?;
        node.cause?
            .rules_out_node()
            .then(|| format!("{} {why}", node.node))
    };
    let mut reasons: Vec<String> = explained
        .candidates
        .iter()
        .map(never)
        .collect::<Option<_>>()?;
    reasons.truncate(3);
    // Whoever asks may have no way to run `doctor` there.
    let has_no_sandbox =
        |node: &&CandidateView| node.cause == Some(FailureCause::SandboxUnavailable);
    if let Some(first) = explained.candidates.iter().find(has_no_sandbox)
        && let Ok(node) = server.client().nodes().get(&first.node).await
    {
        reasons.extend(crate::verb::explain::sandbox_failure(&node));
    }
    let mut named = explained.candidates.iter().take(3);
    if named.any(|node| node.cause == Some(FailureCause::ImageMissing)) {
        reasons.push("load the image on a node: prismctl image load FILE".to_owned());
    }
    let waits = matches!(&*explained.status, "QUEUED" | "PENDING") && !reasons.is_empty();
    waits.then(|| {
        format!(
            "no current node can run it, so it is waiting for a suitable one: {}",
            reasons.join("; ")
        )
    })
}

/// Prints the id; or waits and prints what came of it, knowing where it is from.
pub async fn submitted(
    answer: &Value,
    wait: Option<&Origin>,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let id = answer["id"].as_str().unwrap_or_default().to_owned();
    warn(&id, server, out).await;
    if let Some(origin) = wait {
        out.note(&format!("submitted job {id}"));
        // Whoever reads only the error must not submit it a second time.
        let submitted = format!("job {id} is submitted");
        let done = wait::run(&id, origin, server, out).await;
        return done.map_err(|e| match wait::end_unknown(e.and(&submitted)) {
            e if e.exit() == Exit::Unreachable
                && e.reason() != Some(prism_types::Reason::Unauthenticated) =>
            {
                e.next(format!(
                    "once the server is reachable: prismctl job wait {id}"
                ))
            }
            e => e,
        });
    }
    if out.format == Format::Table {
        let name = answer["name"].as_str().unwrap_or_default();
        let total = answer["counts"]["total"].as_u64().unwrap_or(0);
        out.print(&format!("{id}\n"))?;
        let tasks = human::plural(total, "task");
        if answer["finished"].is_null() {
            out.note(&format!(
                "{name}: {tasks} accepted; wait for it with `prismctl job wait {id}`"
            ));
        }
    } else {
        out.doc(answer, crate::output::Table::fields)?;
    }
    Ok(Exit::Ok)
}
