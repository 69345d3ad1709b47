//! Registers a starting server's address and administrator token with the leader.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_cluster::{ClusterListener, LeaderHint, ServerToken};
use prism_control::{LeaderState, LeaderWatch};
use prism_types::Reason;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::error::NodeError;
use crate::store_backend::StoreBackend;
use crate::{Credentials, members, own_token, peer_dialer};

/// How long a start waits for a leader when there may be another, and how often it looks.
const SETTLE: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(200);

/// Who tells, and whom.
pub(crate) struct ServerAnnouncer {
    pub(crate) seats: LeaderWatch,
    pub(crate) store: StoreBackend,
    pub(crate) listener: Option<Arc<ClusterListener>>,
    /// Servers that it was told of.
    pub(crate) peers: Vec<String>,
    /// The token's name: it takes the place of the one of the same name before.
    pub(crate) name: String,
    /// Where it is kept.
    pub(crate) data: PathBuf,
    /// Where it is given out.
    pub(crate) credentials: watch::Sender<Credentials>,
}

impl ServerAnnouncer {
    /// Goes on with the token of the start before, or makes one: one that was revoked stays so. When nobody leads for a while the token is
    /// given out, and the task that is answered settles it with whoever leads later.
    pub(crate) async fn make(
        mut self,
        stop: CancellationToken,
    ) -> Result<Option<JoinHandle<()>>, NodeError> {
        let mut new = None;
        match own_token::kept(&self.data) {
            Some(text) => self.credentials.send_modify(|now| now.token = text),
            None => new = Some(self.new_token()),
        }
        let end = Instant::now() + SETTLE;
        while !self.told(&mut new).await? {
            if Instant::now() > end {
                tracing::warn!(
                    "the cluster has no leader yet; this server will serve requests once one is elected. If other servers have new addresses, list them in --join"
                );
                return Ok(Some(prism_spawn::task(async move {
                    stop.run_until_cancelled(self.later(new)).await;
                })));
            }
            let _changed = tokio::time::timeout(LOOK, self.seats.changed()).await;
        }
        Ok(None)
    }

    fn new_token(&self) -> ServerToken {
        let (id, secret) = members::token_parts();
        let token = prism_gateway::new_token(id, secret);
        own_token::keep(&self.data, &token.text);
        self.credentials.send_modify(|now| now.token = token.text);
        ServerToken {
            id,
            name: self.name.clone(),
            hash: token.hash,
        }
    }

    async fn later(mut self, mut new: Option<ServerToken>) {
        loop {
            match self.told(&mut new).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(why) => {
                    return tracing::error!(%why, "the leader rejected this server's administrator token; restart prismd to create another");
                }
            }
            let _changed = tokio::time::timeout(LOOK * 5, self.seats.changed()).await;
        }
    }

    /// Whether the leader knows. `new`: the token, if it was made at this start.
    async fn told(&mut self, new: &mut Option<ServerToken>) -> Result<bool, NodeError> {
        let text = self.credentials.borrow().token.clone();
        let seat = self.seats.look();
        if let LeaderState::Here(control) = &seat {
            if own_token::is_good_here(&text, control).await {
                return Ok(true);
            }
            let token = new.get_or_insert_with(|| self.new_token()).clone();
            return match prism_cluster::note_token(control, token).await {
                // Another leads by now, or may later.
                Err(why)
                    if matches!(why.reason, Reason::NotLeader | Reason::Pressure)
                        && (self.listener.is_some() || !self.store.is_alone()) =>
                {
                    Ok(false)
                }
                noted => noted.map(|()| true).map_err(NodeError::Refused),
            };
        }
        let Some(listener) = &self.listener else {
            return Ok(false);
        };
        let servers = match seat {
            LeaderState::There(leader) => vec![leader],
            // Whoever has just joined, or has moved, hears of the leader when that calls; the others may know.
            _ => self.store.others(self.peers.iter()),
        };
        let Some(leader) = peer_dialer::introduce(listener, servers)
            .await
            .map_err(NodeError::TakenOut)?
        else {
            return Ok(false);
        };
        if new.is_none() {
            match own_token::is_good_there(&text, listener, &leader).await {
                Some(false) => *new = Some(self.new_token()),
                known => return Ok(known.is_some()),
            }
        }
        let said = listener.introduce(&leader, new.clone()).await;
        Ok(said.is_ok_and(|said| said.leads == LeaderHint::Me))
    }
}
