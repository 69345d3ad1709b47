//! Handles local runs when a server, which has no record of them, is also configured.

use prism_api::routes;
use prism_local::directory::RunDir;

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

/// Names those that a server's list lacks and that somebody may miss there: not over, or of the last day.
pub fn note_beside_server(noun: &str, out: &CliOutput) {
    const LATELY: std::time::Duration = std::time::Duration::from_secs(24 * 3_600);
    const NAMED: usize = 5;
    let used = |home: &RunDir| {
        std::fs::metadata(home.dir.join("lock"))
            .ok()?
            .modified()
            .ok()?
            .elapsed()
            .ok()
    };
    let mut homes = RunDir::all();
    homes.retain(|home| home.is_unfinished() || used(home).is_some_and(|age| age < LATELY));
    homes.retain(|home| noun == "job" || home.sweep().is_some());
    homes.sort_by_cached_key(used);
    let mut seen = std::collections::BTreeSet::new();
    let mut names: Vec<String> = homes
        .iter()
        .filter_map(RunDir::job)
        .map(|(_, name)| name)
        .filter(|name| seen.insert(name.clone()))
        .take(NAMED + 1)
        .collect();
    if names.len() > NAMED {
        names.truncate(NAMED);
        names.push("...".to_owned());
    }
    if !names.is_empty() {
        out.note(&format!(
            "local runs ({}) are not shown; to see one, run: prismctl {noun} get NAME",
            names.join(", ")
        ));
    }
}

/// Says so where the server's job of a name is not the last of that name.
pub async fn note_later_run(name: &str, server: &Server, out: &CliOutput) {
    let Some((here, _)) = RunDir::of_job(name).and_then(|home| home.job()) else {
        return;
    };
    let there = server.call(routes::JobGet.at(name)).await;
    // Ids are in the order of time.
    if there.is_ok_and(|job| job.id.to_string() < here) {
        out.note(&format!(
            "this is the server's job; for the newer local run of {name}, use its ID {here}"
        ));
    }
}

fn id_here(name: &str) -> Option<String> {
    Some(RunDir::of_job(name)?.job()?.0)
}

/// Adds how a run of this name is reached while the server is not. It is not taken unasked: the server's may be the later one.
pub fn offer_id(failure: Failure, name: Option<&str>) -> Failure {
    match name.and_then(id_here) {
        Some(id) => failure.append(&format!(
            "for the local run with that name, use its ID {id}"
        )),
        None => failure,
    }
}

/// Refuses a change by the name of a run here that the server has an open job of too, which may be a colleague's.
///
/// # Errors
/// Then, and when the server does not say.
pub async fn refuse_open_in_both(names: &[&str], server: &Server) -> Result<(), Failure> {
    use prism_types::Reason;
    for name in names {
        match server.call(routes::JobGet.at(*name)).await {
            Ok(job) if job.finished.is_none() => {
                let (here, there) = (id_here(name).unwrap_or_default(), job.id);
                let text = format!(
                    "{name} is both a local run and a job on the server; nothing was changed"
                );
                return Err(Failure::internal(text)
                    .with_reason(Reason::Conflict, "")
                    .next(format!("use an ID: {here} (local) or {there} (server)")));
            }
            Err(e) if e.reason() != Some(Reason::NotFound) => return Err(offer_id(e, Some(name))),
            _ => {}
        }
    }
    Ok(())
}

/// Whether the server has completed a run of this digest since the one in `home` was begun.
pub(super) async fn has_done_since(home: &RunDir, digest: &str, server: &Server) -> bool {
    const PATIENCE: std::time::Duration = std::time::Duration::from_secs(2);
    let label = format!("{}={digest}", crate::verb::job::RUN_LABEL);
    let ask = routes::JobList
        .query("label", label)
        .query("state", "COMPLETED")
        .query("limit", 1);
    let Ok(Ok(list)) = tokio::time::timeout(PATIENCE, server.call(ask)).await else {
        return false;
    };
    let ids = list.items.first().zip(home.job());
    ids.is_some_and(|(there, (here, _))| there.id.to_string() > here)
}
