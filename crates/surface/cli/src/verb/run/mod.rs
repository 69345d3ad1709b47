//! `run`: run a job or sweep and print its result, on the configured server or on an embedded node.

mod dependencies;
mod drive;
pub mod embedded;
mod inspect;
mod interrupt;
mod passthrough;
mod reachability;
mod result;
mod server_overlap;
mod unsandboxed;

use std::cell::Cell;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use clap::Args;
use prism_local::admission::Admission;
use prism_local::claim::RunClaim;
use prism_local::digest::digest;
use prism_local::directory::RunDir;
use prism_local::node::can_hold;
use prism_local::superseded;
use prism_spec::Submission;

use super::job::{self, WhatArgs, interruptible};
use crate::dirs;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::text::quoted;
use crate::output::{CliOutput, human};
use crate::server::Server;
use crate::settings::Globals;
use crate::spec_file;
pub use dependencies::settle_after;
use drive::RunDriver;
pub use inspect::{RunAccess, all, has_any, has_run, of_last, view_of};
pub use interrupt::take_work;
use passthrough::PrintPosition;
pub use prism_local::failed_dependency::refused_view;
pub use prism_local::lookup::work_in;
pub use prism_local::retention::{forget, remove, shares_directory};
pub use result::add_last_lines;
pub use server_overlap::{note_beside_server, note_later_run, offer_id, refuse_open_in_both};

/// Run a job, sweep, script or command and print its result; needs no server.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl run examples/digits/sweep.yaml
  prismctl run examples/digits/sweep.yaml -o json > result.json
  prismctl run examples/hello-job/job.yaml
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

Exit codes: 0 success, 1 failure, 3 some tasks failed, 130 interrupted (and
saved), 141 a single command was cancelled because its output pipe closed.")]
pub struct RunArgs {
    #[command(flatten)]
    what: WhatArgs,
    /// Start a new run instead of resuming an unfinished one
    #[arg(long)]
    new: bool,
    /// Run on this machine even if a server is configured
    #[arg(long)]
    local: bool,
}

/// Runs it.
///
/// # Errors
/// When the file is wrong, the server or node cannot be used, or the output cannot be written.
pub fn run(args: &RunArgs, globals: &Globals, out: &CliOutput) -> CliResult {
    // Only a node of its own needs threads. A short run on a server would wait for them to wake at each request.
    let alone = crate::started(tokio::runtime::Builder::new_current_thread())?;
    let done = crate::finish(alone, try_server(args, globals, out)).and_then(|tried| match tried {
        Break(exit) => Ok(exit),
        Continue(work) => crate::finish(crate::runtime()?, without_server(work, args, out)),
    });
    crate::input::remove_spooled();
    done
}

pub fn is_gone(target: &crate::settings::Target) -> bool {
    target.may_be_gone() && !crate::context::answers_here(&target.api)
}

/// Runs it on the server, or hands it back with its digest.
async fn try_server(
    args: &RunArgs,
    globals: &Globals,
    out: &CliOutput,
) -> Result<ControlFlow<Exit, (Submission, String)>, Failure> {
    let runs_here = || {
        args.local
            || crate::server_startup::target(globals)
                .is_ok_and(|target| target.as_ref().is_none_or(is_gone))
    };
    let Some(mut submission) = args.what.submission(&runs_here, out)? else {
        return Ok(Break(Exit::Ok));
    };
    if submission.schedule.is_some() {
        return Err(super::schedule::needs_submit());
    }
    if globals.typed_timeout().is_some() {
        out.note(job::NO_TIME_LIMIT);
    }
    let target = match args.local {
        true => None,
        false => crate::server_startup::target(globals)?,
    };
    let namespace = target
        .as_ref()
        .and_then(|t| t.namespace.clone())
        .or(globals.namespace.clone());
    spec_file::place(&mut submission, namespace.as_ref());
    work_in(&submission.spec.namespace);
    let digest = digest(&submission);
    let home = RunDir::of(&digest)?;
    let place = match target {
        Some(target) if !goes_on_here(&digest, &target, globals, out).await? => {
            reachability::reachable(target, globals, out).await?
        }
        _ => None,
    };
    if let Some(server) = place
        && reachability::suits(&server, &submission.spec, out).await
    {
        return on_server(&server, (&submission, &home), &digest, args, out)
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
    let is_settled = submission.spec.after.is_empty();
    let upstream = dependencies::settle_run(&mut submission, args.new)?;
    let digest = if is_settled {
        digest
    } else {
        self::digest(&submission)
    };
    let home = RunDir::last_of(&digest)?;
    let home = match args.new {
        true => home,
        false => home.inherit(&submission, out)?,
    };
    embedded::fit_usual_memory(
        &mut submission.spec.resources,
        &prism_daemon::capacity(&home.root),
        out,
    );
    // Two filters may well have the same input, or none, and each is to print.
    let is_filter = passthrough::is_so(&submission.spec.work, &args.what.origin(), out)
        && (submission.has_stdin() || crate::input::is_empty_file());
    let Some(claim) = interruptible(take(&home, args.new, is_filter, out)).await? else {
        return Ok(Exit::Interrupted);
    };
    claim
        .home
        .note_input(&args.what.external_input(&submission));
    here(claim, &submission, (&digest, upstream), args, out).await
}

/// What was begun here goes on here, unless the server has done it since.
async fn goes_on_here(
    digest: &str,
    target: &crate::settings::Target,
    globals: &Globals,
    out: &CliOutput,
) -> Result<bool, Failure> {
    let home = RunDir::last_of(digest)?;
    if target.named || !home.is_unfinished() {
        return Ok(false);
    }
    let (false, Ok(server)) = (
        is_gone(target),
        Server::new(target, globals.patience(), out),
    ) else {
        return Ok(true);
    };
    if server_overlap::has_done_since(&home, digest, &server).await {
        return Ok(false);
    }
    out.note("resuming locally, where this run started; use --context to run it on a server");
    Ok(true)
}

/// Keeps whether the result of a job or sweep on a server is yet to be shown, which `run` of its file does then instead of starting anew.
pub fn note_unseen(sweep: &serde_json::Value, is_unseen: bool) {
    let digest = sweep["labels"][job::RUN_LABEL].as_str();
    let digest =
        digest.filter(|text| text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit()));
    match (
        digest.and_then(|digest| RunDir::of(digest).ok()),
        sweep["id"].as_str(),
    ) {
        (Some(home), Some(id)) if is_unseen => home.watch(id),
        (Some(home), Some(id)) => home.unwatch(id),
        _ => {}
    }
}

async fn on_server(
    server: &Server,
    (submission, home): (&Submission, &RunDir),
    digest: &str,
    args: &RunArgs,
    out: &CliOutput,
) -> CliResult {
    let origin = args.what.origin();
    let drive = RunDriver {
        server,
        submission,
        origin: &origin,
        digest,
        out,
        often: Duration::from_millis(500),
        is_resumed: Cell::default(),
        image: Default::default(),
        queue: args.what.attached.queue,
        unseen: &|id| home.is_watched(id),
        upstream: dependencies::upstream(server, &submission.spec).await?,
    };
    let id = drive.start(args.new, false).await?;
    home.watch(&id);
    let mut rest = PrintPosition::default();
    let over = tokio::select! {
        over = interruptible(drive.until_over(&id, &mut rest)) => over,
        never = note_never(&drive, &id, home) => match never {},
    };
    if over
        .as_ref()
        .is_err_and(|e| e.is_quiet() && !result::note_if_unread(e.exit(), out))
    {
        home.unwatch(&id);
    }
    match over.map_err(job::end_unknown)? {
        Some(had_all) => {
            superseded::keep_of_server(server.client(), &submission.spec, &id).await;
            let shown = result::show(server, (submission, &origin), &id, out).await;
            match &shown {
                Ok(exit) if !result::note_if_unread(*exit, out) => home.unwatch(&id),
                // Reading the results may have cleared the mark.
                _ => home.watch(&id),
            }
            shown.map(|exit| unless_lost(exit, had_all))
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

/// Says so if no node could ever run it. What is over in a moment is not asked about.
async fn note_never(drive: &RunDriver<'_>, id: &str, home: &RunDir) -> std::convert::Infallible {
    tokio::time::sleep(Duration::from_millis(50)).await;
    if !drive.submission.spec.attached.offload.pools.is_empty() {
        job::note_unusable_pools(id, drive.server, drive.out).await;
    }
    if let Some(why) = job::never(id, drive.server).await {
        let asked = drive.submission.spec.reserves();
        let way = match asked.fits(&prism_daemon::capacity(&home.root)) {
            true => "--local runs it without the server",
            false => "it is too large for this machine too: request less",
        };
        drive.out.note(&format!("{why}; {way}"));
    }
    std::future::pending().await
}

/// How a run ends of whose output a part was dropped: what is not all of it is no success.
fn unless_lost(exit: Exit, had_all: bool) -> Exit {
    match (exit, had_all) {
        (Exit::Ok, false) => Exit::Partial,
        (exit, _) => exit,
    }
}

/// Takes the place of a run, and says what a person would like to know of it before that begins.
async fn take(
    home: &RunDir,
    new: bool,
    is_filter: bool,
    out: &CliOutput,
) -> Result<RunClaim, Failure> {
    let removed = home.make_room();
    if removed > 0 {
        let runs = human::plural(removed, "earlier run");
        out.note(&format!("the disk is full: {runs} removed to free space"));
    }
    let claim = home.claim(new, is_filter, out).await?;
    let home = &claim.home;
    // A run that is killed never reaches the pruning at its end.
    home.prune_interrupted(|removal| out.note(removal));
    home.has_room()?;
    if dirs::is_temporary(&home.root) {
        out.note(&format!(
            "{}: run data is stored in {}",
            dirs::why_temporary(),
            home.root.display()
        ));
    }
    if let Some(limits) = crate::ulimits::told() {
        out.note(&limits);
    }
    for file in home.left_running() {
        out.note(&format!(
            "a run of {file} was killed, but its tasks are still running; stop them with: prismd end"
        ));
    }
    Ok(claim)
}

/// Polls until the job is final, which detects its cancellation while it waits for admission.
async fn until_final(server: &Server, id: &str) -> Result<(), Failure> {
    while !server.client().jobs().get(id).await?.status.is_final() {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

async fn start_node<'a>(
    home: &'a RunDir,
    submission: &'a Submission,
    out: &CliOutput,
) -> Result<(embedded::Node, Admission<'a>), Failure> {
    let machine = prism_daemon::capacity(&home.dir);
    can_hold(&machine, &submission.spec.reserves())?;
    if let Some(own) = &submission.spec.aggregate_resources {
        can_hold(&machine, own)?;
    }
    let admission = Admission::ask(home, &submission.spec, machine, out).await?;
    let share = admission.share.unwrap_or_default();
    let node = embedded::start((home.data(), 0), share, Some(submission), out).await?;
    Ok((node, admission))
}

async fn here(
    claim: RunClaim,
    submission: &Submission,
    (digest, upstream): (&str, dependencies::Upstream),
    args: &RunArgs,
    out: &CliOutput,
) -> CliResult {
    let home = &claim.home.clone();
    let Some((node, mut admission)) = interruptible(start_node(home, submission, out)).await?
    else {
        out.note(&saved(submission, home));
        return Ok(Exit::Interrupted);
    };
    let (was_unfinished, last) = (home.is_unfinished(), home.job());
    let unseen = |id: &str| was_unfinished && last.as_ref().is_none_or(|(last, _)| **last <= *id);
    let (offer, server) = (node.local.offer(home), node.server(out)?);
    let origin = args.what.origin();
    let mut rest = PrintPosition::default();
    let worked = interruptible(async {
        home.mark_unfinished(&own_words())?;
        home.note_sweep(&own_words(), &submission.spec);

        let drive = RunDriver {
            server: &server,
            submission,
            origin: &origin,
            digest,
            out,
            often: Duration::from_millis(150),
            is_resumed: Cell::default(),
            image: Default::default(),
            queue: args.what.attached.queue,
            unseen: &unseen,
            upstream,
        };
        let id = drive.start(args.new || claim.is_spare, true).await?;
        // At once: its tasks have begun, and it may be interrupted at any moment.
        home.note_job(&submission.spec.name, &id);
        drive.cancel_others(Some(&id)).await?;
        if let Some((before, _)) = last.as_ref().filter(|(before, _)| *before != id) {
            inspect::keep_earlier(home, &server, before).await;
        }
        interrupt::take_work(&server).await?;
        inspect::keep(home, &server).await;
        let is_over = until_final(&server, &id);
        admission.wait(&node.local, is_over, out).await?;
        let had_all = tokio::select! {
            over = drive.until_over(&id, &mut rest) => over,
            () = admission.adjust(&node.local) => Ok(true),
            () = home.tell_when_full(out) => Ok(true),
            () = inspect::keep_current(home, &server) => Ok(true),
        };
        inspect::keep(home, &server).await;
        let had_all = had_all?;
        let shown = result::show(&server, (submission, &origin), &id, out).await;
        shown.map(|exit| unless_lost(exit, had_all))
    })
    .await;
    if matches!(worked, Ok(None)) {
        interruptible(interrupt::end_and_print(&server, &rest, out)).await?;
    }
    // Asked once more, it does not wait for the node to end in order: the data is safe without.
    let ended = interruptible(async {
        if let Ok(Some(_)) = &worked {
            offer.close().await;
        } else {
            drop(offer);
            inspect::keep(home, &server).await;
        }
        node.local.stop().await;
        Ok(())
    })
    .await?;
    let exit = over(home, claim, worked, ended.is_some(), out)?;
    if exit == Exit::Interrupted {
        out.note(&saved(submission, home));
    }
    Ok(ended.map_or(Exit::Interrupted, |()| exit))
}

/// Marks a run and says so as it ended; `in_order` is whether its node did.
fn over(
    home: &RunDir,
    claim: RunClaim,
    worked: Result<Option<Exit>, Failure>,
    in_order: bool,
    out: &CliOutput,
) -> CliResult {
    let survivors = prism_daemon::take_survivors(&home.data());
    survivors.lines().for_each(|line| out.note(line));
    match worked {
        Ok(Some(exit)) => {
            if in_order && let Some(stays) = prism_daemon::remove_scratch(&home.data()) {
                out.note(&stays);
            }
            if !result::note_if_unread(exit, out) {
                home.mark_finished()?;
            }
            drop(claim);
            home.prune_interrupted(|removal| out.note(removal));
            home.prune();
            Ok(exit)
        }
        Ok(None) => {
            home.prune_interrupted(|removal| out.note(removal));
            home.prune();
            Ok(Exit::Interrupted)
        }
        Err(e) => {
            if e.is_quiet() {
                if !result::note_if_unread(e.exit(), out) {
                    home.mark_finished()?;
                }
            } else if home.job().is_none() && e.reason() == Some(prism_types::Reason::Invalid) {
                // It was refused, so nothing is to go on here.
                home.mark_finished()?;
            } else if in_order {
                out.note("the run is saved; repeat the command to resume it");
            }
            Err(e)
        }
    }
}

fn saved(submission: &Submission, home: &RunDir) -> String {
    let input = match submission.has_stdin() {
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
    let place = match prism_sandbox::goes_with_container(&home.dir) {
        true if home.dir.starts_with(crate::dirs::OF_MACHINE) => {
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

/// The command line after `run`.
fn own_words() -> String {
    resume_command(
        command_line()
            .skip(1)
            .skip_while(|word| word != "run")
            .skip(1),
    )
}

fn command_line() -> impl Iterator<Item = String> {
    std::env::args_os().map(|arg| arg.to_string_lossy().into_owned())
}

/// The command line as it was given, without `--new`, for a shell.
fn resume_command(args: impl Iterator<Item = String>) -> String {
    let mut is_ours = true;
    let words = args
        .filter(|a| {
            is_ours &= a != "--";
            !is_ours || a != "--new"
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
