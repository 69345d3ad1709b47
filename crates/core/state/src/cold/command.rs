//! Decides which records leave memory.

use std::sync::Arc;

use prism_types::{AgentId, Id, Millis, Rejection, TimeMs};

use super::change::ColdRecord;
use super::moves::RecordMoves;
use crate::access::audit::AuditSubject;
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Change, DataFormat, Reply, State, Subject};

/// The jobs, and also the agents, that one command cools. A round can make as many of them idle.
const BATCH_RECORDS: usize = 1_024;
/// The size of each kind's cold keys after which a command leaves the rest to the next one.
const BATCH_BYTES: usize = 2 << 20;

/// When finished jobs and idle agents leave memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoolingPolicy {
    /// The idle time after which a record cools.
    pub after: Millis,
    /// The number of idle jobs, and of idle agents, above which the longest idle ones cool at once.
    pub keep: usize,
}

impl Default for CoolingPolicy {
    fn default() -> Self {
        Self {
            after: Millis(300_000),
            keep: 5_000,
        }
    }
}

impl CoolingPolicy {
    /// Cools every record that may cool.
    pub const IMMEDIATE: Self = Self {
        after: Millis(0),
        keep: 0,
    };

    /// Gives each idle record the time at which it cools. The times never decrease.
    fn schedule<T>(
        self,
        idle: impl ExactSizeIterator<Item = (TimeMs, T)>,
    ) -> impl Iterator<Item = (TimeMs, T)> {
        let surplus = idle.len().saturating_sub(self.keep);
        idle.enumerate()
            .map(move |(n, (since, id))| match n < surplus {
                true => (TimeMs(0), id),
                false => (since.after(self.after), id),
            })
    }
}

/// A command on cold records.
#[derive(Clone, Debug)]
pub enum ColdCommand {
    /// Cools a batch of the records that are due. See [`State::next_cooling`].
    Cool(CoolingPolicy),
}

impl AreaCommand for ColdCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        let (Self::Cool(policy), state) = (self, d.state);
        state.require_format(DataFormat::Turns, "cold records")?;
        let now = d.now;
        let jobs = policy.schedule(state.idle_jobs());
        let jobs = jobs
            .take_while(|(at, _)| *at <= now)
            .filter_map(|(_, id)| Some((id.0, ColdRecord::Job(Arc::new(state.to_cold_job(id)?)))));
        let agents = policy.schedule(state.agents.idle());
        let agents = agents
            .take_while(|(at, _)| *at <= now)
            .filter_map(|(_, id)| {
                Some((id.0, ColdRecord::Agent(Arc::new(state.agents.to_cold(id)?))))
            });
        let mut moves = RecordMoves::new(state);
        cool_batch(jobs, &mut moves);
        cool_batch(agents, &mut moves);
        d.changes.extend(moves.into_changes());
        Ok(Reply::Ok)
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        (Subject::Cluster, None)
    }
}

fn cool_batch(due: impl Iterator<Item = (Id, ColdRecord)>, moves: &mut RecordMoves<'_>) {
    let limit = moves.cooled_bytes + BATCH_BYTES;
    for (id, record) in due.take(BATCH_RECORDS) {
        moves.cool(id, record);
        if moves.cooled_bytes >= limit {
            return;
        }
    }
}

impl State {
    /// The changes that cool those of these resident agents that may cool.
    pub(crate) fn cool_agents(&self, ids: &[AgentId]) -> Vec<Change> {
        let mut moves = RecordMoves::new(self);
        for agent in ids.iter().filter_map(|id| self.agents.to_cold(*id)) {
            moves.cool(agent.id().0, ColdRecord::Agent(Arc::new(agent)));
        }
        moves.into_changes()
    }

    /// When [`ColdCommand::Cool`] next has work to do. The time may be in the past.
    pub fn next_cooling(&self, policy: CoolingPolicy) -> Option<TimeMs> {
        let job = policy.schedule(self.idle_jobs()).next().map(|it| it.0);
        let agent = policy.schedule(self.agents.idle()).next().map(|it| it.0);
        let first = job.into_iter().chain(agent).min();
        first.filter(|_| self.data_format() >= DataFormat::Turns)
    }
}
