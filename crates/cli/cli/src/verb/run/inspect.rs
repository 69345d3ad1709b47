//! Reads local runs: through the run's own node while it is active, otherwise through a temporary node.

use std::time::{Duration, Instant};

use prism_api::routes;
use prism_local_runs::backend;
use prism_local_runs::demand::RunDemand;
use prism_local_runs::directory::RunDir;
use prism_local_runs::endpoint::{ReaderLock, describe_remote_host};
use prism_types::{Fault, Reason, Resources};
use serde_json::Value;

use super::embedded;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::CliOutput;
use crate::server::Server;

/// How long to wait for another process's node to start or stop.
const NODE_WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The kind of access that a command needs to a local run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunAccess {
    /// Read the run, possibly waiting for it to finish.
    Read,
    /// Read the run's current state, even if it was interrupted.
    Peek,
    /// Modify the run while it is active.
    Change,
    /// Cancel the run, even if it was interrupted.
    Cancel,
    /// Modify the run and execute the resulting work.
    Run,
}

/// Whether a local run with this name or ID exists and is in a state that allows `access`.
pub fn has_run(job: &str, access: RunAccess) -> bool {
    !backend::is_remote_only()
        && RunDir::of_job(job).is_some_and(|run_dir| match access {
            RunAccess::Change => run_dir.is_locked(),
            RunAccess::Cancel => run_dir.is_locked() || run_dir.is_unfinished(),
            RunAccess::Read | RunAccess::Peek | RunAccess::Run => true,
        })
}

/// Returns the saved view of the latest local job with this name or ID.
pub fn view_of(job: &str) -> Option<Value> {
    RunDir::of_job(job)?.view_of(job)
}

/// Whether any local run exists.
pub fn has_any() -> bool {
    let has_work = |it: &RunDir| it.job().is_some() || !it.earlier_views().is_empty();
    !backend::is_remote_only() && RunDir::all().iter().any(has_work)
}

/// The ID and name of the newest local job.
pub fn latest_job() -> Option<(String, String)> {
    let jobs = RunDir::of_namespace().filter(|it| !it.is_pipeline());
    jobs.filter_map(|it| it.job()).max()
}

/// Calls `work` with a server for the latest local job with this name or ID. Returns `None` if there is no such job.
///
/// # Errors
/// Fails if the run was interrupted or cannot be read.
pub async fn with_latest_run(
    job: &str,
    access: RunAccess,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> Option<CliResult> {
    backend::get()?;
    let Some(run_dir) = RunDir::of_job(job) else {
        return prism_local_runs::retention::was_removed(job).then(|| Err(removed_error(job)));
    };
    Some(with_run_dir(&run_dir, job, access, out, work).await)
}

/// Calls `work` with a server for the run directory that holds `job`, which may also be a pipeline's run.
///
/// # Errors
/// Fails if the run was interrupted or cannot be read.
pub async fn with_run_dir(
    run_dir: &RunDir,
    job: &str,
    access: RunAccess,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    if let Some(why) = run_dir.dependency_error() {
        return Err(why.into());
    }
    // An earlier job or a stage can have finished, regardless of the state of the latest run.
    let is_earlier = match run_dir.is_pipeline() {
        true => run_dir
            .view_of(job)
            .is_some_and(|it| !it["finished"].is_null()),
        false => run_dir.has_earlier_job(job),
    };
    let started = Instant::now();
    loop {
        if let Some(host) = run_dir.remote_host() {
            let text = format!("{job} is running {}", describe_remote_host(&host));
            let failure = Failure::failed(Fault::DataInUse, text);
            return Err(failure.next("run the command there, for example with `docker exec`, or wait until the run finishes"));
        }
        if let Some(pid) = run_dir.suspended_holder() {
            let text =
                format!("the command using {job} (pid {pid}) is suspended, for example by Ctrl-Z");
            let next = format!("resume it: fg, or kill -CONT {pid}");
            return Err(Failure::failed(Fault::DataInUse, text).next(next));
        }
        if let Some((server, reader_lock)) = connect_to_holder(run_dir, out) {
            return with_shared_node(run_dir, job, (&server, reader_lock), out, work).await;
        }
        match run_dir.try_lock() {
            Ok(Some(_lock)) if access == RunAccess::Run => {
                return resume_sweep(run_dir, job, out, work).await;
            }
            Ok(Some(_lock))
                if (access == RunAccess::Peek || access == RunAccess::Read && is_earlier)
                    && run_dir.is_unfinished()
                    && !backend::has_running_work(&run_dir.data()) =>
            {
                if !is_earlier {
                    note_interrupted(run_dir, out);
                }
                // Zero capacity prevents any task from starting.
                return with_temp_node(run_dir, Resources::default(), out, work).await;
            }
            Ok(Some(_lock)) if access == RunAccess::Cancel && run_dir.is_unfinished() => {
                return change(run_dir, Resources::default(), out, work).await;
            }
            Ok(Some(_lock)) if run_dir.is_unfinished() => {
                return Err(interrupted_error(run_dir, job));
            }
            Ok(Some(_lock)) if matches!(access, RunAccess::Change | RunAccess::Cancel) => {
                let over = Failure::internal(format!(
                    "the local run {job} has already finished; nothing was changed"
                ));
                return Err(over.with_reason(Reason::WrongState, "").next(
                    "repeat the `prismctl run` command to retry incomplete tasks, with new limits if needed",
                ));
            }
            Ok(Some(_lock)) => {
                return with_temp_node(run_dir, backend::capacity(&run_dir.dir), out, work).await;
            }
            Ok(None) if started.elapsed() < NODE_WAIT_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Ok(None) => return run_dir.lock().map(|_| Exit::Ok).map_err(Failure::from),
            Err(e) => return Err(e.into()),
        }
    }
}

fn removed_error(job: &str) -> Failure {
    let text = format!("the run of {job} was removed to free disk space");
    Failure::failed(Fault::File, text)
        .with_reason(Reason::NotFound, "")
        .next("run its file again: prismctl run FILE")
}

/// Connects to the node of another process that is executing or reading this run.
fn connect_to_holder(run_dir: &RunDir, out: &CliOutput) -> Option<(Server, ReaderLock)> {
    // A dead process leaves a stale address, on which an unrelated program may now listen.
    if !run_dir.is_locked() {
        return None;
    }
    let (api, token, reader_lock) = run_dir.open_endpoint()?;
    let mut server = embedded::server(api, token, out).ok()?;
    server.wait_file = Some(run_dir.wait_file());
    Some((server, reader_lock))
}

/// Runs `work` through another process's node. If that node exits because its run finished, starts
/// a replacement on the same port, so a slow reader continues as after a server restart.
async fn with_shared_node(
    run_dir: &RunDir,
    job: &str,
    (server, reader_lock): (&Server, ReaderLock),
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let api = server.address();
    let mut work = std::pin::pin!(work(server));
    let _lock = loop {
        tokio::select! {
            result = &mut work => return result,
            () = wait_for_exit(run_dir, api) => {}
        }
        let address_changed = run_dir.address().is_some_and(|(now, _)| now != api);
        if address_changed || run_dir.is_unfinished() {
            return Err(interrupted_error(run_dir, job));
        }
        // If the lock is taken, another reader is starting the replacement.
        if let Some(lock) = run_dir.try_lock()? {
            break lock;
        }
    };
    drop(reader_lock);
    let port = crate::context::loopback_address(api).map_or(0, |at| at.port());
    let node = embedded::start((run_dir.data(), port), Resources::default(), &[], out).await;
    let node = node.map_err(|_| interrupted_error(run_dir, job))?;
    let published = node.local.publish(run_dir);
    let result = work.await;
    published.close().await;
    node.local.stop().await;
    result
}

/// Waits until the process that serves `api` exits. The client alone would keep waiting for the server to come back.
async fn wait_for_exit(run_dir: &RunDir, api: &str) {
    let address_changed = || run_dir.address().is_some_and(|(now, _)| now != api);
    while run_dir.is_locked() && !address_changed() {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    // The node's last response may still be in flight.
    tokio::time::sleep(Duration::from_millis(200)).await;
}

/// Runs `work` against a temporary node on an inactive run's data. The caller must hold the run's lock.
async fn with_temp_node(
    run_dir: &RunDir,
    capacity: Resources,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let node = embedded::start((run_dir.data(), 0), capacity, &[], out).await?;
    let published = node.local.publish(run_dir);
    let result = match node.server(out) {
        Ok(mut server) => {
            server.is_read_only = capacity == Resources::default();
            work(&server).await
        }
        Err(e) => Err(e),
    };
    published.close().await;
    node.local.stop().await;
    result
}

/// Resumes a sweep for a command that modifies it. The caller must hold the run's lock.
async fn resume_sweep(
    run_dir: &RunDir,
    job: &str,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let is_last = run_dir
        .job()
        .is_some_and(|(id, name)| job == id || job == name);
    let Some((file, spec)) = run_dir.sweep().filter(|_| is_last) else {
        let text = format!(
            "{job} cannot be continued because it is not the latest local run of a sweep file"
        );
        return Err(Failure::invalid(text).next("prismctl sweep ls"));
    };
    let _running = run_dir
        .mark_running()?
        .ok_or_else(|| run_dir.already_running())?;
    let share = run_dir
        .reserve_share(
            &RunDemand::of_job(&spec),
            backend::capacity(&run_dir.dir),
            |why| out.note(why),
        )
        .await;
    run_dir.mark_unfinished(&file)?;
    let result = change(run_dir, share, out, work).await;
    if let (Ok(_), Some((id, _))) = (&result, run_dir.job()) {
        // Make the name resolve to this job again.
        run_dir.record_job(&spec.name, &id);
    }
    result
}

/// Modifies a run that is marked as unfinished, and saves its resulting state.
async fn change(
    run_dir: &RunDir,
    share: Resources,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let result = with_temp_node(run_dir, share, out, async |server| {
        let result = work(server).await;
        if matches!(result, Ok(Exit::Interrupted)) {
            crate::verb::job::interruptible(super::interrupt::stop_tasks(server, out)).await?;
        }
        save_state(run_dir, server).await;
        result
    });
    let result = result.await;
    match run_dir
        .view()
        .is_some_and(|view| !view["finished"].is_null())
    {
        true => run_dir.mark_finished()?,
        false => note_interrupted(run_dir, out),
    }
    result
}

fn note_interrupted(run_dir: &RunDir, out: &CliOutput) {
    let file = run_dir.unfinished().unwrap_or_default();
    out.note(&format!(
        "this local run is stopped; resume it with: prismctl run {file}"
    ));
}

fn interrupted_error(run_dir: &RunDir, job: &str) -> Failure {
    let Some(file) = run_dir.unfinished() else {
        let text = format!("the local run of {job} exited while it was being read");
        return Failure::failed(Fault::DataInUse, text).next("repeat the command");
    };
    let saved = match backend::has_running_work(&run_dir.data()) {
        true => "it is saved, and can be read once its running tasks finish",
        false => "it is saved",
    };
    let text = format!("the local run of {job} was interrupted; {saved}");
    Failure::failed(Fault::DataInUse, text).next(format!("resume it with: prismctl run {file}"))
}

/// Saves the state of the run's job for use in listings.
pub async fn save_state(run_dir: &RunDir, server: &Server) {
    // Save the spec too, because the sweep may have been extended.
    if let Some(id) = save_view(run_dir, server).await
        && let Some((run_args, _)) = run_dir.sweep()
        && let Ok(job) = server.client().call(routes::JobGet.at(&id)).await
        && let Some(Ok(spec)) = job.spec.map(serde_json::from_value)
    {
        run_dir.save_sweep(&run_args, &spec);
    }
}

/// Saves the job's view and returns its ID.
async fn save_view(run_dir: &RunDir, server: &Server) -> Option<String> {
    let (id, _) = run_dir.job()?;
    match run_dir.is_pipeline() {
        true => save_pipeline_run(run_dir, server, &id).await?,
        false => run_dir.save_view(&view(server, &id).await?),
    }
    Some(id)
}

/// Saves the view of a pipeline's run, and those of its jobs that have changed.
pub async fn save_pipeline_run(run_dir: &RunDir, server: &Server, id: &str) -> Option<()> {
    let (run, response) = server.fetch(routes::PipelineGet.at(id)).await.ok()?;
    for stage in &run.stages {
        let Some(job) = stage.job.map(|id| id.to_string()) else {
            continue;
        };
        let is_saved = run_dir.has_earlier_job(&job)
            && run_dir.view_of(&job).is_some_and(|saved| {
                !saved["finished"].is_null() && saved["counts"] == serde_json::json!(stage.counts)
            });
        if !is_saved && let Some(view) = view(server, &job).await {
            run_dir.save_stage_view(&view);
        }
    }
    run_dir.save_view(&response);
    Some(())
}

/// Saves the final view of the previous job.
pub async fn save_earlier_view(run_dir: &RunDir, server: &Server, id: &str) {
    if let Some(view) = view(server, id).await {
        run_dir.save_view(&view);
    }
}

/// Saves the view periodically, for listings in other containers or after this process is killed. Never returns.
pub async fn save_periodically(run_dir: &RunDir, server: &Server) {
    let mut took = Duration::ZERO;
    loop {
        tokio::time::sleep(Duration::from_secs(1).max(took * 50)).await;
        let started = Instant::now();
        save_view(run_dir, server).await;
        took = started.elapsed();
    }
}

/// Fetches a job in the form that listings use. A sweep includes its best beam.
async fn view(server: &Server, id: &str) -> Option<Value> {
    let mut view = server.request(routes::JobGet.at(id)).await.ok()?;
    if view["kind"] == "sweep" {
        let request = routes::SweepGet.at(id).query("summary", true);
        let sweep = server.request(request).await.ok()?;
        for field in ["best", "objective"] {
            view[field] = sweep[field].clone();
        }
    }
    view.as_object_mut()?.remove("spec");
    Some(view)
}

/// Lists all local jobs, newest first.
pub async fn all(out: &CliOutput) -> Vec<Value> {
    let mut views = Vec::new();
    for run_dir in RunDir::of_namespace() {
        if run_dir.is_pipeline() {
            let is_interrupted = run_dir.is_unfinished() && !run_dir.is_running();
            views.extend(run_dir.earlier_views().into_iter().map(|mut view| {
                if is_interrupted && view["finished"].is_null() {
                    view["paused"] = Value::Bool(true);
                }
                view
            }));
            continue;
        }
        let Some((id, _)) = run_dir.job() else {
            continue;
        };
        views.extend(run_dir.earlier_views());
        if run_dir.remote_host().is_some() || run_dir.suspended_holder().is_some() {
            views.extend(run_dir.view());
            continue;
        }
        if let Some((server, _reader_lock)) = connect_to_holder(&run_dir, out) {
            views.extend(view(&server, &id).await);
            continue;
        }
        if run_dir.view().is_none() && !run_dir.is_unfinished() {
            // Older versions did not save a view.
            let save = with_latest_run(&id, RunAccess::Read, out, async |server| {
                save_state(&run_dir, server).await;
                Ok(Exit::Ok)
            });
            // Unreadable runs are omitted from the list.
            let _ = Box::pin(save).await;
        }
        if let Some(mut view) = run_dir.view() {
            if run_dir.is_unfinished() {
                view["paused"] = Value::Bool(true);
            }
            views.push(view);
        }
    }
    views.sort_by(|a, b| b["id"].as_str().cmp(&a["id"].as_str()));
    views
}
