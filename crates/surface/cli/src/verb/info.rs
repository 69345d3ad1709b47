//! `info`: show a summary of the cluster.

use clap::Args;
use prism_api::{AgentCounts, ClusterInfo, Op};
use prism_types::Resources;

use crate::exit::{CliResult, Exit};
use crate::listing::{WatchArgs, repeat};
use crate::output::{CliOutput, Table, human};
use crate::server::{Server, typed};
use prism_client::RawRequest;

/// Nodes that do not answer and are named here.
const MISSING: usize = 8;

/// Show a summary of the cluster.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl info
  prismctl info -o json
  prismctl --context lab info --watch")]
pub struct InfoArgs {
    #[command(flatten)]
    watch: WatchArgs,
}

/// Asks and shows.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(args: &InfoArgs, server: &Server, out: &CliOutput) -> CliResult {
    repeat(out, args.watch, async || {
        let answer = server.ask(RawRequest::new(Op::ClusterGet)).await?;
        let info: ClusterInfo = typed(&answer)?;
        Ok(out.shown(&answer, || fields(&info, server.address())))
    })
    .await?;
    Ok(Exit::Ok)
}

fn task_counts(info: &ClusterInfo) -> String {
    let tasks = &info.tasks;
    let mut text = format!(
        "{} running, {} waiting",
        human::count(tasks.running),
        human::count(tasks.queued + tasks.assigned + tasks.retrying)
    );
    if info.jobs_active > 0 {
        let (done, total) = (
            human::count(tasks.completed + tasks.failed),
            human::count(tasks.total),
        );
        text.push_str(&format!(", {done} done of {total}"));
    }
    text
}

fn fields(info: &ClusterInfo, address: &str) -> Table {
    let mut t = Table::fields();
    let n = &info.nodes;
    let mut nodes = vec![format!("{} healthy", n.healthy)];
    for (count, what) in [
        (n.suspect, "suspect"),
        (n.offline, "offline"),
        (n.cordoned, "cordoned"),
    ] {
        if count > 0 {
            nodes.push(format!("{count} {what}"));
        }
    }
    let rows = [
        (
            "server",
            match info.servers {
                0 | 1 => format!("{} at {address}, version {}", info.name, info.version),
                // Whichever is asked, the leader answers.
                _ => format!(
                    "{address}, answered by {}, version {}",
                    info.name, info.version
                ),
            },
        ),
        (
            "leader",
            info.leader.clone().unwrap_or_else(|| "none known".into()),
        ),
        ("servers", info.servers.to_string()),
        ("nodes", format!("{} ({})", n.total, nodes.join(", "))),
        (
            "jobs",
            format!(
                "{} active of {}",
                info.jobs_active,
                human::count(info.jobs_total.into())
            ),
        ),
        ("tasks", task_counts(info)),
        ("sandboxes", info.sandboxes.to_string()),
        ("cpu", of(info, |r| r.cpu.to_string())),
        ("memory", of(info, |r| human::size(r.memory.0))),
        ("disk", of(info, |r| human::size(r.disk.0))),
        ("revision", human::count(info.revision)),
        (
            "up since",
            format!(
                "{} ({})",
                human::moment(info.started),
                human::age(info.started, info.now)
            ),
        ),
    ];
    for (name, value) in rows {
        t.row([name, &value]);
        if name == "nodes" {
            missing(&mut t, info);
        } else if name == "sandboxes" {
            agents(&mut t, info.agents.as_ref());
        }
    }
    care(&mut t, info);
    t
}

/// Adds a row of agent counts, if there are agents.
pub(super) fn agents(table: &mut Table, counts: Option<&AgentCounts>) {
    if let Some(counts) = counts.filter(|counts| counts.total > 0) {
        let text = format!(
            "{} ({} parked, {}, {})",
            human::count(counts.total),
            human::count(counts.parked),
            human::plural(counts.pending_approvals, "pending approval"),
            human::plural(counts.blocked_saves, "blocked save")
        );
        table.row(["agents", text.as_str()]);
    }
}

/// What is kept, and what a careful administrator would change.
fn care(t: &mut Table, info: &ClusterInfo) {
    if let Some(rule) = &info.retention {
        let mut said = rule.keep.as_deref().unwrap_or("forever").to_owned();
        let limits = super::namespace::retention_limits(rule);
        if !limits.is_empty() {
            said.push_str(&format!("; {limits} per namespace"));
        }
        if let Some(all) = rule.keep_size_in_all {
            said.push_str(&format!("; {} in total", human::size(all.0)));
        }
        t.row(["retention", &said]);
    }
    for caution in info.cautions.iter().flatten() {
        t.row(["caution", caution]);
    }
}

/// `missing  w2 is OFFLINE since 2026-03-01 12:30:05Z (3m)`, a line each, and not more of them than one can read.
fn missing(t: &mut Table, info: &ClusterInfo) {
    for (i, n) in info.missing.iter().take(MISSING).enumerate() {
        let (since, age) = (human::moment(n.since), human::age(n.since, info.now));
        let line = format!("{} is {} since {since} ({age})", n.name, n.state.as_str());
        t.row([if i == 0 { "missing" } else { "" }, &line]);
    }
    if let more @ 1.. = info.missing.len().saturating_sub(MISSING) {
        t.row(["", &format!("and {more} more: prismctl node ls")]);
    }
}

fn of(info: &ClusterInfo, f: impl Fn(&Resources) -> String) -> String {
    format!("{} allocated of {}", f(&info.allocated), f(&info.capacity))
}
