//! Handles local runs when a server, which has no record of them, is also configured.

use prism_api::routes;
use prism_local_runs::backend;
use prism_local_runs::directory::RunDir;

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

/// Prints a note naming the local runs that a server listing omits, if they are unfinished or were
/// used in the last day.
pub fn note_hidden_local_runs(noun: &str, out: &CliOutput) {
    const RECENT: std::time::Duration = std::time::Duration::from_secs(24 * 3_600);
    const NAMES_MAX: usize = 5;
    if backend::is_remote_only() {
        return;
    }
    let idle_time = |run_dir: &RunDir| {
        std::fs::metadata(run_dir.dir.join("lock"))
            .ok()?
            .modified()
            .ok()?
            .elapsed()
            .ok()
    };
    let mut run_dirs = RunDir::all();
    run_dirs.retain(|run_dir| {
        run_dir.is_unfinished() || idle_time(run_dir).is_some_and(|age| age < RECENT)
    });
    run_dirs.retain(|run_dir| match noun {
        "pipeline" => run_dir.is_pipeline(),
        "sweep" => run_dir.sweep().is_some(),
        _ => !run_dir.is_pipeline(),
    });
    run_dirs.sort_by_cached_key(idle_time);
    let mut seen = std::collections::BTreeSet::new();
    let mut names: Vec<String> = run_dirs
        .iter()
        .filter_map(RunDir::job)
        .map(|(_, name)| name)
        .filter(|name| seen.insert(name.clone()))
        .take(NAMES_MAX + 1)
        .collect();
    if names.len() > NAMES_MAX {
        names.truncate(NAMES_MAX);
        names.push("...".to_owned());
    }
    if !names.is_empty() {
        out.note(&format!(
            "local runs ({}) are not shown; to see one, run: prismctl {noun} get NAME",
            names.join(", ")
        ));
    }
}

/// Prints a note if a local run is newer than the server's job of the same name.
pub async fn note_later_run(name: &str, server: &Server, out: &CliOutput) {
    let Some(local) = local_id(name) else {
        return;
    };
    let remote = server.call(routes::JobGet.at(name)).await;
    // IDs sort chronologically.
    if remote.is_ok_and(|job| job.id.to_string() < local) {
        out.note(&format!(
            "this is the server's job; for the newer local run of {name}, use its ID {local}"
        ));
    }
}

fn local_id(name: &str) -> Option<String> {
    RunDir::of_job(name)?.job_id(name)
}

/// Appends the ID of the local run with this name to a server error. There is no automatic fallback
/// to that run, because the server's job may be newer.
pub fn suggest_local_id(failure: Failure, name: Option<&str>) -> Failure {
    match name.and_then(local_id) {
        Some(id) => failure.append(&format!(
            "for the local run with that name, use its ID {id}"
        )),
        None => failure,
    }
}

/// Rejects a change by name if the name of a local run also matches an active job on the server,
/// which may be a colleague's.
///
/// # Errors
/// Fails if a name is ambiguous or the server cannot be queried.
pub async fn reject_ambiguous_names(names: &[&str], server: &Server) -> Result<(), Failure> {
    use prism_types::Reason;
    for name in names {
        match server.call(routes::JobGet.at(*name)).await {
            Ok(job) if job.finished.is_none() => {
                let (local, remote) = (local_id(name).unwrap_or_default(), job.id);
                let text = format!(
                    "{name} is both a local run and a job on the server; nothing was changed"
                );
                return Err(Failure::internal(text)
                    .with_reason(Reason::Conflict, "")
                    .next(format!("use an ID: {local} (local) or {remote} (server)")));
            }
            Err(e) if e.reason() != Some(Reason::NotFound) => {
                return Err(suggest_local_id(e, Some(name)));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether the server has completed a run with this digest that is newer than the one in `run_dir`.
pub(super) async fn has_completed_since(run_dir: &RunDir, digest: &str, server: &Server) -> bool {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
    let label = format!("{}={digest}", crate::verb::job::RUN_LABEL);
    let request = routes::JobList
        .query("label", label)
        .query("state", "COMPLETED")
        .query("limit", 1);
    let Ok(Ok(list)) = tokio::time::timeout(TIMEOUT, server.call(request)).await else {
        return false;
    };
    let ids = list.items.first().zip(run_dir.job());
    ids.is_some_and(|(remote, (local, _))| remote.id.to_string() > local)
}
