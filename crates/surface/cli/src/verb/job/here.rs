//! `job ls` and `sweep ls` where no server is known: what ran and runs on this machine without one.

use serde_json::{Value, json};

use super::{WhichArgs, listing};
use crate::exit::{Done, Exit, Failure};
use crate::listing::{ListArgs, rendered, repeat};
use crate::output::{Out, Table};
use crate::verb::run;

impl WhichArgs {
    fn takes(&self, job: &Value) -> bool {
        let state = self.state.is_none_or(|s| job["status"] == s.as_str());
        let is = |field: &str, wanted: &Option<String>| {
            wanted.as_ref().is_none_or(|wanted| job[field] == **wanted)
        };
        state && is("name", &self.name) && is("group", &self.group)
    }
}

/// Whether a job has a label that is written `KEY=VALUE`.
fn has(job: &Value, label: &str) -> bool {
    let pair = label.split_once('=');
    pair.is_some_and(|(key, value)| job["labels"][key] == value)
}

/// Lists the jobs; `None` when there are none.
///
/// # Errors
/// When the output cannot be written.
pub async fn jobs(list: &ListArgs, which: &WhichArgs, out: &Out) -> Option<Done> {
    show(list, which, out, |_| true, listing).await
}

/// Lists the sweeps; `None` when there are none.
///
/// # Errors
/// When the output cannot be written.
pub async fn sweeps(
    list: &ListArgs,
    which: &WhichArgs,
    out: &Out,
    table: impl Fn(&[Value]) -> Result<Table, Failure>,
) -> Option<Done> {
    show(list, which, out, |job| job["kind"] == "sweep", table).await
}

async fn show(
    list: &ListArgs,
    which: &WhichArgs,
    out: &Out,
    is_meant: impl Fn(&Value) -> bool,
    table: impl Fn(&[Value]) -> Result<Table, Failure>,
) -> Option<Done> {
    if !run::all(out).await.iter().any(&is_meant) {
        return None;
    }
    out.note("no server is known or reached; these ran on this machine without one");
    if let Some(other) = crate::own_node::unknown_server() {
        out.note(&other);
    }
    let shown = repeat(out, list.watch, async || {
        let mut jobs = run::all(out).await;
        jobs.retain(|job| is_meant(job) && which.takes(job));
        jobs.retain(|job| list.labels.iter().all(|label| has(job, label)));
        jobs.truncate(list.limit as usize);
        rendered(out, &json!({"items": jobs, "next": null}), &table)
    });
    Some(shown.await.map(|()| Exit::Ok))
}
