//! The work that no call triggers: following jobs, archiving and restoring journals, and watching their size.

mod archives;
mod capacity;
mod job_results;
mod jobs;
mod turn_archives;

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use prism_control::AgentSignal;
use prism_state::State;
use tokio::task::JoinSet;

use crate::service::internal;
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
    K: Copy + Ord + std::fmt::Debug + Send + 'static,
    F: Future<Output = Result<()>> + Send + 'static,
{
    let waiter = service.control.await_change(signal.id());
    let mut tasks = JoinSet::new();
    let mut active = BTreeSet::new();
    loop {
        let change = waiter.change();
        for item in service.control.read(list).await {
            if active.insert(item) {
                let work = AssertUnwindSafe(work(service.clone(), item)).catch_unwind();
                tasks.spawn(async move {
                    if let Err(error) = work.await.unwrap_or_else(|_| Err(internal("the task panicked"))) {
                        tracing::warn!(?item, %error, "background work for an agent failed; retrying");
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                    item
                });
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
