//! Reads local runs: through the run's own node while it is active, otherwise through a temporary node.

use std::time::{Duration, Instant};

use prism_api::routes;
use prism_local::directory::RunDir;
use prism_local::endpoint::{ReaderLock, elsewhere};
use prism_types::{Fault, Reason, Resources};
use serde_json::Value;

use super::embedded;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::CliOutput;
use crate::server::Server;

/// How long another's node is given to start or to end.
const PATIENCE: Duration = Duration::from_secs(20);

/// What a command wants of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunAccess {
    /// To read it, which may wait for its end.
    Look,
    /// To read it as it stands, also when it was interrupted.
    Peek,
    /// To change it while it goes on.
    Change,
    /// To cancel it, also when it was interrupted.
    End,
    /// To change it, and to run what comes of that.
    Run,
}

/// Whether a job of this name or id ran here without a server; or runs, as what changes it needs.
pub fn has_run(job: &str, visit: RunAccess) -> bool {
    RunDir::of_job(job).is_some_and(|home| match visit {
        RunAccess::Change => home.is_locked(),
        RunAccess::End => home.is_locked() || home.is_unfinished(),
        RunAccess::Look | RunAccess::Peek | RunAccess::Run => true,
    })
}

/// How the last job of this name or id stood when it was last looked at.
pub fn view_of(job: &str) -> Option<Value> {
    RunDir::of_job(job)?.view_of(job)
}

/// Whether any job ran here without a server.
pub fn has_any() -> bool {
    RunDir::all().iter().any(|home| home.job().is_some())
}

/// Does something with a job that ran or runs here without a server: the last one of that name or id. `None` if there is none.
///
/// # Errors
/// When it was interrupted, or cannot be read.
pub async fn of_last(
    job: &str,
    visit: RunAccess,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> Option<CliResult> {
    let Some(home) = RunDir::of_job(job) else {
        return prism_local::retention::was_removed(job).then(|| {
            let text = format!("the run of {job} was removed to free disk space");
            Err(Failure::failed(Fault::File, text)
                .with_reason(Reason::NotFound, "")
                .next("run its file again: prismctl run FILE"))
        });
    };
    if let Some(why) = home.refusal() {
        return Some(Err(why.into()));
    }
    // An earlier one is over, whatever became of the last.
    let is_earlier = home.has_earlier_job(job);
    let began = Instant::now();
    loop {
        if let Some(host) = home.offered_elsewhere() {
            let text = format!("{job} is running {}", elsewhere(&host));
            let failure = Failure::failed(Fault::DataInUse, text);
            return Some(Err(failure.next("run the command there, for example with `docker exec`, or wait until the run finishes")));
        }
        if let Some(pid) = home.suspended_holder() {
            let text =
                format!("the command using {job} (pid {pid}) is suspended, for example by Ctrl-Z");
            let next = format!("resume it: fg, or kill -CONT {pid}");
            return Some(Err(Failure::failed(Fault::DataInUse, text).next(next)));
        }
        if let Some((server, reading)) = of_others(&home, out) {
            return Some(through(&home, job, (&server, reading), out, work).await);
        }
        match home.try_lock() {
            Ok(Some(_lock)) if visit == RunAccess::Run => {
                return Some(run_on(&home, job, out, work).await);
            }
            Ok(Some(_lock))
                if (visit == RunAccess::Peek || visit == RunAccess::Look && is_earlier)
                    && home.is_unfinished()
                    && !prism_daemon::still_runs(&home.data()) =>
            {
                if !is_earlier {
                    note_interrupted(&home, out);
                }
                // With no room, nothing of it begins.
                return Some(afterwards(&home, Resources::default(), out, work).await);
            }
            Ok(Some(_lock)) if visit == RunAccess::End && home.is_unfinished() => {
                return Some(change(&home, Resources::default(), out, work).await);
            }
            Ok(Some(_lock)) if home.is_unfinished() => return Some(Err(interrupted(&home, job))),
            Ok(Some(_lock)) if matches!(visit, RunAccess::Change | RunAccess::End) => {
                let over = Failure::internal(format!(
                    "the local run {job} has already finished; nothing was changed"
                ));
                return Some(Err(over.with_reason(Reason::WrongState, "").next(
                    "repeat the `prismctl run` command to retry incomplete tasks, with new limits if needed",
                )));
            }
            Ok(Some(_lock)) => {
                return Some(afterwards(&home, prism_daemon::capacity(&home.dir), out, work).await);
            }
            Ok(None) if began.elapsed() < PATIENCE => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Ok(None) => return Some(home.lock().map(|_| Exit::Ok).map_err(Failure::from)),
            Err(e) => return Some(Err(e.into())),
        }
    }
}

/// The node of a run that goes on, or of somebody who looks at it.
fn of_others(home: &RunDir, out: &CliOutput) -> Option<(Server, ReaderLock)> {
    // Whoever is gone left an address at which something else may listen.
    if !home.is_locked() {
        return None;
    }
    let (api, token, reading) = home.offered()?;
    let mut server = embedded::server(api, token, out).ok()?;
    server.wait_file = Some(home.wait_file());
    Some((server, reading))
}

/// Works through another's node. When that ends with its run, one of our own takes its place, and a slow reader goes on as after a restart.
async fn through(
    home: &RunDir,
    job: &str,
    (server, reading): (&Server, ReaderLock),
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let api = server.address();
    let mut work = std::pin::pin!(work(server));
    let _lock = loop {
        tokio::select! {
            done = &mut work => return done,
            () = gone(home, api) => {}
        }
        let is_other = home.address().is_some_and(|(now, _)| now != api);
        if is_other || home.is_unfinished() {
            return Err(interrupted(home, job));
        }
        // Else another reader does so.
        if let Some(lock) = home.try_lock()? {
            break lock;
        }
    };
    drop(reading);
    let port = crate::context::loopback_address(api).map_or(0, |at| at.port());
    let node = embedded::start((home.data(), port), Resources::default(), None, out).await;
    let node = node.map_err(|_| interrupted(home, job))?;
    let offer = node.local.publish(home);
    let done = work.await;
    offer.close().await;
    node.local.stop().await;
    done
}

/// Returns when the process is gone whose node is at this address. A client would wait long for a server to come back.
async fn gone(home: &RunDir, api: &str) {
    let is_other = || home.address().is_some_and(|(now, _)| now != api);
    while home.is_locked() && !is_other() {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    // What it sent last may still be on its way.
    tokio::time::sleep(Duration::from_millis(200)).await;
}

/// Starts a node on the data of a run that is over. Only with its lock.
async fn afterwards(
    home: &RunDir,
    machine: Resources,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let node = embedded::start((home.data(), 0), machine, None, out).await?;
    let offer = node.local.publish(home);
    let done = match node.server(out) {
        Ok(mut server) => {
            server.is_read_only = machine == Resources::default();
            work(&server).await
        }
        Err(e) => Err(e),
    };
    offer.close().await;
    node.local.stop().await;
    done
}

/// Goes on with a sweep for a command that changes it. Only with its lock.
async fn run_on(
    home: &RunDir,
    job: &str,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let is_last = home
        .job()
        .is_some_and(|(id, name)| job == id || job == name);
    let Some((file, spec)) = home.sweep().filter(|_| is_last) else {
        let text = format!(
            "{job} cannot be continued because it is not the latest local run of a sweep file"
        );
        return Err(Failure::invalid(text).next("prismctl sweep ls"));
    };
    let _running = home.mark_running()?.ok_or_else(|| home.already_running())?;
    let share = home
        .take_share(&spec, prism_daemon::capacity(&home.dir), |why| {
            out.note(why)
        })
        .await;
    home.mark_unfinished(&file)?;
    let done = change(home, share, out, work).await;
    if let (Ok(_), Some((id, _))) = (&done, home.job()) {
        // Its name means it again.
        home.record_job(&spec.name, &id);
    }
    done
}

/// Changes a run that is marked as unfinished, and keeps how it stands then.
async fn change(
    home: &RunDir,
    share: Resources,
    out: &CliOutput,
    work: impl AsyncFnOnce(&Server) -> CliResult,
) -> CliResult {
    let done = afterwards(home, share, out, async |server| {
        let done = work(server).await;
        if matches!(done, Ok(Exit::Interrupted)) {
            crate::verb::job::interruptible(super::interrupt::end_tasks(server, out)).await?;
        }
        keep(home, server).await;
        done
    });
    let done = done.await;
    match home.view().is_some_and(|view| !view["finished"].is_null()) {
        true => home.mark_finished()?,
        false => note_interrupted(home, out),
    }
    done
}

fn note_interrupted(home: &RunDir, out: &CliOutput) {
    let file = home.unfinished().unwrap_or_default();
    out.note(&format!(
        "this local run is stopped; resume it with: prismctl run {file}"
    ));
}

fn interrupted(home: &RunDir, job: &str) -> Failure {
    let Some(file) = home.unfinished() else {
        let text = format!("the local run of {job} exited while it was being read");
        return Failure::failed(Fault::DataInUse, text).next("repeat the command");
    };
    let saved = match prism_daemon::still_runs(&home.data()) {
        true => "it is saved, and can be read once its running tasks finish",
        false => "it is saved",
    };
    let text = format!("the local run of {job} was interrupted; {saved}");
    Failure::failed(Fault::DataInUse, text).next(format!("resume it with: prismctl run {file}"))
}

/// Keeps how the job of a run stands, for lists.
pub async fn keep(home: &RunDir, server: &Server) {
    // It may have been extended.
    if let Some(id) = keep_view(home, server).await
        && let Some((words, _)) = home.sweep()
        && let Ok(job) = server.client().call(routes::JobGet.at(&id)).await
        && let Some(Ok(spec)) = job.spec.map(serde_json::from_value)
    {
        home.note_sweep(&words, &spec);
    }
}

/// Returns the id of the job whose view was kept.
async fn keep_view(home: &RunDir, server: &Server) -> Option<String> {
    let (id, _) = home.job()?;
    home.save_view(&view(server, &id).await?);
    Some(id)
}

/// Keeps how the job before has ended.
pub async fn keep_earlier(home: &RunDir, server: &Server, id: &str) {
    if let Some(view) = view(server, id).await {
        home.save_view(&view);
    }
}

/// Keeps the view current, for lists in other containers and after this process was killed. Never ends.
pub async fn keep_current(home: &RunDir, server: &Server) {
    let mut took = Duration::ZERO;
    loop {
        tokio::time::sleep(Duration::from_secs(1).max(took * 50)).await;
        let began = Instant::now();
        keep_view(home, server).await;
        took = began.elapsed();
    }
}

/// A job as lists have it; a sweep with its best beam.
async fn view(server: &Server, id: &str) -> Option<Value> {
    let mut view = server.request(routes::JobGet.at(id)).await.ok()?;
    if view["kind"] == "sweep" {
        let ask = routes::SweepGet.at(id).query("summary", true);
        let sweep = server.request(ask).await.ok()?;
        for field in ["best", "objective"] {
            view[field] = sweep[field].clone();
        }
    }
    view.as_object_mut()?.remove("spec");
    Some(view)
}

/// All jobs that ran or run here without a server, the newest first.
pub async fn all(out: &CliOutput) -> Vec<Value> {
    let mut views = Vec::new();
    for home in RunDir::of_namespace() {
        let Some((id, _)) = home.job() else { continue };
        views.extend(home.earlier_views());
        if home.offered_elsewhere().is_some() || home.suspended_holder().is_some() {
            views.extend(home.view());
            continue;
        }
        if let Some((server, _reading)) = of_others(&home, out) {
            views.extend(view(&server, &id).await);
            continue;
        }
        if home.view().is_none() && !home.is_unfinished() {
            // An earlier version kept none.
            let kept = of_last(&id, RunAccess::Look, out, async |server| {
                keep(&home, server).await;
                Ok(Exit::Ok)
            });
            // What cannot be read is not in the list.
            let _ = Box::pin(kept).await;
        }
        if let Some(mut view) = home.view() {
            if home.is_unfinished() {
                view["paused"] = Value::Bool(true);
            }
            views.push(view);
        }
    }
    views.sort_by(|a, b| b["id"].as_str().cmp(&a["id"].as_str()));
    views
}
