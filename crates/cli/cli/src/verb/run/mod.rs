//! `run`: run a job, sweep or pipeline and print its result, on the configured server or on an embedded node.

mod dependencies;
mod drive;
pub mod embedded;
mod inspect;
mod interrupt;
mod passthrough;
mod pipeline;
mod reachability;
mod result;
mod server_overlap;
mod session;
mod unsandboxed;

use std::cell::Cell;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use clap::Args;
use prism_api::routes;
use prism_local_runs::backend;
use prism_local_runs::claim::RunClaim;
use prism_local_runs::digest::digest;
use prism_local_runs::directory::RunDir;
use prism_local_runs::superseded;
use prism_spec::Submission;

use super::job::{self, SubmissionArgs, interruptible};
use crate::dirs;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::text::quoted;
use crate::output::{CliOutput, human};
use crate::server::Server;
use crate::settings::{Globals, Target};
use crate::spec_file;
pub use dependencies::resolve_after;
use drive::RunDriver;
pub use inspect::{
    RunAccess, all, has_any, has_run, latest_job, view_of, with_latest_run, with_run_dir,
};
pub use interrupt::uncordon_nodes;
use passthrough::PrintPosition;
pub use prism_local_runs::failed_dependency::rejected_view;
pub use prism_local_runs::lookup::set_namespace;
pub use prism_local_runs::retention::{forget, remove, shares_directory};
pub use result::add_last_lines;
pub use server_overlap::{
    note_hidden_local_runs, note_later_run, reject_ambiguous_names, suggest_local_id,
};
use session::LocalSession;

/// Run a job, sweep, pipeline, script or command and print its result; needs no server.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl run examples/digits/sweep.yaml
  prismctl run examples/digits/sweep.yaml -o json > result.json
  prismctl run examples/hello-job/job.yaml
  prismctl run pipeline.yaml --dry-run
  prismctl run --file data.csv --env SEED=3 fit.py data.csv
  prismctl run --file fit.py -- python3 fit.py

Uses the server of the current context. If there is none, or it was a
`prismd dev` that has stopped, the work runs locally. Local runs store their
data in $XDG_STATE_HOME/prism/run and leave nothing running.

If a run is interrupted or killed, repeat the command to resume it. Each task's
result is recorded once. If you only add points to a sweep, only the new points
run. If you only change limits, only incomplete tasks run.

Any other change to the job file or uploaded files starts a new run. Volume
contents are not compared. A new run also starts if a dependency has run again,
or if a later run with the same name may have overwritten this run's files.

A pipeline runs only the tasks that are not cached, and prints why each stage
ran. The outputs of its final stages are downloaded.

Exit codes: 0 success, 1 failure, 3 some tasks failed, 130 interrupted (and
saved), 141 a single command was cancelled because its output pipe closed.")]
pub struct RunArgs {
    #[command(flatten)]
    what: SubmissionArgs,
    /// Start a new run instead of resuming an unfinished one; a pipeline also ignores its cache
    #[arg(long)]
    new: bool,
    /// Upload a pipeline's files and build its images, but only print which stages would run and why
    #[arg(long)]
    dry_run: bool,
    /// Run on this machine even if a server is configured
    #[arg(long)]
    local: bool,
}

impl RunArgs {
    /// The server to try first.
    fn target(&self, globals: &Globals, out: &CliOutput) -> Result<Option<Target>, Failure> {
        if globals.explicit_timeout().is_some() {
            out.note(job::TIMEOUT_NOTE);
        }
        match self.local {
            true => Ok(None),
            false => crate::server_startup::target(globals),
        }
    }
}

/// Runs the work on the configured server, or else locally.
///
/// # Errors
/// Fails if the spec is invalid, the server or node is unusable, or the output cannot be written.
pub fn run(args: &RunArgs, globals: &Globals, out: &CliOutput) -> CliResult {
    if args.local {
        backend::require()?;
    } else if backend::is_remote_only() && globals.target()?.is_none() {
        return Err(crate::settings::no_server(None));
    }
    // Only an embedded node needs worker threads. Waking them for each request would slow down a
    // short run on a server.
    let single_threaded = crate::build_runtime(tokio::runtime::Builder::new_current_thread())?;
    if let Some(file) = args.what.pipeline(out)? {
        let tried = Box::pin(pipeline::try_server(file, args, globals, out));
        return match crate::run_to_completion(single_threaded, tried)? {
            Break(exit) => Ok(exit),
            Continue(file) => {
                let local = Box::pin(pipeline::without_server(file, args, out));
                crate::run_to_completion(crate::runtime()?, local)
            }
        };
    }
    let done = crate::run_to_completion(single_threaded, try_server(args, globals, out)).and_then(
        |tried| match tried {
            Break(exit) => Ok(exit),
            Continue(work) => {
                crate::run_to_completion(crate::runtime()?, without_server(work, args, out))
            }
        },
    );
    crate::input::remove_spooled();
    done
}

/// Whether local runs replace this target, because it is a `prismd dev` that has stopped.
pub fn is_stopped_dev(target: &Target) -> bool {
    !backend::is_remote_only()
        && target.is_implicit_dev()
        && !crate::context::is_listening_locally(&target.api)
}

/// Runs the work on the server, or returns the submission and its digest for a local run.
async fn try_server(
    args: &RunArgs,
    globals: &Globals,
    out: &CliOutput,
) -> Result<ControlFlow<Exit, (Submission, String)>, Failure> {
    let runs_locally = || {
        args.local
            || crate::server_startup::target(globals)
                .is_ok_and(|target| target.as_ref().is_none_or(is_stopped_dev))
    };
    let Some(mut submission) = args.what.submission(&runs_locally, out)? else {
        return Ok(Break(Exit::Ok));
    };
    if submission.schedule.is_some() {
        return Err(super::schedule::needs_submit());
    }
    if args.dry_run {
        let why = "--dry-run applies only to pipeline files; nothing was run";
        return Err(Failure::usage(why));
    }
    let target = args.target(globals, out)?;
    let namespace = target
        .as_ref()
        .and_then(|t| t.namespace.clone())
        .or(globals.namespace.clone());
    spec_file::apply_namespace(&mut submission, namespace.as_ref());
    set_namespace(&submission.spec.namespace);
    let digest = digest(&submission);
    let reachable = match target {
        Some(target) if !resumes_locally(&digest, &target, globals, out).await? => {
            reachability::reachable(target, globals, out).await?
        }
        _ => None,
    };
    if let Some(server) = reachable
        && reachability::should_use_server(&server, &submission.spec, out).await
    {
        let written = submission.spec.namespace.clone();
        server
            .resolve_namespace(&mut submission.spec.namespace)
            .await?;
        let digest = match submission.spec.namespace == written {
            true => digest,
            false => self::digest(&submission),
        };
        let run_dir = RunDir::of(&digest)?;
        return on_server(&server, (&submission, &run_dir), &digest, args, out)
            .await
            .map(Break);
    }
    Ok(Continue((submission, digest)))
}

async fn without_server(
    (mut submission, digest): (Submission, String),
    args: &RunArgs,
    out: &CliOutput,
) -> CliResult {
    crate::offload_args::make_local(&mut submission.spec, out)?;
    dependencies::reject_job_inputs(&submission.spec)?;
    let is_independent = submission.spec.after.is_empty();
    let upstream = dependencies::resolve_run(&mut submission, args.new)?;
    let digest = if is_independent {
        digest
    } else {
        self::digest(&submission)
    };
    let run_dir = RunDir::latest_for_digest(&digest)?;
    let run_dir = match args.new {
        true => run_dir,
        false => run_dir.inherit(&submission, out)?,
    };
    embedded::fit_default_memory(
        &mut submission.spec.resources,
        &backend::capacity(&run_dir.root),
        out,
    );
    // Two pipeline filters may have identical or empty input, and each must produce its own output.
    let is_filter = passthrough::applies(&submission.spec.work, &args.what.origin(), out)
        && (submission.has_stdin() || crate::input::is_empty_file());
    let Some(claim) = interruptible(claim_run_dir(&run_dir, args.new, is_filter, out)).await?
    else {
        return Ok(Exit::Interrupted);
    };
    claim
        .run_dir
        .note_input(&args.what.external_input(&submission));
    run_locally(claim, &submission, (&digest, upstream), args, out).await
}

/// Whether to resume an unfinished local run. False if the server has done the same work since.
async fn resumes_locally(
    digest: &str,
    target: &Target,
    globals: &Globals,
    out: &CliOutput,
) -> Result<bool, Failure> {
    let run_dir = RunDir::latest_for_digest(digest)?;
    if backend::is_remote_only() || target.explicit || !run_dir.is_unfinished() {
        return Ok(false);
    }
    let (false, Ok(server)) = (
        is_stopped_dev(target),
        Server::new(target, globals.request_timeout(), out),
    ) else {
        return Ok(true);
    };
    if server_overlap::has_completed_since(&run_dir, digest, &server).await {
        return Ok(false);
    }
    out.note("resuming locally, where this run started; use --context to run it on a server");
    Ok(true)
}

/// Records whether the result of a job or sweep on a server is yet to be shown. If so, the next
/// `run` of its file shows it instead of starting over.
pub fn note_unseen(id: prism_types::JobId, labels: &prism_types::Labels, is_unseen: bool) {
    let digest = labels.get(job::RUN_LABEL).map(String::as_str);
    let digest =
        digest.filter(|text| text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit()));
    match digest.and_then(|digest| RunDir::of(digest).ok()) {
        Some(run_dir) if is_unseen => run_dir.watch(&id.to_string()),
        Some(run_dir) => run_dir.unwatch(&id.to_string()),
        None => {}
    }
}

async fn on_server(
    server: &Server,
    (submission, run_dir): (&Submission, &RunDir),
    digest: &str,
    args: &RunArgs,
    out: &CliOutput,
) -> CliResult {
    let origin = args.what.origin();
    let driver = RunDriver {
        server,
        submission,
        origin: &origin,
        digest,
        out,
        poll_interval: Duration::from_millis(500),
        is_resumed: Cell::default(),
        image: Default::default(),
        queue: args.what.attached.queue,
        is_result_unseen: &|id| run_dir.is_watched(id),
        upstream: dependencies::upstream(server, &submission.spec).await?,
    };
    let id = driver.start(args.new, false).await?;
    run_dir.watch(&id);
    let mut position = PrintPosition::default();
    let outcome = tokio::select! {
        outcome = interruptible(driver.until_finished(&id, &mut position)) => outcome,
        never = warn_unschedulable(&driver, &id, run_dir) => match never {},
    };
    if outcome
        .as_ref()
        .is_err_and(|e| e.is_quiet() && !result::note_if_unread(e.exit(), out))
    {
        run_dir.unwatch(&id);
    }
    match outcome.map_err(job::outcome_unknown)? {
        Some(is_complete) => {
            superseded::record_server_run(server.client(), &submission.spec, &id).await;
            let shown = result::show(server, (submission, &origin), &id, out).await;
            match &shown {
                Ok(exit) if !result::note_if_unread(*exit, out) => run_dir.unwatch(&id),
                // Reading the results may have cleared the mark.
                _ => run_dir.watch(&id),
            }
            shown.map(|exit| downgrade_if_incomplete(exit, is_complete))
        }
        None => {
            out.note(&format!(
                "no longer watching; the job continues at {}. Repeat the command to watch it again, or cancel it with: prismctl job cancel {id}",
                server.address()
            ));
            Ok(Exit::Interrupted)
        }
    }
}

/// Warns if no node could ever run the job. Waits briefly first, so that very short jobs skip the request.
async fn warn_unschedulable(
    driver: &RunDriver<'_>,
    id: &str,
    run_dir: &RunDir,
) -> std::convert::Infallible {
    tokio::time::sleep(Duration::from_millis(50)).await;
    if !driver.submission.spec.attached.offload.pools.is_empty() {
        job::note_unusable_pools(id, driver.server, driver.out).await;
    }
    if let Some(why) = job::unschedulable_warning(id, driver.server).await {
        let requested = driver.submission.spec.reserves();
        let advice = match requested.fits(&backend::capacity(&run_dir.root)) {
            _ if backend::is_remote_only() => "request less, or add a node",
            true => "--local runs it without the server",
            false => "it is too large for this machine too: request less",
        };
        driver.out.note(&format!("{why}; {advice}"));
    }
    std::future::pending().await
}

/// Downgrades success to partial success if some output was dropped.
fn downgrade_if_incomplete(exit: Exit, is_complete: bool) -> Exit {
    match (exit, is_complete) {
        (Exit::Ok, false) => Exit::Partial,
        (exit, _) => exit,
    }
}

/// Claims the run directory and prints any warnings before the run starts.
async fn claim_run_dir(
    run_dir: &RunDir,
    new: bool,
    is_filter: bool,
    out: &CliOutput,
) -> Result<RunClaim, Failure> {
    let removed = run_dir.reclaim_space();
    if removed > 0 {
        let runs = human::plural(removed, "earlier run");
        out.note(&format!("the disk is full: {runs} removed to free space"));
    }
    let claim = run_dir.claim(new, is_filter, out).await?;
    let run_dir = &claim.run_dir;
    // A run that is killed never reaches the pruning at its end.
    run_dir.prune_interrupted(|removal| out.note(removal));
    run_dir.check_free_space()?;
    if dirs::is_temporary(&run_dir.root) {
        out.note(&format!(
            "{}: run data is stored in {}",
            dirs::why_temporary(),
            run_dir.root.display()
        ));
    }
    if let Some(limits) = crate::ulimits::describe() {
        out.note(&limits);
    }
    for file in run_dir.orphaned_runs() {
        out.note(&format!(
            "a run of {file} was killed, but its tasks are still running; stop them with: prismd end"
        ));
    }
    Ok(claim)
}

/// Polls until the job is final, which detects its cancellation while it waits for admission.
async fn until_final(server: &Server, id: &str) -> Result<(), Failure> {
    while !server
        .client()
        .call(routes::JobGet.at(id))
        .await?
        .status
        .is_final()
    {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

async fn run_locally(
    claim: RunClaim,
    submission: &Submission,
    (digest, upstream): (&str, dependencies::Upstream),
    args: &RunArgs,
    out: &CliOutput,
) -> CliResult {
    let (run_dir, origin) = (&claim.run_dir.clone(), args.what.origin());
    let starts_anew = args.new || claim.is_spare;
    let drive = async |mut session: LocalSession<'_>, position: &mut PrintPosition| {
        let (server, was_unfinished) = (session.server, session.was_unfinished);
        let last = run_dir.job();
        let unseen =
            |id: &str| was_unfinished && last.as_ref().is_none_or(|(last, _)| **last <= *id);
        run_dir.save_sweep(&run_arguments(), &submission.spec);
        let driver = RunDriver {
            server,
            submission,
            origin: &origin,
            digest,
            out,
            poll_interval: Duration::from_millis(150),
            is_resumed: Cell::default(),
            image: Default::default(),
            queue: args.what.attached.queue,
            is_result_unseen: &unseen,
            upstream,
        };
        let id = driver.start(starts_anew, true).await?;
        // Record the job immediately: its tasks have started, and an interrupt can arrive at any time.
        run_dir.record_job(&submission.spec.name, &id);
        driver.cancel_others(Some(&id)).await?;
        if let Some((before, _)) = last.as_ref().filter(|(before, _)| *before != id) {
            inspect::save_earlier_view(run_dir, server, before).await;
        }
        let followed = driver.until_finished(&id, position);
        let is_complete = session
            .supervise(until_final(server, &id), followed)
            .await?;
        let shown = result::show(server, (submission, &origin), &id, out).await;
        shown.map(|exit| downgrade_if_incomplete(exit, is_complete))
    };
    session::with_own_node(claim, &[submission], out, drive).await
}

fn resume_message(has_stdin: bool, run_dir: &RunDir) -> String {
    let input = match has_stdin {
        true => " the same standard input and",
        false if command_line().any(|word| word.contains("/dev/fd/")) => {
            " the same <(…) in place of /dev/fd/… in"
        }
        false
            if command_line()
                .take_while(|word| word != "--")
                .any(|word| word == "-" || word == "--map=-") =>
        {
            " the same standard input and"
        }
        false => "",
    };
    let place = match backend::get().is_some_and(|it| it.is_ephemeral(&run_dir.dir)) {
        true if run_dir.dir.starts_with(crate::dirs::SYSTEM_DATA_DIR) => {
            " in this container (docker run -v NAME:/var/lib/prism keeps it for the next container)"
        }
        true => {
            " in this container (to keep it for the next container, set XDG_STATE_HOME to a writable volume)"
        }
        false => "",
    };
    format!(
        "interrupted; the run is saved{place}. Resume with{input}:\n  {}",
        resume_command(command_line())
    )
}

/// The command line after `run`. Other commands print it, and they do not know its secrets.
fn run_arguments() -> String {
    let words = command_line().skip(1).skip_while(|word| word != "run");
    crate::hide_secrets(&resume_command(words.skip(1))).into_owned()
}

fn command_line() -> impl Iterator<Item = String> {
    std::env::args_os().map(|arg| arg.to_string_lossy().into_owned())
}

/// The original command line without `--new`, quoted for a shell.
fn resume_command(args: impl Iterator<Item = String>) -> String {
    let mut before_separator = true;
    let words = args
        .filter(|a| {
            before_separator &= a != "--";
            !before_separator || a != "--new"
        })
        .map(|a| quoted(&a));
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resume_command_is_exact() {
        let args = [
            "prismctl",
            "run",
            "my file.yaml",
            "--new",
            "-o",
            "json",
            "it's",
            "--",
            "--new",
        ];
        assert_eq!(
            resume_command(args.into_iter().map(str::to_owned)),
            "prismctl run 'my file.yaml' -o json 'it'\\''s' -- --new"
        );
    }

    #[test]
    fn a_digest_changes_with_the_content_of_any_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.yaml");
        std::fs::write(&path, "job: a\ncommand: [cat, in.txt]\nfiles: [in.txt]\n").unwrap();
        let mut seen = Vec::new();
        for content in ["one", "one", "two"] {
            std::fs::write(dir.path().join("in.txt"), content).unwrap();
            seen.push(digest(&spec_file::submission(&path).unwrap()));
        }
        assert_eq!(seen[0], seen[1]);
        assert_ne!(seen[1], seen[2]);
        assert_eq!(seen[0].len(), 64);
    }
}
