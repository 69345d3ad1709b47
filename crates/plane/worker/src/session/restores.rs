//! Restores sandbox disks from snapshots in the background, because a restore can take minutes and
//! must not block the session.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_runtime::Launch;
use prism_types::InstanceId;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// More only share the same disk, and none is ready before the others.
const AT_ONCE: usize = 4;

/// What to launch, or why there is nothing.
pub(super) type Prepared = Result<Launch, String>;

/// Why there is nothing after a panic.
pub(super) const PANICKED: &str = "internal error: preparing the sandbox panicked";

/// What was asked of a sandbox meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Asked {
    Run,
    Halt,
    Remove,
}

pub(super) struct Restores {
    asked: BTreeMap<InstanceId, (Asked, CancellationToken)>,
    work: JoinSet<(InstanceId, Prepared)>,
    turns: Arc<Semaphore>,
}

impl Restores {
    pub(super) fn new() -> Self {
        Self {
            asked: BTreeMap::new(),
            work: JoinSet::new(),
            turns: Arc::new(Semaphore::new(AT_ONCE)),
        }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = InstanceId> {
        self.asked.keys().copied()
    }

    pub(super) fn has(&self, id: InstanceId) -> bool {
        self.asked.contains_key(&id)
    }

    /// Has `prepare` done when its turn comes, on a thread that may block.
    pub(super) fn begin(
        &mut self,
        id: InstanceId,
        prepare: impl FnOnce() -> Prepared + Send + 'static,
    ) {
        let (ended, turns) = (CancellationToken::new(), self.turns.clone());
        self.asked.insert(id, (Asked::Run, ended.clone()));
        self.work.spawn(async move {
            let Some(_turn) = ended.run_until_cancelled(turns.acquire()).await else {
                return (
                    id,
                    Err("the sandbox was stopped before it started".to_owned()),
                );
            };
            let done = tokio::task::spawn_blocking(prepare).await;
            (id, done.unwrap_or_else(|_| Err(PANICKED.to_owned())))
        });
    }

    /// Notes that a sandbox is to end. Answers whether it is one of these.
    pub(super) fn end(&mut self, id: InstanceId, how: Asked) -> bool {
        let Some((asked, ended)) = self.asked.get_mut(&id) else {
            return false;
        };
        *asked = how.max(*asked);
        ended.cancel();
        true
    }

    /// The next that is done; none at once if there are none. Loses nothing when it is dropped.
    pub(super) async fn next(&mut self) -> Option<(InstanceId, Prepared, Asked)> {
        let (id, prepared) = self.work.join_next().await?.ok()?;
        let (asked, _) = self.asked.remove(&id)?;
        Some((id, prepared, asked))
    }
}
