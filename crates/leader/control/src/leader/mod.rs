//! The leader loop: runs a round in memory, commits it, and only then replies and notifies
//! workers. The decisions are in [`crate::steps`].

mod commit;
pub(crate) mod detach;
mod host;
mod load;
mod notify;

use std::time::Duration;

use prism_state::{ClusterCommand, Command, State};
use prism_store::{BoxFuture, Leadership, StoreError};
use prism_telemetry::{catalog, global};
use prism_types::{Id, Millis, NodeId, NodeState};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::handle::Request;
use crate::steps::{LeaseCheck, ROUND_PROPOSALS_MAX, RoundRunner, first_commands, late_nodes};
use crate::{
    Control, ControlError, autoscaler, certificates, retained_inputs, services, transitions,
    volume_removal,
};

pub use load::{
    READ_ONLY_PIN_TIME, load_admission, load_servers, open, open_credentials, open_read_only,
    open_without_state,
};

/// The leader loop. Start it with [`Leader::run`].
pub struct Leader {
    pub(crate) control: Control,
    pub(crate) leadership: Leadership,
    requests: mpsc::Receiver<Request>,
    restores: mpsc::Receiver<crate::restore::RestoreRequest>,
    runner: RoundRunner,
    /// The copy of the state that rounds change before their commit. No reader sees it.
    working: Box<State>,
    /// The revision of the store from which both copies of the state read their cold records.
    cold_source: crate::cold_source::LeaderSource,
    /// The id for a cluster that has none yet.
    id: Option<Id>,
    /// The server on which this leader runs.
    server_id: Option<NodeId>,
    /// Whether the first round is committed.
    initialised: bool,
}

impl std::fmt::Debug for Leader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leader")
            .field("fence", &self.leadership.fence)
            .finish_non_exhaustive()
    }
}

impl Leader {
    /// Sets the id for a cluster that has none yet. A caller that stored the id first can recognise
    /// its cluster after a crash.
    #[must_use]
    pub fn with_cluster_id(mut self, cluster: Id) -> Self {
        self.id = Some(cluster);
        self
    }

    /// Sets the time after which a silent node is marked offline.
    #[must_use]
    pub fn with_node_lease(mut self, lease: Millis) -> Self {
        self.runner.config.node_lease = lease;
        self
    }

    /// Sets the idle time after which a finished job or a sleeping agent leaves memory.
    #[must_use]
    pub fn with_cool_after(mut self, after: Millis) -> Self {
        self.runner.config.cooling.after = after;
        self
    }

    /// Sets the weights of the node score, for both placements and their explanations. Only the
    /// first call takes effect.
    #[must_use]
    pub fn with_score_weights(mut self, weights: crate::ScoreWeights) -> Self {
        let config = prism_scheduler::Config {
            weights,
            ..self.runner.config.scheduler
        };
        self.runner.config.scheduler = *self.control.shared.scheduler.get_or_init(|| config);
        self
    }

    /// Sets the server on which this leader runs, so that a format upgrade need not wait for its
    /// worker session.
    #[must_use]
    pub fn with_server_id(mut self, id: NodeId) -> Self {
        self.server_id = Some(id);
        self
    }

    /// Commits the first round, which upgrades the data format of a single-server cluster.
    /// [`Leader::run`] does this unless it was done before.
    ///
    /// # Errors
    /// When the commit fails; this leader must then be dropped.
    pub fn initialise(&mut self) -> BoxFuture<'_, Result<(), ControlError>> {
        Box::pin(async move {
            if !self.initialised {
                self.first_round().await?;
                self.initialised = true;
                global().add(&catalog::LEADER_TERMS, [], 1);
                transitions::initialise();
            }
            Ok(())
        })
    }

    /// Runs until `shutdown`, or until the store fails or another leader takes over.
    ///
    /// # Errors
    /// Returns the reason it was forced to stop. Every change that it acknowledged is durable.
    pub fn run(
        mut self,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), ControlError>> {
        Box::pin(async move {
            self.initialise().await?;
            // These wait for nodes, which a round must never do.
            let mut background = JoinSet::new();
            background.spawn(prism_spawn::boxed(autoscaler::run(self.control.clone())));
            background.spawn(prism_spawn::boxed(crate::held_replicas::run(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(retained_inputs::publish(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(crate::blobs::maintain(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(volume_removal::run(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(services::announce_addresses(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(crate::built_images::maintain(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(certificates::run(self.control.clone())));
            background.spawn(prism_spawn::boxed(crate::templates::run(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(crate::activity::run(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(crate::metering::run(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(crate::workload_metrics::run(
                self.control.clone(),
            )));
            background.spawn(prism_spawn::boxed(crate::model_calls::run(
                self.control.clone(),
            )));
            let result = self.run_rounds(shutdown).await;
            background.shutdown().await;
            result
        })
    }

    async fn run_rounds(&mut self, shutdown: CancellationToken) -> Result<(), ControlError> {
        let mut batch: Vec<Request> = Vec::new();
        loop {
            let idle = self.idle_time().await;
            let control = self.control.clone();
            tokio::select! {
                n = self.requests.recv_many(&mut batch, ROUND_PROPOSALS_MAX) => if n == 0 { return Ok(()) },
                Some(job) = self.restores.recv() => self.restore(job).await?,
                () = control.shared.wake_leader.notified() => {}
                () = tokio::time::sleep(idle) => {}
                () = self.leadership.lost() => {
                    let why = StoreError::NotLeader { leader: "another server".to_owned() };
                    return Err(ControlError::Store(why));
                }
                () = shutdown.cancelled() => return self.last_round().await,
            }
            self.check_leases();
            self.round(&mut batch).await?;
            while !batch.is_empty() {
                self.round(&mut batch).await?;
            }
        }
    }

    async fn first_round(&mut self) -> Result<(), ControlError> {
        let (ms, entropy) = self.control.new_id_parts();
        let cluster = self.id.unwrap_or_else(|| Id::new(ms, entropy));
        let first = self.control.read(|s| first_commands(s, cluster)).await;
        self.run_commands(first).await
    }

    /// Commits the model calls that only this leader has heard of. After a local run, no later
    /// leader would ask for them.
    async fn last_round(&mut self) -> Result<(), ControlError> {
        let commands = self.control.shared.model_calls.record_commands();
        if commands.is_empty() {
            return Ok(());
        }
        self.run_commands(commands).await
    }

    async fn run_commands(&mut self, commands: Vec<Command>) -> Result<(), ControlError> {
        let requests = commands.into_iter().map(|command| Request {
            proposal: command.into(),
            trace: None,
            reply_to: oneshot::channel().0,
        });
        self.round(&mut requests.collect()).await
    }

    async fn idle_time(&self) -> Duration {
        let (control, runner) = (&self.control, &self.runner);
        let idle = control.read(|s| runner.idle_time(s, control.now(), control.steady()));
        Duration::from_millis(idle.await.0)
    }

    fn check_leases(&mut self) {
        match self.runner.poll_leases(self.control.steady()) {
            LeaseCheck::NotDue => {}
            LeaseCheck::Postponed(gap) => {
                // A suspended laptop causes this too, and the next check makes up for it.
                tracing::info!(
                    ms = gap.0,
                    "the leader stalled; postponing the node heartbeat check"
                );
            }
            LeaseCheck::Due => {
                let lease = self.runner.config.node_lease;
                prism_spawn::task(mark_late_nodes(self.control.clone(), lease));
            }
        }
    }
}

async fn mark_late_nodes(control: Control, lease: Millis) {
    // Read before waiting for the state, so that a slow commit does not count against a node.
    let steady = control.steady();
    let late = control.read(|state| {
        let sessions = control.sessions();
        late_nodes(state, lease, |node| {
            sessions.time_since_contact(node, steady)
        })
    });
    for (id, state) in late.await {
        tracing::warn!(node = %id, %state, "node missed its heartbeats");
        if state == NodeState::Offline {
            control
                .read(|s| control.sessions().record_loss(s, id))
                .await;
        }
        let command = Command::Cluster(ClusterCommand::SetNodeState { id, state });
        if let Err(e) = control.propose(command, None).await {
            tracing::warn!(node = %id, error = %e, "could not change a node's state");
        }
    }
}
