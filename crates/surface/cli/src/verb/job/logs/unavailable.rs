//! Finds tasks whose output is unavailable, to avoid a request or a node timeout for each.

use std::collections::{BTreeMap, BTreeSet};

use prism_api::{JobView, routes};
use prism_types::{NodeState, Reason};

use super::LogsArgs;
use crate::exit::Failure;
use crate::listing::fetch_all;
use crate::server::Server;

pub(super) struct UnavailableLogs {
    away: BTreeMap<u32, String>,
    not_run: BTreeSet<u32>,
}

impl UnavailableLogs {
    /// What cannot be found out here is found when the task is asked for.
    pub(super) async fn find(server: &Server, job: &JobView, args: &LogsArgs) -> Self {
        Self {
            away: away(server, &job.id.to_string()).await.unwrap_or_default(),
            not_run: not_run(server, job, args).await.unwrap_or_default(),
        }
    }

    /// What the server would answer for such a task.
    pub(super) fn why(&self, task: u32, job: &str) -> Option<Failure> {
        let (why, reason) = match self.away.get(&task) {
            Some(node) => (
                format!("ran on {node}, which is not connected"),
                Reason::Lost,
            ),
            None if self.not_run.contains(&task) => (
                format!("is CANCELLED and never ran; see why: prismctl explain {job}"),
                Reason::WrongState,
            ),
            None => return None,
        };
        Some(Failure::internal(format!("task {task} {why}")).with_reason(reason, ""))
    }
}

/// Tasks that were cancelled before they began, where they are too many to ask for each.
async fn not_run(
    server: &Server,
    job: &JobView,
    args: &LogsArgs,
) -> Result<BTreeSet<u32>, Failure> {
    const MANY: u64 = 1_000;
    let mut found = BTreeSet::new();
    if job.counts.cancelled >= MANY && !args.follow {
        let client = server.client();
        let mut cancelled = client
            .job_results(&job.id.to_string(), Some("CANCELLED"), false)
            .await?;
        while let Some(task) = cancelled.next().await? {
            found.extend((task.attempt == 0).then_some(task.index));
        }
    }
    Ok(found)
}

/// Tasks that are over and whose node is not there, with its name.
async fn away(server: &Server, job: &str) -> Result<BTreeMap<u32, String>, Failure> {
    let nodes = fetch_all(server, routes::NodeList, u32::MAX).await?;
    let gone: BTreeSet<String> = nodes
        .into_iter()
        .filter(|n| n.state == NodeState::Offline)
        .map(|n| n.name)
        .collect();
    let mut away = BTreeMap::new();
    if !gone.is_empty() {
        let mut results = server.client().job_results(job, None, false).await?;
        while let Some(task) = results.next().await? {
            away.extend(
                task.node
                    .filter(|node| gone.contains(node))
                    .map(|node| (task.index, node)),
            );
        }
    }
    Ok(away)
}
