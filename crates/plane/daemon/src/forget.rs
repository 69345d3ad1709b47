//! Removes long-offline workers while this server is the leader.

use std::time::Duration;

use prism_control::LeaderWatch;
use prism_state::{ClusterCommand, Command};
use prism_types::Millis;
use tokio_util::sync::CancellationToken;

const LOOK: Duration = Duration::from_secs(5);

/// Until it is told to stop.
pub(crate) async fn long_gone(
    seats: LeaderWatch,
    after: Option<Duration>,
    stop: CancellationToken,
) {
    let after = after.map(|time| Millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)));
    let look = async || {
        tokio::time::sleep(LOOK).await;
        let Some(control) = seats.local() else { return };
        let any = control.read(|s| s.long_gone(after, control.now()).next().is_some());
        if any.await
            && let Err(why) = control
                .propose(
                    Command::Cluster(ClusterCommand::PruneOfflineNodes { after }),
                    None,
                )
                .await
        {
            tracing::warn!(%why, "cannot remove long-offline workers; will retry");
        }
    };
    while stop.run_until_cancelled(look()).await.is_some() {}
}
