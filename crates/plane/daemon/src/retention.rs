//! Enforces the retention policy while this server is the leader.

use std::time::{Duration, Instant};

use prism_control::{LeaderWatch, RetentionSweeper};
use prism_state::Retention;
use prism_types::Bytes;
use tokio_util::sync::CancellationToken;

const LOOK: Duration = Duration::from_secs(1);
/// How often at most freed memory is given back to the system.
const GIVE_BACK: Duration = Duration::from_secs(5);

/// What this server may take: its machine's, or less in a container or service with a limit.
pub(crate) fn memory() -> Bytes {
    Bytes(prism_worker::memory().map_or(u64::MAX, |(_, all)| all))
}

/// Until it is told to stop.
pub(crate) async fn keep_to(rule: Retention, seats: LeaderWatch, stop: CancellationToken) {
    let mut janitor = RetentionSweeper::new(rule, memory());
    let (mut is_freed, mut given_back) = (false, Instant::now());
    let look_on = async {
        loop {
            if let Some(control) = seats.local() {
                match janitor.look(&control).await {
                    Ok(has_removed) => is_freed |= has_removed,
                    Err(why) => {
                        tracing::debug!(%why, "cannot delete data past its retention limit; will retry")
                    }
                }
            }
            // A follower frees what its leader removes.
            if (is_freed || seats.local().is_none()) && given_back.elapsed() >= GIVE_BACK {
                (is_freed, given_back) = (false, Instant::now());
                prism_spawn::blocking(prism_sys::memory::trim_heap);
            }
            tokio::time::sleep(LOOK).await;
        }
    };
    stop.run_until_cancelled(look_on).await;
}
