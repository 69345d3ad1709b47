//! The work that no call triggers: following jobs, archiving and restoring journals, and watching their size.

mod archives;
mod capacity;
mod job_results;
mod jobs;
mod point_archives;
mod turn_archives;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prism_control::AgentSignal;
use prism_state::State;
use prism_types::ConditionKind;
use tokio::task::JoinSet;

use crate::{AgentService, Result};

const RETRY_DELAY: Duration = Duration::from_secs(2);

impl AgentService {
    /// Accepts the calls of hosts, and does the background work until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        self.control
            .set_agent_handler(Arc::<Self>::downgrade(&self));
        tokio::join!(
            supervise(
                &self,
                AgentSignal::JobSubmitted,
                jobs::awaited,
                jobs::follow
            ),
            supervise(
                &self,
                AgentSignal::JournalNeeded,
                archives::needed,
                archives::restore
            ),
            archives::archive_due(&self),
            capacity::report(&self),
        );
    }
}

/// Keeps one task running for each item of `list`, which `signal` reports additions to.
async fn supervise<K, F>(
    service: &Arc<AgentService>,
    signal: AgentSignal<'_>,
    list: fn(&State) -> Vec<K>,
    work: fn(Arc<AgentService>, K) -> F,
) where
    K: Copy + Ord + std::fmt::Debug + Send + Sync + 'static,
    F: Future<Output = Result<()>> + Send + 'static,
{
    let waiter = service.control.await_change(signal.id());
    let mut tasks = JoinSet::new();
    let mut active = BTreeSet::new();
    loop {
        let change = waiter.change();
        for item in service.control.read(list).await {
            if active.insert(item) {
                tasks.spawn(work_until_done(service.clone(), item, list, work));
            }
        }
        let mut ended = tokio::select! {
            () = change => None,
            Some(ended) = tasks.join_next() => Some(ended),
        };
        while let Some(Ok(item)) = ended {
            active.remove(&item);
            ended = tasks.try_join_next();
        }
    }
}

/// Repeats the work on an item until it succeeds or is no longer listed.
async fn work_until_done<K, F>(
    service: Arc<AgentService>,
    item: K,
    list: fn(&State) -> Vec<K>,
    work: fn(Arc<AgentService>, K) -> F,
) -> K
where
    K: Copy + Ord + std::fmt::Debug,
    F: Future<Output = Result<()>>,
{
    let key = ConditionKind::ClusterMaintenance.of(&format!("agent work {item:?}"));
    // Following a job takes as long as the job.
    let mut runner = service
        .control
        .runner(key)
        .every(RETRY_DELAY)
        .late_after(Duration::MAX);
    while runner
        .round(async { Ok(work(service.clone(), item).await?) })
        .await
        .is_none()
    {
        runner.pause().await;
        if !service.control.read(list).await.contains(&item) {
            break;
        }
    }
    item
}
