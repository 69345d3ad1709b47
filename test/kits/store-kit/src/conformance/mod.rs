//! The conformance suite for store backends. Each case needs an empty store configured with
//! [`WINDOW`] and panics on a contract violation.

mod fences;
mod reads;
mod watches;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use prism_store::{Batch, BoxFuture, HistoryLimits, Item, KeyRange, Revision, Store};

/// The history window that the cases expect.
pub const WINDOW: HistoryLimits = HistoryLimits {
    revisions: 200,
    bytes: 1024 * 1024,
};

/// A store under test.
pub type TestedStore = Arc<dyn Store>;

/// A conformance test case.
#[derive(Clone, Copy)]
pub struct Case {
    /// Name of the property under test.
    pub name: &'static str,
    run: fn(TestedStore) -> BoxFuture<'static, ()>,
}

impl Case {
    /// Runs the case on a fresh store.
    ///
    /// # Panics
    /// When the store breaks the contract.
    pub async fn run(&self, store: TestedStore) {
        (self.run)(store).await;
    }
}

impl std::fmt::Debug for Case {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

macro_rules! cases {
    ($($module:ident :: $name:ident),* $(,)?) => {
        &[$(Case { name: stringify!($name), run: |store| Box::pin($module::$name(store)) }),*]
    };
}

/// All cases.
pub const CASES: &[Case] = cases![
    fences::a_new_leadership_fences_the_older_one,
    fences::a_fence_that_was_never_granted_is_refused,
    fences::a_leader_is_notified_when_it_loses_leadership,
    fences::the_last_racing_leader_fences_the_others,
    fences::oversized_batches_change_nothing,
    reads::an_empty_store_is_readable,
    reads::a_batch_is_one_revision,
    reads::the_last_put_of_a_key_wins,
    reads::a_range_is_ordered_and_paged,
    reads::a_page_stays_at_its_revision,
    reads::old_revisions_return_historical_values,
    reads::random_histories_read_back,
    reads::compacted_revisions_are_refused,
    reads::history_is_compacted_automatically,
    reads::a_pinned_revision_stays_readable,
    reads::concurrent_commits_take_one_revision_each,
    watches::a_watch_sees_every_commit_once_in_order,
    watches::a_watch_starts_in_the_past,
    watches::a_watch_sees_only_its_prefix,
    watches::a_slow_watch_gets_a_compaction_error,
    watches::a_watch_from_the_future_is_refused,
    watches::many_watches_of_busy_writers_agree,
];

/// Runs each case on a new store from `fresh`.
///
/// # Panics
/// If the store violates the contract.
pub async fn all<F, Fut>(mut fresh: F)
where
    F: FnMut(&'static str) -> Fut,
    Fut: Future<Output = TestedStore>,
{
    for case in CASES {
        case.run(fresh(case.name).await).await;
    }
}

async fn lead(store: &TestedStore) -> prism_types::Fence {
    store
        .lead()
        .await
        .expect("the store grants a leadership")
        .fence
}

async fn put(store: &TestedStore, fence: prism_types::Fence, key: &str, value: &str) -> Revision {
    let batch = Batch::new().put(key, Bytes::copy_from_slice(value.as_bytes()));
    store.commit(fence, batch).await.expect("the batch commits")
}

/// Compacts to `oldest`. A flush pins its revision, so one request may not get that far.
async fn compact_to(store: &TestedStore, oldest: Revision) {
    let compact = || async move { store.compact(oldest).await.expect("the store compacts") };
    repeat_until_oldest(store, oldest, compact).await;
}

/// Waits until the store has compacted to `oldest` by itself, which a flush can delay.
async fn wait_for_oldest(store: &TestedStore, oldest: Revision) {
    repeat_until_oldest(store, oldest, || async {}).await;
}

async fn repeat_until_oldest<F: Future<Output = ()>>(
    store: &TestedStore,
    oldest: Revision,
    step: impl Fn() -> F,
) {
    let wait = async move {
        while store.status().oldest < oldest {
            step().await;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_mins(1), wait).await;
    assert!(waited.is_ok(), "the history still starts before {oldest:?}");
}

async fn read(store: &TestedStore, key: &str, at: Option<Revision>) -> Option<String> {
    let item = store.get(key.as_bytes(), at).await.expect("the key reads");
    item.map(|item| text(&item))
}

async fn keys(store: &TestedStore, prefix: &str, at: Option<Revision>) -> Vec<String> {
    let page = store.range(KeyRange::prefix(prefix), at, 10_000).await;
    let page = page.expect("the range reads");
    page.items.iter().map(|item| item.key.to_string()).collect()
}

fn text(item: &Item) -> String {
    String::from_utf8_lossy(&item.value).into_owned()
}
