//! Connects a round to the real clock, sessions, metrics and traces.

use std::collections::BTreeMap;

use prism_scheduler::NodeView;
use prism_state::{Change, Changes, Command, State};
use prism_telemetry::{Registry, Timer, catalog, global};
use prism_types::{Id, Millis, NodeId, Rejection, TimeMs, TraceContext};

use crate::agent_spans::AgentSpans;
use crate::handle::Request;
use crate::steps::{RoundHost, RoundStage};
use crate::{Control, traces, transitions};

/// The host of one round.
pub(super) struct DaemonHost<'a> {
    control: &'a Control,
    server_id: Option<NodeId>,
    metrics: Registry,
    traced: Vec<(Id, TraceContext)>,
    agent_spans: AgentSpans,
}

impl<'a> DaemonHost<'a> {
    pub(super) fn new(control: &'a Control, server_id: Option<NodeId>) -> Self {
        Self {
            control,
            server_id,
            metrics: Registry::default(),
            traced: Vec::new(),
            agent_spans: AgentSpans::default(),
        }
    }

    /// Publishes the round's metrics, trace contexts and spans. Call this only after the commit.
    pub(super) fn publish(self) {
        global().merge(&self.metrics);
        self.control.shared.traces.extend(&self.traced);
        self.agent_spans.publish(&self.control.shared.traces);
    }
}

impl RoundHost for DaemonHost<'_> {
    type Request = Request;

    fn steady_time(&self) -> TimeMs {
        self.control.steady()
    }

    fn id_time(&self) -> TimeMs {
        self.control.shared.clock.id_time()
    }

    fn follow_clock(&mut self) -> Option<i64> {
        let step = self.control.shared.clock.follow_wall_clock()?;
        // The committed deadlines do not match the clock until this round has moved them.
        self.control.shared.state.block_readers();
        Some(step)
    }

    fn silence(&self, node: NodeId) -> Millis {
        self.control
            .sessions()
            .time_since_contact(node, self.control.steady())
    }

    fn refresh_views(&mut self, views: &mut BTreeMap<NodeId, NodeView>) -> bool {
        self.control.sessions().refresh_views(views)
    }

    fn can_upgrade_format(&self, state: &State) -> bool {
        self.control.can_upgrade_format(state, self.server_id)
    }

    fn propose(
        &mut self,
        state: &State,
        request: &Request,
        now: TimeMs,
    ) -> Result<Changes, Rejection> {
        let decided = prism_state::propose(state, &request.proposal, now)?;
        if let Some(context) = request.trace {
            for change in &decided.changes {
                let work = traces::requested_work(state, change);
                self.traced.extend(work.map(|id| (id, context)));
            }
        }
        Ok(decided)
    }

    fn apply(&mut self, state: &mut State, _: RoundStage, _: &Command, changes: &[Change]) {
        transitions::count(state, changes, &self.metrics);
        self.control
            .trace_agents(state, changes, &mut self.agent_spans);
        state.apply(changes);
    }

    fn rejected(&mut self, stage: RoundStage, command: &Command, error: &Rejection) {
        if stage == RoundStage::Controller {
            tracing::warn!(%error, ?command, "a controller command was rejected; retrying");
        } else {
            tracing::error!(%error, ?command, "an internal command from the leader was rejected");
        }
    }

    fn timer(&self, stage: RoundStage) -> Option<Timer<0>> {
        match stage {
            RoundStage::Proposal => Some(Timer::start(&catalog::APPLY_DURATION, [])),
            RoundStage::Controller => Some(Timer::start(&catalog::RECONCILE_DURATION, [])),
            RoundStage::Placement => Some(Timer::start(&catalog::PLACEMENT_DURATION, [])),
            RoundStage::Maintenance => None,
        }
    }
}
