//! Runs a job or pipeline on a node of its own: starts the node within the machine's free capacity, stops it
//! after the work or an interrupt, and records the outcome.

use prism_local_runs::admission::{Admission, check_needs_no_server};
use prism_local_runs::backend;
use prism_local_runs::claim::RunClaim;
use prism_local_runs::demand::RunDemand;
use prism_local_runs::directory::RunDir;
use prism_local_runs::node::{LocalNode, check_fits};
use prism_spec::Submission;

use super::passthrough::PrintPosition;
use super::{embedded, inspect, interrupt, result, resume_message, run_arguments};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::job::interruptible;

/// The node of a local run, while the run's work is submitted and followed.
pub(super) struct LocalSession<'a> {
    pub(super) server: &'a Server,
    /// Whether an earlier command left the run directory unfinished.
    pub(super) was_unfinished: bool,
    run_dir: &'a RunDir,
    node: &'a LocalNode,
    admission: Admission<'a>,
    out: &'a CliOutput,
}

impl LocalSession<'_> {
    /// Lets the submitted work run, and returns the result of `follow`. `finished` detects the end of
    /// work that still waits for capacity.
    pub(super) async fn supervise<T>(
        &mut self,
        finished: impl Future<Output = Result<(), Failure>>,
        follow: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let (run_dir, server, out) = (self.run_dir, self.server, self.out);
        interrupt::uncordon_nodes(server).await?;
        inspect::save_state(run_dir, server).await;
        self.admission.wait(self.node, finished, out).await?;
        let upkeep = async {
            tokio::join!(
                self.admission.rebalance(self.node),
                run_dir.report_disk_full(out),
                inspect::save_periodically(run_dir, server),
            );
            std::future::pending::<std::convert::Infallible>().await
        };
        let outcome = tokio::select! {
            outcome = follow => outcome,
            never = upkeep => match never {},
        };
        inspect::save_state(run_dir, server).await;
        outcome
    }
}

async fn start_node<'a>(
    run_dir: &'a RunDir,
    jobs: &[&'a Submission],
    out: &CliOutput,
) -> Result<(embedded::Node, Admission<'a>), Failure> {
    let machine = backend::capacity(&run_dir.dir);
    let specs = Vec::from_iter(jobs.iter().map(|job| &job.spec));
    for spec in &specs {
        let checked = check_fits(&machine, &spec.reserves())
            .and_then(|()| match &spec.aggregate_resources {
                Some(aggregate) => check_fits(&machine, aggregate),
                None => Ok(()),
            })
            .and_then(|()| check_needs_no_server(spec));
        checked.map_err(|mut e| {
            if run_dir.is_pipeline() {
                e.message = format!("stage {}: {}", spec.name, e.message);
            }
            e
        })?;
    }
    let admission = Admission::request(run_dir, RunDemand::of_stages(&specs), machine, out).await?;
    let share = admission.share.unwrap_or_default();
    let node = embedded::start((run_dir.data(), 0), share, jobs, out).await?;
    Ok((node, admission))
}

/// Starts a node for `jobs`, which are one job or a pipeline's stages, and calls `drive` to submit and follow them.
pub(super) async fn with_own_node(
    claim: RunClaim,
    jobs: &[&Submission],
    out: &CliOutput,
    drive: impl AsyncFnOnce(LocalSession<'_>, &mut PrintPosition) -> CliResult,
) -> CliResult {
    let run_dir = &claim.run_dir.clone();
    let has_stdin = jobs.iter().any(|job| job.has_stdin());
    let Some((node, admission)) = interruptible(start_node(run_dir, jobs, out)).await? else {
        out.note(&resume_message(has_stdin, run_dir));
        return Ok(Exit::Interrupted);
    };
    let (offer, server) = (node.local.publish(run_dir), node.server(out)?);
    let session = LocalSession {
        server: &server,
        was_unfinished: run_dir.is_unfinished(),
        run_dir,
        node: &node.local,
        admission,
        out,
    };
    let mut position = PrintPosition::default();
    let run_result = interruptible(async {
        run_dir.mark_unfinished(&run_arguments())?;
        drive(session, &mut position).await
    })
    .await;
    if matches!(run_result, Ok(None)) {
        interruptible(interrupt::stop_and_print(&server, &position, out)).await?;
    }
    // A second interrupt skips the graceful shutdown. The data is safe without it.
    let stopped = interruptible(async {
        if let Ok(Some(_)) = &run_result {
            offer.close().await;
        } else {
            drop(offer);
            inspect::save_state(run_dir, &server).await;
        }
        node.local.stop().await;
        Ok(())
    })
    .await?;
    let exit = finish_run(run_dir, claim, run_result, stopped.is_some(), out)?;
    if exit == Exit::Interrupted {
        out.note(&resume_message(has_stdin, run_dir));
    }
    Ok(stopped.map_or(Exit::Interrupted, |()| exit))
}

/// Records and reports the outcome of a local run. `stopped_cleanly` is whether its node shut down gracefully.
fn finish_run(
    run_dir: &RunDir,
    claim: RunClaim,
    run_result: Result<Option<Exit>, Failure>,
    stopped_cleanly: bool,
    out: &CliOutput,
) -> CliResult {
    let host = backend::require()?;
    let survivors = host.take_survivors(&run_dir.data());
    survivors.lines().for_each(|line| out.note(line));
    match run_result {
        Ok(Some(exit)) => {
            if stopped_cleanly && let Some(warning) = host.remove_scratch(&run_dir.data()) {
                out.note(&warning);
            }
            if !result::note_if_unread(exit, out) {
                run_dir.mark_finished()?;
            }
            drop(claim);
            run_dir.prune_interrupted(|removal| out.note(removal));
            run_dir.prune();
            Ok(exit)
        }
        Ok(None) => {
            run_dir.prune_interrupted(|removal| out.note(removal));
            run_dir.prune();
            Ok(Exit::Interrupted)
        }
        Err(e) if !run_dir.is_unfinished() => Err(e),
        Err(e) => {
            if e.is_quiet() {
                if !result::note_if_unread(e.exit(), out) {
                    run_dir.mark_finished()?;
                }
            } else if run_dir.job().is_none() && e.reason() == Some(prism_types::Reason::Invalid) {
                // The job was rejected, so there is nothing to resume.
                run_dir.mark_finished()?;
            } else if stopped_cleanly {
                out.note("the run is saved; repeat the command to resume it");
            }
            Err(e)
        }
    }
}
