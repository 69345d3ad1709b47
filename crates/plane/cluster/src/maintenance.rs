//! Background maintenance on a server: denylist updates, certificate renewal and root CA rotation.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_control::{Control, LeaderState};
use prism_pki::{DenyList, Fingerprint};
use prism_state::{DenyTarget, ServerRecord, State};
use prism_store::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::cluster_listener::unix_now;
use crate::rotation::PACE;
use crate::{ClusterListener, MemberError};

/// How soon a renewal that failed is tried again.
const AGAIN: Duration = Duration::from_secs(60);
/// How often all is looked at though nothing happens.
const SELDOM: Duration = Duration::from_secs(3600);
/// How often the time of day is looked at, which may be set, and on a server that does not lead whom the cluster keeps out.
const LOOK: Duration = Duration::from_secs(1);

/// Whom a state keeps out, where the servers are, and which were taken out.
fn kept_out(state: &State) -> (DenyList, Vec<ServerRecord>, Vec<ServerRecord>) {
    let mut denied = DenyList::default();
    for record in state.denied() {
        match record.whom {
            DenyTarget::Node(id) => denied.nodes.insert(id),
            DenyTarget::Certificate(sha) => denied.certificates.insert(Fingerprint(sha)),
        };
    }
    (
        denied,
        state.servers().cloned().collect(),
        state.gone_servers().cloned().collect(),
    )
}

impl ClusterListener {
    /// Follows whom the cluster keeps out, and renews this server's own certificate in time, until it is told to stop.
    pub fn tend(self: Arc<Self>, dir: PathBuf, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut seats = self.links.seats.clone();
            let mut jitter = [0; 4];
            let _zero_will_do = getrandom::fill(&mut jitter);
            let jitter = u32::from_le_bytes(jitter);
            if self.is_vaulted() {
                prism_spawn::task(
                    self.clone()
                        .renew_by_vault(dir.clone(), jitter, stop.clone()),
                );
            } else {
                prism_spawn::task(
                    self.clone()
                        .renew_in_time(dir.clone(), jitter, stop.clone()),
                );
            }
            loop {
                let here = match seats.look() {
                    LeaderState::Here(control) => Some(control),
                    _ => None,
                };
                let mut admission = here.as_ref().map(Control::admission_changed);
                let mut news = async || {
                    let told = match &mut admission {
                        Some(admission) => admission.changed().await.is_ok(),
                        None => false,
                    };
                    if !told {
                        tokio::time::sleep(LOOK * 2).await;
                    }
                };
                let is_changing = self.follow(here.as_ref(), &dir).await;
                tokio::select! {
                    () = stop.cancelled() => return,
                    () = seats.changed() => {}
                    () = news() => {}
                    () = tokio::time::sleep(if is_changing { PACE } else { SELDOM }) => {}
                }
            }
        })
    }

    /// By the time of day, and not by a timer: that stands still while the machine sleeps.
    async fn renew_in_time(self: Arc<Self>, dir: PathBuf, jitter: u32, stop: CancellationToken) {
        let mut failed: Option<Instant> = None;
        while stop
            .run_until_cancelled(tokio::time::sleep(LOOK))
            .await
            .is_some()
        {
            let own = self.me().life;
            let mut lives = std::iter::once(own).chain(self.api_life());
            if lives.any(|life| life.is_due(jitter, unix_now()))
                && failed.is_none_or(|at| at.elapsed() > AGAIN)
                && let Err(why) = self.renew_own(&dir)
            {
                tracing::error!(%why, "cannot renew this server's certificate; will retry");
                failed = Some(Instant::now());
            }
        }
    }

    /// Says how to tell whether the store's configuration has a server. One that was taken out is let in for so long: its vote may be needed
    /// for its own removal.
    pub fn follow_configuration(&self, has: impl Fn(u64) -> bool + Send + Sync + 'static) {
        let _twice = self.configured.set(Box::new(has));
    }

    /// Takes over whom the cluster keeps out now, and sends those of them away who are connected; goes on with a change of the root, and
    /// says whether that or a change of the servers is under way.
    pub(crate) async fn follow(&self, leader: Option<&Control>, dir: &Path) -> bool {
        let all = |s: &State| (kept_out(s), s.rotation().cloned());
        let ((mut denied, servers, gone), rotation) = match leader {
            Some(control) => control.read(all).await,
            None => match prism_control::admission(&*self.links.store).await {
                Ok(state) => all(&state),
                Err(why) => {
                    tracing::debug!(%why, "cannot read the cluster's denylist");
                    return false;
                }
            },
        };
        let is_needed = |s: &&ServerRecord| self.configured.get().is_some_and(|has| has(s.number));
        let (leaving, left): (Vec<&ServerRecord>, Vec<_>) = gone.iter().partition(is_needed);
        denied.holders.extend(left.iter().map(|s| s.id));
        let recalling = self.set_servers(&servers, &leaving);
        self.client_trust.set_denied(denied.clone());
        self.trust.set_denied(denied);
        self.connections.judge_again(&self.trust);
        self.follow_rotation(rotation, (leader, dir)).await || recalling || !leaving.is_empty()
    }

    fn renew_own(&self, dir: &Path) -> Result<(), MemberError> {
        let mut me = self.me();
        me.renew_own(unix_now())?;
        if let Err(why) = me.save(dir) {
            tracing::warn!(%why, "cannot save the new certificate; using it until the next start, which issues another");
        }
        self.show(&me)
    }
}
