//! Notes on runs without a server, where a server has answered that knows nothing of them.

use prism_api::Op;
use prism_client::Ask;

use super::home::Home;
use crate::output::Out;
use crate::server::Server;

/// Names those that a server's list lacks and that somebody may miss there: not over, or of the last day.
pub fn note_beside_server(noun: &str, out: &Out) {
    const LATELY: std::time::Duration = std::time::Duration::from_secs(24 * 3_600);
    const NAMED: usize = 5;
    let used = |home: &Home| {
        std::fs::metadata(home.dir.join("lock"))
            .ok()?
            .modified()
            .ok()?
            .elapsed()
            .ok()
    };
    let mut homes = Home::all();
    homes.retain(|home| home.is_unfinished() || used(home).is_some_and(|age| age < LATELY));
    homes.retain(|home| noun == "job" || home.sweep().is_some());
    homes.sort_by_cached_key(used);
    let mut seen = std::collections::BTreeSet::new();
    let names: Vec<String> = homes
        .iter()
        .filter_map(Home::job)
        .map(|(_, name)| name)
        .filter(|name| seen.insert(name.clone()))
        .take(NAMED)
        .collect();
    if !names.is_empty() {
        out.note(&format!("not listed is what ran or runs here without this server, such as {}: prismctl {noun} get NAME", names.join(", ")));
    }
}

/// Says so where the server's job of a name is not the last of that name.
pub async fn note_later_run(name: &str, server: &Server, out: &Out) {
    let Some((here, _)) = Home::of_job(name).and_then(|home| home.job()) else {
        return;
    };
    let there = server.ask(Ask::new(Op::JobGet).at(name)).await;
    // Ids are in the order of time.
    if there.is_ok_and(|job| job["id"].as_str().is_some_and(|id| *id < *here)) {
        out.note(&format!("this is the server's job; a later run of {name} was here without it: name that by its id, {here}"));
    }
}
